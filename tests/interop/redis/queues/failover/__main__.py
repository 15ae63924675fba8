"""Counts the jobs that a store loses while its leader is killed and partitioned, in turns.

BullMQ producers and consumers run throughout. A job is lost if its enqueue was acknowledged, and it has not run when
the queue is empty. The last line is JSON. The exit status is 0 if no job was lost, 3 if one was, and 1 if the run
could not finish. It needs user namespaces, ip, mount, nsenter and unshare, and the packages of ../requirements.txt.
"""

import argparse
import json
import shutil
import subprocess
import sys
import tempfile
import time
from collections import Counter
from collections.abc import Callable
from pathlib import Path
from typing import TypeVar

from clients import QUEUE
from network import enter_sandbox
from redis import RedisError
from stores import Raftkv, RedisWithSentinel, Store, connect

T = TypeVar("T")
TIMEOUT_SECONDS = 180
# So many jobs are acknowledged before each fault, and again before it is repaired.
JOBS_PER_STEP = 40
FAULTS = ("kill", "partition")


class Trial:
    def __init__(self, store: Store, directory: Path) -> None:
        self.store, self.directory = store, directory
        self.clients: dict[str, subprocess.Popen] = {}
        for name in ("acknowledged", "refused", "ran"):
            (directory / name).touch()

    def recorded(self, name: str) -> list[str]:
        return (self.directory / name).read_text().split()

    def await_value(self, what: str, find: Callable[[], T | None]) -> T:
        deadline = time.monotonic() + TIMEOUT_SECONDS
        while not (found := find()):
            for name, client in self.clients.items():
                if client.poll() is not None:
                    raise RuntimeError(f"{name} exited with {client.returncode}")
            if time.monotonic() > deadline:
                raise TimeoutError(f"no {what} after {TIMEOUT_SECONDS} s")
            time.sleep(0.1)
        return found

    def await_jobs(self) -> None:
        goal = len(self.recorded("acknowledged")) + JOBS_PER_STEP
        self.await_value("new jobs", lambda: len(self.recorded("acknowledged")) >= goal)

    def start(self) -> None:
        for host in self.store.hosts:
            self.store.start(host)
        self.await_value("first leader", self.store.healthy_leader)
        sentinels = [f"{host}:{port}" for host, port in self.store.sentinels]
        for role in ("producer", "consumer"):
            for name in (f"{role}0", f"{role}1"):
                command = [sys.executable, Path(__file__).with_name("clients.py"), role, name, self.directory]
                with (self.directory / f"{name}.log").open("w") as log:
                    self.clients[name] = subprocess.Popen([*command, *sentinels], stdout=log, stderr=log)
        self.await_value("first result", lambda: self.recorded("ran"))

    def inject(self, fault: str) -> None:
        """Takes the leader away until another one serves the producers, and waits until all three agree again."""
        store = self.store
        self.await_jobs()
        leader = self.await_value("leader", store.healthy_leader)
        if fault == "kill":
            store.kill(leader)
        else:
            leader.isolate()
        others = [host for host in store.hosts if host != leader]
        self.await_value(f"leader after the {fault}", lambda: store.leader_among(others))
        self.await_jobs()
        if fault == "kill":
            store.start(leader)
        else:
            leader.reconnect()
        self.await_value(f"recovery from the {fault}", store.healthy_leader)

    def is_drained(self) -> bool:
        leader = self.store.healthy_leader()
        states = [f"bull:{QUEUE}:{state}" for state in ("wait", "delayed", "active")]
        try:
            return leader is not None and connect(leader.address).exists(*states) == 0
        except RedisError:
            return False

    def run(self, faults: int) -> dict[str, object]:
        self.start()
        fault_of: dict[str, str] = {}
        for number in range(faults):
            fault, began = FAULTS[number % len(FAULTS)], time.monotonic()
            self.inject(fault)
            fault_of = dict.fromkeys(self.recorded("acknowledged"), fault) | fault_of
            print(f"{number + 1}: {fault}, {time.monotonic() - began:.1f} s, {len(fault_of)} jobs so far", flush=True)
        for name in ("producer0", "producer1"):
            producer = self.clients.pop(name)
            producer.kill()
            producer.wait()
        self.await_value("empty queue", self.is_drained)
        acknowledged, refused, ran = self.recorded("acknowledged"), self.recorded("refused"), self.recorded("ran")
        lost = sorted(set(acknowledged) - set(ran))
        (self.directory / "lost").write_text("".join(f"{job}\n" for job in lost))
        return {
            "faults": faults,
            "acknowledged": len(acknowledged),
            "lost": len(lost),
            "lost_by_fault": Counter(fault_of.get(job, "none") for job in lost),
            "lost_by_kind": Counter(job.split("-")[0] for job in lost),
            "duplicates": len(ran) - len(set(ran)),
            "enqueue_errors": len(refused),
            "ran_despite_error": len(set(refused) & set(ran)),
        }


def main() -> int:
    parser = argparse.ArgumentParser(prog="failover", description=__doc__)
    parser.add_argument("store", choices=["raftkv", "redis"])
    parser.add_argument("program", help="the path of srvraft or redis-server")
    parser.add_argument("--faults", type=int, default=20, help="kills and partitions together [20]")
    parser.add_argument("--min-replicas-to-write", type=int, default=0, help="for Redis [0]")
    parser.add_argument("--keep", action="store_true", help="keep data and logs, as after an error")
    options = parser.parse_args()
    if not shutil.which(options.program):
        parser.error(f"{options.program} is not a program")
    enter_sandbox()
    directory = Path(tempfile.mkdtemp(prefix="raftkv-failover-"))
    print(f"data and logs: {directory}", flush=True)
    if options.store == "raftkv":
        store: Store = Raftkv(options.program, directory)
    else:
        store = RedisWithSentinel(options.program, directory, options.min_replicas_to_write)
    report = Trial(store, directory).run(options.faults)
    print(json.dumps(report))
    for host in store.hosts:
        store.kill(host)
    if not options.keep and not (report["lost"] and options.store == "raftkv"):
        shutil.rmtree(directory, ignore_errors=True)
    return 3 if report["lost"] else 0


sys.exit(main())
