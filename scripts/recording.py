"""Records what queue libraries send for some jobs, so that applications.py can repeat it without their CPU time.

The libraries are those of tests/interop/redis/queues/requirements.txt. They have no type annotations.
"""

import asyncio
import contextlib
import importlib
import itertools
import multiprocessing
import os
import select
import socket
import time
from collections.abc import Callable
from dataclasses import dataclass, field
from typing import Any, NamedTuple

# The name of the recorded queue. Each repetition replaces it with another of the same length.
QUEUE = "queue000000"
RECORDING_SECONDS = 120

Value = bytes | list["Value"] | None


class RoundTrip(NamedTuple):
    requests: bytes
    replies: int


@dataclass
class Recording:
    """The greeting prepares a connection for the round trips."""

    greeting: dict[bytes, None] = field(default_factory=dict)
    round_trips: list[RoundTrip] = field(default_factory=list)

    def add(self, requests: list[tuple[Value, bytes]], replies: list[tuple[Value, bytes]]) -> None:
        kept = []
        for (words, request), (reply, encoded) in zip(requests, replies, strict=True):
            assert isinstance(words, list)
            name = b" ".join(word for word in words[:2] if isinstance(word, bytes)).upper()
            has_waited_in_vain = name.startswith((b"BR", b"BL", b"BZ")) and reply is None
            if name.startswith((b"HELLO", b"SCRIPT LOAD")):
                self.greeting[request] = None
            elif not (encoded.startswith(b"-") or has_waited_in_vain or name.startswith((b"CLIENT", b"INFO"))):
                kept.append(request)
        if kept:
            self.round_trips.append(RoundTrip(b"".join(kept), len(kept)))


def parse(data: bytes, at: int = 0) -> tuple[Value, int]:
    """A value of RESP, and its end. Raises ValueError if it is incomplete."""
    end = data.index(b"\r\n", at)
    kind, line, at = data[at : at + 1], data[at + 1 : end], end + 2
    if kind == b"_" or (kind in b"$*" and line == b"-1"):
        return None, at
    if kind in b"$=":
        return data[at : at + int(line)], data.index(b"\r\n", at + int(line)) + 2
    if kind not in b"*~>%":
        return line, at
    items = []
    for _ in range(int(line) * (2 if kind == b"%" else 1)):
        item, at = parse(data, at)
        items.append(item)
    return items, at


@dataclass
class Direction:
    """One half of a connection through the proxy."""

    target: socket.socket
    unparsed: bytes = b""
    values: list[tuple[Value, bytes]] = field(default_factory=list)

    def forward(self, data: bytes) -> None:
        self.target.sendall(data)
        self.unparsed += data
        with contextlib.suppress(ValueError):
            while True:
                value, end = parse(self.unparsed)
                self.values.append((value, self.unparsed[:end]))
                self.unparsed = self.unparsed[end:]


def record(program: Callable[[str, int], None], jobs: int, port: int) -> Recording:
    """Runs a library through a proxy to this port. The round trips of all its connections form one series."""
    recording, deadline = Recording(), time.monotonic() + RECORDING_SECONDS
    links: dict[socket.socket, tuple[Direction, Direction, Direction]] = {}
    with contextlib.ExitStack() as stack:
        listener = stack.enter_context(socket.create_server(("127.0.0.1", 0)))
        url = f"redis://127.0.0.1:{listener.getsockname()[1]}"
        child = multiprocessing.get_context("fork").Process(target=program, args=(url, jobs))
        child.start()
        stack.callback(child.kill)
        while child.is_alive() and time.monotonic() < deadline:
            for source in select.select([listener, *links], [], [], 0.1)[0]:
                if source is listener:
                    client = stack.enter_context(listener.accept()[0])
                    server = stack.enter_context(socket.create_connection(("127.0.0.1", port)))
                    client.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
                    requests, replies = Direction(server), Direction(client)
                    links[client], links[server] = (requests, requests, replies), (replies, requests, replies)
                    continue
                own, requests, replies = links[source]
                data = b""
                with contextlib.suppress(ConnectionError):
                    own.forward(data := source.recv(1 << 20))
                if not data:
                    del links[source]
                is_subscriber = any(b"SUBSCRIBE\r\n" in request for _, request in requests.values)
                if len(replies.values) == len(requests.values) and not is_subscriber:
                    recording.add(requests.values, replies.values)
                    requests.values, replies.values = [], []
        if child.exitcode != 0:
            raise SystemExit(f"recording.py: {program.__name__} is not installed, or has not finished its jobs")
    return recording


def job(number: int) -> dict[str, Any]:
    return {"user": number * 7919 % 100_000, "to": [f"person{number}@example.org"], "token": os.urandom(32).hex()}


def bullmq(url: str, jobs: int) -> None:
    library = importlib.import_module("bullmq")

    async def send(_job: Any, _token: str) -> dict[str, bool]:
        return {"sent": True}

    async def run() -> None:
        queue, completed = library.Queue(QUEUE, {"connection": url}), itertools.count(1)
        for number in range(jobs):
            await queue.add("mail", job(number), {"removeOnComplete": 50})
        worker = library.Worker(QUEUE, send, {"connection": url})
        worker.on("completed", lambda *_: next(completed) < jobs or os._exit(0))
        await asyncio.sleep(2 * RECORDING_SECONDS)

    asyncio.run(run())


def celery(url: str, jobs: int) -> None:
    app = importlib.import_module("celery").Celery("recording", broker=url, backend=url)
    options, begun = {"global_keyprefix": QUEUE}, itertools.count(1)
    app.conf.update(broker_transport_options=options, result_backend_transport_options=options, task_acks_late=True)

    def send(_job: Any) -> dict[str, bool]:
        return {"sent": True}

    task = app.task(name="send")(send)
    for number in range(jobs):
        task.delay(job(number))
    signals = importlib.import_module("celery.signals")
    signals.task_prerun.connect(lambda **_: next(begun) < jobs or os._exit(0), weak=False)
    alone = {"without_gossip": True, "without_mingle": True, "without_heartbeat": True}
    app.Worker(pool="solo", quiet=True, loglevel="ERROR", **alone).start()


def rq(url: str, jobs: int) -> None:
    library = importlib.import_module("rq")
    queue = library.Queue(QUEUE, connection=importlib.import_module("redis").from_url(url))
    for number in range(jobs):
        queue.enqueue("json.dumps", job(number), job_id=f"{QUEUE}-{number}")
    library.SimpleWorker([queue], connection=queue.connection, name=QUEUE).work(burst=True, logging_level="ERROR")


def lock(url: str, jobs: int) -> None:
    client = importlib.import_module("redis").from_url(url)
    for number in range(jobs):
        with client.lock(f"{QUEUE}:order:{number}", timeout=30):
            pass
