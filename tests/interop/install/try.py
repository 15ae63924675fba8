#!/usr/bin/env python3
"""Uses an installed raftkv as a new user would. It needs the default ports, so run it in a network namespace.

    try.py programs DIRECTORY   a bare srvraft, and the demo, from an empty directory
    try.py service UNIT         the unit's command line, user and settings, with a notify socket
"""

import os
import shlex
import signal
import socket
import subprocess
import sys
import tempfile
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any

TIMEOUT_SECONDS = 120
# Lua's own hash skips the ids of these keys. They then lie in one chain, and `pairs` lists them in order.
NEIGHBOURS = """local jobs, neighbours, last = {}, 0, 0
for id = 100, 999 do jobs[('x'):rep(453) .. id .. ('x'):rep(447)] = id end
for _, id in pairs(jobs) do
    if math.abs(id - last) == 1 then neighbours = neighbours + 1 end
    last = id
end
return neighbours"""


def cltraft(*words: str) -> str:
    output = subprocess.run(["cltraft", *words], check=True, text=True, stdout=subprocess.PIPE).stdout
    print(f"$ cltraft {shlex.join(words)}\n{output}", end="", flush=True)
    return output.strip()


@contextmanager
def running(command: list[str], **options: Any) -> Iterator["subprocess.Popen[str]"]:
    print(f"$ {shlex.join(command)}", flush=True)
    with subprocess.Popen(command, text=True, **options) as process:
        try:
            yield process
        finally:
            process.terminate()


def evaluate(script: str) -> str:
    """Returns the first line of the reply."""
    with socket.create_connection(("127.0.0.1", 6000)) as connection, connection.makefile("rb") as replies:
        connection.sendall(f"*3\r\n$4\r\nEVAL\r\n${len(script)}\r\n{script}\r\n$1\r\n0\r\n".encode())
        return replies.readline().decode().strip()


def check_lua() -> None:
    """Every way to install must compile Lua with src/script/raftkv_lua.h."""
    neighbours = evaluate(NEIGHBOURS)
    assert int(neighbours.removeprefix(":")) < 100, f"Lua does not hash every byte: {neighbours}"


def programs(directory: str) -> None:
    os.environ["PATH"] = f"{directory}:{os.environ['PATH']}"
    with running(["srvraft"]) as node:
        cltraft("put", "colour", "blue")
        assert cltraft("get", "colour") == "blue"
        check_lua()
        cltraft("status")
        cltraft("why")
    assert node.returncode == 0
    assert cltraft("demo", "--count", "3")


def assignments(text: str) -> list[tuple[str, str]]:
    lines = (line.partition("=") for line in text.splitlines() if not line.startswith("#"))
    return [(name, value) for name, equals, value in lines if equals]


@contextmanager
def started(unit: dict[str, str], address: str) -> Iterator[None]:
    """Does what systemd does with the unit, except for its sandbox."""
    settings = Path(unit["EnvironmentFile"].removeprefix("-")).read_text()
    environment = dict(assignments(f"{unit['Environment']}\n{settings}\nNOTIFY_SOCKET={address}"))
    with socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as manager:
        manager.bind(address.replace("@", "\0"))
        if not address.startswith("@"):
            os.chmod(address, 0o666)
        options = {"user": unit["User"], "group": unit["Group"], "cwd": unit["WorkingDirectory"]}
        with running(shlex.split(unit["ExecStart"]), env=environment, **options) as node:
            assert manager.recv(4096) == b"READY=1"
            yield
        assert manager.recv(4096) == b"STOPPING=1"
        assert node.returncode == 0


def service(path: str) -> None:
    unit = dict(assignments(Path(path).read_text()))
    assert unit["Type"] == "notify"
    with started(unit, "/run/notify"):
        socket.create_connection(("127.0.0.1", 6000)).close()
        cltraft("put", "colour", "blue")
        check_lua()
    settings = Path(unit["EnvironmentFile"].removeprefix("-"))
    settings.write_text(f"{settings.read_text()}RAFTKV_NAME=raft-0\nRAFTKV_PEERS=raft-0=127.0.0.1:6000\n")
    with started(unit, "@notify"):
        assert cltraft("get", "colour") == "blue"


def time_out(*_: object) -> None:
    raise TimeoutError(f"not done after {TIMEOUT_SECONDS} s")


if __name__ == "__main__":
    signal.signal(signal.SIGALRM, time_out)
    signal.alarm(TIMEOUT_SECONDS)
    with tempfile.TemporaryDirectory() as empty:
        os.chdir(empty)
        {"programs": programs, "service": service}[sys.argv[1]](sys.argv[2])
