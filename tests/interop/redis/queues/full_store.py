"""Workers of Laravel, Sidekiq and BullMQ start on a full store, and run each job of a backlog once.

Laravel and Sidekiq drain their queues. BullMQ completes one job, and the others once the limit is raised.
Other data keep the store full, so the result does not depend on what the first jobs free. Valkey 9.1 passes too.
"""

import asyncio
import contextlib
import os

from bullmq import Queue, Worker
from harness import TIMEOUT_SECONDS, URL, await_condition, journal, run, worker
from redis import OutOfMemoryError, Redis

JOBS = 30
NUMBERS = [str(number) for number in range(JOBS)]
store = Redis.from_url(URL, socket_timeout=TIMEOUT_SECONDS)


def assert_full():
    with contextlib.suppress(OutOfMemoryError):
        store.set("more", "data")
        raise AssertionError("the store is not full")


@contextlib.contextmanager
def full_store():
    """Sets the limit 1 MiB below the size of the store, which is more than the jobs take."""
    info = store.info("everything")
    store.config_set("maxmemory", info.get("store_bytes", info["used_memory"]) - 2**20)
    assert_full()
    yield
    assert_full()
    store.config_set("maxmemory", 0)


def drain(command, expected, keys):
    with full_store(), journal() as lines, worker(*command) as process:
        await_condition("the jobs", process, lambda: len(lines()) >= len(expected))
        assert sorted(lines()) == sorted(expected), lines()
        await_condition("the empty queue", process, lambda: not store.keys(keys))


def laravel():
    for delay in ("1", "0"):
        run("php", "laravel_jobs.php", "push", "Numbered", str(JOBS), delay)
    drain(["php", "laravel_jobs.php", "work"], NUMBERS * 2, "queues:*")


def sidekiq():
    os.environ["REDIS_URL"] = URL
    run("ruby", "-r", "./sidekiq_jobs.rb", "-e", f"Numbered.perform_bulk({JOBS}.times.map {{ |n| [n] }})")
    drain(["sidekiq", "-r", "./sidekiq_jobs.rb", "-c", "2"], NUMBERS, "queue:*")


async def bullmq():
    """BullMQ takes a job with RPOPLPUSH, which a full store allows only after the script has moved due jobs."""
    started = []
    errors = []
    job_keys = "bull:backlog:[0-9]*"

    async def process(job, token):
        started.append(job.name)

    queue = Queue("backlog", {"connection": URL})
    for number in NUMBERS:
        await queue.add(number, {}, {"removeOnComplete": True, "delay": int(number) % 2})
    with full_store():
        consumer = Worker("backlog", process, {"connection": URL})
        consumer.on("error", lambda error, *_: errors.append(error))
        while not errors or len(store.keys(job_keys)) == JOBS:
            await asyncio.sleep(0.1)
    while store.keys(job_keys):
        await asyncio.sleep(0.1)
    await consumer.close()
    assert all("maxmemory" in str(error) for error in errors), errors
    assert sorted(started) == sorted(NUMBERS), (started, errors)
    await queue.close()


def main():
    for part in range(64):
        store.mset({f"other:{part}:{number}": b"v" * 50_000 for number in range(10)})
    laravel()
    sidekiq()
    asyncio.run(asyncio.wait_for(bullmq(), TIMEOUT_SECONDS))


if __name__ == "__main__":
    main()
