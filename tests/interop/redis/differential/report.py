"""Prints differences. Commands are quoted as redis-cli reads them."""

import re

from compare import Difference
from resp import Reply
from sequences import Step

ITEMS_MAX = 24
STEPS_MAX = 40


def show_word(word: bytes) -> str:
    if len(word) > 200:
        return f"{show_word(word[:8])}...({len(word)} bytes)"
    if re.fullmatch(rb"[!#-&(-\[\]-~]+", word):
        return word.decode()
    return '"' + "".join(chr(b) if 32 <= b < 127 and b not in b'"\\' else f"\\x{b:02x}" for b in word) + '"'


def abridged(parts: list[str]) -> str:
    return " ".join(parts if len(parts) <= ITEMS_MAX else [*parts[:ITEMS_MAX], f"...({len(parts)} in all)"])


def show_step(step: Step) -> str:
    return abridged([show_word(word) for word in step.request])


def show_reply(reply: Reply) -> str:
    if isinstance(reply.value, list):
        return f"{reply.kind}[{abridged([show_reply(item) for item in reply.items])}]"
    if reply.value is None:
        return f"{reply.kind}-1"
    if reply.is_error:
        return f"-{repr(reply.value)[2:-1]}"
    return reply.kind + (show_word(reply.value) if isinstance(reply.value, bytes) else str(reply.value))


def innermost(ours: Reply, theirs: Reply, path: str = "") -> str:
    for index, (our, their) in enumerate(zip(ours.items, theirs.items, strict=False)):
        if our != their:
            return innermost(our, their, f"{path}[{index}]")
    return f"  first at {path}: {show_reply(ours)} against {show_reply(theirs)}\n" if path else ""


def describe(origin: str, difference: Difference) -> str:
    steps = difference.steps
    lines = [f"    {show_step(step)}\n" for step in steps[:STEPS_MAX]]
    lines += [f"    ...({len(steps)} commands in all)\n"] if len(steps) > STEPS_MAX else []
    return (
        f"{difference.label} differs with {origin}\n{''.join(lines)}"
        f"  at     {show_step(difference.culprit)}\n"
        f"  ours   {show_reply(difference.ours)}\n"
        f"  theirs {show_reply(difference.theirs)}\n{innermost(difference.ours, difference.theirs)}"
    )


def kind_of(difference: Difference) -> str:
    """Differences of one command and one kind probably have one cause, so one example is enough."""

    def kind(reply: Reply) -> str:
        return re.sub(r"'.*'| script: .*", "", show_reply(reply))[:70] if reply.is_error else reply.kind.strip()

    return f"{kind(difference.ours)}  against  {kind(difference.theirs)}"
