"""Runs a command beside a new cluster of real etcd, which proves a test before raftkv has to pass it.

with_etcd.py MEMBERS COMMAND...   {endpoints} in the command becomes 127.0.0.1:PORT,127.0.0.1:PORT,...

Example: with_etcd.py 3 python3 tests/interop/etcd/etcd_clients.py --etcd {endpoints}
The command finds the process of each member in $ETCD_PIDS/PORT. ETCD names another program than `etcd`
(Debian: etcd-server). The exit status is that of the command.
"""

import atexit
import os
import shutil
import signal
import socket
import subprocess
import sys
import tempfile
import time
import urllib.request

START_SECONDS = 30


def free_ports(count):
    """They stay bound until the exit: the kernel hands them to nobody else, but lets a server listen on them."""
    holders = [socket.socket() for _ in range(count)]
    for holder in holders:
        atexit.register(holder.close)
        holder.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        holder.bind(("127.0.0.1", 0))
    return [holder.getsockname()[1] for holder in holders]


def start(folder, members, processes):
    ports = free_ports(2 * members)
    clients, peers = ports[:members], ports[members:]
    cluster = ",".join(f"m{number}=http://127.0.0.1:{port}" for number, port in enumerate(peers))
    for number, (client, peer) in enumerate(zip(clients, peers)):
        command = [
            os.environ.get("ETCD", "etcd"),
            "--name",
            f"m{number}",
            "--data-dir",
            f"{folder}/m{number}",
        ]
        for kind, port in ("client", client), ("peer", peer):
            command += [f"--listen-{kind}-urls", f"http://127.0.0.1:{port}"]
        command += ["--advertise-client-urls", f"http://127.0.0.1:{client}"]
        command += [
            "--initial-advertise-peer-urls",
            f"http://127.0.0.1:{peer}",
            "--initial-cluster",
            cluster,
        ]
        with open(f"{folder}/m{number}.log", "wb") as log:
            process = subprocess.Popen(command, stdin=subprocess.DEVNULL, stdout=log, stderr=log)
        processes.append(process)
        with open(f"{folder}/{client}", "w", encoding="ascii") as file:
            file.write(str(process.pid))
    return clients


def await_leader(port):
    end = time.monotonic() + START_SECONDS
    while True:
        try:
            with urllib.request.urlopen(f"http://127.0.0.1:{port}/health", timeout=5) as answer:
                if b"true" in answer.read():
                    return
        except OSError:
            pass
        if time.monotonic() > end:
            sys.exit(f"etcd at port {port} has no leader after {START_SECONDS} s")
        time.sleep(0.1)


def run(command, folder):
    judge = subprocess.Popen(command, env={**os.environ, "ETCD_PIDS": folder})
    try:
        return judge.wait()
    finally:
        # It may have processes of its own to stop.
        judge.terminate()
        judge.wait()


def main():
    # So that the members end as well.
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(143))
    folder = tempfile.mkdtemp(prefix="etcd-")
    # Debian's postgres user reads the process ids as well.
    os.chmod(folder, 0o755)
    processes = []
    try:
        clients = start(folder, int(sys.argv[1]), processes)
        for port in clients:
            await_leader(port)
        endpoints = ",".join(f"127.0.0.1:{port}" for port in clients)
        return run([word.replace("{endpoints}", endpoints) for word in sys.argv[2:]], folder)
    finally:
        for process in processes:
            process.kill()
            process.wait()
        shutil.rmtree(folder)


if __name__ == "__main__":
    sys.exit(main())
