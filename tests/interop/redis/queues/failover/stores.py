"""The stores under test. Each has three servers on three hosts, and answers Sentinel's commands."""

import subprocess
from contextlib import closing
from http.client import HTTPConnection, HTTPException
from pathlib import Path

from network import Host
from redis import Redis, RedisError
from redis.backoff import NoBackoff
from redis.retry import Retry

PORT = 6000
MASTER_NAME = "mymaster"


def connect(host: str, port: int = PORT) -> Redis:
    return Redis(host, port, protocol=2, decode_responses=True, socket_timeout=5, retry=Retry(NoBackoff(), 0))


class Store:
    # Whether a balancer must close the connections to a server that is no longer among the targets.
    must_leave_old_targets = False

    def __init__(self, program: str, directory: Path) -> None:
        self.program, self.directory = program, directory
        self.hosts = [Host(number) for number in range(3)]
        self.servers: dict[Host, subprocess.Popen] = {}
        self.sentinels: list[tuple[str, int]] = []

    def arguments(self, host: Host) -> list[str]:
        raise NotImplementedError

    def targets(self) -> list[str]:
        """The addresses to which a balancer sends new connections."""
        raise NotImplementedError

    def spawn(self, host: Host, name: str, arguments: list[str]) -> subprocess.Popen:
        with (self.directory / f"{name}.log").open("a") as log:
            return subprocess.Popen([*host.prefix, self.program, *arguments], stdout=log, stderr=log)

    def start(self, host: Host) -> None:
        self.servers[host] = self.spawn(host, host.name, self.arguments(host))

    def kill(self, host: Host) -> None:
        server = self.servers.pop(host)
        server.kill()
        server.wait()

    def leader_among(self, hosts: list[Host]) -> Host | None:
        """The one of these hosts that leads, if the others follow it."""
        for host, server in self.servers.items():
            if server.poll() is not None:
                raise RuntimeError(f"the server on {host.name} exited with {server.returncode}")
        try:
            roles = {host: connect(host.address).role() for host in hosts}
        except RedisError:
            return None
        for leader in hosts:
            following = ["slave", leader.address, PORT, "connected"]
            if roles[leader][0] == "master" and all(roles[host][:4] == following for host in hosts if host != leader):
                return leader
        return None

    def healthy_leader(self) -> Host | None:
        """The leader, if the store is ready for its next failure."""
        return self.leader_among(self.hosts)


class Raftkv(Store):
    """Three nodes with default settings, but open to other hosts."""

    def __init__(self, program: str, directory: Path) -> None:
        super().__init__(program, directory)
        self.sentinels = [(host.address, PORT) for host in self.hosts]

    def arguments(self, host: Host) -> list[str]:
        peers = ",".join(f"raft-{number}={peer.address}:{PORT}" for number, peer in enumerate(self.hosts))
        name, data = f"raft-{self.hosts.index(host)}", str(self.directory / host.name)
        flags = ["--listen", f"{host.address}:{PORT}", "--peers", peers, "--data-dir", data]
        return [name, *flags, "--protected-mode", "no"]

    def targets(self) -> list[str]:
        return [host.address for host in self.hosts if answers_ready(host.address)]


def answers_ready(address: str) -> bool:
    try:
        with closing(HTTPConnection(address, PORT, timeout=1)) as http:
            http.request("GET", "/readyz")
            return http.getresponse().status == 200
    except (OSError, HTTPException):
        return False


class RedisWithSentinel(Store):
    """A master and two replicas that sync every write. Three sentinels run on a fourth host, which never fails."""

    must_leave_old_targets = True

    def __init__(self, program: str, directory: Path, min_replicas: int) -> None:
        super().__init__(program, directory)
        master = f"{self.hosts[0].address} {PORT}"
        for host in self.hosts:
            settings = ["appendonly yes", "appendfsync always", 'save ""', "repl-diskless-sync-delay 0"]
            settings += [f"min-replicas-to-write {min_replicas}", "min-replicas-max-lag 1"]
            settings += [f"replicaof {master}"] if host != self.hosts[0] else []
            self.configure(host.name, host.address, PORT, settings)
        observer = Host(3)
        self.sentinels = [(observer.address, 26379 + number) for number in range(3)]
        for address, port in self.sentinels:
            settings = [
                f"sentinel monitor {MASTER_NAME} {master} 2",
                f"sentinel down-after-milliseconds {MASTER_NAME} 1000",
                f"sentinel failover-timeout {MASTER_NAME} 5000",
            ]
            name = f"sentinel{port}"
            self.spawn(observer, name, [self.configure(name, address, port, settings), "--sentinel"])

    def targets(self) -> list[str]:
        try:
            return [connect(*self.sentinels[0]).sentinel_master(MASTER_NAME)["ip"]]
        except RedisError:
            return []

    def configure(self, name: str, address: str, port: int, settings: list[str]) -> str:
        """Writes a configuration file. Sentinel has each server rewrite its own, so a restart keeps the role."""
        data = self.directory / name
        data.mkdir()
        path = data / "redis.conf"
        path.write_text("\n".join([f"bind {address}", f"port {port}", "protected-mode no", f'dir "{data}"', *settings]))
        return str(path)

    def arguments(self, host: Host) -> list[str]:
        return [str(self.directory / host.name / "redis.conf")]

    def healthy_leader(self) -> Host | None:
        leader = super().healthy_leader()
        try:
            return leader if leader and all(is_ready(connect(*at), leader) for at in self.sentinels) else None
        except RedisError:
            return None


def is_ready(sentinel: Redis, leader: Host) -> bool:
    """Whether a sentinel knows the master, the other sentinels, and two replicas that it could promote."""
    master = sentinel.sentinel_master(MASTER_NAME)
    replicas = [(each["flags"], each.get("master-link-status")) for each in sentinel.sentinel_slaves(MASTER_NAME)]
    knows_all = (master["ip"], master["flags"], master["num-other-sentinels"]) == (leader.address, "master", 2)
    return knows_all and replicas == [("slave", "ok")] * 2
