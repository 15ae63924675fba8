#!/usr/bin/env python3
"""Records what scripts can see of a release, and checks that other programs still show all of it.

    interface.py record FILE SRVRAFT CLTRAFT
    interface.py check FILE SRVRAFT CLTRAFT

FILE has requests, which run in order in an empty directory. Below each are indented facts about its answer, as
`label: item item ...`. `record` writes the facts anew. `check` fails if one is missing; an answer may have more.
A word `OLD=>NEW` in a fact is a deliberate change since the release, and needs a comment with the reason.
`OLD=>gone` is an item that may be missing.

    start COMMAND      runs a shell command in the background
    stop               sends SIGTERM to the newest of those: its exit status
    await COMMAND      repeats a shell command until it succeeds
    exit COMMAND       its exit status
    run COMMAND        its exit status and output
    form COMMAND       the same, with N for each number
    json COMMAND       its exit status, and the fields and types of its output
    http METHOD URL [BODY]   status, content type, and JSON fields or metrics; the host is only sent as a header
    redis WORDS        the reply of the node at $PORT0; of an error only the prefix
    redis-type WORDS   the types in the reply
    redis-names WORDS  the field names in the reply
    redis-set WORDS    the elements of the reply, in any order
    text WORDS         the first word of each line that netcat would get

A COMMAND that ends in `| head -n N` is stopped after N lines. $PORT0 to $PORT7 are free ports on loopback.
"""

import argparse
import contextlib
import http.client
import itertools
import json
import os
import re
import shlex
import signal
import socket
import string
import subprocess
import sys
import tempfile
import threading
import time
import urllib.parse
from collections.abc import Iterable, Iterator
from pathlib import Path
from typing import Any, BinaryIO

Fact = tuple[str, str]

LOOPBACK = "127.0.0.1"
TIMEOUT_SECONDS = 60
POLL_SECONDS = 0.1
COLUMNS = 120
ITEM = re.compile(r'(?:"(?:[^"\\]|\\.)*"|\S)+')
CHANGE = re.compile(r"(\S+)=>([^\s:]+)")
NUMBER = re.compile(r"\b[0-9a-f]{12,}\b|\d+(?:\.\d+)?")
JSON_TYPES = {dict: "object", list: "array", str: "string", bool: "boolean", int: "number", float: "number"}


def json_facts(value: Any, parent: str = "", name: str = "") -> Iterator[Fact]:
    """Yields the type of every field. A null says only that the field exists."""
    if name:
        yield f"{parent or '.'} {JSON_TYPES.get(type(value), 'null')}", name
    path = parent + name if name in ("", "[]") else f"{parent}.{name}"
    if isinstance(value, dict):
        for field, inner in value.items():
            yield from json_facts(inner, path, field)
    elif isinstance(value, list):
        for inner in value:
            yield from json_facts(inner, path, "[]")


def metric_facts(text: str) -> Iterator[Fact]:
    kind = "untyped"
    for line in text.splitlines():
        if line.startswith("# TYPE "):
            kind = line.split()[3]
        elif line and not line.startswith("#"):
            labels = ",".join(sorted(re.findall(r'(\w+)="(?:[^"\\]|\\.)*"', line)))
            yield kind, re.split("[{ ]", line)[0] + (f"{{{labels}}}" if labels else "")


def http_facts(method: str, url: str, body: str | None = None) -> list[Fact]:
    parts = urllib.parse.urlsplit(url)
    with contextlib.closing(http.client.HTTPConnection(LOOPBACK, parts.port, timeout=TIMEOUT_SECONDS)) as connection:
        headers = {"Host": parts.netloc} | ({"Content-Type": "application/json"} if body else {})
        connection.request(method, url.partition(parts.netloc)[2], body, headers)
        response = connection.getresponse()
        content_type = response.getheader("Content-Type", "")
        # A stream never ends, so its first message stands for it.
        text = (response.readline() if response.length is None else response.read()).decode()
    facts = [("status", str(response.status)), ("type", json.dumps(content_type))]
    if text and "json" in content_type:
        facts += json_facts(json.loads(text))
    elif "version=0.0.4" in content_type:
        facts += metric_facts(text)
    return facts


def read_reply(stream: BinaryIO) -> Any:
    """Reads RESP. Simple strings keep their `+`, and errors are cut down to their prefix."""
    line = stream.readline().decode().removesuffix("\r\n")
    kind, rest = line[:1], line[1:]
    if not line:
        raise ConnectionError("the node closed the connection")
    if kind == "_" or line in ("$-1", "*-1"):
        return None
    if kind == ":":
        return int(rest)
    if kind in "$=":
        return stream.read(int(rest) + 2)[:-2].decode(errors="backslashreplace")
    if kind in "*~>":
        return [read_reply(stream) for _ in range(int(rest))]
    if kind == "%":
        return {read_reply(stream): read_reply(stream) for _ in range(int(rest))}
    return line.split()[0] if kind == "-" else line


