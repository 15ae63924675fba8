"""Everything in which two correct servers may differ. All else must be equal, byte for byte.

- The order of the replies in UNORDERED and of HGETALL, and of a geospatial search that asks for none.
- Whatever depends on the clock may differ by SLACK_SECONDS: times to live, expiry times that were set
  relative to now, and the idle and delivery times of streams. Far expiry times are exact.
- The sign of a score of zero, and how ZSCAN spells a score: both depend on the encoding in Redis.
- The digits of a score beyond the 15th, if the number is the same: Redis does not always find the
  shortest form.
- The encoding of a HyperLogLog and its cached count. Its registers are compared.
- XINFO STREAM: the values of the radix-tree fields, and the fields that only Redis 8 has.

Some things are not sent. LSET gets no index beyond 32 bits, which Redis truncates. LCS and SWAPDB are not
queued after MULTI. Scripts call neither SWAPDB, nor XINFO STREAM, because Redis 8's further fields reorder Lua's table.

Where a server chooses, a probe checks the choice against that server's own contents, and leaves the
store in a state that does not depend on it:

- Random picks: membership, count and distinctness. What SPOP took is put back.
- The SCAN family: the union of a full iteration.
- `~`: it trims only the oldest entries, and no more than `=` and LIMIT allow. An exact trim follows.
- DUMP: the payload is restored under another key, whose contents are compared at the end.
- `XADD *`: the form of the id, and that it grows.
"""

import re
from collections.abc import Callable
from dataclasses import dataclass

from resp import Command, Connection, Reply

SLACK_SECONDS = 120
FAR_SECONDS = 4_000_000_000
EXACT_DIGITS = 15
SCAN_PAGES_MAX = 10_000
UNORDERED = {"KEYS", "HKEYS", "HVALS", "SMEMBERS", "SINTER", "SUNION", "SDIFF", "SPOP", "SRANDMEMBER"}
# The units per second of each command that reports an expiry.
EXPIRIES = {"TTL": 1, "PTTL": 1000, "EXPIRETIME": 1, "PEXPIRETIME": 1000}
EXPIRIES |= {f"H{name}": unit for name, unit in EXPIRIES.items()}
TIME_FIELDS = {b"idle", b"inactive", b"seen-time", b"active-time"}
REDIS_8_FIELDS = (b"idmp-", b"pids-", b"iids-", b"nacked-")


@dataclass(frozen=True, eq=False)
class About:
    value: int
    slack: int

    def __eq__(self, other: object) -> bool:
        return isinstance(other, About) and abs(self.value - other.value) <= self.slack

    def __repr__(self) -> str:
        return f"about {self.value}"


def about(reply: Reply, unit: int = 1000) -> Reply:
    if reply.kind != ":" or int(reply.value) < 0:
        return reply
    return Reply(":", About(int(reply.value), SLACK_SECONDS * unit))


def each(reply: Reply, change: Callable[[Reply], Reply]) -> Reply:
    return Reply(reply.kind, [change(item) for item in reply.items]) if reply.items else reply


def pairs(items: list[Reply]) -> list[tuple[Reply, Reply]]:
    return list(zip(items[::2], items[1::2], strict=False))


def normalise(words: Command, reply: Reply) -> Reply:
    name = words[0].decode().upper()
    is_search = name.startswith(("GEOSEARCH", "GEORADIUS"))
    is_unordered = name in UNORDERED or (is_search and not {b"ASC", b"DESC", b"COUNT"} & set(map(bytes.upper, words)))
    if name.startswith("GEO"):
        reply = scores(reply)
    if is_unordered and reply.items:
        return Reply(reply.kind, sorted(reply.items, key=repr))
    if name == "HGETALL" and reply.items and len(reply.items) % 2 == 0:
        return Reply(reply.kind, [item for pair in sorted(pairs(reply.items), key=repr) for item in pair])
    if name == "GET" and reply.kind == "$" and (reply.value or b"").startswith(b"HYLL"):
        return Reply("registers ", registers(reply.value))
    if name in EXPIRIES:
        return expiry(reply, EXPIRIES[name], "TTL" in name)
    if name == "XPENDING" and len(words) > 3:
        return each(reply, lambda row: time_at(row, 2))
    if name == "XREADGROUP" and b"CLAIM" in words:
        return idle_times(reply)
    if name == "XINFO":
        return stream_info(reply) if words[1:2] and words[1].upper() == b"STREAM" else each(reply, stream_info)
    return scores(reply) if name.startswith(("Z", "BZ")) else reply


