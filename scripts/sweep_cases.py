"""The cases of sweep.py, and the keys that they use."""

import json
from collections.abc import Callable
from typing import NamedTuple

from churn import Command


def member(number: int) -> str:
    """Members have the order of their numbers."""
    return f"member:{number:07}"


class Size(NamedTuple):
    name: str
    elements: int
    string_bytes: int

    def placeholders(self) -> dict[bytes, bytes]:
        """sweep.py adds `<id>`, which rises with each run, `<previous-id>`, and `<dump>` of the first key."""
        middle = self.elements // 2
        values = {
            "<value>": "v" * self.string_bytes,
            "<count>": self.elements,
            "<middle>": middle,
            "<member>": member(middle),
            "<[member>": "[" + member(middle),
            "<first>": member(0),
            "<last>": member(self.elements - 1),
            "<entry>": f"{middle}-0",
            "<document>": document(self),
        }
        return {name.encode(): str(value).encode() for name, value in values.items()}


def document(size: Size) -> str:
    items = [{"name": member(number), "count": number} for number in range(size.elements)]
    return json.dumps({"n": 1, "flag": True, "text": "t", "list": [1, 2], "items": items}, separators=(",", ":"))


Builder = Callable[[str, Size], list[Command]]


def collection(name: str, words: Callable[[int], Command], step: int = 1) -> Builder:
    """With a step of 2, half of its members are in the collection with a step of 1."""
    return lambda key, size: [(name, key, *(it for number in range(size.elements) for it in words(step * number)))]


def string(letter: str) -> Builder:
    return lambda key, size: [("SET", key, letter * size.string_bytes)]


def stream(key: str, size: Size) -> list[Command]:
    """The group `g` has all entries pending, for its consumer `c`."""
    entries: list[Command] = [("XADD", key, f"{number + 1}-0", "f", member(number)) for number in range(size.elements)]
    return [*entries, ("XGROUP", "CREATE", key, "g", 0), ("XREADGROUP", "GROUP", "g", "c", "STREAMS", key, ">")]


def place(number: int) -> Command:
    """On a grid, about 1 km apart."""
    return f"{13 + number % 50 / 70:.5f}", f"{52 + number // 50 % 2000 / 110:.5f}", member(number)


# A case gets the keys that it names.
KEYS: dict[str, Builder] = {
    "new": lambda key, size: [],
    "string": string("v"),
    "string2": string("w"),
    # LCS takes the product of two lengths.
    "text": lambda key, size: [("SET", key, ("abcde" * 60)[: size.string_bytes])],
    "zeros": lambda key, size: [("SET", key, bytes(size.string_bytes - 1) + b"\1")],
    "number": lambda key, size: [("SET", key, 0)],
    "strings": lambda key, size: [("MSET", *(it for number in range(size.elements) for it in (member(number), "v")))],
    "list": collection("RPUSH", lambda number: (member(number),)),
    "hash": collection("HSET", lambda number: (member(number), number)),
    "set": collection("SADD", lambda number: (member(number),)),
    "set2": collection("SADD", lambda number: (member(number),), step=2),
    "integers": collection("SADD", lambda number: (number,)),
    "zset": collection("ZADD", lambda number: (number, member(number))),
    "zset2": collection("ZADD", lambda number: (number, member(number)), step=2),
    "sketch": collection("PFADD", lambda number: (member(number),)),
    "sketch2": collection("PFADD", lambda number: (member(number),), step=2),
    "places": collection("GEOADD", place),
    "stream": stream,
    "json": lambda key, size: [("JSON.SET", key, "$", document(size))],
}

# Reads and writes without a case.
UNTIMED = [
    # They work on no key.
    "*|help",
    "function|*",
    "lease|*",
    "lolwut",
    "queues|*",
    # A script's time is that of its commands.
    "eval_ro",
    "evalsha_ro",
    "fcall_ro",
    # Valkey has no indexes, and a search's time depends on the schema and the query.
    "ft.*",
    # It needs an LFU policy, which changes the cost of all other commands.
    "object|freq",
]

# raftkv refuses these there.
NOT_IN_MULTI = ["stat"]
NOT_IN_SCRIPTS = ["range", "stat", "swapdb"]

FAR_SECONDS, FAR_MILLISECONDS = 4_000_000_000, 4_000_000_000_000

