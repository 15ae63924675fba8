"""Counts the jobs that a store loses while its leader is killed and partitioned, in turns. --kinds adds a
graceful stop of each server in turn, and a deployment: the warm stop of a consumer.

Two producers and two consumers of one library run throughout, and a consumer that exits is counted and started again.
A job is lost if its enqueue was acknowledged, and it has not run when the queue is empty.
The last line is JSON. The exit status is 0 if no job was lost, 3 if one was, and 1 if the run
could not finish. It needs user namespaces, ip, mount, nsenter and unshare, and the packages of ../requirements.txt.
"""

import argparse
import json
import os
import shutil
import signal
import subprocess
import sys
import tempfile
import time
from collections import Counter
from collections.abc import Callable
from pathlib import Path
from typing import TypeVar

from balancer import URL, Balancer
from clients import QUEUE
from network import delay_packets, enter_sandbox
from redis import Redis, RedisError
from rq.registry import StartedJobRegistry
from stores import Raftkv, RedisWithSentinel, Store, connect

T = TypeVar("T")
TIMEOUT_SECONDS = 180
# So many jobs are acknowledged before each fault, and again before it is repaired.
JOBS_PER_STEP = 40
FAULTS = ("kill", "partition", "stop", "deploy")
HERE = Path(__file__).resolve().parent
RQ_QUEUES = ("high", "low")
CONSUMERS = {
    "sidekiq": ["sidekiq", "-r", str(HERE / "ruby_jobs.rb"), "-c", "4"],
    "celery": [sys.executable, "-m", "celery", "-A", "python_jobs", "worker", "-c", "1"],
    # With several queues, RQ pops a job instead of moving it.
    "rq": [sys.executable, "-m", "rq.cli", "worker", "--url", URL, "-w", "rq.worker.SimpleWorker", *RQ_QUEUES],
    "huey": [sys.executable, "-m", "huey.bin.huey_consumer", "python_jobs.huey", "--workers", "2"],
}
# These libraries have given up on their jobs if none runs for so long, even after a restart of their workers.
IDLE_SECONDS = 20


