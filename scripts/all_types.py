#!/usr/bin/env python3
"""Writes to keys of all types at any of these nodes, and checks them, until SIGTERM. scripts/soak.sh runs it.

One script takes the next number of a counter, and adds it to a key of each type. Each key keeps the newest numbers.
A transaction then reads them all. They must agree with the counter, which must include every acknowledged write and
no write twice.
"""

import argparse
import random
import signal
import socket
import sys
import threading
from collections.abc import Iterator
from typing import BinaryIO

from churn import Command, Failure, encoded

# So many numbers do not fit into one block of a collection.
KEPT = 300
TIMEOUT_SECONDS = 10
PAUSE_SECONDS = 0.01

WRITE = f"""
local n = redis.call('INCR', 'all:n')
local old = n - {KEPT}
redis.call('RPUSH', 'all:list', n) redis.call('LTRIM', 'all:list', -{KEPT}, -1)
redis.call('HSET', 'all:hash', n, string.rep('v', n % 200)) redis.call('HDEL', 'all:hash', old)
redis.call('SADD', 'all:set', n) redis.call('SREM', 'all:set', old)
redis.call('ZADD', 'all:zset', n, n) redis.call('ZREM', 'all:zset', old)
redis.call('XADD', 'all:stream', 'MAXLEN', {KEPT}, n .. '-0', 'n', n)
redis.call('HSET', 'all:expiring:' .. n, 'n', n) redis.call('PEXPIRE', 'all:expiring:' .. n, 1000)
return n"""
READS: list[Command] = [
    ("GET", "all:n"),
    ("LRANGE", "all:list", 0, -1),
    ("HKEYS", "all:hash"),
    ("SMEMBERS", "all:set"),
    ("ZRANGE", "all:zset", 0, -1),
    ("XRANGE", "all:stream", "-", "+"),
]


def next_line(stream: BinaryIO) -> bytes:
    line = stream.readline()
    if not line.endswith(b"\n"):
        raise ConnectionError("a node has closed the connection")
    return line.rstrip()


def reply(stream: BinaryIO) -> list[bytes]:
    """The values of one reply, without its nesting."""
    line = next_line(stream)
    if line.startswith((b"-ERR", b"-WRONGTYPE")):
        raise Failure(line.decode())
    if line[:1] == b"-":
        raise ConnectionError(line.decode())
    if line[:1] == b"*":
        return [value for _ in range(int(line[1:])) for value in reply(stream)]
    if line == b"$-1":
        raise Failure("the counter is gone")
    return [next_line(stream) if line[:1] == b"$" else line[1:]]


class Writer:
    def __init__(self) -> None:
        self.acknowledged = self.unknown = self.number = 0

    def rounds(self, address: str) -> Iterator[None]:
        host, port = address.split(":")
        with socket.create_connection((host, int(port)), TIMEOUT_SECONDS) as node, node.makefile("rb") as stream:
            while True:
                self.unknown += 1
                node.sendall(encoded(("EVAL", WRITE, 0)))
                number = int(reply(stream)[0])
                self.unknown, self.acknowledged = self.unknown - 1, self.acknowledged + 1
                self.check_number(number, self.number + 1)
                commands: list[Command] = [("MULTI",), *READS, ("EXEC",)]
                node.sendall(b"".join(map(encoded, commands)))
                self.check_keys([reply(stream) for _ in commands][-1])
                yield

    def check_number(self, number: int, least: int) -> None:
        if not least <= number <= self.acknowledged + self.unknown:
            raise Failure(f"the counter is {number}, not from {least} to {self.acknowledged + self.unknown}")
        self.number = number

    def check_keys(self, values: list[bytes]) -> None:
        self.check_number(int(values[0]), self.number)
        kept = [b"%d" % number for number in range(max(1, self.number - KEPT + 1), self.number + 1)]
        in_list, in_hash, in_set, in_zset = (values[1 + at * len(kept) :][: len(kept)] for at in range(4))
        entries = [word for number in kept for word in (number + b"-0", b"n", number)]
        found = [in_list, sorted(in_hash, key=int), sorted(in_set, key=int), in_zset, values[1 + 4 * len(kept) :]]
        if found != [kept, kept, kept, kept, entries]:
            raise Failure(f"the keys do not agree with the counter {self.number}: {found}")


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("servers", help="HOST:PORT,...")
    servers = parser.parse_args().servers.split(",")
    writer, ended = Writer(), threading.Event()
    signal.signal(signal.SIGTERM, lambda *_: ended.set())
    while not ended.wait(PAUSE_SECONDS):
        try:
            for _ in writer.rounds(random.choice(servers)):
                if ended.wait(PAUSE_SECONDS):
                    break
        except OSError:
            # The soak test has hit this node, so another one is next.
            continue
    print(f"all types: {writer.acknowledged} writes were acknowledged and checked; {writer.unknown} were not answered")
    if not writer.acknowledged:
        raise Failure("no write was acknowledged")


if __name__ == "__main__":
    try:
        main()
    except Failure as error:
        sys.exit(f"all_types.py: {error}")
