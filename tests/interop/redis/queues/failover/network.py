"""Hosts in network namespaces, joined by a router on which the clients run."""

import fcntl
import os
import queue
import signal
import struct
import subprocess
import sys
import threading
import time
from pathlib import Path

TUNSETIFF, IFF_TUN, IFF_NO_PI = 0x400454CA, 0x1, 0x1000


def enter_sandbox() -> None:
    """Restarts this program in new namespaces. Nothing that it starts can outlive it, or reach another network."""
    if "FAILOVER_SANDBOX" not in os.environ:
        # Sidekiq's heartbeat reads /proc/PID, so /proc must show the new process ids.
        namespaces = ["--map-root-user", "--net", "--mount", "--pid", "--mount-proc", "--fork", "--kill-child"]
        os.execvpe("unshare", ["unshare", *namespaces, *sys.orig_argv], os.environ | {"FAILOVER_SANDBOX": "1"})
    # The first process of a namespace gets only the signals that it handles.
    signal.signal(signal.SIGTERM, lambda *_: sys.exit("terminated"))
    # `ip netns` keeps its names in /run.
    subprocess.run(["mount", "-t", "tmpfs", "tmpfs", "/run"], check=True)
    Path("/proc/sys/net/ipv4/ip_forward").write_text("1")
    ip("link set lo up")


def ip(arguments: str, prefix: tuple[str, ...] = ()) -> None:
    subprocess.run([*prefix, "ip", *arguments.split()], check=True)


class Host:
    def __init__(self, number: int) -> None:
        self.name = f"host{number}"
        self.address, router = f"10.0.{number}.2", f"10.0.{number}.1"
        # A command that starts with these words runs on this host.
        self.prefix = ("nsenter", f"--net=/run/netns/{self.name}")
        ip(f"netns add {self.name}")
        ip(f"link add name {self.name} up type veth peer name eth0 netns {self.name}")
        ip(f"address add {router}/24 dev {self.name}")
        ip("link set lo up", self.prefix)
        ip("link set eth0 up", self.prefix)
        ip(f"address add {self.address}/24 dev eth0", self.prefix)
        ip(f"route add default via {router}", self.prefix)

    def isolate(self) -> None:
        """The router silently drops all packets between this host and the others. Clients still reach it."""
        self._change_rules("add")

    def reconnect(self) -> None:
        self._change_rules("delete")

    def _change_rules(self, verb: str) -> None:
        # The router's own packets pass: the table of local addresses has priority 0, and `iif lo` marks what it sends.
        ip(f"rule {verb} priority 1 iif lo lookup main")
        ip(f"rule {verb} priority 2 from {self.address} blackhole")
        ip(f"rule {verb} priority 3 to {self.address} blackhole")


def delay_packets(hosts: list[Host], seconds: float) -> None:
    """The router passes each packet between two hosts through this process, because not every kernel has netem."""
    device = os.open("/dev/net/tun", os.O_RDWR)
    fcntl.ioctl(device, TUNSETIFF, struct.pack("16sH22x", b"delay", IFF_TUN | IFF_NO_PI))
    ip("link set delay up")
    ip("route add default dev delay table 100")
    for host in hosts:
        ip(f"rule add priority 4 iif {host.name} lookup 100")
    packets: queue.SimpleQueue[tuple[float, bytes]] = queue.SimpleQueue()

    def take() -> None:
        while packet := os.read(device, 65536):
            packets.put((time.monotonic() + seconds, packet))

    def deliver() -> None:
        while True:
            due, packet = packets.get()
            time.sleep(max(0, due - time.monotonic()))
            os.write(device, packet)

    for work in (take, deliver):
        threading.Thread(target=work, daemon=True).start()
