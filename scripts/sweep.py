#!/usr/bin/env python3
"""Times the commands of sweep.txt on raftkv and on Valkey, and prints raftkv's CPU time over Valkey's, the worst first.

    scripts/sweep.py target/release/srvraft [--only WORD,...]

Each line runs on small and on large keys: alone, in MULTI, and in a script. The calls are pipelined, so that the
kernel hides little of their cost. It needs what standard.py needs, and the servers run as there.
"""

import argparse
import re
import socket
import statistics
from collections.abc import Callable, Iterator
from pathlib import Path

from standard import server

# The elements of a collection. A string has ten times as many bytes.
SIZES = {"small": 10, "large": 10_000}
ROUNDS, ROUND_NANOSECONDS, PIPELINE = 3, 5_000_000, 64
END = b"end-of-pipeline"

Command = list[str]


def as_script(commands: list[Command]) -> list[Command]:
    calls = "".join("redis.call(" + ",".join(f"'{word}'" for word in command) + ") " for command in commands)
    return [["EVAL", calls, "0"]]


WAYS: dict[str, Callable[[list[Command]], list[Command]]] = {
    "alone": lambda commands: commands,
    "MULTI": lambda commands: [["MULTI"], *commands, ["EXEC"]],
    "script": as_script,
}


def encode(commands: list[Command]) -> bytes:
    return "".join(f"*{len(it)}\r\n" + "".join(f"${len(word)}\r\n{word}\r\n" for word in it) for it in commands).encode()


def keys_of(size: int) -> Iterator[Command]:
    """Makes the keys that sweep.txt names."""
    yield from (["FLUSHALL"], ["SET", "n", "1"], ["SET", "t", "v" * 10 * size], ["SET", "t2", "w" * 10 * size])
    for n in range(size):
        member, other = f"m{n}", f"m{n + size // 2}"
        yield from (["HSET", "h", member, str(n)], ["RPUSH", "l", member], ["XADD", "x", f"{n + 1}-0", "f", member])
        yield from (["SADD", "s", member], ["SADD", "s2", other], ["PFADD", "p", member], ["PFADD", "p2", other])
        yield from (["ZADD", "z", str(n), member], ["ZADD", "z2", str(n), other], ["ZADD", "lex", "0", member])
        yield ["GEOADD", "g", str(n % 100 / 100), str(n // 100 / 100), member]
    yield from (["XGROUP", "CREATE", "x", "g", "0"], ["XREADGROUP", "GROUP", "g", "c", "STREAMS", "x", ">"])


class Server:
    def __init__(self, port: int) -> None:
        self.connection = socket.create_connection(("127.0.0.1", port), 60)
        process = re.findall(rb"process_id:(\d+)", self.ask(encode([["INFO", "server"]])))[0]
        self.threads = Path("/proc", process.decode(), "task")

    def ask(self, requests: bytes) -> bytearray:
        self.connection.sendall(requests + encode([["ECHO", END.decode()]]))
        replies = bytearray()
        while not replies.endswith(END + b"\r\n"):
            if not (piece := self.connection.recv(1 << 20)):
                raise SystemExit("sweep.py: a server has closed its connection")
            replies += piece
        return replies

    def check(self, commands: list[Command]) -> None:
        if error := re.search(rb"^-[A-Z]+ .*", self.ask(encode(commands)), re.MULTILINE):
            raise SystemExit(f"sweep.py: {commands[:3]}: {error[0]!r}")

    def nanoseconds(self) -> int:
        return sum(int(it.read_text().split()[0]) for it in self.threads.glob("*/schedstat"))

    def cost(self, commands: list[Command]) -> float:
        """The CPU time for these commands, in microseconds."""
        requests, count, began = encode(commands) * PIPELINE, 0, self.nanoseconds()
        while (took := self.nanoseconds() - began) < ROUND_NANOSECONDS or not count:
            self.ask(requests)
            count += PIPELINE
        return took / count / 1000


def lines() -> list[str]:
    return [it for it in Path(__file__).with_suffix(".txt").read_text().splitlines() if it and not it.startswith("#")]


def commands_of(line: str, size: int) -> list[Command]:
    return [command.split() for command in line.replace("MIDDLE", str(size // 2)).split(";")]


def measure(both: list[Server], line: str, size: int) -> list[tuple[float, float]]:
    """For each way, the median ratio and Valkey's time."""
    commands, cells = commands_of(line, size), []
    for way in WAYS.values():
        for each in both:
            each.check(way(commands))
        rounds = [[each.cost(way(commands)) for each in both] for _ in range(ROUNDS)]
        cells.append((statistics.median(ours / peer for ours, peer in rounds), statistics.median(it[1] for it in rounds)))
    return cells


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("build", type=Path)
    parser.add_argument("--only", default="", help="only the lines with one of these words")
    options = parser.parse_args()
    rows = []
    with server(options.build) as ours, server(None) as peer:
        both = [Server(ours), Server(peer)]
        for name, size in SIZES.items():
            for each in both:
                each.check(list(keys_of(size)))
            chosen = (it for it in lines() if any(word in it for word in options.only.split(",")))
            rows += [(line, name, measure(both, line, size)) for line in chosen]
    print("| commands | keys | Valkey alone, us |" + "".join(f" {way} |" for way in WAYS))
    print("|---|---|---:|" + "---:|" * len(WAYS))
    for line, name, cells in sorted(rows, key=lambda row: -max(row[2])[0]):
        print(f"| `{line}` | {name} | {cells[0][1]:,.1f} |" + "".join(f" {ratio:.2f} |" for ratio, _ in cells))
    means = (statistics.geometric_mean(row[2][at][0] for row in rows) for at in range(len(WAYS)))
    print("| geometric mean | | |" + "".join(f" {mean:.2f} |" for mean in means))


if __name__ == "__main__":
    main()
