"""Runs a client behind a balancer, and kills the leader under its load.

    run.py raftkv SRVRAFT CLIENT...           three nodes with default settings, 2 ms apart
    run.py valkey VALKEY_SERVER CLIENT...     the control: one server that syncs every write

CLIENT gets the balancer's port as its last argument. When it prints "writing", the leader is killed, and
Valkey is also restarted. When the store takes writes again, the client gets the line "recovered". It
checks its own results, and exits with 0 if they are right.
"""

import asyncio
import contextlib
import itertools
import signal
import socket
import sys
import tempfile
from asyncio import StreamReader, StreamWriter
from asyncio.subprocess import DEVNULL, PIPE, Process
from collections.abc import Awaitable, Callable
from pathlib import Path

HOST = "127.0.0.1"
ROUND_TRIP_SECONDS = 0.002
# Only a run that fails takes this long.
TIMEOUT_SECONDS = 90


async def copy(source: StreamReader, sink: StreamWriter, delay: float) -> None:
    loop, chunks = asyncio.get_running_loop(), asyncio.Queue()

    async def deliver() -> None:
        while chunk := await chunks.get():
            due, data = chunk
            await asyncio.sleep(due - loop.time())
            if not sink.is_closing():
                sink.write(data)

    delivery = asyncio.create_task(deliver())
    with contextlib.suppress(OSError):
        while data := await source.read(1 << 16):
            chunks.put_nowait((loop.time() + delay, data))
    chunks.put_nowait(None)
    await delivery
    sink.close()


class Forwarder:
    """Passes each connection to the next target that accepts it, with a delay in both directions."""

    def __init__(self, targets: list[int], delay: float = 0) -> None:
        self.targets, self.delay, self.numbers = targets, delay, itertools.count()
        self.reached: set[int] = set()
        # New connections wait while this is locked.
        self.gate = asyncio.Lock()

    async def listen(self) -> int:
        server = await asyncio.start_server(self.serve, HOST, 0)
        return server.sockets[0].getsockname()[1]

    async def serve(self, near_in: StreamReader, near_out: StreamWriter) -> None:
        # Python 3.11 logs a handler that is cancelled at the end of the program.
        with contextlib.closing(near_out), contextlib.suppress(asyncio.CancelledError):
            async with self.gate:
                first = next(self.numbers) % len(self.targets)
            for target in self.targets[first:] + self.targets[:first]:
                try:
                    far_in, far_out = await asyncio.open_connection(HOST, target)
                except OSError:
                    continue
                self.reached.add(target)
                there, back = copy(near_in, far_out, self.delay), copy(far_in, near_out, self.delay)
                await asyncio.gather(there, back)
                return


async def replies_with(port: int, command: str, expected: bytes) -> bool:
    """Whether the reply to an inline command contains these bytes."""
    try:
        reader, writer = await asyncio.open_connection(HOST, port)
        with contextlib.closing(writer):
            writer.write(f"{command}\r\nQUIT\r\n".encode())
            return expected in await reader.read()
    except OSError:
        return False


async def await_condition(holds: Callable[[], Awaitable[bool]]) -> None:
    while not await holds():
        await asyncio.sleep(0.02)


async def kill(process: Process) -> None:
    with contextlib.suppress(ProcessLookupError):
        process.kill()
    await process.wait()


class Store:
    def __init__(self, program: str, directory: Path, cleanup: contextlib.AsyncExitStack) -> None:
        self.program, self.directory, self.cleanup = program, directory, cleanup
        # The running servers, by the port to which the balancer sends clients.
        self.servers: dict[int, Process] = {}

    def reserve_port(self) -> int:
        """The kernel hands a bound port to nobody else, but lets a server listen on it."""
        holder = self.cleanup.enter_context(socket.socket())
        holder.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        holder.bind((HOST, 0))
        return holder.getsockname()[1]

    async def spawn(self, port: int, arguments: list[str]) -> None:
        with (self.directory / f"{port}.log").open("a") as log:
            self.servers[port] = await asyncio.create_subprocess_exec(
                self.program, *arguments, stdin=DEVNULL, stdout=log, stderr=log
            )
        self.cleanup.push_async_callback(kill, self.servers[port])

    async def takes_writes(self) -> bool:
        for port, server in self.servers.items():
            assert server.returncode is None, f"the server at {port} exited with {server.returncode}"
            if not await replies_with(port, "DEL probe", b":0\r\n"):
                return False
        return True


