#!/usr/bin/env python3
"""Runs every write of the command table on large keys, and checks that no node passes its memory limit.

Each write goes to a follower of three nodes: alone, repeated in MULTI, and repeated in a script, in a
half full and in a full store. Then all nodes are killed, and must start again with the same digest.
Last, single entries grow a nearly full store all over, directly after a start from a snapshot,
and many pipelines of scripts and of pops drain one. A builder makes a result that takes most of the free
memory, and workers drain a store that a builder has taken past its limit. Others reserve jobs that have
become due in a full store.

A full node may refuse removals that name 200,000 members, many long transactions at once, and more clients
than it has memory for. There, no node may die, and nothing may be half done.

The run also fails if a write has no case, if a removal is refused alone or in MULTI, or if a request
is half done. Scripts and writes that need memory may get OOM. They are listed, and must change nothing.

A peak is that of the resident memory without the pages of files. With --cgroup, the kernel enforces the
limit too.
"""

import argparse
import functools
import itertools
import math
import resource
import sys
import time
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from enum import Enum
from pathlib import Path
from typing import Any, NamedTuple

from churn import MIB, Client, Command, Failure, Node, are_at_rest, cluster, connect, encoded

TIMEOUT_SECONDS = 60
ELEMENT_BYTES = 100
BALLAST_BYTES = 3000
# A longer request may not fit into a full node of 128 MiB.
REQUEST_BYTES_MAX = 4 * MIB
# An aged heap is full below `maxmemory`. churn.py checks by how much.
FULL_SHARE_MIN = 0.75


class Size(NamedTuple):
    elements: int
    repetitions: int


LARGE = Size(elements=100_000, repetitions=5000)
SMALL = Size(elements=1000, repetitions=100)