def registers(sketch: bytes) -> bytes:
    is_sparse, body = sketch[4], sketch[16:]
    if not is_sparse:
        groups = (int.from_bytes(body[at : at + 3], "little") for at in range(0, len(body), 3))
        return bytes(group >> shift & 63 for group in groups for shift in (0, 6, 12, 18))
    found, runs = bytearray(), iter(body)
    for byte in runs:
        if byte & 128:
            found += bytes([(byte >> 2 & 31) + 1]) * ((byte & 3) + 1)
        else:
            found += bytes(((byte & 63) << 8 | next(runs) if byte & 64 else byte) + 1)
    return bytes(found)


def expiry(reply: Reply, unit: int, is_relative: bool) -> Reply:
    if reply.kind == ":" and (is_relative or int(reply.value) < FAR_SECONDS * unit):
        return about(reply, unit)
    return each(reply, lambda item: expiry(item, unit, is_relative))


@dataclass(frozen=True, eq=False)
class Score:
    text: bytes

    def __eq__(self, other: object) -> bool:
        if not isinstance(other, Score):
            return False
        is_long = max(len(self.text), len(other.text)) > EXACT_DIGITS
        return self.text == other.text or (is_long and float(self.text) == float(other.text))

    def __repr__(self) -> str:
        return self.text.decode()


def scores(reply: Reply) -> Reply:
    if reply.kind in "$," and re.fullmatch(rb"-?\d+(\.\d+)?(e[+-]\d+)?", reply.value or b""):
        return Reply(reply.kind, Score(b"0" if reply.value == b"-0" else reply.value))
    return each(reply, scores)


def time_at(row: Reply, index: int) -> Reply:
    items = list(row.items)
    if len(items) < 3:
        return row
    items[index] = about(items[index])
    return Reply(row.kind, items)


def idle_times(reply: Reply) -> Reply:
    is_entry = [item.kind for item in reply.items] == ["$", "*", ":", ":"]
    return time_at(reply, 2) if is_entry else each(reply, idle_times)


def stream_info(reply: Reply) -> Reply:
    if not reply.items or len(reply.items) % 2 or not all(isinstance(key.value, bytes) for key in reply.items[::2]):
        return reply
    items: list[Reply] = []
    for key, value in pairs(reply.items):
        if key.value.startswith(REDIS_8_FIELDS):
            continue
        if key.value.startswith(b"radix-tree-"):
            value = Reply(value.kind, b"any")
        elif key.value in TIME_FIELDS:
            value = about(value)
        elif key.value in (b"groups", b"consumers"):
            value = each(value, stream_info)
        elif key.value == b"pending":
            value = each(value, lambda row: time_at(row, -2))
        items += [key, value]
    return Reply(reply.kind, items)


def verdict(reply: Reply, summary: str, holds: bool) -> Reply:
    return Reply(reply.kind, summary) if holds else Reply("invalid ", [reply])


def leaves(reply: Reply) -> list[Reply]:
    return [leaf for item in reply.items for leaf in leaves(item)] if isinstance(reply.value, list) else [reply]


