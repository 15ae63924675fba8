"""Runs tests/unit of Redis 7.0's source tree at a follower of three nodes. None of that suite is in this project.

    run.py TREE PROGRAM [type/list expire ...] [--control]

PROGRAM is srvraft, or with --control redis-server. Every test must pass unless known.txt gives its reason. Needs
tclsh, unshare and ip: everything runs in a namespace that has only loopback, and ends with it.

The test files run unchanged. This differs from the suite's own --host mode:
- Each start_server gets fresh servers, so blocks that are marked external:skip run too.
- Settings that only tune Redis's encodings or timers are remembered, not sent. Encodings and digests are ignored.
- DEBUG RELOAD and LOADAOF kill and restart the follower. DEBUG's switches do nothing.
- A failed assertion does not end its test or file, and a reply that does not come is a failure.
- Left out: replication, Redis Cluster, huge values, and tests that feed random or damaged input.

Many tests sleep for milliseconds, or expect an order between connections that only an idle machine gives. If such
a test is the first to fail, its file runs once more with nothing beside it, and that run counts.
"""

import argparse
import itertools
import os
import shutil
import socket
import subprocess
import sys
import tempfile
import threading
import time
from collections import Counter
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass, field
from pathlib import Path

HERE = Path(__file__).resolve().parent
# The longest files come first.
UNIT_NAMES = """sort type/list-3 type/list type/zset type/stream type/string hyperloglog expire tracking type/incr
type/list-2 type/hash type/set type/stream-cgroups bitfield bitops geo scan keyspace dump multi scripting functions
pubsub pubsubshard pause acl acl-v2 auth protocol quit other info info-command introspection introspection-2 slowlog
latency-monitor lazyfree"""
UNITS = UNIT_NAMES.split()
# This notices a file that ends early. A few known tests pass only sometimes.
PASSED_MIN = 1790
REPLY_TIMEOUT_MS = 8000
START_TIMEOUT_SECONDS = 60
# The file `sort` makes 66,000 writes one after another, which takes minutes on a slow disk.
FILE_TIMEOUT_SECONDS = 800
# A test with more round trips is left out.
COMMANDS_MAX = 3000
PORTS = itertools.count(12000)


def ask(port: int, line: str) -> bytes:
    words = line.encode().split()
    request = b"*%d\r\n" % len(words) + b"".join(b"$%d\r\n%s\r\n" % (len(word), word) for word in words)
    try:
        with socket.create_connection(("127.0.0.1", port), 5) as connection:
            connection.sendall(request)
            return connection.recv(65536)
    except OSError:
        return b""


class Servers:
    """Three nodes, of which a follower gets the clients, or one Redis."""

    def __init__(self, options: argparse.Namespace, parent: str) -> None:
        self.directory = Path(tempfile.mkdtemp(dir=parent))
        self.commands: dict[int, list[str]] = {}
        self.processes: dict[int, subprocess.Popen[bytes]] = {}
        ports = [next(PORTS) for _ in range(1 if options.control else 3)]
        peers = ",".join(f"raft-{number}=127.0.0.1:{port}" for number, port in enumerate(ports))
        for number, port in enumerate(ports):
            flags = (
                f"--bind 127.0.0.1 --port {port}"
                if options.control
                else f"raft-{number} --peers {peers} --election 1500ms --listen 127.0.0.1:{port} "
                f"--data-dir {number} --memory-limit 3GiB"
            )
            self.commands[port] = [options.program, *flags.split(), "--notify-keyspace-events", "KEA"]
            self.start(port)
        for port in ports:
            self.await_ready(port)
        self.port = min(ports, key=lambda port: b"master" in ask(port, "ROLE"))

    def start(self, port: int) -> None:
        with open(self.directory / f"{port}.log", "ab") as log:
            self.processes[port] = subprocess.Popen(
                self.commands[port], cwd=self.directory, stdin=subprocess.DEVNULL, stdout=log, stderr=log
            )

    def last_words(self, port: int) -> str:
        return (self.directory / f"{port}.log").read_text(errors="replace")[-500:]

    def await_ready(self, port: int) -> None:
        deadline = time.monotonic() + START_TIMEOUT_SECONDS
        while not ask(port, "DBSIZE").startswith((b":", b"-NOAUTH")):
            if time.monotonic() > deadline or self.processes[port].poll() is not None:
                raise RuntimeError(f"a server did not start: {self.last_words(port)}")
            time.sleep(0.02)

    def restart(self) -> None:
        self.processes[self.port].kill()
        self.processes[self.port].wait()
        self.start(self.port)
        self.await_ready(self.port)

    def stop(self) -> list[str]:
        """Returns the last words of the processes that have ended by themselves."""
        ended = [self.last_words(port) for port, process in self.processes.items() if process.poll() is not None]
        for process in self.processes.values():
            process.kill()
            process.wait()
        shutil.rmtree(self.directory)
        return ended


