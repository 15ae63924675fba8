"""Runs a sequence on both servers, finds the first difference, and shortens the sequence that shows it."""

import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing
from dataclasses import dataclass
from itertools import groupby

import leeway
from resp import Command, Connection, Reply, command
from sequences import Step, is_well_formed

DATABASES = ["0", "1", "15"]
OK, QUEUED = Reply("+", b"OK"), Reply("+", b"QUEUED")
READERS = {
    b"string": ["GET"],
    b"hash": ["HGETALL"],
    b"list": ["LRANGE", "0", "-1"],
    b"set": ["SMEMBERS"],
    b"zset": ["ZRANGE", "0", "-1", "WITHSCORES"],
    b"stream": ["XRANGE", "-", "+"],
}

Observation = tuple[Step, Reply]


@dataclass(frozen=True)
class Difference:
    steps: list[Step]
    culprit: Step
    ours: Reply
    theirs: Reply
    is_in_contents: bool

    @property
    def label(self) -> str:
        name = self.culprit.name
        if name in ("XINFO", "XGROUP") and self.culprit.words[1:]:
            name += " " + self.culprit.words[1].decode().upper()
        return f"contents by {name}" if self.is_in_contents else name


def run(server: Connection, steps: list[Step], seen: list[Observation]) -> None:
    for is_probe, group in groupby(steps, lambda step: step.is_probe):
        batch = list(group)
        replies: list[Reply] = []
        try:
            if is_probe:
                for step in batch:
                    replies.append(leeway.probe(server, step.words))
            else:
                server.pipeline([step.request for step in batch], replies)
        except OSError as error:
            replies.append(Reply("failure ", str(error)))
            raise
        finally:
            seen += zip(batch, replies, strict=False)


def read_contents(server: Connection, seen: list[Observation]) -> None:
    def ask(commands: list[Command]) -> list[Reply]:
        start = len(seen)
        run(server, [Step(words) for words in commands], seen)
        return [reply for _, reply in seen[start:]]

    for database in DATABASES:
        listed = ask([command("SELECT", database), command("DBSIZE"), command("KEYS", "*")])[2]
        keys = sorted(key.value for key in listed.items)
        reads = [command("PEXPIRETIME", key) for key in keys]
        for key, kind in zip(keys, ask([command("TYPE", key) for key in keys]), strict=True):
            name, *arguments = READERS.get(kind.value, ["TYPE"])
            reads.append(command(name, key, *arguments))
            if kind.value == b"stream":
                reads.append(command("XINFO", "STREAM", key, "FULL", "COUNT", "0"))
            if kind.value == b"hash":
                fields = sorted(field.value for field in server.ask("HKEYS", key).items)
                reads.append(command("HPEXPIRETIME", key, "FIELDS", str(len(fields)), *fields))
        ask(reads)


def normalised(seen: list[Observation]) -> list[Observation]:
    """EXEC's reply is split up, so that a difference names the queued command that has it."""
    result: list[Observation] = []
    queued: list[Step] = []
    for step, reply in seen:
        if step.name == "EXEC" and queued and len(reply.items) == len(queued):
            result.append((step, Reply(reply.kind, f"{len(queued)} replies")))
            result += [(it, leeway.normalise(it.words, item)) for it, item in zip(queued, reply.items, strict=True)]
        else:
            result.append((step, reply if step.is_probe else leeway.normalise(step.words, reply)))
        if reply == QUEUED:
            queued.append(step)
        elif step.name in ("EXEC", "DISCARD"):
            queued = []
    return result


def observe(address: str, protocol: int, steps: list[Step]) -> tuple[list[Observation], list[Observation]]:
    replies: list[Observation] = []
    contents: list[Observation] = []
    with closing(Connection(address)) as server:
        hello, flushed = server.pipeline([command("HELLO", str(protocol)), command("FLUSHALL")])
        if hello.is_error or flushed != OK:
            raise ConnectionError(f"{address} is not ready: {hello if hello.is_error else flushed}")
        try:
            run(server, steps, replies)
            read_contents(server, contents)
        except OSError as error:
            contents.append((Step(command("KEYS", "*")), Reply("failure ", str(error))))
    return normalised(replies), normalised(contents)


@dataclass(frozen=True)
class Pair:
    ours: str
    theirs: str
    protocol: int

    def first_difference(self, steps: list[Step]) -> Difference | None:
        """Later differences may only be consequences of the first."""
        with ThreadPoolExecutor() as threads:
            both = threads.map(lambda address: observe(address, self.protocol, steps), (self.ours, self.theirs))
        for is_in_contents, (ours, theirs) in zip((False, True), zip(*both, strict=True), strict=True):
            for (step, our), (_, their) in zip(ours, theirs, strict=False):
                if our != their or our.kind in ("invalid ", "failure "):
                    return Difference(steps, step, our, their, is_in_contents)
        return None

    def minimised(self, best: Difference, seconds: float) -> Difference:
        deadline = time.monotonic() + seconds

        def attempt(steps: list[Step]) -> bool:
            nonlocal best
            found = self.first_difference(steps) if time.monotonic() < deadline and is_well_formed(steps) else None
            if found is None or found.label != best.label:
                return False
            best = found
            return True

        attempt([best.culprit])
        size = len(best.steps)
        while size > 1 and time.monotonic() < deadline:
            size = (size + 1) // 2
            end = len(best.steps)
            while end > 0:
                start = max(0, end - size)
                attempt(best.steps[:start] + best.steps[end:])
                end = start
        for start in reversed(range(len(best.steps))):
            attempt(best.steps[:start] + best.steps[start + 2 :])
        return best
