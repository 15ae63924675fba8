#!/usr/bin/env python3
"""Times every data command on raftkv and on Valkey, and prints the ratios of their CPU time, the worst first.

    scripts/sweep.py target/release/srvraft                about three minutes
    scripts/sweep.py target/release/srvraft 'z*' sort      only the cases that time these commands

Each case of sweep_cases.py runs on small and on large values: alone, in MULTI and in a script. One client sends it in
pipelines, so that the kernel's share is small. A time is that of all threads of a server, for one run of a case.
Samples are short, and a snapshot may fall into one: repeat a row with more --seconds before you act on it.

The run fails if COMMAND lists a read or a write that has no case, or if a case gets an error. A case that Valkey lacks
has no ratio. The servers run as in standard.py, and need the same programs on PATH.
"""

import argparse
import fnmatch
import itertools
import select
import socket
import statistics
import sys
import time
from collections.abc import Callable, Iterator
from enum import Enum
from pathlib import Path
from typing import Any, NamedTuple

from churn import Failure, encoded
from standard import server
from sweep_cases import CASES, KEYS, NOT_IN_MULTI, NOT_IN_SCRIPTS, UNTIMED, Size
from writes import TIMEOUT_SECONDS, Connection, ErrorReply

SMALL = Size("small", elements=8, string_bytes=32)
LARGE_ELEMENTS = 2000
LARGE_STRING_BYTES_PER_ELEMENT = 50
PIPELINE_RUNS = 16
REST_SECONDS_MAX = 1
# Ends each pipeline, so that no reply has to be parsed while the time is taken.
END_MARK = b"the-end-of-the-pipeline"

Words = list[bytes]


class Form(Enum):
    ALONE = "alone"
    MULTI = "MULTI"
    SCRIPT = "script"


class Row(NamedTuple):
    """The times are in microseconds."""

    case: str
    size: Size
    form: Form
    ours: float
    valkey: float | None

    def ratio(self) -> float:
        return self.ours / self.valkey if self.valkey else 0


def first_error(reply: Any) -> ErrorReply | None:
    if isinstance(reply, list):
        return next(filter(None, map(first_error, reply)), None)
    return reply if isinstance(reply, ErrorReply) else None


class Server(Connection):
    def __init__(self, name: str, port: int) -> None:
        super().__init__(port)
        self.socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        self.name = name
        self.scripts: dict[str, bytes] = {}
        self.process_id = int(self.info("process_id"))
        rows = [row for parent in self.require(("COMMAND",)) for row in parent[9] or [parent]]
        self.flags: dict[str, list[bytes]] = {row[0].decode(): row[2] for row in rows}

    def names_in(self, case: str) -> list[str]:
        """The commands of a case, as COMMAND names them."""
        commands = [command.lower().split() for command in case.split(";")]
        return [name if (name := "|".join(words[:2])) in self.flags else words[0] for words in commands]

    def can_run(self, case: str, form: Form) -> bool:
        refused = {Form.MULTI: NOT_IN_MULTI, Form.SCRIPT: NOT_IN_SCRIPTS}.get(form, [])
        return all(name in self.flags and name not in refused for name in self.names_in(case))

    def check(self, requests: list[bytes], what: str) -> None:
        if error := first_error(self.pipeline(requests)):
            raise Failure(f"{self.name} answers {what} with {error}")

    def prepare(self, case: str, size: Size) -> dict[bytes, bytes]:
        """Leaves only the keys of the case. Returns the values of its placeholders."""
        self.require(("FLUSHALL",))
        words = case.replace(";", " ").split()
        for key in KEYS.keys() & words:
            self.check(list(map(encoded, KEYS[key](key, size))), f"the preparation of {key}")
        values = size.placeholders()
        if "<dump>" in words:
            values[b"<dump>"] = self.require(("DUMP", words[1]))
        return values

    def requests(self, commands: list[Words], form: Form) -> list[bytes]:
        if form is Form.ALONE:
            return [encoded(tuple(words)) for words in commands]
        if form is Form.MULTI:
            return [encoded(tuple(words)) for words in [[b"MULTI"], *commands, [b"EXEC"]]]
        places = itertools.count(1)
        calls = ["redis.call(" + ", ".join(f"ARGV[{next(places)}]" for _ in words) + ")" for words in commands]
        sha = self.script_sha(" ".join([*calls[:-1], "return", calls[-1]]))
        arguments = [word for words in commands for word in words]
        keys = [key for key in KEYS if key.encode() in arguments]
        return [encoded(("EVALSHA", sha, len(keys), *keys, *arguments))]

    def script_sha(self, script: str) -> bytes:
        if script not in self.scripts:
            self.scripts[script] = self.require(("SCRIPT", "LOAD", script))
        return self.scripts[script]

    def exchange(self, pipeline: bytes) -> None:
        """Reads while it sends, because a server may stop reading from a client that has many unread replies."""
        unsent, tail = memoryview(pipeline + encoded(("ECHO", END_MARK))), b""
        while not tail.endswith(END_MARK + b"\r\n"):
            readable, writable, _ = select.select([self.socket], [self.socket] if unsent else [], [], TIMEOUT_SECONDS)
            if writable:
                unsent = unsent[self.socket.send(unsent) :]
            elif not readable or not (received := self.socket.recv(1 << 20)):
                raise ConnectionError(f"{self.name} does not answer")
            else:
                tail = tail[-len(END_MARK) - 2 :] + received

    def cpu_seconds(self) -> float:
        """Waits until the server sleeps, because the clock of a running process lags by up to a tick of the kernel."""
        stat, deadline = Path(f"/proc/{self.process_id}/stat"), time.monotonic() + REST_SECONDS_MAX
        while stat.read_text().rpartition(") ")[2].startswith("R") and time.monotonic() < deadline:
            time.sleep(0.0002)
        # The id is the one that clock_getcpuclockid(3) returns.
        return time.clock_gettime(~self.process_id << 3 | 2)

    def error_replies(self) -> bytes:
        return bytes(self.require(("INFO", "stats")).split(b"total_error_replies:")[1].split()[0])

    def microseconds(self, case: str, next_run: Callable[[], list[bytes]], seconds: float) -> float:
        self.check(next_run(), case)
        errors, runs = self.error_replies(), 0
        before, deadline = self.cpu_seconds(), time.monotonic() + seconds
        while runs == 0 or time.monotonic() < deadline:
            self.exchange(b"".join(request for _ in range(PIPELINE_RUNS) for request in next_run()))
            runs += PIPELINE_RUNS
        used = self.cpu_seconds() - before
        if self.error_replies() != errors:
            self.check(next_run(), case)
            raise Failure(f"{self.name} answers a repetition of {case} with an error")
        return used / runs * 1e6

    def times(self, case: str, size: Size, seconds: float) -> dict[Form, float]:
        forms = [form for form in Form if self.can_run(case, form)]
        if not forms:
            return {}
        values, ids = self.prepare(case, size), itertools.count(size.elements + 1)

        def run(form: Form) -> list[bytes]:
            number = next(ids)
            values.update({b"<id>": b"%d-0" % number, b"<previous-id>": b"%d-0" % (number - 1)})
            commands = [[values.get(word, word) for word in command.split()] for command in case.encode().split(b";")]
            return self.requests(commands, form)

        def runs(form: Form) -> Iterator[list[bytes]]:
            return map(run, itertools.repeat(form)) if "<id>" in case else itertools.repeat(run(form))

        return {form: self.microseconds(case, runs(form).__next__, seconds) for form in forms}