def field_names(reply: Any) -> Iterable[str]:
    """The names in lines such as INFO's, in an array of names and values, or in an array of arrays."""
    if isinstance(reply, str):
        return re.findall(r"^[+-]?[A-Za-z][\w.-]*", reply, re.MULTILINE)
    if all(isinstance(inner, list) for inner in reply):
        return [name for inner in reply for name in field_names(inner)]
    return list(reply) if isinstance(reply, dict) else reply[::2]


def redis_facts(kind: str, reply: Any) -> Iterable[Fact]:
    is_error = isinstance(reply, str) and re.fullmatch("-[A-Z]+", reply)
    if kind == "redis" or is_error:
        return [("reply", json.dumps(reply, separators=(",", ":")))]
    if kind == "redis-type":
        return json_facts({"reply": reply})
    if kind == "redis-set":
        return [("has", name) for name in sorted(each[0] if isinstance(each, list) else each for each in reply)]
    # The file separates names by spaces, so a name with a space counts as its words.
    return [("names", word) for name in field_names(reply) for word in name.split()]


def signal_group(process: subprocess.Popen[bytes], number: signal.Signals) -> None:
    with contextlib.suppress(ProcessLookupError):
        os.killpg(process.pid, number)


class Session:
    """A directory, ports and processes, which live as long as `cleanup`."""

    def __init__(self, cleanup: contextlib.ExitStack, programs: dict[str, Path]) -> None:
        self.cleanup = cleanup
        self.directory = Path(cleanup.enter_context(tempfile.TemporaryDirectory()))
        self.background: list[subprocess.Popen[bytes]] = []
        self.redis: BinaryIO | None = None
        for name, program in programs.items():
            (self.directory / name).symlink_to(program.resolve(strict=True))
        self.variables = {"PATH": f"{self.directory}:{os.defpath}"}
        for number in range(8):
            # A bound socket keeps the port from others. A server can share it, because it does not listen.
            holder = cleanup.enter_context(socket.socket())
            holder.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
            holder.bind((LOOPBACK, 0))
            self.variables[f"PORT{number}"] = str(holder.getsockname()[1])
        addresses = [f"{LOOPBACK}:{self.variables[f'PORT{node}']}" for node in range(3)]
        self.variables["RAFTKV_SERVERS"] = ",".join(addresses)
        self.variables["PEERS"] = ",".join(f"raft-{node}={address}" for node, address in enumerate(addresses))

    def spawn(self, command: str, output: int | None = None) -> subprocess.Popen[bytes]:
        with (self.directory / "log").open("ab") as log:
            return subprocess.Popen(
                ["bash", "--norc", "-o", "pipefail", "-c", command],
                cwd=self.directory,
                env=self.variables,
                stdin=subprocess.DEVNULL,
                stdout=output or log,
                stderr=log,
                start_new_session=True,
            )

    def shell(self, command: str) -> tuple[int, str]:
        command, _, count = command.partition(" | head -n ")
        with self.spawn(command, subprocess.PIPE) as process:
            assert process.stdout
            watchdog = threading.Timer(TIMEOUT_SECONDS, signal_group, (process, signal.SIGKILL))
            watchdog.daemon = True
            watchdog.start()
            output = b"".join(itertools.islice(process.stdout, int(count) if count else None))
            if count:
                process.terminate()
            status = process.wait()
            watchdog.cancel()
        return status, output.decode(errors="backslashreplace")

    def connect(self) -> socket.socket:
        address = (LOOPBACK, int(self.variables["PORT0"]))
        return self.cleanup.enter_context(socket.create_connection(address, TIMEOUT_SECONDS))

    def ask_redis(self, words: list[str]) -> Any:
        self.redis = self.redis or self.cleanup.enter_context(self.connect().makefile("rwb"))
        self.redis.write((f"*{len(words)}\r\n" + "".join(f"${len(word)}\r\n{word}\r\n" for word in words)).encode())
        self.redis.flush()
        return read_reply(self.redis)

    def ask_text(self, line: str) -> str:
        connection = self.connect()
        connection.sendall(f"{line}\n".encode())
        connection.shutdown(socket.SHUT_WR)
        return b"".join(iter(lambda: connection.recv(1 << 16), b"")).decode()

    def control(self, kind: str, command: str) -> list[Fact]:
        if kind == "start":
            process = self.cleanup.enter_context(self.spawn(f"exec env {command}"))
            self.cleanup.callback(process.kill)
            self.background.append(process)
        elif kind == "stop":
            process = self.background.pop()
            process.terminate()
            status = process.wait(TIMEOUT_SECONDS)
            if "cltraft archive" in str(process.args):
                # From 0.6.0 on, `status` would soon warn that the archive has stopped. Older releases refuse this.
                self.shell("cltraft archive --ended")
            return [("exit", str(status))]
        else:
            deadline = time.monotonic() + TIMEOUT_SECONDS
            while self.shell(command)[0] != 0:
                if time.monotonic() > deadline:
                    raise TimeoutError("it never succeeded")
                time.sleep(POLL_SECONDS)
        return []

    def observe(self, request: str) -> Iterable[Fact]:
        kind, _, rest = request.partition(" ")
        if kind in ("start", "stop", "await"):
            return self.control(kind, rest)
        if kind in ("exit", "run", "form", "json"):
            status, output = self.shell(rest)
            facts = [("exit", str(status))]
            if kind == "json":
                facts += (fact for line in output.splitlines() for fact in json_facts(json.loads(line)))
            elif kind != "exit":
                facts.append(("output", json.dumps(NUMBER.sub("N", output) if kind == "form" else output)))
            return facts
        words = shlex.split(string.Template(rest).safe_substitute(self.variables))
        if kind == "http":
            return http_facts(*words)
        if kind == "text":
            return [("names", name) for name in field_names(self.ask_text(rest))]
        if kind in ("redis", "redis-type", "redis-names", "redis-set"):
            return redis_facts(kind, self.ask_redis(words))
        raise ValueError(f"there is no request '{kind}'")

    def facts(self, request: str) -> list[Fact]:
        try:
            return list(dict.fromkeys(self.observe(request)))
        except (OSError, ValueError, http.client.HTTPException, subprocess.TimeoutExpired) as error:
            log = (self.directory / "log").read_text(errors="replace").splitlines()
            sys.exit("\n".join([*log[-10:], f"{request}: {error}"]))


