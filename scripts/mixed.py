#!/usr/bin/env python3
"""Sends mixed loads to clusters that have memory to spare. Any error fails the run, because Valkey gives none.

The nodes are 10 ms apart, and one follower stands still for two seconds. Clients of all nodes pipeline counters,
deletions of many keys, builders, long values, scripts, transactions and messages, and others send single commands.
Then the same cluster becomes a cache at its `maxmemory`, and gets bursts of long values.
"""

import argparse
import queue
import signal
import socket
import sys
import threading
import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress

from churn import MIB, Client, Command, Failure, Node, cluster, connect, encoded

DELAY_SECONDS = 0.005
STALL_SECONDS = 2
BALLAST_BYTES = 4 * MIB
INCREMENTS = 12_000
MESSAGES = 300


def carry(source: socket.socket, target: socket.socket) -> None:
    """Passes on what arrives, each piece after the delay."""
    pieces: queue.SimpleQueue[tuple[float, bytes]] = queue.SimpleQueue()

    def deliver() -> None:
        with suppress(OSError):
            while (piece := pieces.get())[1]:
                time.sleep(max(0, piece[0] - time.monotonic()))
                target.sendall(piece[1])
            target.shutdown(socket.SHUT_RDWR)

    target.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
    threading.Thread(target=deliver, daemon=True).start()
    with suppress(OSError):
        while data := source.recv(MIB):
            pieces.put((time.monotonic() + DELAY_SECONDS, data))
    pieces.put((0, b""))


def delayed(port: int) -> int:
    """Returns another port that leads to this one."""
    listener = socket.create_server(("127.0.0.1", 0))

    def accept() -> None:
        while near := listener.accept()[0]:
            try:
                far = socket.create_connection(("127.0.0.1", port))
            except ConnectionError:
                near.close()
                continue
            for ends in (near, far), (far, near):
                threading.Thread(target=carry, args=ends, daemon=True).start()

    threading.Thread(target=accept, daemon=True).start()
    return int(listener.getsockname()[1])


def pipeline(node: Node, commands: list[Command]) -> None:
    """Sends all commands at once, as `redis-cli --pipe` does."""
    client = Client(node.port)
    threading.Thread(target=client.socket.sendall, args=(b"".join(map(encoded, commands)),), daemon=True).start()
    for command in commands:
        if (reply := client.reply()).startswith((b"-", b"*-")):
            raise Failure(f"{command[0]!s} gets {reply[:200]!r}")


def loads(name: str) -> Iterator[list[Command]]:
    """The pipelines of one node's clients."""
    for _ in range(2):
        yield [("INCR", "views")] * INCREMENTS
    yield [("DEL", *(f"gone:{n}" for n in range(1000)))] * 900
    yield [("ZUNIONSTORE", f"week:{name}", 1, "ranking")] * 4
    yield [("SORT", "ids", "GET", "user:*", "STORE", f"page:{name}:{n}") for n in range(300)]
    yield [("SET", f"long:{name}:{n % 10}", b"v" * 200_000) for n in range(40)]
    yield [("EVAL", "return redis.call('incr', KEYS[1])", 1, "scripts")] * 1000
    transaction: list[Command] = [("MULTI",), ("RPUSH", "jobs", name), ("LPOP", "jobs"), ("EXEC",)]
    yield transaction * 500
    yield [("PUBLISH", "news", b"m" * 5000)] * MESSAGES


def run_together(nodes: list[Node], pipelines: list[tuple[Node, list[Command]]]) -> None:
    """A bystander at each node sends single commands meanwhile."""
    follower = next(node for node in nodes if Client(node.port).info("raft_role") != "leader")
    resume = threading.Timer(STALL_SECONDS, follower.process.send_signal, [signal.SIGCONT])
    with ThreadPoolExecutor(len(pipelines)) as pool:
        running = [pool.submit(pipeline, node, commands) for node, commands in pipelines]
        follower.process.send_signal(signal.SIGSTOP)
        resume.start()
        while not all(future.done() for future in running):
            for node in nodes:
                pipeline(node, [("SET", "visits", 1), ("GET", "visits")])
        for future in running:
            future.result()
    resume.join()


def run(nodes: list[Node], ballast_bytes: int) -> None:
    leader, count = connect(nodes, 0), len(nodes)
    pipeline(nodes[0], [("SET", "ballast", b"b" * BALLAST_BYTES), ("RPUSH", "ids", *range(10))])
    pipeline(nodes[0], [("BITOP", "NOT", f"ballast:{n}", "ballast") for n in range(ballast_bytes // BALLAST_BYTES)])
    pipeline(nodes[0], [("ZADD", "ranking", n, f"user:{n}") for n in range(20_000)])
    subscriber = Client(nodes[-1].port)
    subscriber.ask("SUBSCRIBE", "news")
    run_together(nodes, [(node, commands) for node in nodes for commands in loads(str(node.port))])
    for _ in range(count * MESSAGES):
        subscriber.reply()
    if (views := leader.ask("GET", "views")) != b"$%d\r\n" % (count * 2 * INCREMENTS):
        raise Failure(f"the counter is {views!r}")
    limit_bytes = int(leader.info("store_bytes")) + 16 * MIB
    pipeline(nodes[0], [("CONFIG", "SET", "maxmemory-policy", "allkeys-lru", "maxmemory", limit_bytes)])
    bursts: list[list[Command]] = [[("SET", f"c:{at}:{n}", b"c" * 200_000) for n in range(100)] for at in range(count)]
    run_together(nodes, list(zip(nodes, bursts, strict=True)))
    if leader.info("evicted_keys") == "0":
        raise Failure("the cache has evicted nothing")


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("srvraft", help="a release build")
    parser.add_argument("--short", action="store_true", help="only three nodes at 60 %%, and five at 10 %%")
    parser.set_defaults(limit=1024, cgroup=None)
    arguments = parser.parse_args()
    for size, percent in [(3, 60), (5, 10), (3, 10), (5, 60)][: 2 if arguments.short else None]:
        began = time.monotonic()
        # A busy machine must cause no election.
        with cluster(arguments, "--election", "3s", size=size, peer_port=delayed) as nodes:
            run(nodes, arguments.limit * MIB * percent // 100)
            peak, seconds = max(node.measure() for node in nodes), time.monotonic() - began
        print(f"{size} nodes at {percent} %: no error in {seconds:.0f} s; peak {peak} MiB", flush=True)
        if peak > arguments.limit:
            raise Failure("a node has passed its limit")


if __name__ == "__main__":
    try:
        main()
    except (Failure, OSError) as error:
        sys.exit(f"mixed.py: {error}")
