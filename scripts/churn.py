#!/usr/bin/env python3
"""Turns the memory of three nodes over many times, and checks that none passes its limit.

Each phase fills the store with one type and size until it is full, changes the size of those values, and then
deletes or expires most keys. Nodes take snapshots and are killed meanwhile. In the end a few keys of each phase are
left, and the store must take most of what it took when it was new.

A peak is that of the resident memory without the pages of files. With --cgroup, the kernel enforces the limit too.
"""

import argparse
import itertools
import os
import random
import resource
import socket
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable, Iterable, Iterator
from contextlib import ExitStack, contextmanager
from pathlib import Path
from typing import NamedTuple

MIB = 1 << 20
TIMEOUT_SECONDS = 300
BATCH_BYTES = 256 * 1024

Command = tuple[bytes | str | int, ...]


class Shape(NamedTuple):
    create: Callable[[bytes], Command]
    change: Callable[[bytes], Command]


def strings(before: int, after: int) -> Shape:
    return Shape(lambda key: ("SET", key, b"v" * before), lambda key: ("SET", key, b"w" * after))


def hashes(count: int, size: int) -> Shape:
    pairs = [word for field in range(count) for word in (b"f%d" % field, b"v" * size)]
    return Shape(lambda key: ("HSET", key, *pairs), lambda key: ("HDEL", key, *pairs[::6]))


def members(count: int, size: int) -> list[bytes]:
    return [b"m%0*d" % (size, member) for member in range(count)]


SET, SORTED = members(200, 40), [word for member in members(100, 60) for word in (b"1.5", member)]
RANKED = [word for number, member in enumerate(members(2000, 7)) for word in (b"%d" % (number * 37 % 2000), member)]
SHAPES = {
    "short strings": strings(150, 190),
    "strings": strings(1000, 800),
    "long strings": strings(6000, 4500),
    "very long strings": strings(50_000, 30_000),
    "appended strings": Shape(strings(5000, 0).create, lambda key: ("APPEND", key, b"a" * 1500)),
    "bitmaps": Shape(strings(20_000, 0).create, lambda key: ("SETBIT", key, 77_000, 1)),
    "small hashes": hashes(6, 100),
    "large hashes": hashes(150, 100),
    "lists": Shape(lambda key: ("RPUSH", key, *[b"j" * 700] * 30), lambda key: ("LTRIM", key, 10, -1)),
    "sets": Shape(lambda key: ("SADD", key, *SET), lambda key: ("SREM", key, *SET[::3])),
    "sorted sets": Shape(lambda key: ("ZADD", key, *SORTED), lambda key: ("ZPOPMIN", key, 1)),
    "large sorted sets": Shape(lambda key: ("ZADD", key, *RANKED), lambda key: ("ZREM", key, *RANKED[1::200])),
    "streams": Shape(lambda key: ("XADD", key, "*", "f", b"e" * 2500), lambda key: ("XADD", key, "*", "f", "e")),
}


class Failure(Exception):
    """The nodes have not kept a promise."""


def encoded(command: Command) -> bytes:
    words = [word if isinstance(word, bytes) else str(word).encode() for word in command]
    return b"*%d\r\n" % len(words) + b"".join([b"$%d\r\n%s\r\n" % (len(word), word) for word in words])


