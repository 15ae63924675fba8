"""Patroni keeps PostgreSQL available with the cluster as its store (driver `etcd3`), for 1 to 2 minutes.

patroni.py HOST:PORT[,HOST:PORT...] [COMMAND]

Two instances start, switch over, and fail over when the primary is killed, while a client writes.
Between these steps the shell runs COMMAND, such as one that kills the leader of the store: then the
primary has to stay. There may never be two primaries, and no acknowledged row may be lost. It prints a
log; the exit status is 1 if a promise was broken.

It needs Debian's postgresql, and the packages of requirements.txt. As root it runs them as `postgres`.
"""

import contextlib
import json
import os
import pwd
import shutil
import signal
import subprocess
import sys
import tempfile
import threading
import time
import urllib.request

import psycopg2
from with_etcd import free_ports

START = time.monotonic()
# Patroni allows no shorter ones. A primary that cannot reach the store for RETRY_SECONDS gives up its
# role, and the lock of a killed one ends after TTL_SECONDS.
TTL_SECONDS, LOOP_SECONDS, RETRY_SECONDS = 20, 1, 5


def log(text):
    print(f"{time.monotonic() - START:6.1f} s  {text}", flush=True)


def until(what, condition, seconds=60):
    end = time.monotonic() + seconds
    while not (found := condition()):
        if time.monotonic() > end:
            sys.exit(f"FAILED: waited {seconds} s until {what}")
        time.sleep(0.1)
    log(what)
    return found


def as_postgres():
    """PostgreSQL refuses to run as root, but this Python may be in the home of root."""
    if os.getuid() != 0:
        return []
    read = ["--inh-caps=-all,+dac_read_search", "--ambient-caps=+dac_read_search"]
    return ["setpriv", "--reuid=postgres", "--regid=postgres", "--clear-groups", *read]


class Instance:
    """A Patroni with its PostgreSQL."""

    def __init__(self, name, folder, endpoints):
        self.name, self.folder, self.process = name, f"{folder}/{name}", None
        self.port, self.rest = free_ports(2)
        # Processes are killed here, but never the machine, so nothing needs to reach the disk.
        parameters = {"max_connections": 20, "shared_buffers": "16MB", "fsync": "off"}
        programs = subprocess.run(["pg_config", "--bindir"], capture_output=True, check=True, text=True).stdout.strip()
        user = {"username": "postgres", "password": "secret"}
        times = {"ttl": TTL_SECONDS, "loop_wait": LOOP_SECONDS, "retry_timeout": RETRY_SECONDS}
        self.config = {
            "scope": f"shop-{os.getpid()}",
            "name": name,
            "restapi": {"listen": f"127.0.0.1:{self.rest}", "connect_address": f"127.0.0.1:{self.rest}"},
            "etcd3": {"hosts": endpoints.split(",")},
            "bootstrap": {
                "dcs": {**times, "synchronous_mode": True, "postgresql": {"use_pg_rewind": True}},
                "initdb": ["no-sync", "data-checksums", {"encoding": "UTF8"}, {"locale": "C"}],
            },
            "postgresql": {
                "listen": f"127.0.0.1:{self.port}",
                "connect_address": f"127.0.0.1:{self.port}",
                "data_dir": f"{self.folder}/data",
                "bin_dir": programs,
                "pgpass": f"{self.folder}/pgpass",
                "authentication": {"superuser": user, "replication": user},
                "parameters": {**parameters, "unix_socket_directories": folder},
                "basebackup": ["no-sync", {"checkpoint": "fast"}],
                "pg_hba": ["local all all trust", "host all all 127.0.0.1/32 trust"]
                + ["host replication all 127.0.0.1/32 trust"],
            },
        }
        os.mkdir(self.folder)
        self.configure()

    def configure(self, **etcd3):
        """Adds settings of the store, for the next start."""
        self.config["etcd3"].update(etcd3)
        # JSON is YAML as well.
        with open(f"{self.folder}/patroni.yml", "w", encoding="ascii") as file:
            json.dump(self.config, file)

    def start(self):
        command = [*as_postgres(), sys.executable, "-m", "patroni", f"{self.folder}/patroni.yml"]
        with open(f"{self.folder}/log", "ab") as file:
            self.process = subprocess.Popen(
                command, stdin=subprocess.DEVNULL, stdout=file, stderr=file, cwd=self.folder
            )

    def kill(self):
        """Patroni first, or it would start PostgreSQL again. All that it starts works in its folder."""
        if self.process:
            self.process.kill()
            self.process.wait()
        while running := [pid for pid in os.listdir("/proc") if pid.isdigit() and self.is_own(pid)]:
            for pid in running:
                with contextlib.suppress(ProcessLookupError):
                    os.kill(int(pid), signal.SIGKILL)

    def is_own(self, pid):
        try:
            return os.readlink(f"/proc/{pid}/cwd").startswith(self.folder)
        except OSError:
            return False

    def is_primary(self):
        try:
            connection = psycopg2.connect(f"host=127.0.0.1 port={self.port} user=postgres connect_timeout=2")
            try:
                with connection.cursor() as cursor:
                    cursor.execute("select pg_is_in_recovery()")
                    return not cursor.fetchone()[0]
            finally:
                connection.close()
        except psycopg2.Error:
            return False

    def roles(self):
        """What Patroni says of each running instance."""
        try:
            with urllib.request.urlopen(f"http://127.0.0.1:{self.rest}/cluster", timeout=5) as answer:
                members = json.load(answer)["members"]
        except OSError:
            return {}
        return {member["name"]: member["role"] for member in members if member["state"] in ("running", "streaming")}

    def switch_over(self, candidate):
        body = json.dumps({"leader": self.name, "candidate": candidate.name}).encode()
        request = urllib.request.Request(f"http://127.0.0.1:{self.rest}/switchover", body)
        with urllib.request.urlopen(request, timeout=60) as answer:
            log(answer.read().decode())