def pick(server: Connection, words: Command) -> Reply:
    name, has_count, has_values = words[0], len(words) > 2, len(words) > 3
    listings: dict[bytes, Command] = {
        b"RANDOMKEY": (b"KEYS", b"*"),
        b"HRANDFIELD": (b"HGETALL" if has_values else b"HKEYS", *words[1:2]),
        b"ZRANDMEMBER": (b"ZRANGE", *words[1:2], b"0", b"-1", *words[3:]),
    }
    listing = listings.get(name, (b"SMEMBERS", *words[1:2]))
    before, reply, after = server.pipeline([listing, words, listing])
    if reply.kind in "-_" or reply.value in (None, []):
        return reply
    present, picked, left = (
        [repr(item) for item in (pairs(leaves(part)) if has_values else leaves(part))]
        for part in (before, reply, after)
    )
    may_repeat = has_count and words[2].startswith(b"-")
    holds = set(picked) <= set(present) and (may_repeat or len(set(picked)) == len(picked))
    holds &= set(left) == set(present) - set(picked if name == b"SPOP" else [])
    if name == b"SPOP" and left:
        server.ask("SADD", words[1], *(member.value or b"" for member in leaves(reply)))
    return verdict(reply, f"{len(picked)} picks of kinds {sorted({item.kind for item in reply.items})}", holds)


def scan(server: Connection, words: Command) -> Reply:
    at = 1 if words[0] == b"SCAN" else 2
    has_values = words[0] in (b"HSCAN", b"ZSCAN") and b"NOVALUES" not in words
    cursor, found = b"0", {}
    for _ in range(SCAN_PAGES_MAX):
        reply = server.ask(*words[:at], cursor, *words[at + 1 :])
        if [reply.kind, *(item.kind for item in reply.items)] != ["*", "$", "*"]:
            return reply
        cursor, items = reply.items[0].value, reply.items[1].items
        if words[0] == b"ZSCAN":
            items[1::2] = [Reply(score.kind, float(score.value) + 0.0) for score in items[1::2]]
        for item in [Reply("*", list(pair)) for pair in pairs(items)] if has_values else items:
            found[repr(item)] = item
        if cursor == b"0":
            return Reply("union ", [found[key] for key in sorted(found)])
    return Reply("invalid ", "the iteration does not end")


def trim(server: Connection, words: Command) -> Reply:
    listing = (b"XRANGE", words[1], b"-", b"+")
    before, reply, after = server.pipeline([listing, words, listing])
    if reply.is_error:
        return reply
    _, exact = server.pipeline([(b"XTRIM", words[1], words[2], words[4]), listing])
    is_add = words[0] == b"XADD"
    removed = len(before.items) + is_add - len(after.items)
    limit = int(words[6]) if b"LIMIT" in words else 0
    kept = before.items[removed:]
    holds = removed >= 0 and after.items[: len(kept)] == kept and (limit == 0 or removed <= limit)
    holds &= is_add or reply == Reply(":", b"%d" % removed)
    # Had it trimmed too much, fewer entries than at the other server would be left now.
    return verdict(reply, f"{reply.value if is_add else 'trimmed'}, {len(exact.items)} left by `=`", holds)


def add_with_new_id(server: Connection, words: Command) -> Reply:
    first, second, entries, _ = server.pipeline([words, words, (b"XRANGE", words[1], b"-", b"+"), (b"DEL", words[1])])
    if not all(reply.kind == "$" and re.fullmatch(rb"\d{13}-\d+", reply.value or b"") for reply in (first, second)):
        return Reply("*", [first, second])
    earlier, later = ([int(part) for part in reply.value.split(b"-")] for reply in (first, second))
    stored = [entry.items[:1] for entry in entries.items]
    return verdict(first, "a new id", earlier < later and stored == [[first], [second]])


def dump(server: Connection, words: Command) -> Reply:
    payload = server.ask(*words)
    if payload.kind != "$" or payload.value is None:
        return payload
    return server.ask("RESTORE", b"restored " + words[1], "0", payload.value, "REPLACE")


def probe(server: Connection, words: Command) -> Reply:
    if words[0] == b"DUMP":
        return dump(server, words)
    if words[0].endswith(b"SCAN"):
        return scan(server, words)
    if words[0] in (b"XADD", b"XTRIM"):
        return trim(server, words) if words[3] == b"~" else add_with_new_id(server, words)
    return pick(server, words)
