#!/usr/bin/env python3
"""Destroys three nodes and their archiver under load, and measures the restore from the archive.

The store has strings, hashes, lists and sorted sets. One client increments a counter until the end, so the restored
counter tells how many seconds of acknowledged writes are lost. The archive is a directory, unless --archive names one.
"""

import argparse
import random
import shutil
import socket
import subprocess
import tempfile
import time
from contextlib import ExitStack
from pathlib import Path

from churn import Command, Node, connect


def creation(number: int) -> Command:
    key, value = b"key:%012d" % number, b"%0100d" % number
    others: list[Command] = [("HSET", key, "a", value, "b", 1), ("RPUSH", key, value, "x"), ("ZADD", key, 1, value)]
    return others[number % 10] if number % 10 < len(others) else ("SET", key, value)


def start_nodes(stack: ExitStack, programs: Path, directory: Path, ports: list[int]) -> list[Node]:
    peers, nodes = ",".join(f"raft-{number}=127.0.0.1:{port}" for number, port in enumerate(ports)), []
    for number, port in enumerate(ports):
        words = [str(programs / "srvraft"), f"raft-{number}", "--listen", f"127.0.0.1:{port}", "--peers", peers]
        words += ["--data-dir", str(directory / "data" / str(number))]
        nodes.append(Node(words, port, directory / f"{number}.log", None))
        stack.callback(nodes[-1].kill)
    return nodes


def measure(stack: ExitStack, arguments: argparse.Namespace, ports: list[int]) -> None:
    directory = Path(stack.enter_context(tempfile.TemporaryDirectory()))
    (directory / "archive").mkdir()
    archive = arguments.archive or str(directory / "archive")
    cltraft = [str(arguments.programs / "cltraft"), "--servers", ",".join(f"127.0.0.1:{port}" for port in ports)]
    nodes = start_nodes(stack, arguments.programs, directory, ports)
    client = connect(nodes, 0)
    archiver = Node([*cltraft, "archive", archive], 0, directory / "archiver.log", None)
    stack.callback(archiver.kill)
    client.send(map(creation, range(arguments.keys)))
    acknowledged, end = [], time.monotonic() + random.uniform(10, 12)
    while time.monotonic() < end:
        if client.ask("INCR", "counter")[:1] != b":":
            raise SystemExit("the leader has refused a write")
        acknowledged.append(time.monotonic())
    peak = archiver.measure()
    for process in [archiver, *nodes]:
        process.kill()
    shutil.rmtree(directory / "data")

    began = time.monotonic()
    nodes = start_nodes(stack, arguments.programs, directory, ports)
    subprocess.run([*cltraft, "restore", archive], check=True)
    client, seconds = connect(nodes, 0), time.monotonic() - began
    lost = acknowledged[-1] - acknowledged[int(client.ask("GET", "counter")[1:]) - 1]
    keys = int(client.ask("DBSIZE")[1:])
    print(f"{lost:.1f} s of writes are lost. {keys} keys are back after {seconds:.1f} s. The archiver took {peak} MiB.")


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("programs", type=Path, help="a directory with release builds of srvraft and cltraft")
    parser.add_argument("--keys", type=int, default=1_000_000)
    parser.add_argument("--archive", help="an empty directory or s3://BUCKET/PREFIX")
    arguments = parser.parse_args()
    with ExitStack() as stack:
        ports = [stack.enter_context(socket.create_server(("127.0.0.1", 0))).getsockname()[1] for _ in range(3)]
    with ExitStack() as stack:
        measure(stack, arguments, ports)


if __name__ == "__main__":
    main()
