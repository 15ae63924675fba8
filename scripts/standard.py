#!/usr/bin/env python3
"""Runs valkey-benchmark on raftkv and on Valkey, and prints the table of docs/reference/performance.md.

    scripts/standard.py target/release/srvraft [ANOTHER_BUILD...]

It needs valkey-server and valkey-benchmark 9 on PATH. All servers run as
`redis-server --appendonly yes --appendfsync everysec --save ""`.
They take turns, and begin empty in each round. A ratio is the median of its rounds.
"""

import argparse
import re
import socket
import statistics
import subprocess
import tempfile
import time
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from pathlib import Path

START_SECONDS = 10
PIPELINED, SINGLE, LONE = "-c 50 -P 16 -n 400000", "-c 50 -n 50000", "-c 1 -n 15000"
# In the benchmark's own order, so that pops find elements.
TESTS = "set,get,incr,lpush,rpush,lpop,rpop,sadd,hset,spop,zadd,zpopmin,mset,mget,xadd,fcall"
# The arguments of valkey-benchmark, by the name of their row.
ROWS = {
    **{f"{test}-pipelined": f"{PIPELINED} -t {test}" for test in TESTS.split(",")},
    **{f"{test}-50": f"{SINGLE} -t {test}" for test in ("set", "get", "lpush")},
    "set-1": f"{LONE} -t set",
    "get-1": f"{LONE} -t get",
    "publish-1": f"{LONE} PUBLISH channel message",
}


def benchmark(port: int, arguments: str) -> float:
    """Requests per second."""
    command = ["valkey-benchmark", "-h", "127.0.0.1", "-p", str(port), "-r", "100000", *arguments.split()]
    output = subprocess.run(command, check=True, capture_output=True, text=True, timeout=120).stdout
    return float(re.findall(r"throughput summary: (\S+)", output)[-1])


def takes_writes(port: int) -> bool:
    try:
        with socket.create_connection(("127.0.0.1", port), START_SECONDS) as connection:
            connection.sendall(b"SET up 1\r\n")
            return connection.recv(64).startswith(b"+OK")
    except OSError:
        return False


@contextmanager
def server(build: Path | None, appendfsync: str = "everysec") -> Iterator[int]:
    """Starts this build of raftkv, or else Valkey, and yields its port."""
    with socket.create_server(("127.0.0.1", 0)) as free:
        port = free.getsockname()[1]
    with tempfile.TemporaryDirectory(ignore_cleanup_errors=True) as directory:
        program = Path(directory, "redis-server")
        if build:
            program.symlink_to(build.resolve())
        flags = ["--bind", "127.0.0.1", "--port", str(port), "--dir", directory, "--appendonly", "yes", "--save", ""]
        flags += ["--appendfsync", appendfsync]
        quiet = subprocess.DEVNULL
        process = subprocess.Popen([program if build else "valkey-server", *flags], stdout=quiet, stderr=quiet)
        try:
            deadline = time.monotonic() + START_SECONDS
            while not takes_writes(port):
                if process.poll() is not None or time.monotonic() > deadline:
                    raise SystemExit(f"standard.py: {build or 'valkey-server'} does not serve")
                time.sleep(0.05)
            yield port
        finally:
            # A build that counts for a profile writes its counts when it exits.
            process.terminate()
            process.wait()


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("builds", nargs="+", type=Path)
    parser.add_argument("--rounds", type=int, default=5)
    parser.add_argument("--appendfsync", default="everysec")
    options = parser.parse_args()
    # For each row and round, the rate of Valkey and then those of the builds.
    rates: dict[str, list[list[float]]] = {row: [] for row in ROWS}
    for number in range(options.rounds):
        with ExitStack() as stack:
            ports = [stack.enter_context(server(build, options.appendfsync)) for build in [None, *options.builds]]
            for port in ports:
                # FCALL calls the function that this test leaves behind.
                benchmark(port, "-n 1 -c 1 -t function_load")
            order = -1 if number % 2 else 1
            for row, arguments in ROWS.items():
                rates[row].append([benchmark(port, arguments) for port in ports[::order]][::order])
    print("| row | Valkey, per second |" + " ratio |" * len(options.builds))
    print("|---|" + "---:|" * (1 + len(options.builds)))
    for row, rounds in rates.items():
        valkey = statistics.median(it[0] for it in rounds)
        ratios = (statistics.median(it[at] / it[0] for it in rounds) for at in range(1, len(rounds[0])))
        print(f"| `{row}` | {valkey:,.0f} |" + "".join(f" {ratio:.2f} |" for ratio in ratios))


if __name__ == "__main__":
    main()
