"""Turns a seed into a sequence of commands, by the templates of commands.txt."""

import random
import re
from collections.abc import Iterator
from dataclasses import dataclass, replace
from pathlib import Path

import words
from resp import Command, command

SCRIPTS = [
    "return redis.call(unpack(ARGV))",
    "return redis.pcall(unpack(ARGV))",
    "redis.setresp(3) return redis.call(unpack(ARGV))",
    "redis.setresp(3) return redis.pcall(unpack(ARGV))",
    "return type(redis.pcall(unpack(ARGV)))",
    (
        "redis.setresp(3) local r = redis.pcall(unpack(ARGV)) "
        "return type(r) == 'table' and (r.err and 'err' or next(r)) or type(r)"
    ),
]
TOKEN = re.compile(r"<\w+>|\)[+#*]|[\[\]{}|(]|[^\s\[\]{}|()]+")
LINE = re.compile(r"(?:(\d+)\* )?(?:([?!]) )?(.*)")
BLOCKING_FOREVER = {"timeout", "block"}

# A word, or a bracket's closing token with the alternatives inside it.
Node = str | tuple[str, list[list["Node"]]]


@dataclass(frozen=True)
class Step:
    words: Command
    script: str | None = None
    is_probe: bool = False
    is_queued: bool = False

    @property
    def name(self) -> str:
        return self.words[0].decode().upper()

    @property
    def request(self) -> Command:
        if self.script is None:
            return self.words
        declared = [word for word in self.words[1:2] if word in words.KEYS]
        return command("EVAL", self.script, str(len(declared)), *declared, *self.words)


@dataclass(frozen=True)
class Template:
    mark: str | None
    nodes: list[Node]


def parse(tokens: Iterator[str]) -> tuple[str, list[list[Node]]]:
    alternatives: list[list[Node]] = [[]]
    for token in tokens:
        if token[0] in "]})":
            return token, alternatives
        if token == "|":
            alternatives.append([])
        else:
            alternatives[-1].append(parse(tokens) if token in "[{(" else token)
    return "", alternatives


def read_families() -> dict[str, list[Template]]:
    families: dict[str, list[Template]] = {}
    for line in Path(__file__).with_name("commands.txt").read_text().splitlines():
        if line.startswith("== "):
            family = families[line[3:]] = []
        elif line and not line.startswith("#") and (match := LINE.fullmatch(line)):
            weight, mark, text = match.groups()
            family += [Template(mark, parse(iter(TOKEN.findall(text)))[1][0])] * int(weight or 1)
    return families


FAMILIES = read_families()
FILL = FAMILIES.pop("fill")