class Raftkv(Store):
    async def start(self) -> None:
        # Maps a node's standalone port to its main port.
        self.main_ports = {self.reserve_port(): self.reserve_port() for _ in range(3)}
        links = [Forwarder([main], ROUND_TRIP_SECONDS / 2) for main in self.main_ports.values()]
        addresses = [f"{HOST}:{await link.listen()}" for link in links]
        peers = ",".join(f"raft-{number}={address}" for number, address in enumerate(addresses))
        for number, (port, main) in enumerate(self.main_ports.items()):
            arguments = [f"raft-{number}", "--listen", f"{HOST}:{main}", "--standalone-port", str(port)]
            arguments += ["--peers", peers, "--advertise", addresses[number]]
            await self.spawn(port, [*arguments, "--data-dir", str(self.directory / str(number))])

    async def kill_leader(self) -> None:
        async def has_killed() -> bool:
            for port, main in self.main_ports.items():
                if await replies_with(main, "ROLE", b"master"):
                    await kill(self.servers.pop(port))
                    return True
            return False

        await await_condition(has_killed)


class Valkey(Store):
    async def start(self) -> None:
        await self.start_at(self.reserve_port())

    async def start_at(self, port: int) -> None:
        arguments = ["--bind", HOST, "--port", str(port), "--dir", str(self.directory), "--save", ""]
        await self.spawn(port, [*arguments, "--appendonly", "yes", "--appendfsync", "always"])

    async def kill_leader(self) -> None:
        port, server = self.servers.popitem()
        await kill(server)
        await self.start_at(port)
        await await_condition(self.takes_writes)


async def run_client(store: Raftkv | Valkey, command: list[str]) -> None:
    await store.start()
    await await_condition(store.takes_writes)
    balancer = Forwarder(list(store.servers))
    port = await balancer.listen()
    client = await asyncio.create_subprocess_exec(*command, str(port), stdin=PIPE, stdout=PIPE)
    store.cleanup.push_async_callback(kill, client)
    has_failed_over = False
    async for line in client.stdout:
        print(line.decode(), end="", flush=True)
        if line == b"writing\n":
            assert balancer.reached == store.servers.keys(), "a node has no client"
            # node-redis 4.5 mishandles a connection that closes while it restores its subscriptions.
            async with balancer.gate:
                await store.kill_leader()
            await await_condition(store.takes_writes)
            client.stdin.write(b"recovered\n")
            has_failed_over = True
    assert await client.wait() == 0, f"the client exited with {client.returncode}"
    assert has_failed_over, 'the client never printed "writing"'


async def main(kind: str, program: str, *command: str) -> None:
    asyncio.get_running_loop().add_signal_handler(signal.SIGTERM, asyncio.current_task().cancel)
    async with contextlib.AsyncExitStack() as cleanup:
        directory = Path(cleanup.enter_context(tempfile.TemporaryDirectory()))
        store = {"raftkv": Raftkv, "valkey": Valkey}[kind](program, directory, cleanup)
        try:
            await asyncio.wait_for(run_client(store, list(command)), TIMEOUT_SECONDS)
        except Exception:
            for log in directory.glob("*.log"):
                print(f"{log.name}:", *log.read_text().splitlines()[-20:], sep="\n", file=sys.stderr)
            raise


if __name__ == "__main__":
    asyncio.run(main(*sys.argv[1:]))