class Writer(threading.Thread):
    """Adds rows at whichever instance takes them, and remembers those that were acknowledged."""

    def __init__(self, instances):
        super().__init__(daemon=True)
        ports = ",".join(str(instance.port) for instance in instances)
        hosts = ",".join("127.0.0.1" for _ in instances)
        self.where = f"host={hosts} port={ports} user=postgres connect_timeout=2 target_session_attrs=read-write"
        self.acknowledged = []
        self.longest_pause = 0
        self.ends = False

    def run(self):
        number, last = 0, time.monotonic()
        while not self.ends:
            try:
                connection = psycopg2.connect(self.where)
                connection.autocommit = True
                with connection.cursor() as cursor:
                    while not self.ends:
                        number += 1
                        cursor.execute("insert into rows values (%s)", (number,))
                        self.acknowledged.append(number)
                        now = time.monotonic()
                        self.longest_pause, last = max(self.longest_pause, now - last), now
                        time.sleep(0.01)
            except psycopg2.Error:
                time.sleep(0.1)

    def await_rows(self):
        before = len(self.acknowledged)
        until("the client writes", lambda: len(self.acknowledged) > before + 20)
        log(f"its longest pause: {self.longest_pause:.1f} s")
        self.longest_pause = 0


class Watcher(threading.Thread):
    """Looks for two primaries at the same time."""

    def __init__(self, instances):
        super().__init__(daemon=True)
        self.instances = instances
        self.looks = 0
        self.two_at = None

    def run(self):
        first, second = self.instances
        while self.two_at is None:
            # The first one was a primary before and after the second one was.
            if first.is_primary() and second.is_primary() and first.is_primary():
                self.two_at = time.monotonic() - START
            self.looks += 1
            time.sleep(0.02)


def check(instances, command):
    a, b = instances
    a.start()
    until("a is the primary", lambda: a.roles().get("a") == "leader" and a.is_primary())
    watcher = Watcher(instances)
    watcher.start()
    with psycopg2.connect(f"host=127.0.0.1 port={a.port} user=postgres") as connection:
        connection.cursor().execute("create table rows (number int primary key)")
    connection.close()
    b.start()
    until("b is its replica", lambda: a.roles() == {"a": "leader", "b": "sync_standby"})
    writer = Writer(instances)
    writer.start()
    writer.await_rows()

    a.switch_over(b)
    until("they have switched", lambda: b.roles() == {"a": "sync_standby", "b": "leader"})
    writer.await_rows()

    if command:
        log(command)
        subprocess.run(command, shell=True, check=True)
        # By then Patroni would have given up.
        time.sleep(RETRY_SECONDS + 2 * LOOP_SECONDS)
        assert b.is_primary(), "the primary has changed with the leader of the store"
        writer.await_rows()
        until("a is still its replica", lambda: b.roles() == {"a": "sync_standby", "b": "leader"})

    b.kill()
    log("b is killed")
    until("a is the primary", a.is_primary, TTL_SECONDS + 30)
    writer.await_rows()
    b.start()
    until("b is its replica", lambda: a.roles() == {"a": "leader", "b": "sync_standby"})

    writer.ends = True
    writer.join(timeout=30)
    with psycopg2.connect(f"host=127.0.0.1 port={a.port} user=postgres") as connection:
        cursor = connection.cursor()
        cursor.execute("select number from rows")
        lost = set(writer.acknowledged) - {number for (number,) in cursor}
    connection.close()
    log(
        f"{len(writer.acknowledged)} rows acknowledged, {len(lost)} lost; "
        f"looked {watcher.looks} times for two primaries"
    )
    assert not lost, f"lost rows: {sorted(lost)[:10]}"
    assert watcher.two_at is None, f"two primaries after {watcher.two_at:.1f} s"


def main():
    if len(sys.argv) < 2:
        sys.exit(__doc__)
    # So that everything ends with this program.
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(143))
    folder = tempfile.mkdtemp(prefix="patroni-")
    instances = []
    try:
        instances += [Instance(name, folder, sys.argv[1]) for name in "ab"]
        if os.getuid() == 0:
            user = pwd.getpwnam("postgres")
            for path in folder, *(instance.folder for instance in instances):
                os.chown(path, user.pw_uid, user.pw_gid)
        check(instances, sys.argv[2] if len(sys.argv) > 2 else None)
        print("ok")
    except BaseException as error:
        for instance in instances:
            if os.path.exists(f"{instance.folder}/log"):
                with open(f"{instance.folder}/log", encoding="utf-8") as file:
                    print(f"---- {instance.name}", *file.readlines()[-30:], sep="\n")
        if isinstance(error, AssertionError):
            sys.exit(f"FAILED: {error}")
        raise
    finally:
        for instance in instances:
            instance.kill()
        shutil.rmtree(folder, ignore_errors=True)


if __name__ == "__main__":
    main()