# The cases, by the data that they start from. `expand` describes the placeholders.
# A prefix such as "8x" limits the repetitions of a write that passes a whole key.
# COPY comes last, before a restart, because copies share their memory only until then.
CASES = {
    "keys": """
        SET k{n} {value} GET; SETEX k{n} 9000 {value}; PSETEX k{n} 9000000 {value}; SETNX new{n} {value}
        GETSET k{n} {value}; CAS k{n} {member} {value}; GETDEL k{n}; GETEX k{n} EX 9000
        MSET [k{n} x{member}]; MSETNX [new{n} {member}]; MSETEX {listed} [k{n} x{member}] EX 9000
        DELIFEQ k{n} {member}; DELEX k{n} IFEQ {member}; DEL [k{n}]; UNLINK [k{n}]
        INCR new{n}; DECR new{n}; INCRBY new{n} 7; DECRBY new{n} 7; INCRBYFLOAT new{n} 0.5
        INCREX new{n} BYINT 7 EX 9000
        EXPIRE k{n} 9000; PEXPIRE k{n} 0; EXPIREAT k{n} 1; PEXPIREAT k{n} 9000000000000
        RENAME k{n} r{n}; RENAMENX k{n} r{n}; MOVE k{n} 2; 2x SWAPDB 0 2; 2x FLUSHDB; 2x FLUSHALL
    """,
    "expiring keys": "PERSIST k{n}",
    "leased keys": "LEASE REVOKE 7; LEASE GRANT 9000",
    "string": """
        APPEND key {value}; SETRANGE key {offset} x{value}; SETBIT key {end}000 1
        BITFIELD key [INCRBY u8 #{offset} 1]; 8x BITOP NOT new{n} key
        2x GETDEL key; 2x GETSET key {value}; 8x COPY key new{n}
    """,
    "counter": "PFADD new{n} [{member}]; 200x PFMERGE new{n} key; 200x RESTORE new{n} 0 {dump}",
    "hash": """
        HSET key [f{n} x{member}]; HMSET key [f{n}x {member}]; HSETNX key f{n}x {value}
        HINCRBY key f{n}x 7; HINCRBYFLOAT key f{n}x 0.5; HDEL key [f{n}]
        HEXPIRE key 9000 FIELDS {listed} [f{n}]; HPEXPIRE key 0 FIELDS {listed} [f{n}]
        HEXPIREAT key 1 FIELDS {listed} [f{n}]; HPEXPIREAT key 9000000000000 FIELDS {listed} [f{n}]
        HGETEX key EX 9000 FIELDS {listed} [f{n}]; HSETEX key EX 9000 FIELDS {listed} [f{n} x{member}]
        HGETDEL key FIELDS {listed} [f{n}]; 2x DEL key; 8x COPY key new{n}
    """,
    "expiring hash": "HPERSIST key FIELDS {listed} [f{n}]; HDEL key [f{n}]",
    "list": """
        LPUSH key [{member}]; RPUSH key [{member}]; LPUSHX key [{member}]; RPUSHX key [{member}]
        LSET key {n} {value}; 50x LINSERT key BEFORE {member} {value}; LTRIM key {count} -1
        LPOP key {count}; RPOP key {count}; LMPOP 1 key LEFT COUNT {count}
        BLPOP key 1; BRPOP key 1; BLMPOP 1 1 key RIGHT COUNT {count}
        LMOVE key new LEFT RIGHT; RPOPLPUSH key new; BLMOVE key new LEFT RIGHT 1; BRPOPLPUSH key new 1
        8x SORT key ALPHA DESC STORE new{n}; 0x RENAME key new; 2x MOVE key 2
    """,
    "list of duplicates": "50x LREM key {count} duplicate",
    "set": """
        SADD key [{member}x]; SREM key [{member}]; SMOVE key new {member}; SPOP key {count}
        8x SUNIONSTORE new{n} key key; 8x SINTERSTORE new{n} key key; 8x SDIFFSTORE new{n} key none
    """,
    "sorted set": """
        ZADD key [-{end} {member}]; ZINCRBY key 50000 {member}; ZREM key [{member}]
        ZREMRANGEBYRANK key 1 {count}; ZREMRANGEBYSCORE key ({n} ({end}
        ZPOPMIN key {count}; ZPOPMAX key {count}; ZMPOP 1 key MIN COUNT {count}
        BZPOPMIN key 1; BZPOPMAX key 1; BZMPOP 1 1 key MAX COUNT {count}
        8x ZRANGESTORE new{n} key 0 -1; 8x ZUNIONSTORE new{n} 2 key key
        8x ZINTERSTORE key 2 key key; 8x ZDIFFSTORE new{n} 2 key none
    """,
    "index": "ZREMRANGEBYLEX key ({member} ({end:08}",
    "places": """
        GEOADD key [11 49 {member}]; 8x GEOSEARCHSTORE new{n} key FROMLONLAT 10 50 BYRADIUS 900 km ASC
        8x GEORADIUS key 10 50 900 km STORE new{n}
        8x GEORADIUSBYMEMBER key {member} 900 km STOREDIST new{n}
    """,
    "stream": """
        XADD key * f {value}; XADD key MINID {end} * f v; XTRIM key MINID {end}; XDEL key [{n}-1]
        XSETID key 9000000-{end}; XGROUP CREATE key new{n} 0; XGROUP SETID key g0 {end}
        XGROUP CREATECONSUMER key g0 {member}; XREADGROUP GROUP g0 c COUNT {count} STREAMS key >
    """,
    "delivered stream": """
        2x XGROUP DESTROY key g{step}; 2x XGROUP DELCONSUMER key g{step} c; XACK key g0 [{n}-1]
        XNACK key g0 FAIL IDS {listed} [{n}-1]
        XCLAIM key g0 other 0 [{n}-1]; XAUTOCLAIM key g0 other 0 {n} COUNT {count} JUSTID
        XDELEX key DELREF IDS {listed} [{n}-1]; XACKDEL key g0 DELREF IDS {listed} [{n}-1]
        XTRIM key MINID {end} DELREF
    """,
    "document": """
        8x JSON.SET key $.m{n} {n}; 8x JSON.MERGE key $.m{n} {n}; JSON.MSET [new{n} $ {n}]
        8x JSON.DEL key $.n; 8x JSON.FORGET key $.s; 8x JSON.CLEAR key $.a; 8x JSON.TOGGLE key $.t
        8x JSON.NUMINCRBY key $..n 1; 8x JSON.NUMMULTBY key $.n 2; 8x JSON.STRAPPEND key $.s "{member}"
        8x JSON.ARRAPPEND key $.a [{n}]; 8x JSON.ARRINSERT key $.a 0 [{n}]
        8x JSON.NUMPOWBY key $.n 0.5; 8x JSON.ARRPOP key $.a; 8x JSON.ARRTRIM key $.a 1 -1
    """,
    "indexed documents": """
        0x FT.CREATE second ON JSON SCHEMA $ AS n NUMERIC; 0x FT.DROPINDEX first DD; 0x FT.DROP first
        0x FT.ALTER first SCHEMA ADD $ AS m NUMERIC
        0x FT.ALIASADD new first; 0x FT.ALIASUPDATE new first; 0x FT.ALIASDEL old
    """,
    "library": """
        2x FUNCTION LOAD REPLACE {library}; 2x FUNCTION RESTORE {libraries} REPLACE
        0x FUNCTION DELETE large; FUNCTION FLUSH
    """,
}

# A write without the flag `denyoom` counts as a removal, unless it is named here.
NEEDS_MEMORY = (
    *("EXPIRE ", "PEXPIREAT ", "GETEX ", "HEXPIRE ", "HPEXPIREAT ", "HGETEX ", "SMOVE ", "LEASE GRANT "),
    *("XREADGROUP ", "XCLAIM ", "XAUTOCLAIM ", "FUNCTION LOAD ", "FUNCTION RESTORE "),
    *("JSON.DEL ", "JSON.FORGET ", "JSON.CLEAR ", "JSON.ARRPOP ", "JSON.ARRTRIM "),
)
POPS_WITH_COUNT = ("LPOP ", "RPOP ", "LMPOP ", "BLMPOP ", "SPOP ", "ZPOPM", "ZMPOP ", "BZMPOP ")
NOT_IN_DIGEST = ("FUNCTION ", "FT.CREATE ", "FT.ALTER ", "FT.ALIAS", "LEASE GRANT ")
LACKS_MEMORY = ("OOM", "ERR the transaction is too much work")
# With --short, only these writes get large keys, and only in MULTI.
ALWAYS_LARGE = ("XGROUP DELCONSUMER ", "ZREM ", "LPOP ", "SUNIONSTORE ")

