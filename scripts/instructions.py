#!/usr/bin/env python3
"""Counts the instructions that srvraft spends on a request, and compares them with scripts/instructions.json.

    scripts/instructions.py SRVRAFT            fails if a count is more than 5 % above its figure
    scripts/instructions.py SRVRAFT --update   rewrites the figures

One node runs under valgrind's callgrind, with timers so slow that they hardly fire. One client sends it
batches of a fixed size, each in one packet, so that every run has the same turns. The counters are read after a
warm-up and after each of three samples. The cheapest sample counts, because a timer can only add work.

Figures are kept by architecture and C library. To compare two builds elsewhere, give both calls the same
--figures FILE. To find where instructions went, build with CARGO_PROFILE_RELEASE_STRIP=false, and read the
profiles that --keep DIRECTORY leaves with callgrind_annotate.
"""

import argparse
import ctypes
import errno
import hashlib
import itertools
import json
import platform
import re
import shutil
import socket
import struct
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from pathlib import Path

RISE_PERCENT_MAX = 5
BATCH_REQUESTS = 64
# A round has one request for each key. The first ones create the keys, and let the node's buffers grow.
WARM_UP_ROUNDS = 2
SAMPLE_ROUNDS = 3
SAMPLES = 3
# A node does its housekeeping at most once in a millisecond. After this pause it is due, however fast the machine is.
PAUSE_SECONDS = 0.003
TIMEOUT_SECONDS = 120

KEYS = [b"%015d" % number for number in range(1024)]
VALUE = b"v" * 256
# A rate limiter, whose keys outlast the measurement.
SCRIPT = b"local n = redis.call('incr', KEYS[1]) if n == 1 then redis.call('pexpire', KEYS[1], 3600000) end return n"
# It edits small collections, so the leader installs its results instead of executing them again.
JOB = b"""
    redis.call('hset', KEYS[1], 'name', 'mail', 'at', 1) redis.call('lpush', 'waiting', KEYS[1])
    redis.call('rpoplpush', 'waiting', 'active') redis.call('hincrby', KEYS[1], 'attempts', 1)
    redis.call('lrem', 'active', -1, KEYS[1]) redis.call('zadd', 'done', 1, KEYS[1])
    redis.call('zremrangebyrank', 'done', 0, -21) return redis.call('del', KEYS[1])"""

# Sends the requests for these keys at once, and checks their replies.
Workload = Callable[[list[bytes]], None]


class Failure(Exception):
    """Nothing can be measured."""


class Connection:
    def __init__(self, port: int) -> None:
        self.socket = socket.create_connection(("127.0.0.1", port), TIMEOUT_SECONDS)
        self.socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        self.input = self.socket.makefile("rb")

    def read(self, length: int) -> bytes:
        data = self.input.read(length)
        if len(data) < length:
            raise Failure("the node has closed the connection")
        return data


class Redis(Connection):
    def pipeline(self, commands: list[list[bytes]], expected: bytes) -> None:
        """Each reply must begin with `expected`."""
        parts = []
        for words in commands:
            parts += [b"*%d\r\n" % len(words), *(b"$%d\r\n%s\r\n" % (len(word), word) for word in words)]
        self.socket.sendall(b"".join(parts))
        for words in commands:
            reply = self.input.readline()
            if reply.startswith(b"$") and int(reply[1:]) >= 0:
                reply = self.read(int(reply[1:]) + 2)
            if not reply.startswith(expected):
                raise Failure(f"{words[0].decode()} has the reply {reply!r}")