def format_facts(facts: list[Fact]) -> Iterator[str]:
    for label in dict.fromkeys(label for label, _ in facts):
        line = head = f"  {label}:"
        for item in (item for other, item in facts if other == label):
            if line != head and len(line) + len(item) >= COLUMNS:
                yield line
                line = head
            line += f" {item}"
        yield line


def parse_facts(line: str) -> list[Fact]:
    label, _, items = line.strip().partition(": ")
    return [(label, item) for item in ITEM.findall(items)]


def is_request(line: str) -> bool:
    return line[:1].isalpha()


def unused_names(session: Session, lines: list[str]) -> list[str]:
    """The options in the programs' help and the node's commands that no request has."""
    helps = "srvraft --help; cltraft --help; cltraft --help | grep -Eo '^  [a-z-]+' | xargs -n 1 cltraft help"
    names = set(re.findall(r"^ {2,6}(--[a-z-]+)", session.shell(helps)[1], re.MULTILINE))
    names |= {command[0] for command in session.ask_redis(["COMMAND"])}
    return sorted(names - set(re.findall(r"(?:json\.|ft\.)?[\w-]+", " ".join(filter(is_request, lines)).lower())))


def record(session: Session, file: Path) -> list[str]:
    lines = []
    for line in file.read_text().splitlines():
        if not line.startswith(" "):
            lines.append(line)
        if is_request(line):
            lines += format_facts(session.facts(line))
    file.write_text("\n".join(lines) + "\n")
    session.redis = None
    return [f"{file}: add a request with {name}" for name in unused_names(session, lines)]


def check(session: Session, file: Path) -> list[str]:
    failures, request, seen, count = [], "", [], 0
    for number, line in enumerate(file.read_text().splitlines(), 1):
        if is_request(line):
            request, seen = line, session.facts(line)
        elif line.strip() and not line.lstrip().startswith("#"):
            known = {*seen, *((f"{label.split()[0]} null", item) for label, item in seen)}
            forms = zip(parse_facts(CHANGE.sub(r"\1", line)), parse_facts(CHANGE.sub(r"\2", line)), strict=True)
            for old, new in forms:
                count += 1
                if old not in known and new not in known and not (old != new and new[1] == "gone"):
                    found = "; ".join(each.strip() for each in format_facts(seen))[:COLUMNS]
                    failures.append(f"{file}:{number}: {request}\n  missing {': '.join(old)}\n  found   {found}")
    print(f"{file}: {count - len(failures)} of {count} facts hold")
    return failures if count else [f"{file}: nothing is recorded"]


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("action", choices=["record", "check"])
    for name in ("file", "srvraft", "cltraft"):
        parser.add_argument(name, type=Path)
    arguments = parser.parse_args()
    signal.signal(signal.SIGTERM, lambda *_: sys.exit("terminated"))
    with contextlib.ExitStack() as cleanup:
        session = Session(cleanup, {"srvraft": arguments.srvraft, "cltraft": arguments.cltraft})
        failures = (record if arguments.action == "record" else check)(session, arguments.file)
    if failures:
        sys.exit("\n".join(failures))


if __name__ == "__main__":
    main()
