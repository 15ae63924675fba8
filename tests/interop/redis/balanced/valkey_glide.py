"""valkey-glide in three instances of a web application, as a client of run.py: valkey_glide.py PORT

All requests of an instance share one connection. Each passes a rate limiter, stores a session, reads it
back and announces it. Each instance also subscribes to the announcements, on the same connection.
"""

import asyncio
import sys
import time
from collections.abc import Awaitable, Callable
from dataclasses import dataclass, field

from glide import (
    AdvancedGlideClientConfiguration,
    ExpirySet,
    ExpiryType,
    GlideClient,
    GlideClientConfiguration,
    GlideError,
    Logger,
    LogLevel,
    NodeAddress,
    Script,
)

INSTANCES = 3
USERS_PER_INSTANCE = 16
# Each instance serves this many requests before the kill, and again after the recovery.
REQUESTS = 200
LIMIT = Script("""
    local hits = redis.call('incr', KEYS[1])
    if hits == 1 then redis.call('expire', KEYS[1], 600) end
    return hits
""")


@dataclass
class Outcomes:
    requests: int = 0
    errors: list[str] = field(default_factory=list)
    # The acknowledged writes.
    hits: list[int] = field(default_factory=list)
    sessions: list[bytes] = field(default_factory=list)
    messages: list[bytes] = field(default_factory=list)


class Instance:
    def __init__(self, outcomes: Outcomes) -> None:
        self.outcomes, self.received = outcomes, []

    async def connect(self, port: int) -> None:
        subscriptions = GlideClientConfiguration.PubSubSubscriptions(
            {GlideClientConfiguration.PubSubChannelModes.Exact: {"logins"}},
            callback=lambda message, _: self.received.append(message.message),
            context=None,
        )
        configuration = GlideClientConfiguration(
            [NodeAddress("127.0.0.1", port)],
            # The default of 250 ms is shorter than an election.
            request_timeout=10_000,
            pubsub_subscriptions=subscriptions,
            advanced_config=AdvancedGlideClientConfiguration(connection_timeout=10_000),
        )
        self.client = await GlideClient.create(configuration)
        self.first_connection = await self.connection()

    async def connection(self) -> tuple[bytes, int]:
        """The server's run id and the client's id. The library does not report a reconnection."""
        lines = (await self.client.info()).splitlines()
        return next(line for line in lines if line.startswith(b"run_id:")), await self.client.client_id()

    async def sees_all_subscribers(self) -> bool:
        try:
            return await self.client.pubsub_numsub(["logins"]) == {b"logins": INSTANCES}
        except GlideError:
            return False

    async def serve(self) -> int:
        client, outcomes = self.client, self.outcomes
        outcomes.requests += 1
        session = b"session:%d" % outcomes.requests
        outcomes.hits.append(await client.invoke_script(LIMIT, keys=["hits"]))
        await client.set(session, session, expiry=ExpirySet(ExpiryType.SEC, 600))
        outcomes.sessions.append(session)
        assert await client.get(session) == session
        receivers = await client.publish(session, "logins")
        outcomes.messages.append(session)
        return receivers

    async def load(self, is_done: Callable[[int], bool]) -> set[int]:
        """Serves requests until `is_done`, and returns the subscriber counts of those that succeeded."""
        counts = []

        async def user() -> None:
            while not is_done(len(counts)):
                try:
                    counts.append(await self.serve())
                except GlideError as error:
                    self.outcomes.errors.append(str(error))
                    # While it reconnects, the library fails each request at once.
                    await until("the reconnection", self.sees_all_subscribers)

        await asyncio.gather(*(user() for _ in range(USERS_PER_INSTANCE)))
        return set(counts)


async def until(what: str, holds: Callable[[], Awaitable[bool]]) -> None:
    deadline = time.monotonic() + 30
    while not await holds():
        assert time.monotonic() < deadline, f"timeout while waiting for {what}"
        await asyncio.sleep(0.01)


async def check_without_fault(instances: list[Instance], outcomes: Outcomes) -> None:
    first_message, first_error = len(outcomes.messages), len(outcomes.errors)

    def is_done(served: int) -> bool:
        return served >= REQUESTS or len(outcomes.errors) > first_error

    counts = await asyncio.gather(*(instance.load(is_done) for instance in instances))
    assert not outcomes.errors[first_error:], outcomes.errors[first_error:]
    assert counts == [{INSTANCES}] * INSTANCES, f"PUBLISH has counted {counts} subscribers"
    sent = set(outcomes.messages[first_message:])

    async def have_arrived() -> bool:
        return all(sent <= set(instance.received) for instance in instances)

    await until("the messages", have_arrived)
    orders = [[message for message in instance.received if message in sent] for instance in instances]
    assert len(orders[0]) == len(sent), "a message has arrived twice"
    assert orders == [orders[0]] * INSTANCES, "messages have several orders"


async def fail_over(instances: list[Instance], outcomes: Outcomes) -> None:
    recovery = asyncio.create_task(asyncio.to_thread(sys.stdin.readline))
    loads = asyncio.gather(*(instance.load(lambda _: recovery.done()) for instance in instances))
    under_load = outcomes.requests + REQUESTS

    async def is_under_load() -> bool:
        return outcomes.requests >= under_load

    await until("the load", is_under_load)
    print("writing", flush=True)
    await loads
    for instance in instances:
        await until("the subscriptions", instance.sees_all_subscribers)


async def check_nothing_is_lost(instances: list[Instance], outcomes: Outcomes) -> None:
    assert len(set(outcomes.hits)) == len(outcomes.hits), "an acknowledged hit was undone"
    for instance in instances:
        assert await instance.client.mget(outcomes.sessions) == outcomes.sessions, "a session is lost"
        counter = int(await instance.client.get("hits"))
        assert len(outcomes.hits) <= counter <= outcomes.requests, f"{counter} of {outcomes.requests}"
        if await instance.connection() == instance.first_connection:
            assert set(outcomes.messages) <= set(instance.received), "a message is lost"


async def main(port: int) -> None:
    outcomes = Outcomes()
    instances = [Instance(outcomes) for _ in range(INSTANCES)]
    # Connections in a row reach different nodes.
    for instance in instances:
        await instance.connect(port)

    await check_without_fault(instances, outcomes)
    await fail_over(instances, outcomes)
    await check_without_fault(instances, outcomes)
    await check_nothing_is_lost(instances, outcomes)

    reconnected = sum([await each.connection() != each.first_connection for each in instances])
    assert reconnected > 0, "the kill has hit no instance"
    print(f"{outcomes.requests} requests, {len(outcomes.errors)} failed, {reconnected} reconnected")
    print(*set(outcomes.errors), sep="\n")
    for instance in instances:
        await instance.client.close()


if __name__ == "__main__":
    Logger.set_logger_config(LogLevel.ERROR)
    asyncio.run(main(int(sys.argv[1])))