# Each pair fills the store with the first command, and then sends the second for elements all over it.
# That moves most leaves to a larger size class, or turns packed sets into trees.
SCATTERED = {
    "hash": ("HSET key [f{n} {member}]", "HSET key [x{n} " + "v" * 60 + "]"),
    "list": ("RPUSH key [{member}]", "LSET key {n} {member}" + "v" * 30),
    "small sets": ("EVAL {add_sets} 0 {step}", "SADD s{step} 512"),
}

# Each pair adds members, and removes all of them with one request of 3.6 MB.
LONG_REMOVALS = {
    "MSET [job:{n} 1]": "DEL [job:{n}]",
    "ZADD key [1 job:{n}]": "ZREM key [job:{n}]",
    "HSET key [job:{n} 1]": "HEXPIRE key 0 FIELDS {listed} [job:{n}]",
}
MOVE_DUE_JOBS = """
local due = redis.call('zrangebyscore', 'delayed', 0, 1)
redis.call('zremrangebyrank', 'delayed', 0, -1)
for first = 1, #due, 100 do redis.call('rpush', 'jobs', unpack(due, first, first + 99)) end
return due"""
RESERVE_JOB = "redis.call('zadd', 'reserved', 1, redis.call('lpop', 'jobs') .. ('x'):rep(100))"
CROWD = 3500
SCENARIOS = ("scattered", "pipelined", "long", "transactions", "crowd", "result", "due")

KEYS = "MSET [k{n} {member}]"
HASH = "HSET key [f{n} {member}]"
STREAM = ["EVAL {add_entries} 1 key {n} {end} {member}"]
STREAM += [f"0x XGROUP CREATE key g{group} 0" for group in range(3)]
DELIVERIES = [f"XCLAIM key g{group} c 0 [{{n}}-1] FORCE JUSTID LASTID {{end}}" for group in range(3)]
# The commands that build each kind of data. Each runs for every 1,000 elements, or once with "0x".
DATA = {
    "keys": [KEYS],
    "expiring keys": ["MSETEX {listed} [k{n} {member}] EX 9000"],
    "leased keys": ["0x LEASE GRANT 9000 7", "SET k{n} {value} LEASE 7"],
    "string": ["APPEND key {value}"],
    "counter": ["PFADD key [{n}]"],
    "hash": [HASH],
    "expiring hash": [HASH, "HEXPIRE key 9000 FIELDS {listed} [f{n}]"],
    "list": ["RPUSH key [{member}]"],
    "list of duplicates": ["RPUSH key [{member} duplicate]"],
    "set": ["SADD key [{member}]"],
    "sorted set": ["ZADD key [{n} {member}]"],
    "index": ["ZADD key [0 {member}]"],
    "places": ["GEOADD key [10.{n} 50.{n} {member}]"],
    "stream": STREAM,
    "delivered stream": STREAM + DELIVERIES,
    "document": ["0x JSON.SET key $ {document}", "JSON.ARRAPPEND key $.a [{n}]"],
    "indexed documents": [
        "0x FT.CREATE first ON JSON SCHEMA $ AS n NUMERIC",
        "0x FT.ALIASADD old first",
        "JSON.MSET [d{n} $ {n}]",
    ],
    "library": ["0x FUNCTION LOAD {library}"],
}
SOURCES = {
    "document": '{"a":[],"n":1,"s":"","t":true}',
    "add_entries": """
        for n = ARGV[1], ARGV[2] - 1 do redis.call('XADD', KEYS[1], n .. '-1', 'f', ARGV[3]) end""",
    "add_sets": """
        for n = 0, 511 do redis.call('SADD', 'model', n) end
        for n = 0, 199 do redis.call('COPY', 'model', 's' .. ARGV[1] * 200 + n) end""",
    "library": "#!lua name=large\n"
    + "".join(f"redis.register_function('f{n}', function() return {n} end)\n" for n in range(1000)),
}

# Runs the commands that ARGV[1] has in RESP, and returns the last reply.
SCRIPT = r"""
local input, at, reply = ARGV[1], 1
local function length()
    local digits = input:match('^.(%d+)', at)
    at = at + #digits + 3
    return tonumber(digits)
end
while at <= #input do
    local words = {}
    for word = 1, length() do
        local bytes = length()
        words[word] = input:sub(at, at + bytes - 1)
        at = at + bytes + 2
    end
    reply = redis.call(unpack(words))
end
return reply
"""


class Form(Enum):
    ALONE = "alone"
    MULTI = "in MULTI"
    SCRIPT = "in a script"


NOT_ALLOWED = {
    Form.MULTI: ("LEASE ", "FUNCTION FLUSH", "FT.DROP", "FT.ALTER ", "FT.ALIAS"),
    Form.SCRIPT: ("LEASE ", "SWAPDB ", "FUNCTION ", "FT."),
}


class Case(NamedTuple):
    data: str
    template: str
    repetitions_max: int

    @staticmethod
    def parse(data: str, text: str) -> "Case":
        if text[0].isdigit():
            repetitions, template = text.split("x ", 1)
            return Case(data, template, int(repetitions))
        return Case(data, text, LARGE.repetitions)

    def names(self) -> set[str]:
        """What the command table may call this write, as a command or as a subcommand."""
        words = self.template.lower().split()
        return {words[0], "|".join(words[:2])}


