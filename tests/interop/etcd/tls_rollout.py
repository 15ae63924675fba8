"""Turns TLS on as docs/guides/operations.md says, while Patroni and redis-py use the cluster with passwords.

tls_rollout.py SRVRAFT CLTRAFT

PostgreSQL has to stay the primary all the time, and no client may be refused. It prints a log; the exit
status is 1 if a promise was broken. It needs what patroni.py needs, and redis from PyPI.
"""

import os
import pwd
import secrets
import shutil
import signal
import subprocess
import sys
import tempfile
import threading
import time

import psycopg2
import redis
from patroni import Instance, log, until
from redis.backoff import NoBackoff
from redis.retry import Retry
from with_etcd import free_ports

PASSWORD = secrets.token_hex(16)
OPTIONAL = ["--tls-peers", "optional", "--tls-clients", "optional"]


class Cluster:
    def __init__(self, srvraft, folder):
        self.srvraft, self.folder = srvraft, folder
        self.ports, self.processes = free_ports(3), {}
        self.addresses = [f"127.0.0.1:{port}" for port in self.ports]
        self.ca = f"{folder}/tls/ca.pem"

    def start(self, node, flags):
        peers = ",".join(f"raft-{number}={address}" for number, address in enumerate(self.addresses))
        command = [self.srvraft, f"raft-{node}", "--listen", self.addresses[node], "--peers", peers]
        command += ["--data-dir", f"{self.folder}/raft-{node}", "--election", "1s", *flags]
        with open(f"{self.folder}/raft-{node}.log", "ab") as file:
            self.processes[node] = subprocess.Popen(command, stdin=subprocess.DEVNULL, stderr=file)

    def stop(self, node):
        self.processes[node].terminate()
        self.processes.pop(node).wait()

    def tls_flags(self, node):
        own = f"{self.folder}/tls/raft-{node}"
        return ["--tls-ca", self.ca, "--tls-cert", f"{own}.pem", "--tls-key", f"{own}-key.pem"]

    def client(self, node, has_tls, **login):
        tls = {"ssl": True, "ssl_ca_certs": self.ca} if has_tls else {}
        return redis.Redis("127.0.0.1", self.ports[node], retry=Retry(NoBackoff(), 0), **tls, **login)


class Application(threading.Thread):
    """Logs in at one node after the other, and counts. A node may be away, but may not refuse it."""

    def __init__(self, cluster):
        super().__init__(daemon=True)
        self.cluster, self.has_tls = cluster, False
        self.written, self.refusals = [0, 0, 0], []

    def run(self):
        while True:
            for node in range(3):
                self.write(node)
                time.sleep(0.03)

    def write(self, node):
        try:
            with self.cluster.client(node, self.has_tls, username="shop", password=PASSWORD) as client:
                client.incr("shop:orders")
            self.written[node] += 1
        except redis.RedisError as error:
            # A handshake that a stopping node cuts off speaks of SSL.
            if isinstance(error, redis.AuthenticationError) or "TLS " in str(error):
                self.refusals.append(str(error))

    def await_writes(self, node):
        before = self.written[node]
        until(f"redis-py writes at raft-{node}", lambda: self.refusals or self.written[node] > before + 3)
        assert not self.refusals, f"redis-py was refused: {self.refusals[0]}"


def patroni_log(instance):
    with open(f"{instance.folder}/log", encoding="utf-8") as file:
        return file.read()


def await_patroni(instance):
    """Patroni writes this line whenever it has renewed its lock."""
    renewed = "the leader with the lock"
    before = patroni_log(instance).count(renewed)
    until("Patroni renews its lock", lambda: patroni_log(instance).count(renewed) > before + 1)
    assert "demot" not in patroni_log(instance).lower(), "Patroni has given up its primary"


def roll_out(cluster, flags, application, instance):
    for node in range(3):
        cluster.stop(node)
        cluster.start(node, cluster.tls_flags(node) + flags)
        application.await_writes(node)
        await_patroni(instance)


def create_users(cluster):
    def create():
        try:
            with cluster.client(0, False) as client:
                for name, keys in ("admin", "*"), ("shop", "shop:*"), ("patroni", "/service/*"):
                    client.execute_command("ACL", "SETUSER", name, "on", f">{PASSWORD}", f"~{keys}", "+@all")
                return client.execute_command("ACL", "SETUSER", "default", "off")
        except redis.RedisError:
            return False

    until("the cluster has users", create)


def check(cluster, instance):
    for node in range(3):
        cluster.start(node, [])
    create_users(cluster)
    application = Application(cluster)
    application.start()
    instance.configure(username="patroni", password=PASSWORD)
    instance.start()
    until("PostgreSQL is the primary", instance.is_primary)
    await_patroni(instance)
    # A demotion would end this session.
    session = psycopg2.connect(f"host=127.0.0.1 port={instance.port} user=postgres")

    log("first roll-out: TLS is optional")
    roll_out(cluster, OPTIONAL, application, instance)

    log("the clients move to TLS")
    application.has_tls = True
    # Patroni reads these settings only at its start. PostgreSQL outlives it.
    instance.configure(protocol="https", cacert=cluster.ca)
    instance.process.kill()
    instance.process.wait()
    instance.start()
    await_patroni(instance)

    log("second roll-out: TLS is required")
    roll_out(cluster, [], application, instance)

    session.cursor().execute("create table written ()")
    acknowledged = sum(application.written)
    with cluster.client(0, True, username="shop", password=PASSWORD) as client:
        assert int(client.get("shop:orders")) >= acknowledged, "an acknowledged write is lost"


def main():
    if len(sys.argv) != 3:
        sys.exit(__doc__)
    # So that everything ends with this program.
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(143))
    folder = tempfile.mkdtemp(prefix="tls-rollout-")
    cluster = Cluster(sys.argv[1], folder)
    instance = Instance("a", folder, ",".join(cluster.addresses))
    try:
        subprocess.run([sys.argv[2], "certs", f"{folder}/tls"], check=True, capture_output=True)
        if os.getuid() == 0:
            user = pwd.getpwnam("postgres")
            for path in folder, instance.folder:
                os.chown(path, user.pw_uid, user.pw_gid)
        check(cluster, instance)
        print("ok")
    except BaseException:
        if os.path.exists(f"{instance.folder}/log"):
            print(*patroni_log(instance).splitlines()[-40:], sep="\n")
        raise
    finally:
        instance.kill()
        for process in cluster.processes.values():
            process.kill()
            process.wait()
        shutil.rmtree(folder, ignore_errors=True)


if __name__ == "__main__":
    main()