# A case is there for its first command. Those after a semicolon undo it or prepare its next run, and are timed too.
LINES = f"""
GET string
SET string <value>
SET string <value> EX 1000
SETEX string 1000 <value>
PSETEX string 1000000 <value>
SETNX new <value>; DEL new
GETSET string <value>
GETDEL string; SET string <value>
GETEX string EX 1000
MGET string string2 new
MSET string <value> string2 <value>
MSETNX new <value>; DEL new
MSETEX 2 string <value> string2 <value> EX 1000
STRLEN string
APPEND string v; SET string <value>
GETRANGE string 4 19
SUBSTR string 4 19
SETRANGE string 4 abcd; SETRANGE string 4 efgh
LCS text text LEN
DELIFEQ string <value>; SET string <value>
DELEX string IFEQ <value>; SET string <value>
CAS string <value> <value>
DIGEST string
INCR number
DECR number
INCRBY number 5
DECRBY number 5
INCRBYFLOAT number 0.5
INCREX number

GETBIT string 100
SETBIT string 100 1; SETBIT string 100 0
BITCOUNT string
BITPOS zeros 1
BITOP AND new string string2
BITFIELD string INCRBY u8 16 1
BITFIELD_RO string GET u8 16
PFADD sketch <member>
PFADD sketch <id>
PFCOUNT sketch
PFCOUNT sketch sketch2
PFMERGE new sketch sketch2

DEL string; SET string <value>
UNLINK string; SET string <value>
EXISTS hash
TYPE hash
TOUCH hash
STAT string
RENAME hash new; RENAME new hash
RENAMENX hash new; RENAMENX new hash
COPY hash new REPLACE
MOVE hash 1; SELECT 1; MOVE hash 0; SELECT 0
SWAPDB 0 1; SWAPDB 0 1; EXISTS strings
DUMP hash
RESTORE hash 0 <dump> REPLACE
OBJECT ENCODING hash
MEMORY USAGE hash
EXPIRE hash 1000
PEXPIRE hash 1000000
EXPIREAT hash {FAR_SECONDS}
PEXPIREAT hash {FAR_MILLISECONDS}
PERSIST hash; EXPIRE hash 1000
TTL hash
PTTL hash
EXPIRETIME hash
PEXPIRETIME hash
KEYS *0; EXISTS strings
SCAN 0 COUNT 100; EXISTS strings
RANGE member strings LIMIT 100
RANDOMKEY; EXISTS strings
DBSIZE; EXISTS strings
FLUSHDB; SET string <value>
FLUSHALL; SET string <value>
SORT list ALPHA
SORT integers STORE new
SORT_RO integers LIMIT 0 10

LPUSH list x; LPOP list
RPUSH list x; RPOP list
LPUSHX list x; LPOP list
RPUSHX list x; RPOP list
LPOP list; RPUSH list x
RPOP list; LPUSH list x
BLPOP list 1; RPUSH list x
BRPOP list 1; LPUSH list x
LMPOP 1 list LEFT; RPUSH list x
BLMPOP 1 1 list LEFT; RPUSH list x
LMOVE list list LEFT RIGHT
BLMOVE list list LEFT RIGHT 1
RPOPLPUSH list list
BRPOPLPUSH list list 1
LLEN list
LINDEX list <middle>
LRANGE list 0 -1
LPOS list <member>
LSET list <middle> x
LINSERT list BEFORE <member> x; LREM list 1 x
LREM list 1 <last>; RPUSH list <last>
LTRIM list 1 -1; RPUSH list x

HSET hash <member> <id>
HMSET hash <member> <id> <first> <id>
HSETNX hash x 1; HDEL hash x
HDEL hash <member>; HSET hash <member> 1
HGET hash <member>
HMGET hash <first> <member> <last>
HLEN hash
HSTRLEN hash <member>
HEXISTS hash <member>
HKEYS hash
HVALS hash
HGETALL hash
HINCRBY hash <member> 1
HINCRBYFLOAT hash <member> 0.5
HRANDFIELD hash 4 WITHVALUES
HSCAN hash 0 COUNT 100
HEXPIRE hash 1000 FIELDS 1 <member>
HPEXPIRE hash 1000000 FIELDS 1 <member>
HEXPIREAT hash {FAR_SECONDS} FIELDS 1 <member>
HPEXPIREAT hash {FAR_MILLISECONDS} FIELDS 1 <member>
HPERSIST hash FIELDS 1 <member>; HEXPIRE hash 1000 FIELDS 1 <member>
HTTL hash FIELDS 1 <member>
HPTTL hash FIELDS 1 <member>
HEXPIRETIME hash FIELDS 1 <member>
HPEXPIRETIME hash FIELDS 1 <member>
HGETEX hash EX 1000 FIELDS 1 <member>
HSETEX hash EX 1000 FIELDS 1 <member> 1
HGETDEL hash FIELDS 1 <member>; HSET hash <member> 1

SADD set x; SREM set x
SREM set <member>; SADD set <member>
SPOP set; SADD set <id>
SMOVE set new <member>; SMOVE new set <member>
SCARD set
SISMEMBER set <member>
SMISMEMBER set <first> <member> x
SMEMBERS set
SRANDMEMBER set 4
SSCAN set 0 COUNT 100
SUNION set set2
SINTER set set2
SDIFF set set2
SINTERCARD 2 set set2
SUNIONSTORE new set set2
SINTERSTORE new set set2
SDIFFSTORE new set set2

ZADD zset <middle> x; ZREM zset x
ZREM zset <member>; ZADD zset <middle> <member>
ZINCRBY zset 1 <member>
ZCARD zset
ZSCORE zset <member>
ZMSCORE zset <first> <member> x
ZRANK zset <member>
ZREVRANK zset <member>
ZRANDMEMBER zset 4 WITHSCORES
ZSCAN zset 0 COUNT 100
ZCOUNT zset 1 <middle>
ZLEXCOUNT zset - <[member>
ZRANGE zset 0 -1 WITHSCORES
ZREVRANGE zset 0 9 WITHSCORES
ZRANGEBYSCORE zset <middle> +inf LIMIT 0 10
ZREVRANGEBYSCORE zset <middle> -inf LIMIT 0 10
ZRANGEBYLEX zset <[member> + LIMIT 0 10
ZREVRANGEBYLEX zset <[member> - LIMIT 0 10
ZRANGESTORE new zset 0 -1
ZREMRANGEBYRANK zset 0 0; ZADD zset 0 <first>
ZREMRANGEBYSCORE zset 0 0; ZADD zset 0 <first>
ZREMRANGEBYLEX zset <[member> <[member>; ZADD zset <middle> <member>
ZPOPMIN zset; ZADD zset 0 <first>
ZPOPMAX zset; ZADD zset <count> <last>
BZPOPMIN zset 1; ZADD zset 0 <first>
BZPOPMAX zset 1; ZADD zset <count> <last>
ZMPOP 1 zset MIN; ZADD zset 0 <first>
BZMPOP 1 1 zset MIN; ZADD zset 0 <first>
ZUNION 2 zset zset2 WITHSCORES
ZINTER 2 zset zset2 WITHSCORES
ZDIFF 2 zset zset2 WITHSCORES
ZINTERCARD 2 zset zset2
ZUNIONSTORE new 2 zset zset2
ZINTERSTORE new 2 zset zset2
ZDIFFSTORE new 2 zset zset2

GEOADD places 13.1 52.1 x; ZREM places x
GEOPOS places <member>
GEOHASH places <member>
GEODIST places <first> <member>
GEOSEARCH places FROMMEMBER <member> BYRADIUS 5 km ASC
GEOSEARCHSTORE new places FROMMEMBER <member> BYRADIUS 5 km
GEORADIUS places 13 52 5 km
GEORADIUS_RO places 13 52 5 km
GEORADIUSBYMEMBER places <member> 5 km
GEORADIUSBYMEMBER_RO places <member> 5 km

XADD stream MAXLEN ~ <count> * f v
XTRIM stream MAXLEN <count>; XADD stream * f v
XDEL stream <previous-id>; XADD stream <id> f v
XDELEX stream IDS 1 <previous-id>; XADD stream <id> f v
XACKDEL stream g IDS 1 <previous-id>; XADD stream <id> f v; XREADGROUP GROUP g c STREAMS stream >
XACK stream g <entry>; XCLAIM stream g c 0 <entry> FORCE JUSTID
XNACK stream g FAIL IDS 1 <entry>; XCLAIM stream g c 0 <entry> JUSTID
XCLAIM stream g c 0 <entry>
XAUTOCLAIM stream g c 0 0 COUNT 4
XPENDING stream g - + 10
XSETID stream <id>
XLEN stream
XRANGE stream - +
XREVRANGE stream + - COUNT 10
XREAD COUNT 10 STREAMS stream <entry>
XREADGROUP GROUP g c COUNT 4 NOACK STREAMS stream >; XGROUP SETID stream g 0
XGROUP CREATE stream h $; XGROUP DESTROY stream h
XGROUP DESTROY stream h; XGROUP CREATE stream h $
XGROUP SETID stream g <entry>
XGROUP CREATECONSUMER stream g d; XGROUP DELCONSUMER stream g d
XGROUP DELCONSUMER stream g d; XGROUP CREATECONSUMER stream g d
XINFO STREAM stream
XINFO GROUPS stream
XINFO CONSUMERS stream g

JSON.SET json $ <document>
JSON.SET json $.n 1; JSON.SET json $.n 2
JSON.MSET json $.n 1 json $.n 2
JSON.MERGE json $.n 1; JSON.MERGE json $.n 2
JSON.GET json
JSON.GET json $.n
JSON.MGET json new $.n
JSON.DEL json $.n; JSON.SET json $.n 1
JSON.FORGET json $.n; JSON.SET json $.n 1
JSON.CLEAR json $.list; JSON.SET json $.list [1,2]
JSON.TYPE json $.n
JSON.NUMINCRBY json $.n 1
JSON.NUMMULTBY json $.n -1
JSON.NUMPOWBY json $.n 1
JSON.TOGGLE json $.flag
JSON.STRAPPEND json $.text "t"; JSON.SET json $.text "t"
JSON.STRLEN json $.text
JSON.ARRAPPEND json $.items 1; JSON.ARRPOP json $.items
JSON.ARRINSERT json $.items 0 1; JSON.ARRPOP json $.items 0
JSON.ARRPOP json $.items; JSON.ARRAPPEND json $.items 1
JSON.ARRTRIM json $.list 0 0; JSON.ARRAPPEND json $.list 2
JSON.ARRINDEX json $.items 1
JSON.ARRLEN json $.items
JSON.OBJLEN json $
JSON.OBJKEYS json $
JSON.RESP json
JSON.DEBUG MEMORY json
"""
CASES = [line for line in LINES.splitlines() if line]