class ErrorReply(str):
    """The text of an error, without its minus sign."""


class Connection(Client):
    def parsed(self) -> Any:
        line = self.input.readline()
        if not line:
            raise ConnectionError("a node has closed the connection")
        kind, rest = line[:1], line[1:-2]
        if kind == b"*":
            return [self.parsed() for _ in range(int(rest))]
        if kind == b"$" and rest != b"-1":
            return self.input.read(int(rest) + 2)[:-2]
        return ErrorReply(rest.decode()) if kind == b"-" else rest

    def pipeline(self, requests: list[bytes]) -> list[Any]:
        self.socket.sendall(b"".join(requests))
        return [self.parsed() for _ in requests]

    def require(self, request: Command | bytes) -> Any:
        """Sends a command until it is done. Deleted keys or a snapshot may hold memory for a moment."""
        request = request if isinstance(request, bytes) else encoded(request)
        deadline = time.monotonic() + TIMEOUT_SECONDS
        while isinstance(reply := self.pipeline([request])[0], ErrorReply):
            if not reply.startswith(("OOM", "TRYAGAIN")) or time.monotonic() > deadline:
                raise Failure(f"{request[:60]!r} gets {reply}")
            time.sleep(0.01)
        return reply

    def digest(self) -> bytes:
        reply = self.require(("DIGEST",))
        return bytes(reply[reply.index(b"digest") + 1])


def await_condition(what: str, holds: Callable[[], bool]) -> None:
    deadline = time.monotonic() + TIMEOUT_SECONDS
    while not holds():
        if time.monotonic() > deadline:
            raise Failure(f"timeout while waiting for {what}")
        time.sleep(0.01)


def errors_in(replies: list[Any]) -> list[ErrorReply]:
    return [reply for reply in replies if isinstance(reply, ErrorReply)]


def expand(template: str, span: range, listed_max: int, step: int = 0) -> list[str]:
    """The command for the {count} elements from {n} to before {end}, which is repetition {step}.

    {member} is the text of element {n}, {offset} its place in a string, and {value} grows with the span.
    The words in brackets are repeated for {listed} elements, which are spread to touch many blocks.
    """
    listed = span[:: math.ceil(len(span) / listed_max)]
    value = "v" * min(MIB, ELEMENT_BYTES * len(listed))
    fields = {"end": span.stop, "count": len(span), "listed": len(listed), "step": step, "value": value}
    fields |= {"dump": "{dump}", "libraries": "{libraries}", **SOURCES}
    words = []
    for position, part in enumerate(template.replace("]", "[").split("[")):
        for n in listed if position == 1 else span[:1]:
            fields["n"] = n
            fields["offset"] = n * ELEMENT_BYTES
            fields["member"] = f"{n:08}".ljust(ELEMENT_BYTES, "m")
            words += [word.format_map(fields) for word in part.split()]
    return words


@functools.lru_cache(maxsize=2)
def requests_to_build(data: str, elements: int) -> list[bytes]:
    return [
        encoded(tuple(expand(case.template, range(first, first + 1000), 1000)))
        for case in [Case.parse(data, text) for text in DATA[data]]
        for first in range(0, elements, 1000)[: case.repetitions_max + 1]
    ]


def commands_of(case: Case, form: Form, size: Size) -> Iterator[list[str]]:
    """Covers nine tenths of the elements: at once, or half in small steps and the others at once."""
    end = size.elements * 9 // 10
    if form is Form.ALONE:
        yield expand(case.template, range(end), 10_000)
        return
    # This key is missing if a refused request is half done. Also, a script may grow a full store
    # only after its first write. Pops deliver what fits only in a transaction that does nothing else.
    if form is Form.SCRIPT or not case.template.startswith(POPS_WITH_COUNT):
        yield ["DEL", "witness"]
    steps = min(case.repetitions_max, size.repetitions)
    width = size.elements // 2 // max(steps, 1)
    for step in range(steps):
        yield expand(case.template, range(step * width, (step + 1) * width), 1, step)
    # Lua unpacks at most 8,000 words.
    yield expand(case.template, range(steps * width, end), 1500, steps)


