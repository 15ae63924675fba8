"""How fast clients of etcd are served: three nodes of raftkv beside three of a real etcd, in turns.

etcd_speed.py [--cores CORES] [--clients CLIENTS] [--connections CONNECTIONS] [--rounds ROUNDS]

etcd's Go client (Debian: golang-go, golang-etcd-server-dev) sends the load of tests/interop/etcd/etcd_client.go. On a small
machine it needs more of the processor than the servers do, so it would decide the result. With --cores, the
three nodes of each cluster share that part of one core, as the CPU limit of a pod does it. This needs root.

`cargo build --release` comes first. SRVRAFT and ETCD name other programs.
"""

import argparse
import os
import pathlib
import re
import resource
import signal
import statistics
import subprocess
import sys
import tempfile

import with_etcd

TESTS = pathlib.Path(__file__).resolve().parent
SRVRAFT = os.environ.get("SRVRAFT", TESTS.parent / "target/release/srvraft")
KINDS = ["put", "get", "txn"]
SECONDS = 5
# The kernel counts in periods of this length, as Kubernetes does.
PERIOD_US = 100_000


class Limit:
    """A group of processes that share a part of one core."""

    def __init__(self, name, cores):
        self.is_new = pathlib.Path("/sys/fs/cgroup/cgroup.controllers").exists()
        root = pathlib.Path("/sys/fs/cgroup" if self.is_new else "/sys/fs/cgroup/cpu")
        self.folder = root / f"raftkv-speed-{os.getpid()}-{name}"
        if self.is_new:
            (root / "cgroup.subtree_control").write_text("+cpu")
        self.folder.mkdir()
        quota = int(cores * PERIOD_US)
        if self.is_new:
            (self.folder / "cpu.max").write_text(f"{quota} {PERIOD_US}")
        else:
            (self.folder / "cpu.cfs_period_us").write_text(str(PERIOD_US))
            (self.folder / "cpu.cfs_quota_us").write_text(str(quota))

    def add(self, process):
        (self.folder / "cgroup.procs").write_text(str(process.pid))


def start_raftkv(folder, processes):
    ports = with_etcd.free_ports(3)
    peers = ",".join(f"raft-{number}=127.0.0.1:{port}" for number, port in enumerate(ports))
    for number, port in enumerate(ports):
        command = [SRVRAFT, f"raft-{number}", "--peers", peers, "--listen", f"127.0.0.1:{port}"]
        command += ["--data-dir", f"{folder}/raft-{number}"]
        with open(f"{folder}/raft-{number}.log", "wb") as log:
            process = subprocess.Popen(command, stdin=subprocess.DEVNULL, stdout=log, stderr=log)
        processes.append(process)
    return ports


def used_seconds(processes):
    """Processor time of these processes."""
    ticks = 0
    for process in processes:
        fields = pathlib.Path(f"/proc/{process.pid}/stat").read_text().rpartition(")")[2].split()
        ticks += int(fields[11]) + int(fields[12])
    return ticks / os.sysconf("SC_CLK_TCK")


def client_seconds():
    """Processor time of all clients that have ended."""
    usage = resource.getrusage(resource.RUSAGE_CHILDREN)
    return usage.ru_utime + usage.ru_stime


def measure(client, cluster, kind, options):
    """Returns requests a second, and microseconds of processor time for one: of the servers, of the client."""
    ports, processes = cluster
    endpoints = ",".join(f"127.0.0.1:{port}" for port in ports)
    command = [client, endpoints, kind, str(options.clients), str(SECONDS), str(options.connections)]
    before, client_before = used_seconds(processes), client_seconds()
    line = subprocess.run(command, check=True, capture_output=True, text=True).stdout
    rate, failed = re.search(r"([\d.]+)/s.* (\d+) failed", line).groups()
    if int(failed) > 0:
        sys.exit(f"requests failed: {line}")
    requests = float(rate) * SECONDS
    used, client_used = used_seconds(processes) - before, client_seconds() - client_before
    return float(rate), 1e6 * used / requests, 1e6 * client_used / requests


def compare(client, clusters, options):
    print(f"{options.clients} clients, {options.connections or options.clients} connections, ", end="")
    print(f"{options.cores or 'all'} cores for the servers, medians of {options.rounds} rounds")
    for kind in KINDS:
        results = {name: [] for name in clusters}
        for _ in range(options.rounds):
            for name, cluster in clusters.items():
                results[name].append(measure(client, cluster, kind, options))
        (etcd, etcd_us, _), (raftkv, raftkv_us, client_us) = (
            [statistics.median(column) for column in zip(*results[name])] for name in ("etcd", "raftkv")
        )
        print(
            f"{kind}: etcd {etcd:.0f}/s, raftkv {raftkv:.0f}/s, {raftkv / etcd:.1f} x; "
            f"servers {etcd_us:.0f} and {raftkv_us:.0f} us, {etcd_us / raftkv_us:.1f} x; client {client_us:.0f} us",
            flush=True,
        )


def main():
    # So that the servers end as well.
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(143))
    parser = argparse.ArgumentParser(description=__doc__.splitlines()[0])
    parser.add_argument("--cores", type=float, help="how much of one core the servers of a cluster share")
    parser.add_argument("--clients", type=int, default=64)
    parser.add_argument("--connections", type=int, default=0, help="0: each client has its own")
    parser.add_argument("--rounds", type=int, default=3)
    options = parser.parse_args()
    etcd, raftkv, limits = [], [], []
    with tempfile.TemporaryDirectory(prefix="etcd-speed-") as folder:
        client = f"{folder}/client"
        environment = {"GO111MODULE": "off", "GOPATH": "/usr/share/gocode", **os.environ}
        build = ["go", "build", "-o", client, str(TESTS / "etcd_client.go")]
        subprocess.run(build, check=True, env=environment)
        try:
            clusters = {
                "etcd": (with_etcd.start(folder, 3, etcd), etcd),
                "raftkv": (start_raftkv(folder, raftkv), raftkv),
            }
            for ports, _ in clusters.values():
                for port in ports:
                    with_etcd.await_leader(port)
            for name, (_, processes) in clusters.items() if options.cores else ():
                limits.append(Limit(name, options.cores))
                for process in processes:
                    limits[-1].add(process)
            compare(client, clusters, options)
        finally:
            for process in etcd + raftkv:
                process.kill()
                process.wait()
            for limit in limits:
                limit.folder.rmdir()


if __name__ == "__main__":
    main()