class Generator:
    def __init__(self, seed: int, families: list[str]) -> None:
        self.random = random.Random(seed)
        # Most commands of a sequence are of one family, so that its keys reach interesting states.
        self.family = self.random.choices(families, [len(FAMILIES[name]) for name in families])[0]
        self.families = families
        # Two in three sequences keep their collections small, where random members meet.
        self.many = self.random.choice([4, 4, 4, 4, 140, 1100])
        self.serial = 0
        self.last_id = 0
        self.is_queued = False

    def chance(self, probability: float) -> bool:
        return self.random.random() < probability

    def sequence(self, length: int) -> list[Step]:
        steps = [step for template in FILL for step in self.steps_of(template)]
        for _ in range(length):
            steps += self.transaction() if self.chance(0.05) else self.steps()
        return steps

    def transaction(self) -> list[Step]:
        steps = []
        if self.chance(0.4):
            steps += [Step(command("WATCH", *self.random.sample(words.KEYS, 5))), *self.steps()]
            steps += [Step(command("UNWATCH"))] if self.chance(0.2) else []
        steps.append(Step(command("MULTI")))
        self.is_queued = True
        for _ in range(self.random.randrange(6)):
            steps += self.steps()
        self.is_queued = False
        return [*steps, Step(command("DISCARD" if self.chance(0.1) else "EXEC"))]

    def steps(self) -> list[Step]:
        family = self.family if self.chance(0.85) else self.random.choice(self.families)
        template = self.random.choice(FILL if self.chance(0.05) else FAMILIES[family])
        is_unqueueable = template.mark == "?" or "LCS" in template.nodes or "SWAPDB" in template.nodes
        return self.steps() if is_unqueueable and self.is_queued else self.steps_of(template)

    def steps_of(self, template: Template) -> list[Step]:
        self.serial = self.random.choice([0, 0, 100])
        commands: list[list[bytes]] = [[]]
        for word in self.expand(template.nodes):
            if word == b";":
                commands.append([])
            else:
                commands[-1].append(word)
        steps = [Step(tuple(each), None, template.mark == "?", self.is_queued) for each in commands]
        if template.mark is None and self.chance(0.12):
            steps[-1] = replace(steps[-1], words=self.damaged(steps[-1].words))
        if template.mark != "?" and template not in FILL and self.chance(0.12):
            script = self.random.choice(SCRIPTS)
            start = [word.upper() for word in steps[-1].words[:2]]
            if start != [b"XINFO", b"STREAM"] and start[0] != b"SWAPDB":
                steps[-1] = replace(steps[-1], script=script)
        return steps

    def damaged(self, whole: Command) -> Command:
        at, junk = self.random.randint(1, len(whole)), self.random.choice(words.JUNK)
        if self.chance(0.15):
            return tuple(word.lower() for word in whole)
        if at < len(whole) and (
            self.chance(0.25) or whole[at] in [*words.KEYS, *words.SKETCHES, *words.PLACES, b"lex"]
        ):
            return whole[:at]
        return (*whole[:at], junk, *whole[at + 1 :])

    def expand(self, nodes: list[Node]) -> list[bytes]:
        result: list[bytes] = []
        for node in nodes:
            if isinstance(node, str):
                result.append(self.word(node[1:-1]) if node.startswith("<") else node.encode())
                continue
            bracket, alternatives = node
            least, most = {"]": (0, 1), "}": (1, 1), ")*": (self.many, self.many)}.get(bracket, (1, 3))
            times = self.random.randint(least, most)
            if bracket == ")#":
                result.append(b"%d" % times)
            for _ in range(times):
                result += self.expand(self.random.choice(alternatives))
        return result

    def word(self, name: str) -> bytes:
        choice = self.random.choice
        if name in words.TYPED_KEYS:
            return choice(words.POOLS["key"] if self.chance(0.07) else words.TYPED_KEYS[name])
        if name in ("member", "value") and self.chance(0.03):
            return choice(words.LONG_WORDS)
        if name in BLOCKING_FOREVER and self.is_queued and self.chance(0.5):
            return b"0"
        if name in words.COORDINATES:
            # No two members share a position, so their distances give them one order.
            return b"%.6f" % (choice(words.COORDINATES[name]) + self.random.uniform(-1, 1))
        if name == "random":
            return self.random.randbytes(self.random.randint(1, 20)).hex().encode()[1:]
        if name == "serial":
            self.serial += 1
            return b"%d" % self.serial
        return choice(words.POOLS[name]) if name in words.POOLS else self.stream_id(name)

    def stream_id(self, name: str) -> bytes:
        choice = self.random.choice
        if name == "next":
            self.last_id += 1
            return choice([b"%d-0", b"%d-0", b"%d", b"%d-*", b"%d-1"]) % self.last_id
        known = choice([b"%d-0", b"%d-0", b"%d", b"%d-1"]) % self.random.randint(1, self.last_id + 1)
        known = choice(words.ODD_IDS) if self.chance(0.06) else known
        others = {
            "id": [],
            "from": [b"-", b"-", b"-", b"(" + known],
            "to": [b"+", b"+", b"+", b"(" + known],
            "after": [b"0", b"$", b"+", known, known, b">"],
        }
        return choice([known, *others[name]])


def is_well_formed(steps: list[Step]) -> bool:
    """Whether a shortened sequence still has each command on its side of MULTI."""
    is_open = False
    for step in steps:
        if step.name in ("MULTI", "EXEC", "DISCARD"):
            if is_open == (step.name == "MULTI"):
                return False
            is_open = not is_open
        elif step.is_queued != is_open:
            return False
    return not is_open