class Etcd(Connection):
    """As much of gRPC over HTTP/2 as `Put` needs."""

    DATA, HEADERS, RST_STREAM, SETTINGS, PING, GOAWAY, WINDOW_UPDATE = 0, 1, 3, 4, 6, 7, 8
    END_STREAM, ACK, END_HEADERS = 1, 1, 4
    FIELDS = (
        (b":path", b"/etcdserverpb.KV/Put"),
        (b":authority", b"127.0.0.1"),
        (b"content-type", b"application/grpc"),
        (b"te", b"trailers"),
    )

    def __init__(self, port: int) -> None:
        super().__init__(port)
        self.stream = 1
        # The node's window is not tracked: it is far larger than a batch, and is renewed before it runs out.
        window = self.frame(self.WINDOW_UPDATE, 0, 0, struct.pack(">I", 1 << 30))
        self.socket.sendall(b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n" + self.frame(self.SETTINGS, 0, 0, b"") + window)

    @staticmethod
    def frame(kind: int, flags: int, stream: int, payload: bytes) -> bytes:
        return len(payload).to_bytes(3, "big") + struct.pack(">BBI", kind, flags, stream) + payload

    def headers(self) -> bytes:
        """Like a real client, the first call puts its fields into HPACK's table, and later calls refer to them."""
        post_over_http = b"\x83\x86"
        if self.stream == 1:
            return post_over_http + b"".join(b"\x40%c%s%c%s" % (len(n), n, len(v), v) for n, v in self.FIELDS)
        return post_over_http + bytes(0x80 | 62 + age for age in reversed(range(len(self.FIELDS))))

    def put(self, keys: list[bytes]) -> None:
        frames = []
        for key in keys:
            message = b"\x0a%c%s\x12%c%c%s" % (len(key), key, 0x80 | len(VALUE) % 128, len(VALUE) // 128, VALUE)
            body = struct.pack(">BI", 0, len(message)) + message
            frames.append(self.frame(self.HEADERS, self.END_HEADERS, self.stream, self.headers()))
            frames.append(self.frame(self.DATA, self.END_STREAM, self.stream, body))
            self.stream += 2
        self.socket.sendall(b"".join(frames))
        self.await_answers(len(keys))

    def await_answers(self, calls: int) -> None:
        """A call that fails ends without a message."""
        answered = set()
        while calls > 0:
            length = int.from_bytes(self.read(3), "big")
            kind, flags, stream = struct.unpack(">BBI", self.read(6))
            payload = self.read(length)
            is_end = kind == self.HEADERS and flags & self.END_STREAM
            if kind in (self.RST_STREAM, self.GOAWAY) or (is_end and stream not in answered):
                raise Failure(f"Put has failed with {payload!r}")
            if is_end:
                calls -= 1
            elif kind == self.DATA:
                answered.add(stream)
            elif kind in (self.SETTINGS, self.PING) and not flags & self.ACK:
                self.socket.sendall(self.frame(kind, self.ACK, 0, payload if kind == self.PING else b""))


def workloads(port: int) -> Iterator[tuple[str, Workload]]:
    """The order matters: GET reads the keys of SET, and a collection or an etcd client changes what a node keeps."""
    redis = Redis(port)
    # Under valgrind, a batch takes about the default. So the machine's speed would decide what is logged.
    redis.pipeline([[b"CONFIG", b"SET", b"slowlog-log-slower-than", b"60000000"]], b"+OK")
    yield "SET", lambda keys: redis.pipeline([[b"SET", b"s" + key, VALUE] for key in keys], b"+OK")
    yield "GET", lambda keys: redis.pipeline([[b"GET", b"s" + key] for key in keys], VALUE)
    yield "LPUSH", lambda keys: redis.pipeline([[b"LPUSH", b"list", VALUE] for _ in keys], b":")
    yield "EVALSHA", calls_of(SCRIPT, b"n", redis)
    etcd = Etcd(port)
    yield "Put", lambda keys: etcd.put([b"e" + key for key in keys])
    yield from among_a_million(redis)
    scores = (b"%d" % number for number in itertools.count())
    yield "ZADD", lambda keys: redis.pipeline([[b"ZADD", b"zset", next(scores), key] for key in keys], b":")
    yield "job", calls_of(JOB, b"j", redis)


def calls_of(script: bytes, prefix: bytes, redis: Redis) -> Workload:
    digest = hashlib.sha1(script).hexdigest().encode()
    redis.pipeline([[b"SCRIPT", b"LOAD", script]], digest)
    # Valgrind translates code when it first runs, which can use up a script's time. So these calls may fail.
    for _ in range(4):
        redis.pipeline([[b"EVALSHA", digest, b"1", b"w" + prefix + key] for key in KEYS[:BATCH_REQUESTS]], b"")
    return lambda keys: redis.pipeline([[b"EVALSHA", digest, b"1", prefix + key] for key in keys], b":")


def among_a_million(redis: Redis) -> Iterator[tuple[str, Workload]]:
    """The keys of each request lie between those of the million."""
    for first in range(0, 1_000_000, 1000):
        pairs = ((b"m%018d" % number, b"12345678") for number in range(first, first + 1000))
        redis.pipeline([[b"MSET", *(word for pair in pairs for word in pair)]], b"+OK")

    def each(name: bytes, suffix: bytes, words: list[bytes], expected: bytes) -> Workload:
        return lambda keys: redis.pipeline([[name, b"m" + key + suffix, *words] for key in keys], expected)

    def create_and_delete(keys: list[bytes]) -> None:
        each(b"SET", b"new", [b"1", b"EX", b"3600"], b"+OK")(keys)
        each(b"DEL", b"new", [], b":1")(keys)

    yield "SET 1M", each(b"SET", b"500", [b"87654321"], b"+OK")
    yield "GET 1M", each(b"GET", b"500", [], b"87654321")
    yield "HSET 1M", each(b"HSET", b"hash", [b"field", b"value"], b":")
    yield "HGET 1M", each(b"HGET", b"hash", [b"field"], b"value")
    yield "SET+DEL 1M", create_and_delete


def hide_kernels_auxiliary_vector() -> None:
    """Makes prctl(PR_GET_AUXV) fail in this process and its children, as it does before Linux 6.4.

    rustix finds the vDSO's clock with that call. Valgrind unmaps the vDSO, but 3.19 does not know the call, so the
    node would crash. Without it, rustix reads /proc/self/auxv, which valgrind corrects.
    """
    prctl = {"x86_64": 157, "aarch64": 167}.get(platform.machine())
    if prctl is None:
        return
    load, jump_if_equal, answer = 0x20, 0x15, 0x06
    number, first_argument, pr_get_auxv = 0, 16, 0x41555856
    fail, allow = 0x00050000 | errno.EINVAL, 0x7FFF0000
    steps = [
        (load, 0, 0, number),
        (jump_if_equal, 0, 3, prctl),
        (load, 0, 0, first_argument),
        (jump_if_equal, 0, 1, pr_get_auxv),
        (answer, 0, 0, fail),
        (answer, 0, 0, allow),
    ]
    code = ctypes.create_string_buffer(b"".join(struct.pack("HBBI", *step) for step in steps))
    program = ctypes.create_string_buffer(struct.pack("HP", len(steps), ctypes.addressof(code)))
    set_no_new_privs, set_seccomp, filter_mode = 38, 22, 2
    for call in (set_no_new_privs, 1, 0, 0, 0), (set_seccomp, filter_mode, ctypes.addressof(program), 0, 0):
        if ctypes.CDLL(None, use_errno=True).prctl(*map(ctypes.c_ulong, call)) != 0:
            raise Failure(f"seccomp refuses a filter: {errno.errorcode[ctypes.get_errno()]}")


class Node:
    def __init__(self, binary: Path, directory: Path) -> None:
        self.directory = directory
        self.dumps = 0
        with socket.create_server(("127.0.0.1", 0)) as free:
            self.port: int = free.getsockname()[1]
        address = f"127.0.0.1:{self.port}"
        self.pipes = f"--vgdb-prefix={directory}/vgdb"
        valgrind = [shutil.which("valgrind") or "valgrind", "--tool=callgrind", "--callgrind-out-file=dump", self.pipes]
        node = [str(binary), "raft-0", "--listen", address, "--peers", f"raft-0={address}", "--data-dir", "data"]
        timers = ["--heartbeat", "5s", "--election", "10s", "--request-timeout", "60s"]
        with (directory / "log").open("wb") as log:
            # The caller's variables would configure the node, or glibc.
            self.process = subprocess.Popen(valgrind + node + timers, cwd=directory, env={}, stdout=log, stderr=log)

    def await_leadership(self) -> None:
        deadline = time.monotonic() + TIMEOUT_SECONDS
        while True:
            try:
                return Redis(self.port).pipeline([[b"SET", b"ready", b"1"]], b"+OK")
            except (OSError, Failure):
                if self.process.poll() is not None or time.monotonic() > deadline:
                    raise
                time.sleep(0.1)

    def dump(self, name: str) -> int:
        """The instructions since the previous dump."""
        command = ["vgdb", self.pipes, f"--pid={self.process.pid}", "dump"]
        subprocess.run(command, check=True, capture_output=True, timeout=TIMEOUT_SECONDS)
        self.dumps += 1
        text = (self.directory / f"dump.{self.dumps}").rename(self.directory / name).read_text()
        return int(re.findall(r"^summary: (\d+)", text, re.MULTILINE)[0])


@contextmanager
def running(binary: Path, keep: Path | None) -> Iterator[Node]:
    with tempfile.TemporaryDirectory() as name:
        node = Node(binary, Path(name))
        try:
            node.await_leadership()
            yield node
        except Exception:
            sys.stderr.write((node.directory / "log").read_text(errors="replace"))
            raise
        finally:
            node.process.kill()
            node.process.wait()
        if keep:
            keep.mkdir(parents=True, exist_ok=True)
            for profile in node.directory.glob("callgrind.*"):
                shutil.copy(profile, keep)


def measure(node: Node, name: str, workload: Workload) -> int:
    """The instructions per request."""

    def send(rounds: int) -> None:
        for first in list(range(0, len(KEYS), BATCH_REQUESTS)) * rounds:
            time.sleep(PAUSE_SECONDS)
            workload(KEYS[first : first + BATCH_REQUESTS])

    send(WARM_UP_ROUNDS)
    node.dump("warm-up")
    counts = []
    for sample in range(SAMPLES):
        send(SAMPLE_ROUNDS)
        counts.append(node.dump(f"callgrind.{name}.{sample}"))
    return round(min(counts) / (SAMPLE_ROUNDS * len(KEYS)))


def describe(binary: Path) -> tuple[str, str]:
    """The platform of a binary, and the compilers that have signed it."""
    content = binary.read_bytes()
    libc = "glibc" if b"GLIBC_" in content else "musl"
    compilers = re.findall(rb"rustc version [\d.]+|GCC: \([ -~]*?\) [\d.]+", content)
    return f"{platform.machine()}-{libc}", ", ".join(sorted({name.decode() for name in compilers}))


def compare(counts: dict[str, int], figures: dict[str, int]) -> list[str]:
    """Prints a table, and returns the requests that have become too expensive."""
    print(f"{'request':10} {'figure':>8} {'count':>8} {'change':>8}")
    for name, count in counts.items():
        print(f"{name:10} {figures[name]:8,} {count:8,} {count / figures[name] - 1:+8.1%}")
    return [name for name, count in counts.items() if count * 100 > figures[name] * (100 + RISE_PERCENT_MAX)]


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("srvraft", type=Path, help="a release build")
    parser.add_argument("--update", action="store_true", help="write the counts as the new figures")
    parser.add_argument("--figures", type=Path, default=Path(__file__).with_suffix(".json"), metavar="FILE")
    parser.add_argument("--keep", type=Path, metavar="DIRECTORY", help="leave callgrind's profiles there")
    arguments = parser.parse_args()

    target, compilers = describe(arguments.srvraft)
    recorded = json.loads(arguments.figures.read_text()) if arguments.figures.exists() else {}
    if target not in recorded and not arguments.update:
        raise Failure(f"{arguments.figures} has no figures for {target}: record those of main with --update")
    hide_kernels_auxiliary_vector()
    with running(arguments.srvraft.resolve(), arguments.keep) as node:
        counts = {name: measure(node, name, workload) for name, workload in workloads(node.port)}

    before = recorded.get(target, {"compilers": compilers, "instructions": {}})
    risen = compare(counts, counts | before["instructions"] if arguments.update else before["instructions"])
    if before["compilers"] != compilers:
        print(f"The figures are from {before['compilers']}, but this build is from {compilers}.")
    if arguments.update:
        recorded[target] = {"compilers": compilers, "instructions": counts}
        arguments.figures.write_text(json.dumps(recorded, indent=2) + "\n")
    elif risen:
        sys.exit(f"More than {RISE_PERCENT_MAX} % above the figure: {', '.join(risen)}. See --help for what to do.")


if __name__ == "__main__":
    try:
        main()
    except (Failure, OSError, subprocess.SubprocessError) as error:
        sys.exit(f"instructions.py: {error}")