@dataclass
class Results:
    # By the name of the test. The text is empty if it has passed.
    failures: dict[str, str] = field(default_factory=dict)
    timed: set[str] = field(default_factory=set)
    # What is wrong besides the tests.
    faults: list[str] = field(default_factory=list)


def read_known() -> tuple[set[str], set[str]]:
    """The tests that may fail, and those among them that are not run."""
    lines = [line for line in (HERE / "known.txt").read_text().splitlines() if line and not line.startswith("#")]
    return {line.removeprefix("!") for line in lines}, {line[1:] for line in lines if line.startswith("!")}


def serve_driver(tcl: subprocess.Popen[str], options: argparse.Namespace, directory: str) -> Results:
    assert tcl.stdin and tcl.stdout
    results, servers, running = Results(), {}, []
    seen: Counter[str] = Counter()
    for line in tcl.stdout:
        what, *words = line.rstrip("\n").split("\t")
        answer = ""
        if what in ("@@begin", "@@skip"):
            seen[words[0]] += 1
            name = words[0] + (f" (#{seen[words[0]]})" if seen[words[0]] > 1 else "")
            results.failures[name] = "it has not run to its end"
            if what == "@@begin":
                running.append(name)
                results.timed.update([name] if words[1] == "1" else [])
        elif what == "@@end":
            results.failures[running.pop()] = words[1]
        elif what == "@@start":
            started = Servers(options, directory)
            servers[str(started.port)] = started
            answer = f"{started.port} {started.processes[started.port].pid}"
        elif what == "@@restart":
            servers[words[0]].restart()
        elif what == "@@stop":
            results.faults += servers.pop(words[0]).stop()
        if what in ("@@start", "@@restart", "@@stop") and tcl.poll() is None:
            print(answer, file=tcl.stdin, flush=True)
    for left in servers.values():
        results.faults += left.stop()
    return results


def run_file(unit: str, options: argparse.Namespace, not_run: set[str]) -> Results:
    names = "\n".join(name.removeprefix(f"{unit}: ") for name in not_run if name.startswith(f"{unit}: "))
    arguments = [unit, str(REPLY_TIMEOUT_MS), str(int(options.control)), str(COMMANDS_MAX), names]
    with tempfile.TemporaryDirectory(prefix="tcl-suite-") as directory:
        os.makedirs(f"{directory}/tests/tmp")
        for part in ("test_helper.tcl", "support", "helpers", "assets", "unit"):
            os.symlink(options.tree.resolve() / "tests" / part, f"{directory}/tests/{part}")
        command = ["tclsh", str(HERE / "driver.tcl"), *arguments]
        pipe = subprocess.PIPE
        with subprocess.Popen(command, cwd=directory, stdin=pipe, stdout=pipe, text=True, errors="replace") as tcl:
            limit = threading.Timer(FILE_TIMEOUT_SECONDS, tcl.kill)
            limit.start()
            try:
                results = serve_driver(tcl, options, directory)
            finally:
                limit.cancel()
        if tcl.returncode != 0:
            results.faults.append("the driver has not reached the end of the file")
    results.failures = {name: why for name, why in results.failures.items() if not why.startswith("raised left out")}
    return results


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawTextHelpFormatter)
    parser.add_argument("tree", type=Path)
    parser.add_argument("program", type=os.path.abspath)
    parser.add_argument("units", nargs="*", default=UNITS)
    parser.add_argument("--control", action="store_true", help="the program is redis-server")
    options = parser.parse_intermixed_args()
    if os.environ.get("TCL_SUITE_INSIDE") != "1":
        unshare = ["unshare", "--map-root-user", "--net", "--pid", "--fork", "--kill-child", "--mount-proc"]
        os.execvpe("unshare", [*unshare, sys.executable, *sys.argv], dict(os.environ, TCL_SUITE_INSIDE="1"))
    subprocess.run(["ip", "link", "set", "lo", "up"], check=True)
    known, not_run = read_known()
    with ThreadPoolExecutor(3) as pool:
        runs = list(pool.map(lambda unit: run_file(unit, options, not_run), options.units))
    passed = differing = wrong = 0
    for unit, results in zip(options.units, runs, strict=True):
        failed = [name for name, why in results.failures.items() if why and f"{unit}: {name}" not in known]
        # The first failure may cause the others in its file.
        if failed and failed[0] in results.timed and not results.faults:
            print(f"{unit} runs again, after: {'; '.join(failed)}", flush=True)
            results = run_file(unit, options, not_run)
        for fault in results.faults:
            print(f"FAULT {unit}: {fault}")
        wrong += len(results.faults)
        for name, why in results.failures.items():
            if not why:
                passed += 1
            elif f"{unit}: {name}" in known:
                differing += 1
            else:
                wrong += 1
                print(f"FAILED {unit}: {name}\n    {why[:500]}")
    print(f"{passed} tests pass, {differing} are known to differ, {wrong} fail")
    return 1 if wrong or (options.units == UNITS and passed < PASSED_MIN) else 0


if __name__ == "__main__":
    sys.exit(main())