class Trial:
    def __init__(self, store: Store, directory: Path, library: str) -> None:
        self.store, self.directory, self.library = store, directory, library
        self.exits = 0
        self.clients: dict[str, subprocess.Popen] = {}
        for name in ("acknowledged", "refused", "ran"):
            (directory / name).touch()

    def recorded(self, name: str) -> list[str]:
        return (self.directory / name).read_text().split()

    def await_value(self, what: str, find: Callable[[], T | None]) -> T:
        deadline = time.monotonic() + TIMEOUT_SECONDS
        while not (found := find()):
            for name, client in self.clients.items():
                if client.poll() is None:
                    continue
                if self.library == "bullmq" or name.startswith("producer"):
                    raise RuntimeError(f"{name} exited with {client.returncode}")
                self.exits += 1
                self.start_client(name)
            if time.monotonic() > deadline:
                raise TimeoutError(f"no {what} after {TIMEOUT_SECONDS} s")
            time.sleep(0.1)
        return found

    def await_jobs(self) -> None:
        goal = len(self.recorded("acknowledged")) + JOBS_PER_STEP
        self.await_value("new jobs", lambda: len(self.recorded("acknowledged")) >= goal)

    def start_client(self, name: str) -> None:
        role = name[:-1]
        if self.library == "bullmq":
            sentinels = [f"{host}:{port}" for host, port in self.store.sentinels]
            command = [sys.executable, str(HERE / "clients.py"), role, name, str(self.directory), *sentinels]
        elif role == "consumer":
            command = CONSUMERS[self.library] + ["-n", f"{name}@localhost"] * (self.library == "celery")
        elif self.library == "sidekiq":
            command = ["ruby", str(HERE / "ruby_jobs.rb"), name]
        else:
            command = [sys.executable, str(HERE / "python_jobs.py"), self.library, name]
        variables = os.environ | {"REDIS_URL": URL, "PYTHONPATH": str(HERE)}
        with (self.directory / f"{name}.log").open("a") as log:
            self.clients[name] = subprocess.Popen(command, stdout=log, stderr=log, cwd=self.directory, env=variables)

    def start(self) -> None:
        for host in self.store.hosts:
            self.store.start(host)
        self.await_value("first leader", self.store.healthy_leader)
        if self.library != "bullmq":
            Balancer(self.store)
        for name in ("producer0", "producer1", "consumer0", "consumer1"):
            self.start_client(name)
        self.await_value("first result", lambda: self.recorded("ran"))

    def restart_consumer(self, name: str) -> None:
        # Huey takes SIGTERM for a kill.
        self.clients[name].send_signal(signal.SIGINT if self.library == "huey" else signal.SIGTERM)
        self.clients[name].wait(TIMEOUT_SECONDS)
        self.start_client(name)

    def deploy(self, number: int) -> None:
        """Both consumers are at work when one of them is replaced."""
        self.await_jobs()
        goal = len(self.recorded("ran")) + 4 * JOBS_PER_STEP
        self.await_value("consumers at work", lambda: len(self.recorded("ran")) >= goal)
        self.restart_consumer(f"consumer{number % 2}")

    def stop(self, number: int) -> None:
        self.await_jobs()
        host = self.store.hosts[number % len(self.store.hosts)]
        server = self.store.servers.pop(host)
        server.terminate()
        server.wait(TIMEOUT_SECONDS)
        self.store.start(host)
        self.await_value("recovery from the stop", self.store.healthy_leader)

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

    def drain(self) -> None:
        if self.library == "bullmq":
            self.await_value("empty queue", self.is_drained)
        elif not self.await_all_run():
            # Celery returns the jobs that a worker has left unacknowledged when one starts.
            for name in self.clients:
                self.restart_consumer(name)
            if self.library == "rq":
                # RQ's workers do this by themselves, but only after minutes.
                for queue in RQ_QUEUES:
                    StartedJobRegistry(queue, Redis.from_url(URL)).cleanup(time.time() + 3600)
            self.await_all_run()

    def await_all_run(self) -> bool:
        while missing := set(self.recorded("acknowledged")) - set(self.recorded("ran")):
            until = time.monotonic() + IDLE_SECONDS

            def has_ended(missing: set[str] = missing, until: float = until) -> bool:
                return time.monotonic() > until or not missing.isdisjoint(self.recorded("ran"))

            self.await_value("a job or silence", has_ended)
            if missing.isdisjoint(self.recorded("ran")):
                return False
        return True

    def run(self, faults: int, kinds: list[str]) -> dict[str, object]:
        self.start()
        fault_of: dict[str, str] = {}
        for number in range(faults):
            fault, began = kinds[number % len(kinds)], time.monotonic()
            if fault == "deploy":
                self.deploy(number // len(kinds))
            elif fault == "stop":
                self.stop(number // len(kinds))
            else:
                self.inject(fault)
            fault_of = dict.fromkeys(self.recorded("acknowledged"), fault) | fault_of
            print(f"{number + 1}: {fault}, {time.monotonic() - began:.1f} s, {len(fault_of)} jobs so far", flush=True)
        for name in ("producer0", "producer1"):
            producer = self.clients.pop(name)
            producer.kill()
            producer.wait()
        self.drain()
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
            "consumers_exited": self.exits,
            "enqueue_errors": len(refused),
            "ran_despite_error": len(set(refused) & set(ran)),
        }


def main() -> int:
    parser = argparse.ArgumentParser(prog="failover", description=__doc__)
    parser.add_argument("store", choices=["raftkv", "redis"])
    parser.add_argument("program", help="the path of srvraft or redis-server")
    parser.add_argument("--library", choices=["bullmq", *CONSUMERS], default="bullmq", help="[bullmq]")
    parser.add_argument("--faults", type=int, default=20, help="of all kinds together [20]")
    parser.add_argument("--kinds", nargs="+", choices=FAULTS, default=FAULTS[:2], help="[kill partition]")
    parser.add_argument("--delay-ms", type=float, default=0, help="of each packet between two servers [0]")
    parser.add_argument("--mixed", action="store_true", help="for Sidekiq: also scheduled jobs and retries")
    parser.add_argument("--min-replicas-to-write", type=int, default=0, help="for Redis [0]")
    parser.add_argument("--keep", action="store_true", help="keep data and logs, as after an error")
    options = parser.parse_args()
    if not shutil.which(options.program):
        parser.error(f"{options.program} is not a program")
    if options.mixed:
        if options.library != "sidekiq":
            parser.error("--mixed needs --library sidekiq")
        os.environ["MIXED_JOBS"] = "1"
    enter_sandbox()
    directory = Path(tempfile.mkdtemp(prefix="raftkv-failover-"))
    print(f"data and logs: {directory}", flush=True)
    if options.store == "raftkv":
        store: Store = Raftkv(options.program, directory)
    else:
        store = RedisWithSentinel(options.program, directory, options.min_replicas_to_write)
    if options.delay_ms:
        delay_packets(store.hosts, options.delay_ms / 1000)
    report = Trial(store, directory, options.library).run(options.faults, options.kinds)
    print(json.dumps(report))
    for host in store.hosts:
        store.kill(host)
    if not options.keep and not (report["lost"] and options.store == "raftkv"):
        shutil.rmtree(directory, ignore_errors=True)
    return 3 if report["lost"] else 0


sys.exit(main())