def matches(name: str, patterns: list[str]) -> bool:
    return any(fnmatch.fnmatchcase(name, pattern) for pattern in patterns)


def check_cases(ours: Server) -> None:
    data_commands = {name for name, flags in ours.flags.items() if b"write" in flags or b"readonly" in flags}
    timed = {ours.names_in(case)[0] for case in CASES}
    if lacking := sorted(name for name in data_commands - timed if not matches(name, UNTIMED)):
        raise Failure(f"sweep_cases.py has no case for {', '.join(lacking)}")
    if unknown := sorted(timed - ours.flags.keys()):
        raise Failure(f"raftkv does not know {', '.join(unknown)}")


def print_table(rows: list[Row]) -> None:
    print("| ratio | raftkv, µs | Valkey, µs | values | form | case |\n|---:|---:|---:|---|---|---|")
    for row in sorted(rows, key=lambda row: (row.ratio(), row.ours), reverse=True):
        ratio, valkey = (f"{row.ratio():.2f}", f"{row.valkey:.2f}") if row.valkey else ("", "")
        print(f"| {ratio:>6} | {row.ours:9.2f} | {valkey:>9} | {row.size.name} | {row.form.value:6} | `{row.case}` |")
    print()
    for form in Form:
        if ratios := [row.ratio() for row in rows if row.form is form and row.ratio()]:
            print(f"{form.value}: the geometric mean of {len(ratios)} ratios is {statistics.geometric_mean(ratios):.2f}")


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("build", type=Path)
    parser.add_argument("commands", nargs="*", default=["*"], help="names or patterns")
    parser.add_argument("--seconds", type=float, default=0.04, help="of one sample (default: %(default)s)")
    parser.add_argument("--elements", type=int, default=LARGE_ELEMENTS, help="of a large value (default: %(default)s)")
    options = parser.parse_intermixed_args()
    if options.elements < SMALL.elements:
        parser.error(f"--elements must be at least {SMALL.elements}")
    large = Size("large", options.elements, options.elements * LARGE_STRING_BYTES_PER_ELEMENT)
    with server(options.build) as our_port, server(None) as valkey_port:
        ours, valkey = Server("raftkv", our_port), Server("Valkey", valkey_port)
        check_cases(ours)
        patterns = [pattern.lower() for pattern in options.commands]
        cases = [case for case in CASES if matches(ours.names_in(case)[0], patterns)]
        if not cases:
            raise Failure(f"no case times {' or '.join(patterns)}")
        rows, failures = [], []
        for case, size in itertools.product(cases, (SMALL, large)):
            try:
                our_times, valkey_times = (it.times(case, size, options.seconds) for it in (ours, valkey))
            except Failure as failure:
                failures.append(f"on {size.name} values, {failure}")
                continue
            rows += [Row(case, size, form, used, valkey_times.get(form)) for form, used in our_times.items()]
    print_table(rows)
    if failures:
        raise Failure("\n".join(failures))


if __name__ == "__main__":
    try:
        main()
    except Failure as error:
        sys.exit(f"sweep.py: {error}")
