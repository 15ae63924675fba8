#!/usr/bin/env python3
"""Gives raftkv and Valkey the work of applications, and prints raftkv's CPU time over Valkey's.

    scripts/applications.py target/release/srvraft [ANOTHER_BUILD...] [--only WORD,...] [--appendfsync always]

It needs valkey-server on PATH, and the packages of tests/interop/redis/queues/requirements.txt. The servers run as in
standard.py, begin each row empty, get the same bytes, and take turns. A ratio is the median of its rounds.
"""

import argparse
import hashlib
import itertools
import json
import random
import socket
import statistics
from collections.abc import Callable, Iterable, Iterator
from contextlib import ExitStack
from pathlib import Path
from typing import NamedTuple

import recording
from recording import QUEUE, RoundTrip
from standard import server
from sweep import Server, encode

RECORDED_JOBS = 60
NOISE = random.Random(1).randbytes(100_000).hex()
LIMITER = """local count = redis.call('INCRBY', KEYS[1], ARGV[2])
if count == tonumber(ARGV[2]) then redis.call('EXPIRE', KEYS[1], ARGV[1]) end return count"""
CART = """local cart = cjson.decode(redis.call('GET', KEYS[1])) cart.total = 0
cart.items[tonumber(ARGV[1])].count = tonumber(ARGV[2])
for _, item in ipairs(cart.items) do cart.total = cart.total + item.count * item.price end
redis.call('SET', KEYS[1], cjson.encode(cart), 'EX', 3600) return cart.total"""


class Round(NamedTuple):
    operations: int
    # Equally many for each connection.
    round_trips: list[list[RoundTrip]]


class Row(NamedTuple):
    about: str
    # It gets the port of a server to record at. The first round prepares the store, and the second warms it up.
    rounds: Callable[[int], Iterator[Round]]


def pick(count: int) -> int:
    return random.randrange(count)


def skewed(count: int) -> int:
    """Low numbers are far more likely."""
    return int(random.random() ** 4 * count)


def blob(size: int) -> str:
    at = pick(len(NOISE) - size)
    return NOISE[at : at + size]


def round_trips(text: str) -> list[RoundTrip]:
    """Between two commands, "|" waits for the replies, and ";" does not."""
    pipelines = ([command.split() for command in pipeline.split(";")] for pipeline in text.split("|"))
    return [RoundTrip(encode(pipeline), len(pipeline)) for pipeline in pipelines]


def library(about: str, program: Callable[[str, int], None], repetitions: int = 1) -> Row:
    def rounds(port: int) -> Iterator[Round]:
        recorded, names, connections = recording.record(program, RECORDED_JOBS, port), itertools.count(1), 16
        yield Round(0, [[RoundTrip(request, 1) for request in recorded.greeting]] * connections)

        def repeat() -> list[RoundTrip]:
            name = b"queue%06d" % next(names)
            return [RoundTrip(it.requests.replace(QUEUE.encode(), name), it.replies) for it in recorded.round_trips]

        while True:
            all_trips = [[it for _ in range(repetitions) for it in repeat()] for _ in range(connections)]
            yield Round(RECORDED_JOBS * repetitions * connections, all_trips)

    return Row(about, rounds)


def traffic(
    about: str,
    count: int,
    operation: Callable[[int], str],
    stored: Callable[[], Iterable[str]] = tuple,
    connections: int = 32,
) -> Row:
    """`operation` gets rising numbers, `count` in each round. `stored` gives the commands that fill the store."""

    def rounds(_port: int) -> Iterator[Round]:
        commands = iter(stored())
        filling = [RoundTrip(encode([["SCRIPT", "LOAD", script]]), 1) for script in (LIMITER, CART)]
        while pipeline := ";".join(itertools.islice(commands, 200)):
            filling += round_trips(pipeline)
        yield Round(0, [filling])
        numbers, each = itertools.count(1), count // connections
        while True:
            texts = ("|".join(map(operation, itertools.islice(numbers, each))) for _ in range(connections))
            yield Round(each * connections, list(map(round_trips, texts)))

    return Row(about, rounds)


def call(script: str) -> str:
    return f"EVALSHA {hashlib.sha1(script.encode()).hexdigest()} 1"


def compact(value: object) -> str:
    return json.dumps(value, separators=(",", ":"))


