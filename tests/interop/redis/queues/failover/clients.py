"""A BullMQ producer or consumer: clients.py producer|consumer NAME DIRECTORY SENTINEL:PORT...

Both are the same for every store. They record job ids in files, which no failure of the store can change.
"""

import asyncio
import itertools
import sys
from pathlib import Path

from bullmq import Job, Queue, Worker
from redis import RedisError
from redis.asyncio import Redis, Sentinel
from redis.exceptions import ClusterDownError
from stores import MASTER_NAME

QUEUE = "failover"
# A job that runs at once is hardly ever in the store when that fails. Every other job waits, as in a backlog.
DELAY_MS = 5000
PAUSE_SECONDS = 0.02
WORKER_OPTIONS = {
    "concurrency": 8,
    "drainDelay": 1,
    "runRetryDelay": 100,
    # A job whose delivery was lost returns to the queue after seconds instead of a minute, however often that happens.
    "lockDuration": 4000,
    "stalledInterval": 1000,
    "maxStalledCount": 1000,
}


class Client(Redis):
    """Asks the sentinels again after CLUSTERDOWN. redis-py would stay with a node that is cut off from the others."""

    async def execute_command(self, *words: object, **options: object) -> object:
        try:
            return await super().execute_command(*words, **options)
        except ClusterDownError:
            await self.connection_pool.disconnect(inuse_connections=False)
            raise


def record(path: Path, job_id: str) -> None:
    with path.open("a") as file:
        file.write(f"{job_id}\n")


async def follow_failovers(sentinel: Redis, master: Redis) -> None:
    """Leaves the old master as soon as a sentinel names a new one. On its own, redis-py waits for a failure."""
    pool = master.connection_pool
    while True:
        try:
            async with sentinel.pubsub(ignore_subscribe_messages=True) as events:
                await events.subscribe("+switch-master")
                while True:
                    event = await events.get_message(timeout=1)
                    if event and (pool.master_address or [None])[0] != event["data"].split()[3].decode():
                        await pool.disconnect()
        except (RedisError, OSError):
            await asyncio.sleep(0.1)


async def produce(master: Redis, name: str, directory: Path) -> None:
    queue = Queue(QUEUE, {"connection": master})
    for number in itertools.count():
        kind, delay = ("delayed", DELAY_MS) if number % 2 else ("immediate", 0)
        job_id = f"{kind}-{name}-{number}"
        try:
            await queue.add(kind, {}, {"jobId": job_id, "delay": delay, "removeOnComplete": True})
        except Exception as error:  # noqa: BLE001 - Any error means that the job was not acknowledged.
            print(job_id, repr(error), flush=True)
            record(directory / "refused", job_id)
        else:
            record(directory / "acknowledged", job_id)
        await asyncio.sleep(PAUSE_SECONDS)


async def consume(master: Redis, name: str, directory: Path) -> None:
    async def process(job: Job, token: str) -> None:
        record(directory / "ran", job.id)

    worker = Worker(QUEUE, process, {"connection": master, "name": name, "autorun": False, **WORKER_OPTIONS})
    worker.on("error", lambda error, *_: print(repr(error), flush=True))
    await worker.run()


async def main(role: str, name: str, directory: str, *addresses: str) -> None:
    sentinels = Sentinel([(host, int(port)) for host, port in (at.split(":") for at in addresses)], socket_timeout=5)
    master = sentinels.master_for(MASTER_NAME, redis_class=Client, decode_responses=True)
    followers = [asyncio.create_task(follow_failovers(sentinel, master)) for sentinel in sentinels.sentinels]
    await {"producer": produce, "consumer": consume}[role](master, name, Path(directory))
    for follower in followers:
        follower.cancel()


if __name__ == "__main__":
    asyncio.run(main(*sys.argv[1:]))
