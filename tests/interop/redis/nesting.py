"""nesting.py NODE REDIS: MULTI and scripts take every command that a real Redis takes there.

Each command that both servers have is sent with as many words as it needs. Those need not make sense: only
a refusal of the command itself counts. Transactions are discarded, and scripts only touch test data.
"""

import sys

from differential.resp import Connection, Reply

# The commands that differ, each with its reason.
NOT_IN_SCRIPTS = {"swapdb": "a script sees only the keys that it names"}
NOT_IN_MULTI = {"monitor": "Redis queues it, and then refuses it in EXEC"}
# These would end the transaction or the connection at once.
NOT_QUEUED = {"multi", "exec", "discard", "watch", "quit", "reset"}


def arities(server: Connection) -> dict[str, int]:
    found = {}
    for command in server.ask("COMMAND").items:
        for row in command.items[9].items or [command]:
            found[row.items[0].value.decode()] = abs(int(row.items[1].value))
    return found


def is_refused(reply: Reply) -> bool:
    return reply.is_error and b"not allowed" in reply.value


def takes_in_script(server: Connection, words: list[str]) -> bool:
    return not is_refused(server.ask("EVAL", "return redis.pcall(unpack(ARGV))", "0", *words))


def takes_in_multi(server: Connection, words: list[str]) -> bool:
    server.ask("MULTI")
    reply = server.ask(*words)
    assert server.ask("DISCARD").value == b"OK", words
    return not reply.is_error


def main() -> int:
    ours, theirs = (Connection(address) for address in sys.argv[1:3])
    own, wrong, tried = arities(ours), [], 0
    for name, arity in arities(theirs).items():
        if name not in own:
            continue
        tried += 1
        words = name.split("|")
        words += ["1"] * (max(arity, own[name]) - len(words))
        for place, takes, known in (("scripts", takes_in_script, NOT_IN_SCRIPTS), ("MULTI", takes_in_multi, NOT_IN_MULTI)):
            if place == "MULTI" and name in NOT_QUEUED:
                continue
            differs = takes(theirs, words) and not takes(ours, words)
            if differs != (name in known):
                wrong.append(f"{name} is {'refused' if differs else 'no exception any more'} in {place}")
    print(f"{tried} commands", *wrong, sep="\n")
    return 1 if wrong or tried < 300 else 0


if __name__ == "__main__":
    sys.exit(main())