def sidekiq(number: int) -> str:
    job = compact({"class": "Mailer", "jid": blob(24), "queue": "default", "args": [recording.job(number)]})
    return f"MULTI;SADD queues default;LPUSH queue:default {job};EXEC|BRPOP queue:critical queue:default 2"


def sliding_window(number: int) -> str:
    key = f"window:{skewed(1000)}"
    steps = f"ZREMRANGEBYSCORE {key} 0 {number - 5000};ZADD {key} {number} {blob(16)};ZCARD {key};EXPIRE {key} 60"
    return f"MULTI;{steps};EXEC"


def cache(_number: int) -> str:
    key = f"item:{skewed(55_000)}"
    return f"GET {key}" if pick(10) else f"SET {key} {blob(50 + pick(300))} EX {600 + pick(600)}"


def items() -> Iterator[str]:
    return (f"SET item:{number} {blob(50 + pick(300))}" for number in range(50_000))


def carts() -> Iterator[str]:
    for number in range(1000):
        goods = [{"sku": blob(24), "count": 1, "price": pick(9000)} for _ in range(15)]
        yield f"SET cart:{number} {compact({'items': goods})}"


def session(number: int) -> str:
    key = f"session:{pick(5000)}"
    return f"HGETALL {key}|HSET {key} seen {number} field3 {blob(40)};EXPIRE {key} 1800"


def sessions() -> Iterator[str]:
    for number in range(5000):
        yield f"HSET session:{number} " + " ".join(f"field{at} {blob(8 + pick(40))}" for at in range(12))


def leaderboard(_number: int) -> str:
    player = f"player:{pick(50_000)}"
    return f"ZINCRBY board {pick(999)} {player};ZREVRANK board {player};ZREVRANGE board 0 9 WITHSCORES"


def players() -> Iterator[str]:
    return (f"ZADD board {pick(10**6)} player:{number}" for number in range(50_000))


def event(number: int) -> str:
    """Each connection has 50 of these in a round, and a stream of its own."""
    key = f"events:{(number - 1) // 50 % 32}"
    add = f"XADD {key} MAXLEN ~ 10000 {number}-0 type click data {blob(120)}"
    return f"{add}|XREADGROUP GROUP g c COUNT 10 BLOCK 1000 STREAMS {key} >|XACK {key} g {number}-0"


def visit(_number: int) -> str:
    return f"HINCRBY views page:{skewed(5000)} 1;PFADD visitors:{skewed(100)} {pick(10**6)};SETBIT active {pick(10**7)} 1"


def pages() -> Iterator[str]:
    return (f"SET page:{number} {blob(100_000)}" for number in range(100))


ROWS = {
    "bullmq": library("BullMQ adds, takes and completes a job", recording.bullmq),
    "celery": library("Celery does so, with a late acknowledgement and a result", recording.celery),
    "rq": library("RQ does so", recording.rq),
    "sidekiq": traffic("a push in `MULTI` and a `BRPOP`, as Sidekiq sends them", 4000, sidekiq),
    "lock": library("redis-py takes and releases a lock", recording.lock, repetitions=4),
    "fixed-window": traffic("a rate limiter in Lua", 8000, lambda _: f"{call(LIMITER)} limit:{skewed(1000)} 60 1"),
    "sliding-window": traffic("a rate limiter with four commands in `MULTI`", 4000, sliding_window),
    "cart": traffic(
        "a script changes 1 KB of JSON", 2000, lambda _: f"{call(CART)} cart:{pick(1000)} {1 + pick(15)} 2", carts
    ),
    "cache": traffic("nine `GET`s to one `SET EX`", 10_000, cache, items),
    "cache-lone": traffic("the same on one connection", 4000, cache, items, connections=1),
    "cache-pipelined": traffic("20 of them in a pipeline", 2000, lambda _: ";".join(map(cache, range(20))), items),
    "mget": traffic("`MGET` of 100 keys", 1000, lambda _: "MGET" + "".join(f" item:{pick(50_000)}" for _ in range(100)), items),
    "session": traffic("`HGETALL` of 12 fields, then `HSET` and `EXPIRE`", 3000, session, sessions),
    "leaderboard": traffic("a new score, its rank, and the top ten", 3000, leaderboard, players),
    "ranking": traffic("`ZRANGE` of 1,000", 256, lambda _: f"ZRANGE board {(at := pick(49_000))} {at + 999} WITHSCORES", players),
    "stream": traffic(
        "`XADD`, `XREADGROUP` and `XACK`", 32 * 50, event, lambda: (f"XGROUP CREATE events:{at} g $ MKSTREAM" for at in range(32))
    ),
    "counters": traffic("`HINCRBY`, `PFADD` and `SETBIT`", 4000, visit),
    "set-100k": traffic("`SET` of 100 KB", 256, lambda number: f"SET page:{number % 100} {blob(100_000)} EX 3600"),
    "get-100k": traffic("`GET` of 100 KB", 1600, lambda _: f"GET page:{pick(100)}", pages),
}


