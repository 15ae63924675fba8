"""Takes what looks like the jobs of each library from raftkv and from a real Redis, in every way that a client may.

Nothing fails, so the replies are equal, and so are the data once raftkv holds nothing any more.
It deletes all data on both servers.

    jobs.py NODE,NODE,... REDIS
"""

import itertools
import json
import socket
import sys
import time
from collections.abc import Callable
from contextlib import closing

from resp import Command, Connection, Reply, command

JOBS = 6
# A hold lasts ten seconds, and a job that returns does so five seconds after its connection.
HOLD_SECONDS_MAX = 60
TAKE_FIRST = "local job = redis.call('zrange', KEYS[1], 0, 0)[1] redis.call('zrem', KEYS[1], job) return job"
CANCEL_FIRST = "return redis.call('zrem', KEYS[1], redis.call('zrange', KEYS[1], 0, 0)[1])"
TAKE_DUE = """local jobs = redis.call('zrangebyscore', KEYS[1], '-inf', ARGV[1])
redis.call('zremrangebyscore', KEYS[1], '-inf', ARGV[1]) return jobs"""
POP_IN_SCRIPT = "return redis.call('rpop', KEYS[1])"


def uuid(number: int) -> str:
    return f"{number:08}-4f3a-4c2b-9d7e-5a1f2b3c4d5e"


def sidekiq(number: int) -> str:
    return json.dumps({"class": "Mail", "args": [], "jid": f"{number:024x}"})


def celery(number: int) -> str:
    return json.dumps({"body": "", "headers": {"task": "add"}, "properties": {"delivery_tag": uuid(number)}})


def kombu(number: int) -> str:
    return json.dumps(
        {"body": "", "properties": {"correlation_id": "7", "reply_to": "a", "delivery_tag": uuid(number)}}
    )


def huey(number: int) -> str:
    return json.dumps({"__huey__": "message", "value": {"id": uuid(number)}})


def resque(number: int) -> str:
    return json.dumps({"class": "Mail", "args": [number]})


# In keys and commands, # stands for the number of the case, and % for that of the job.
LISTS = {"queue:#": sidekiq, "tasks#": celery, "orders#": kombu, "rq:queue:#": uuid, "huey.redis.#": huey}
LISTS["resque:queue:#"] = resque
LIST_POPS = [
    ["BRPOP", "KEY", "1"],
    ["BRPOP", "KEY", "KEY\x06\x169", "1"],
    ["BLPOP", "KEY", "1"],
    ["LPOP", "KEY"],
    ["RPOPLPUSH", "KEY", "KEY:other"],
    ["LMOVE", "KEY", "KEY:intermediate", "LEFT", "RIGHT"],
    ["EVAL", POP_IN_SCRIPT, "1", "KEY"],
]
SORTED_SETS = {"#:schedule": sidekiq, "#:retry": sidekiq, "huey.schedule.#": huey, "huey.redis.#": huey}
SORTED_SET_POPS = [
    ["BZPOPMIN", "KEY", "1"],
    ["EVAL", TAKE_FIRST, "1", "KEY"],
    ["EVAL", CANCEL_FIRST, "1", "KEY"],
    ["EVAL", TAKE_DUE, "1", "KEY", "%"],
]
# These connections stay open until the program ends.
pooled: list[Connection] = []


def encoded(words: Command) -> bytes:
    return b"*%d\r\n" % len(words) + b"".join(b"$%d\r\n%s\r\n" % (len(word), word) for word in words)


def one_shot(address: str, pops: list[Command]) -> list[Reply]:
    replies = []
    for pop in pops:
        with closing(Connection(address)) as connection:
            replies += connection.pipeline([pop])
    return replies


def from_pool(address: str, pops: list[Command]) -> list[Reply]:
    pooled.append(Connection(address))
    return [pooled[-1].pipeline([pop])[0] for pop in pops]


def overlapping(address: str, pops: list[Command]) -> list[Reply]:
    """Sends each pop before it reads the reply to the one before."""
    with closing(Connection(address)) as connection:
        connection.socket.sendall(encoded(pops[0]))
        replies = []
        for pop in pops[1:]:
            connection.socket.sendall(encoded(pop))
            replies.append(connection.read())
        return [*replies, connection.read()]


def with_quit(address: str, pops: list[Command]) -> list[Reply]:
    with closing(Connection(address)) as connection:
        return connection.pipeline([*pops, command("QUIT")])


def half_closing(address: str, pops: list[Command]) -> list[Reply]:
    """Like a pipe into `nc`: it has closed its side before the reply comes."""
    replies = []
    for pop in pops:
        with closing(Connection(address)) as connection:
            connection.socket.sendall(encoded(pop))
            connection.socket.shutdown(socket.SHUT_WR)
            replies.append(connection.read())
    return replies


CLIENTS: list[Callable[[str, list[Command]], list[Reply]]] = [one_shot, from_pool, overlapping, with_quit, half_closing]


def contents(server: Connection) -> dict[bytes, Reply]:
    keys = [key.value for key in server.ask("KEYS", "*").items]
    kinds = server.pipeline([command("TYPE", key) for key in keys])
    reads = [
        command("LRANGE" if kind.value == b"list" else "ZRANGE", key, "0", "-1")
        for key, kind in zip(keys, kinds, strict=True)
    ]
    return dict(zip(keys, server.pipeline(reads), strict=True))


def figure(node: Connection, name: bytes) -> int:
    return int(node.ask("INFO", "everything").value.split(b"\n" + name + b":")[1].split()[0])


def main() -> None:
    addresses, redis_address = sys.argv[1].split(","), sys.argv[2]
    nodes, redis = [Connection(address) for address in addresses], Connection(redis_address)
    for server in (nodes[0], redis):
        server.ask("FLUSHALL")
    returned = figure(nodes[0], b"returned_elements")
    cases = itertools.chain(
        itertools.product([False], LISTS.items(), LIST_POPS, CLIENTS),
        itertools.product([True], SORTED_SETS.items(), SORTED_SET_POPS, CLIENTS),
    )
    for number, (is_sorted, (template, job), pop, client) in enumerate(cases):
        key, jobs = template.replace("#", str(number)), [job(number * JOBS + at) for at in range(JOBS)]
        members = [word for score, member in enumerate(jobs) for word in (str(score), member)]
        for server in (nodes[0], redis):
            server.ask(*(["ZADD", key, *members] if is_sorted else ["RPUSH", key, *jobs]))
        words = [key + word.removeprefix("KEY") if word.startswith("KEY") else word for word in pop]
        pops = [command(*(str(at) if word == "%" else word for word in words)) for at in range(JOBS // 2)]
        at = number % len(addresses)
        # A blocking pop does not wait for a client that has closed its side, so its node must have the jobs.
        nodes[at].ask("EXISTS", key)
        ours, theirs = client(addresses[at], pops), client(redis_address, pops)
        assert ours == theirs, f"{client.__name__} {pops[0]}: {ours} instead of {theirs}"
    assert any(figure(node, b"held_elements") for node in nodes), "nothing was held"
    deadline = time.monotonic() + HOLD_SECONDS_MAX
    while held := sum(figure(node, b"held_elements") for node in nodes):
        assert time.monotonic() < deadline, f"{held} elements are still held"
        time.sleep(0.1)
    ours, theirs = contents(nodes[0]), contents(redis)
    different = [key for key in ours.keys() | theirs.keys() if ours.get(key) != theirs.get(key)]
    assert not different, f"these keys differ: {sorted(different)}"
    assert figure(nodes[0], b"returned_elements") == returned
    print(f"{len(theirs)} keys are equal")


if __name__ == "__main__":
    main()