class Client:
    def __init__(self, port: int) -> None:
        self.socket = socket.create_connection(("127.0.0.1", port), TIMEOUT_SECONDS)
        self.input = self.socket.makefile("rb")

    def reply(self) -> bytes:
        line = self.input.readline()
        if not line:
            raise ConnectionError("a node has closed the connection")
        if line[:1] == b"*":
            return b"*" + b"".join(self.reply() for _ in range(int(line[1:])))
        return b"$" + self.input.read(int(line[1:]) + 2) if line[:1] == b"$" and line[1:2] != b"-" else line

    def ask(self, *command: bytes | str | int) -> bytes:
        self.socket.sendall(encoded(command))
        return self.reply()

    def info(self, name: str) -> str:
        return self.ask("INFO", "everything").decode().split(f"\n{name}:")[1].split()[0]

    def send(self, commands: Iterable[Command], until_full: bool = False) -> int:
        """Returns how many commands were sent. A full store may refuse them, and so may a change of the leader."""
        rest, count = map(encoded, commands), 0
        for first in rest:
            batch = [first, *itertools.islice(rest, min(1000, BATCH_BYTES // len(first)))]
            self.socket.sendall(b"".join(batch))
            errors = [reply for reply in [self.reply() for _ in batch] if reply[:1] == b"-"]
            count += len(batch)
            for error in errors:
                if error.startswith((b"-ERR", b"-WRONGTYPE")):
                    raise Failure(error.decode())
            if until_full and any(error.startswith(b"-OOM") for error in errors):
                break
        return count


class Node:
    def __init__(self, words: list[str], port: int, log: Path, cgroup: Path | None) -> None:
        self.words, self.port, self.log, self.peak = words, port, log, 0
        self.idle: list[socket.socket] = []
        if cgroup:
            self.words = ["sh", "-c", 'echo $$ >"$0" && exec "$@"', str(cgroup / "cgroup.procs"), *words]
        self.start()

    def start(self) -> None:
        with self.log.open("ab") as log:
            self.process = subprocess.Popen(self.words, stdout=log, stderr=log)

    def kill(self) -> None:
        self.process.kill()
        self.process.wait()
        while self.idle:
            self.idle.pop().close()

    def measure(self) -> int:
        if self.process.poll() is not None:
            raise Failure(f"a node has ended with {self.process.returncode}:\n{self.log.read_text()[-2000:]}")
        lines = Path(f"/proc/{self.process.pid}/status").read_text().splitlines()
        kib = {line.split(":")[0]: int(line.split()[1]) for line in lines if line.endswith("kB")}
        if "VmHWM" not in kib:
            # The process is exiting.
            self.process.wait()
            return self.measure()
        self.peak = max(self.peak, (kib["VmHWM"] - kib["RssFile"]) >> 10)
        return self.peak


@contextmanager
def cluster(
    arguments: argparse.Namespace, *flags: str, size: int = 3, peer_port: Callable[[int], int] = int
) -> Iterator[list[Node]]:
    """Runs nodes with the arguments `srvraft`, `limit` and `cgroup`. They reach each other at `peer_port(port)`."""
    with ExitStack() as stack:
        ports = [stack.enter_context(socket.create_server(("127.0.0.1", 0))).getsockname()[1] for _ in range(size)]
        peers = ",".join(f"raft-{number}=127.0.0.1:{peer_port(port)}" for number, port in enumerate(ports))
    with ExitStack() as stack:
        directory, nodes = Path(stack.enter_context(tempfile.TemporaryDirectory())), []
        for number, port in enumerate(ports):
            cgroup = arguments.cgroup and arguments.cgroup / f"raftkv-{os.getpid()}-{number}"
            if cgroup:
                cgroup.mkdir()
                stack.callback(cgroup.rmdir)
                name = "memory.max" if (cgroup / "memory.max").exists() else "memory.limit_in_bytes"
                (cgroup / name).write_text(str(arguments.limit * MIB))
            words = [arguments.srvraft, f"raft-{number}", "--listen", f"127.0.0.1:{port}", "--peers", peers]
            words += ["--data-dir", str(directory / str(number)), "--memory-limit", f"{arguments.limit}MiB"]
            nodes.append(Node([*words, *flags], port, directory / f"{number}.log", cgroup))
            stack.callback(nodes[-1].kill)
        try:
            yield nodes
        finally:
            for node in nodes:
                node.measure()


def connect(nodes: list[Node], idle_clients: int) -> Client:
    """Waits until every node serves, and returns a client of the leader."""
    deadline = time.monotonic() + TIMEOUT_SECONDS
    while time.monotonic() < deadline:
        for node in nodes:
            node.measure()
        try:
            clients = [Client(node.port) for node in nodes]
            leaders = [client for client in clients if client.info("raft_role") == "leader"]
            if leaders and all(client.ask("EXISTS", "none") == b":0\r\n" for client in clients):
                for node in nodes:
                    node.idle += [Client(node.port).socket for _ in range(idle_clients // 3 - len(node.idle))]
                return leaders[0]
        except ConnectionError:
            pass
        time.sleep(0.1)
    raise Failure("the nodes do not serve")


def fill(client: Client, shape: Shape, phase: int) -> list[bytes]:
    def key(number: int) -> bytes:
        return b"%08x:%d" % (number * 2654435761 % 2**32, phase)

    count = client.send((shape.create(key(number)) for number in itertools.count()), until_full=True)
    return [key(number) for number in range(count)]


def are_at_rest(clients: list[Client]) -> bool:
    """The leader also refuses growth for a follower, which may be behind."""
    names = ["raft_snapshot_in_progress", "active_defrag_running"]
    is_busy = any(client.info(name) == "1" for client in clients for name in names)
    return not is_busy and len({client.info("raft_last_applied") for client in clients}) == 1


def capacity(nodes: list[Node], client: Client) -> int:
    """What the store takes. A running snapshot holds memory for a moment, so a refusal counts once that has ended."""
    filled, deadline = 0, time.monotonic() + TIMEOUT_SECONDS
    clients = [Client(node.port) for node in nodes]
    for attempt in itertools.count():
        while not are_at_rest(clients):
            if time.monotonic() > deadline:
                raise Failure("the nodes do not come to rest")
            time.sleep(0.1)
        fill(client, SHAPES["strings"], -attempt)
        before, filled = filled, int(client.info("store_bytes"))
        if filled < before + MIB:
            break
    return filled


def churn(nodes: list[Node], arguments: argparse.Namespace) -> None:
    rng, client = random.Random(arguments.seed), connect(nodes, arguments.clients)
    new_bytes, turned_bytes = capacity(nodes, client), 0
    client.ask("FLUSHALL")
    left: list[bytes] = []
    for phase, name in enumerate(itertools.cycle(rng.sample(list(SHAPES), len(SHAPES))), 1):
        if turned_bytes >= arguments.turnovers * arguments.limit * MIB:
            break
        before = int(client.info("store_bytes"))
        keys = fill(client, SHAPES[name], phase)
        full_bytes = int(client.info("store_bytes"))
        turned_bytes += full_bytes - before
        rng.shuffle(keys)
        client.ask("BGSAVE")
        client.send(("DEL", keys.pop()) for _ in range(len(keys) // 10))
        client.send(map(SHAPES[name].change, keys))
        if phase % 2 == 0:
            victim = rng.choice(nodes)
            victim.measure()
            victim.kill()
            victim.start()
            client = connect(nodes, arguments.clients)
        rng.shuffle(left)
        gone, left = keys[len(keys) // 10 :] + left[len(left) // 2 :], keys[: len(keys) // 10] + left[: len(left) // 2]
        client.send(("PEXPIRE", key, 1) if phase % 3 == 0 else ("DEL", key) for key in gone)
        client.send(("DEL", key) for key in gone if phase % 3 == 0)
        peaks = [node.measure() for node in nodes]
        print(f"{name}: full at {full_bytes // MIB} MiB, peaks {peaks}", flush=True)
        if max(peaks) > arguments.limit:
            raise Failure("a node has passed its limit")
    share, peak = capacity(nodes, client) / new_bytes, max(node.measure() for node in nodes)
    print(f"The peak is {peak} of {arguments.limit} MiB. The store takes {share:.0%} of what it took when new.")
    if share < arguments.share or peak > arguments.limit:
        raise Failure("freed memory does not serve new data")


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("srvraft", help="a release build")
    parser.add_argument("--limit", type=int, default=256, metavar="MIB")
    parser.add_argument("--turnovers", type=float, default=20)
    parser.add_argument("--clients", type=int, default=9000, help="idle connections of all nodes together")
    parser.add_argument("--share", type=float, default=0.9, help="of a new store's capacity, that must be left")
    parser.add_argument("--seed", type=int, default=1)
    parser.add_argument("--cgroup", type=Path, help="a cgroup with the memory controller, to make those of the nodes in")
    arguments = parser.parse_args()
    _, files_max = resource.getrlimit(resource.RLIMIT_NOFILE)
    resource.setrlimit(resource.RLIMIT_NOFILE, (files_max, files_max))
    with cluster(arguments) as nodes:
        churn(nodes, arguments)


if __name__ == "__main__":
    try:
        main()
    except (Failure, OSError) as error:
        sys.exit(f"churn.py: {error}")