class Connection:
    def __init__(self, port: int) -> None:
        self.socket = socket.create_connection(("127.0.0.1", port), 60)
        self.socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        self.replies = self.socket.makefile("rb")

    def skip(self, values: int) -> int:
        """Reads so many values. Returns how many those are with their elements."""
        count = 0
        while count < values:
            line = self.replies.readline()
            kind, count = line[:1], count + 1
            if kind in (b"", b"-"):
                raise SystemExit(f"applications.py: a server answers {line!r}")
            if kind in b"$=" and line[1:2] != b"-":
                self.replies.read(int(line[1:]) + 2)
            elif kind in b"*~>%":
                values += max(0, int(line[1:])) * (2 if kind == b"%" else 1)
        return count


class Application:
    """The connections to one server. They send together, and then each waits for its replies."""

    def __init__(self, port: int) -> None:
        self.port, self.server = port, Server(port)
        self.connections: list[Connection] = []

    def run(self, work: Round) -> tuple[float, int]:
        """Returns the microseconds of the server's CPU for each operation, and the values in its replies."""
        self.connections += [Connection(self.port) for _ in work.round_trips[len(self.connections) :]]
        began, values = self.server.nanoseconds(), 0
        for step in zip(*work.round_trips, strict=True):
            for connection, trip in zip(self.connections, step, strict=False):
                connection.socket.sendall(trip.requests)
            values += sum(it.skip(trip.replies) for it, trip in zip(self.connections, step, strict=False))
        return (self.server.nanoseconds() - began) / 1000 / max(1, work.operations), values


def measure(name: str, builds: list[Path | None], count: int, appendfsync: str) -> list[list[float]]:
    """For each of `count` rounds, the CPU time of each build. `None` stands for Valkey."""
    random.seed(name)
    times = []
    with ExitStack() as stack:
        applications = [Application(stack.enter_context(server(build, appendfsync))) for build in builds]
        rounds = ROWS[name].rounds(stack.enter_context(server(builds[0])))
        for number, work in enumerate(itertools.islice(rounds, 2 + count)):
            order = -1 if number % 2 else 1
            results = [it.run(work) for it in applications[::order]][::order]
            values = [it for _, it in results]
            if work.operations and min(values) < 0.9 * max(values):
                raise SystemExit(f"applications.py: the replies in the row {name} differ: {values} values")
            times.append([time for time, _ in results])
    return times[2:]


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("builds", nargs="+", type=Path)
    parser.add_argument("--only", default="", help="only the rows with one of these words in their names")
    parser.add_argument("--rounds", type=int, default=5)
    parser.add_argument("--appendfsync", default="everysec")
    options = parser.parse_args()
    names = [name for name in ROWS if any(word in name for word in options.only.split(","))]
    if not names:
        parser.error(f"there is no such row, only {', '.join(ROWS)}")
    print("| row | an operation | Valkey, us |" + " ratio |" * len(options.builds))
    print("|---|---|" + "---:|" * (1 + len(options.builds)))
    table = []
    for name in names:
        peer, *ours = zip(*measure(name, [None, *options.builds], options.rounds, options.appendfsync), strict=True)
        table.append([statistics.median(a / b for a, b in zip(times, peer, strict=True)) for times in ours])
        cells = "".join(f" {ratio:.2f} |" for ratio in table[-1])
        print(f"| `{name}` | {ROWS[name].about} | {statistics.median(peer):,.0f} |{cells}", flush=True)
    means = map(statistics.geometric_mean, zip(*table, strict=True))
    print("| geometric mean | | |" + "".join(f" {mean:.2f} |" for mean in means))


if __name__ == "__main__":
    main()
