"""Counts the jobs that Sidekiq loses in three outages, in each of which two of three nodes are killed.

All jobs are enqueued first. Each works for 0.3 s and then enqueues a second job, so every thread of the worker needs
the store when an outage begins. A job is lost if its second job never runs. The last line is JSON. The exit status is
0 if no job was lost, 3 if one was, and 1 if the run could not finish. It needs what the failover test needs.
"""

import argparse
import json
import os
import shutil
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable
from pathlib import Path

from network import Host, enter_sandbox
from stores import PORT, Raftkv, connect

JOBS = str(Path(__file__).resolve().with_name("outage_jobs.rb"))
STANDALONE_PORT = 6379
OUTAGES = 3
THREADS = 5
TIMEOUT_SECONDS = 300
# Longer than a held job takes to return.
IDLE_SECONDS = 15
# The scheduler of Sidekiq 8 sends its first command within 5 s, and ends for good if that fails.
SCHEDULER_START_SECONDS = 7
HAPROXY = f"""
defaults
    mode tcp
    timeout connect 2s
    timeout client 5m
    timeout server 5m
listen raftkv
    bind 127.0.0.1:{STANDALONE_PORT}
    option httpchk GET /readyz
    default-server check port {PORT} inter 1s fall 2 rise 1
"""


class Nodes(Raftkv):
    def __init__(self, program: str, directory: Path, flags: list[str]) -> None:
        super().__init__(program, directory)
        self.flags = ["--standalone-port", str(STANDALONE_PORT), *flags]

    def arguments(self, host: Host) -> list[str]:
        return super().arguments(host) + self.flags


def await_condition(what: str, holds: Callable[[], object]) -> None:
    deadline = time.monotonic() + TIMEOUT_SECONDS
    while not holds():
        if time.monotonic() > deadline:
            raise TimeoutError(f"no {what} after {TIMEOUT_SECONDS} s")
        time.sleep(0.1)


def run(options: argparse.Namespace, directory: Path) -> dict[str, object]:
    def recorded(name: str) -> list[str]:
        return (directory / name).read_text().split()

    def spawn(*command: str) -> subprocess.Popen:
        with (directory / f"{command[0]}.log").open("a") as log:
            return subprocess.Popen(command, stdout=log, stderr=log, cwd=directory)

    store = Nodes(options.program, directory, ["--request-timeout", "60s"] * options.long)
    survivor, *victims = store.hosts
    for host in store.hosts:
        store.start(host)
    await_condition("first leader", lambda: store.healthy_leader() and len(store.targets()) == len(store.hosts))
    store.protect("sidekiq")
    if options.haproxy:
        servers = "".join(f"    server {host.name} {host.address}:{STANDALONE_PORT}\n" for host in store.hosts)
        (directory / "haproxy.cfg").write_text(HAPROXY + servers)
        spawn("haproxy", "-f", "haproxy.cfg")
        time.sleep(2)
    os.environ["REDIS_URL"] = f"redis://{'127.0.0.1' if options.haproxy else survivor.address}:{STANDALONE_PORT}"
    if options.long:
        os.environ["NETWORK_TIMEOUT"] = "70"
    for name in ("began", "ran"):
        (directory / name).touch()
    worker = spawn("sidekiq", "-r", JOBS, "-c", str(THREADS))
    await_condition("heartbeat", lambda: connect(survivor.address).exists("processes"))
    time.sleep(SCHEDULER_START_SECONDS)
    subprocess.run(["ruby", JOBS, str(options.jobs)], check=True)

    roles = []
    for number in range(1, OUTAGES + 1):
        goal = options.jobs * number // (OUTAGES + 1)
        await_condition("progress", lambda goal=goal: len(recorded("began")) >= goal)
        roles.append("leader" if store.healthy_leader() == survivor else "follower")
        for host in victims:
            store.kill(host)
        time.sleep(options.seconds)
        for host in victims:
            store.start(host)
        await_condition("recovery", store.healthy_leader)

    busy_at = time.monotonic()

    def is_drained() -> bool:
        nonlocal busy_at
        if worker.poll() is not None:
            raise RuntimeError(f"Sidekiq exited with {worker.returncode}")
        if connect(survivor.address).exists("queue:default", "retry"):
            busy_at = time.monotonic()
        return time.monotonic() > busy_at + IDLE_SECONDS

    await_condition("empty queue", is_drained)
    began, ran = recorded("began"), recorded("ran")
    for host in store.hosts:
        store.kill(host)
    return {
        "jobs": options.jobs,
        "lost": options.jobs - len(set(ran)),
        "first_repeated": len(began) - len(set(began)),
        "second_repeated": len(ran) - len(set(ran)),
        "survivor_was": roles,
    }


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("program", help="the path of srvraft")
    parser.add_argument("--seconds", type=float, default=9, help="from the kill to the restart of the nodes [9]")
    parser.add_argument("--jobs", type=int, default=260, help="[260]")
    parser.add_argument("--long", action="store_true", help="--request-timeout 60s and network_timeout: 70")
    parser.add_argument("--haproxy", action="store_true", help="connect through HAProxy, not to the surviving node")
    parser.add_argument("--keep", action="store_true", help="keep data and logs, as after an error")
    options = parser.parse_args()
    if not shutil.which(options.program):
        parser.error(f"{options.program} is not a program")
    enter_sandbox()
    directory = Path(tempfile.mkdtemp(prefix="raftkv-outage-"))
    print(f"data and logs: {directory}", flush=True)
    report = run(options, directory)
    print(json.dumps(report))
    if not options.keep:
        shutil.rmtree(directory, ignore_errors=True)
    return 3 if report["lost"] else 0


if __name__ == "__main__":
    sys.exit(main())