class Store:
    """The data of a case are in database 0, or move to 2. The ballast in database 1 fills the store."""

    def __init__(self, nodes: list[Node]) -> None:
        self.nodes = nodes
        self.connect()
        self.capacity = int(self.leader.info("maxmemory"))
        self.prepared: tuple[str, Size, int, bytes] | None = None
        self.prepared_bytes = 0

    def connect(self) -> None:
        port = connect(self.nodes, 0).socket.getpeername()[1]
        self.leader = Connection(port)
        self.follower = Connection(next(node.port for node in self.nodes if node.port != port))
        self.ballast = Connection(port)
        self.ballast.require(("SELECT", 1))

    def used_bytes(self) -> int:
        return int(self.leader.info("store_bytes"))

    def resize(self, target_bytes: int) -> bool:
        """Adds or deletes ballast. Returns false if the store refuses to grow that far."""
        count = int(self.ballast.require(("DBSIZE",)))
        while keys := max(-count, min(int((target_bytes - self.used_bytes()) / BALLAST_BYTES), 200)):
            if keys < 0:
                self.ballast.require(("DEL", *range(count + keys, count)))
                break
            pairs = [(b"%d" % key, b"b" * BALLAST_BYTES) for key in range(count, count + keys)]
            if self.ballast.ask("MSET", *itertools.chain.from_iterable(pairs)).startswith(b"-"):
                return False
            count += keys
        return True

    def fill(self) -> bool:
        """Adds ballast until it is refused. Returns false if that happens well below the capacity."""
        self.resize(self.capacity)
        key = int(self.ballast.require(("DBSIZE",)))
        while self.ballast.ask("SET", key, b"b" * BALLAST_BYTES) == b"+OK\r\n":
            key += 1
        return self.used_bytes() > self.capacity * FULL_SHARE_MIN

    def prepare(self, data: str, size: Size, percent: int) -> None:
        is_in_digest = data not in ("library", "indexed documents")
        if is_in_digest and self.prepared == (data, size, percent, self.leader.digest()):
            return
        for database in (2, 0):
            self.leader.require(("SELECT", database))
            self.leader.require(("FLUSHDB",))
        if data == "library":
            self.leader.require(("FUNCTION", "FLUSH"))
        leases = self.leader.require(("LEASE", "LIST"))
        self.leader.send(("LEASE", "REVOKE", lease) for lease in leases)
        for request in [encoded(("SET", "witness", 1)), *requests_to_build(data, size.elements)]:
            while errors := errors_in(self.leader.pipeline([request])):
                if not errors[0].startswith("OOM") or self.used_bytes() < self.capacity * FULL_SHARE_MIN:
                    self.leader.require(request)
                    break
                self.resize(self.used_bytes() - max(MIB // 2, size.elements * ELEMENT_BYTES // 4))
        if percent == 100:
            await_condition("a full store", self.fill)
        else:
            await_condition("the ballast", lambda: self.resize(self.capacity * percent // 100))
        self.prepared = (data, size, percent, self.leader.digest())
        self.prepared_bytes = self.used_bytes()

    def requests(self, case: Case, form: Form, size: Size) -> list[bytes]:
        sources: dict[str, Command] = {"{dump}": ("DUMP", "key"), "{libraries}": ("FUNCTION", "DUMP")}
        dumps = {name: self.leader.require(sources[name]) for name in sources if name in case.template}
        commands = commands_of(case, form, size)
        requests = [encoded(tuple(dumps.get(word, word) for word in words)) for words in commands]
        if sum(map(len, requests)) > REQUEST_BYTES_MAX:
            raise Failure("the request of this case is too long")
        if form is Form.MULTI:
            return [encoded(("MULTI",)), *requests, encoded(("EXEC",))]
        return requests if form is Form.ALONE else [encoded(("EVAL", SCRIPT, 0, b"".join(requests)))]

    def send_together(self, transactions: list[list[bytes]], may_close: bool = False) -> list[list[bytes]]:
        """Each transaction has a client of its own, at the follower. Returns those that are refused.

        With `may_close`, so are those whose client the follower has closed for lack of memory.
        """
        clients = [Connection(self.follower.socket.getpeername()[1]) for _ in transactions]
        closed_before, closed = self.closed_clients(), []

        def is_refused(client: Connection, transaction: list[bytes]) -> bool:
            try:
                return bool(errors_in(client.pipeline(transaction)[-1:]))
            except ConnectionError:
                closed.append(client)
                return True

        with ThreadPoolExecutor(len(clients)) as pool:
            refused = list(itertools.compress(transactions, pool.map(is_refused, clients, transactions)))
        if len(closed) > (self.closed_clients() - closed_before if may_close else 0):
            raise Failure(f"the follower has closed {len(closed)} clients with transactions")
        if closed:
            print(f"the follower lacks memory, and has closed {len(closed)} clients", flush=True)
        return refused

    def closed_clients(self) -> int:
        """How many the follower has closed for lack of memory."""
        return int(self.follower.info("buffers_connections_closed"))

    def peak(self) -> int:
        return max(node.measure() for node in self.nodes)

    def start_empty(self) -> None:
        self.leader.require(("FLUSHALL",))
        self.restart()

    def restart(self) -> None:
        """One node starts from a new snapshot, and the others replay their logs."""
        self.follower.require(("SAVE",))
        before = self.leader.digest()
        for node in self.nodes:
            node.measure()
            node.kill()
        for node in self.nodes:
            node.start()
        self.connect()
        clients = [Connection(node.port) for node in self.nodes]
        await_condition("the nodes to catch up", lambda: are_at_rest(list(clients)))
        for client in clients:
            client.require(("READONLY",))
            if client.digest() != before:
                raise Failure("a node has another digest after the restart")


class Run:
    def __init__(self, store: Store, arguments: argparse.Namespace) -> None:
        self.store = store
        self.arguments = arguments
        self.faults = 0
        self.reported_peak: int = arguments.limit
        rows = [row for parent in store.leader.require(("COMMAND",)) for row in [parent, *parent[9]]]
        self.writes = {row[0].decode() for row in rows if b"write" in row[2]}
        self.denied_when_full = {row[0].decode() for row in rows if b"denyoom" in row[2]}

    def fault(self, text: str) -> None:
        print(f"FAILED: {text}", flush=True)
        self.faults += 1

    def check_peak(self, title: str) -> None:
        if (peak := self.store.peak()) > self.reported_peak:
            self.fault(f"{title}: the peaks are {[node.peak for node in self.store.nodes]} MiB")
            self.reported_peak = peak

    def attempt(self, case: Case, form: Form, size: Size, title: str) -> bool:
        """Sends the case to a follower, checks the outcome, and returns whether it was done."""
        store = self.store
        if store.follower.info("raft_role") != "follower":
            store.connect()
        before = store.leader.digest()
        replies = store.follower.pipeline(store.requests(case, form, size))
        has_changed = store.follower.digest() != before
        refusals = errors_in(replies)
        may_grow = case.names() & self.denied_when_full or case.template.startswith(NEEDS_MEMORY)
        if isinstance(replies[-1], list) and (errors := errors_in(replies[-1])):
            self.fault(f"{title}: is half done, with {len(errors)} errors: {errors[0]}")
        elif not refusals:
            if not has_changed and not case.template.startswith(NOT_IN_DIGEST):
                self.fault(f"{title}: changes nothing")
        elif has_changed:
            self.fault(f"{title}: changes the store, but gets {refusals[0]}")
        elif not refusals[0].startswith(LACKS_MEMORY) or not (may_grow or form is Form.SCRIPT):
            self.fault(f"{title}: gets {refusals[0]}")
        self.check_peak(title)
        return not refusals

    def run_case(self, case: Case, percent: int) -> None:
        name = f"{percent} % full, {case.data}, {case.template}"
        refused = []
        for form in Form:
            if case.template.startswith(NOT_ALLOWED.get(form, ())):
                continue
            is_always_large = form is Form.MULTI and case.template.startswith(ALWAYS_LARGE)
            size = SMALL if self.arguments.short and not is_always_large else LARGE
            title = f"{name} {form.value}"
            try:
                self.store.prepare(case.data, size, percent)
                if not self.attempt(case, form, size, title):
                    refused.append(form.value)
            except (Failure, OSError):
                self.fault(f"{title}: the run cannot go on")
                raise
        outcome = f"refused {', '.join(refused)}" if refused else "done"
        sizes = f"stored {self.store.prepared_bytes // MIB}, peak {self.store.peak()} MiB"
        print(f"{name}: {outcome}; {sizes}", flush=True)

    def run_scattered(self, name: str) -> None:
        """Sends ever shorter requests, to find about the longest one that the leader accepts."""
        store, (build, grow) = self.store, SCATTERED[name]
        store.start_empty()
        end = 0
        while store.used_bytes() < store.capacity - 2 * MIB:
            store.leader.require(tuple(expand(build, range(end, end + 1000), 1000, end // 1000)))
            end += 1000
        for node in store.nodes:
            Connection(node.port).require(("SAVE",))
        store.restart()
        for count in (int(50_000 * 0.8**attempt) for attempt in range(20)):
            if "[" in grow:
                commands = [expand(grow, range(count), count)]
            else:
                starts = enumerate(range(0, end, 2 * end // count))
                steps = [expand(grow, range(n, n + 1), 1, step) for step, n in starts]
                commands = [["MULTI"], *steps, ["EXEC"]]
            if not errors_in(store.follower.pipeline([encoded(tuple(words)) for words in commands])):
                break
        else:
            self.fault(f"scattered growth, {name}: is always refused")
        store.follower.digest()
        self.check_peak(f"scattered growth, {name}")
        print(f"scattered growth, {name}: done; peak {store.peak()} MiB", flush=True)

    def run_pipelined(self, pop: Command) -> None:
        """Clients of all nodes drain a sorted set that fills the store, one member for each request."""
        store, end = self.store, 0
        store.start_empty()
        while store.used_bytes() < store.capacity - 2 * MIB:
            pairs = [(b"%d" % number, b"job:%040d" % number) for number in range(end, end + 1000)]
            store.leader.require(("ZADD", "key", *itertools.chain.from_iterable(pairs)))
            end += 1000
        title, pops = f"pipelined {pop[0]!s}", [encoded(pop)] * 2000
        clients = [Connection(node.port) for node in store.nodes * 10]
        with ThreadPoolExecutor(len(clients)) as pool:
            replies = list(pool.map(Connection.pipeline, clients, itertools.repeat(pops)))
        if errors := errors_in(list(itertools.chain.from_iterable(replies))):
            self.fault(f"{title}: {len(errors)} are refused: {errors[0]}")
        self.check_peak(title)
        print(f"{title}: peak {store.peak()} MiB", flush=True)

    def run_long_removal(self, build: str, removal: str) -> None:
        store, span = self.store, range(1_000_000, 1_200_000)
        store.start_empty()
        for first in span[::1000]:
            store.leader.require(tuple(expand(build, range(first, first + 1000), 1000)))
        await_condition("a full store", store.fill)
        before = store.leader.digest()
        reply = store.follower.ask(*expand(removal, span, len(span)))
        expected = b"*" + b":2\r\n" * len(span) if "FIELDS" in removal else b":%d\r\n" % len(span)
        is_refused = reply.startswith((b"-OOM", b"-TRYAGAIN"))
        keys_left = int(store.leader.require(("DBSIZE",)))
        if (store.leader.digest() != before) if is_refused else (reply != expected or keys_left):
            self.fault(f"long {removal}: is half done, and gets {reply[:200]!r}")
        self.check_peak(f"long {removal}")
        print(f"long {removal}: {'refused' if is_refused else 'done'}; peak {store.peak()} MiB", flush=True)

    def run_long_removals_at_once(self) -> None:
        """A client of each node pipelines two long removals. They fit only one after the other."""
        store, span, title = self.store, range(1_000_000, 1_150_000), "long removals at once"
        store.start_empty()
        for first in span[::1000]:
            store.leader.require(tuple(expand("SADD key [job:{n}]", range(first, first + 1000), 1000)))
        await_condition("a full store", store.fill)
        clients = [Connection(node.port) for node in store.nodes]
        await_condition("the nodes to rest", lambda: are_at_rest(list(clients)))
        removals = [encoded(tuple(expand("SREM key [job:{n}]", span, len(span))))] * 2
        with ThreadPoolExecutor(len(clients)) as pool:
            replies = list(itertools.chain(*pool.map(Connection.pipeline, clients, itertools.repeat(removals))))
        removed = sum(int(reply) for reply in replies if not isinstance(reply, ErrorReply))
        if removed not in (0, len(span)) or removed + int(store.leader.require(("SCARD", "key"))) != len(span):
            self.fault(f"{title}: get {replies}")
        self.check_peak(title)
        print(f"{title}: peak {store.peak()} MiB", flush=True)

    def run_transactions(self, members_per_command: int) -> None:
        """150 clients of one follower each remove 2,000 members in MULTI. Not all of that fits at once."""
        store, title = self.store, f"transactions with {members_per_command} members in a command"
        store.start_empty()
        transactions = []
        for first in range(0, 300_000, 2000):
            members = [b"%0100d" % number for number in range(first, first + 2000)]
            store.leader.require(("SADD", "key", *members))
            starts = range(0, len(members), members_per_command)
            removals = [encoded(("SREM", "key", *members[at : at + members_per_command])) for at in starts]
            transactions.append([encoded(("MULTI",)), *removals, encoded(("EXEC",))])
        await_condition("a full store", store.fill)
        refused = store.send_together(transactions)
        if (left := int(store.leader.require(("SCARD", "key")))) != 2000 * len(refused):
            self.fault(f"{title}: {len(refused)} are refused, and {left} members are left")
        self.check_peak(title)
        print(f"{title}: {len(refused)} are refused; peak {store.peak()} MiB", flush=True)

    def run_crowd(self) -> None:
        """A full node may close some of very many clients, but none whose removal it has begun."""
        store, answered = self.store, 0
        store.start_empty()
        store.leader.require(("SADD", "key", *range(CROWD)))
        await_condition("a full store", store.fill)
        clients = [Client(store.follower.socket.getpeername()[1]) for _ in range(CROWD)]
        for number, client in enumerate(clients):
            with suppress(ConnectionError):
                client.socket.sendall(encoded(("SREM", "key", number, b"x" * 4000)))
        for client in clients:
            with suppress(ConnectionError), client.socket, client.input:
                answered += client.reply() == b":1\r\n"
        removed = CROWD - int(store.leader.require(("SCARD", "key")))
        if removed != answered:
            self.fault(f"crowd: {removed} removals are done, and {answered} are answered")
        self.check_peak("crowd")
        print(f"crowd: {answered} of {CROWD} are served; peak {store.peak()} MiB", flush=True)

    def run_large_result(self) -> None:
        """A union takes two thirds of the free memory. A second one does not fit."""
        store = self.store
        store.start_empty()
        for first in itertools.count(step=100):
            if store.used_bytes() > store.capacity * 0.44:
                break
            store.leader.require(("SADD", "key", *[b"%01200d" % n for n in range(first, first + 100)]))
        replies = [store.follower.ask("SUNIONSTORE", name, "key") for name in ("first", "second")]
        if replies[0] != b":%d\r\n" % first or not replies[1].startswith(b"-OOM"):
            self.fault(f"large result: gets {replies}")
        store.restart()
        self.check_peak("large result")
        print(f"large result: peak {store.peak()} MiB", flush=True)

    def run_overfull(self, builder: Command) -> None:
        """A builder takes the store as far past its limit as it may. Then workers must still drain it."""
        store, title = self.store, f"overfull after {builder[0]!s}"
        store.start_empty()
        jobs = [b"%0250d" % number for number in range(60_000)]
        store.leader.send(("ZADD", "jobs", 1, job) for job in jobs)
        store.leader.send(("SADD", "key", b"%04100d" % number) for number in range(4000))
        await_condition("the ballast", lambda: store.resize(store.capacity - 4 * MIB))
        store.restart()
        while store.follower.ask(*builder).startswith(b"-OOM"):
            if store.used_bytes() < store.capacity * FULL_SHARE_MIN:
                raise Failure(f"{title}: is refused although its result fits")
            store.resize(store.used_bytes() - MIB)
        stored = store.used_bytes() // MIB
        transactions = [
            [encoded(("MULTI",)), *[encoded(("ZREM", "jobs", job)) for job in jobs[at::30]], encoded(("EXEC",))]
            for at in range(30)
        ]
        # The follower may have no memory to collect all at once, and its limit for buffers falls if it grows
        # meanwhile. But it must take each alone.
        refused = store.send_together(transactions, may_close=True)
        replies = [reply for sent in refused for reply in store.follower.pipeline(sent)]
        if left := int(store.leader.require(("ZCARD", "jobs"))):
            self.fault(f"{title}: {left} jobs are left: {errors_in(replies)[:1]}")
        self.check_peak(title)
        print(f"{title}: stored {stored}, peak {store.peak()} MiB", flush=True)

    def run_due_jobs(self) -> None:
        """As Laravel's workers do, a script moves the due jobs of a full store, and another reserves each."""
        store, numbers = self.store, itertools.count()
        store.start_empty()
        store.resize(60 * MIB)
        store.leader.send(("ZADD", "delayed", 1, b"%01000d" % next(numbers)) for _ in range(1500))
        store.leader.send((("RPUSH", "jobs", b"%01000d" % number) for number in numbers), until_full=True)
        replies = [store.follower.ask("EVAL", MOVE_DUE_JOBS, 0)]
        for limit_bytes in (store.capacity // 2, store.capacity):
            store.leader.require(("CONFIG", "SET", "maxmemory", limit_bytes))
            replies += [store.follower.ask("EVAL", RESERVE_JOB, 0) for _ in range(500)]
        if errors := [reply for reply in replies if reply.startswith(b"-")]:
            self.fault(f"due jobs: {len(errors)} scripts are refused: {errors[0]!r}")
        self.check_peak("due jobs")
        print(f"due jobs: peak {store.peak()} MiB", flush=True)

    def runs_at(self, case: Case, percent: int) -> bool:
        """With --short, a case runs once: in the full store, unless that refuses it or is emptied."""
        suits_half_full = bool(case.names() & {"flushall", *self.denied_when_full})
        return not self.arguments.short or suits_half_full == (percent < 100)

    def run(self) -> None:
        cases = [
            Case.parse(data, text.strip())
            for data, texts in CASES.items()
            for text in texts.strip().replace("\n", ";").split(";")
        ]
        if missing := self.writes.difference(*map(Case.names, cases)):
            raise Failure(f"add these writes to CASES: {' '.join(sorted(missing))}")
        if only := set(self.arguments.only):
            cases = [case for case in cases if only & {case.data, *case.names()}]
        if not cases and not only & {*SCENARIOS}:
            raise Failure("--only matches no case")
        for percent in self.arguments.full:
            chosen = [case for case in cases if self.runs_at(case, percent)]
            for case, following in itertools.zip_longest(chosen, chosen[1:]):
                self.run_case(case, percent)
                if not following or (following.data != case.data and not self.arguments.short):
                    self.store.restart()
                    self.check_peak(f"{percent} % full, the restart after {case.template}")
        if not only or "scattered" in only:
            for name in SCATTERED:
                self.run_scattered(name)
        if not only or "pipelined" in only:
            self.run_pipelined(("EVAL", "return redis.call('zpopmin', 'key')", 0))
            self.run_pipelined(("ZPOPMIN", "key"))
        has_extremes = not only and not self.arguments.short
        if has_extremes or "long" in only:
            for build, removal in LONG_REMOVALS.items():
                self.run_long_removal(build, removal)
            self.run_long_removals_at_once()
        if has_extremes or "transactions" in only:
            self.run_transactions(2000)
            self.run_transactions(1)
        if has_extremes or "crowd" in only:
            self.run_crowd()
        if not only or "result" in only:
            self.run_large_result()
            self.run_overfull(("SUNIONSTORE", "union", "key"))
            self.run_overfull(("EVAL", "return redis.call('sunionstore', 'union', 'key')", 0))
        if not only or "due" in only:
            self.run_due_jobs()
        print(f"{len(cases)} cases. The peak is {self.store.peak()} of {self.arguments.limit} MiB.")
        if self.faults:
            raise Failure(f"{self.faults} checks have failed")


def main() -> None:
    formatter = argparse.RawDescriptionHelpFormatter
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=formatter)
    parser.add_argument("srvraft", help="a release build")
    parser.add_argument("--short", action="store_true", help="each case once, most with small keys")
    parser.add_argument("--only", nargs="+", default=[], type=str.lower, help=f"commands, data, or {SCENARIOS}")
    parser.add_argument("--full", nargs="+", default=[50, 100], type=int, metavar="PERCENT")
    parser.add_argument("--limit", type=int, default=128, metavar="MIB")
    parser.add_argument("--cgroup", type=Path, help="the memory cgroup to make those of the nodes in")
    arguments = parser.parse_args()
    files_max = resource.getrlimit(resource.RLIMIT_NOFILE)[1]
    resource.setrlimit(resource.RLIMIT_NOFILE, (files_max, files_max))
    # A busy machine must cause neither an election nor a timeout.
    timeouts = ["--election", "1500ms", "--request-timeout", "60s", "--script-timeout", "30s"]
    with cluster(arguments, *timeouts) as nodes:
        Run(Store(nodes), arguments).run()


if __name__ == "__main__":
    try:
        main()
    except (Failure, OSError) as error:
        sys.exit(f"writes.py: {error}")
