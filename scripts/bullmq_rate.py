#!/usr/bin/env python3
"""Takes jobs through BullMQ, for the row `three-bullmq` of `bench table`.

    scripts/bullmq_rate.py HOST:PORT JOBS

Adds the jobs one by one while a worker completes them. Prints the jobs per second, and the mean time in
milliseconds from adding a job to running it. Needs BullMQ's package for Python, which runs the same scripts
as the one for Node.
"""

import asyncio
import importlib
import sys
import time
from typing import Any

PRODUCERS = 16
WORKER_CONCURRENCY = 16


async def measure(address: str, jobs: int) -> tuple[float, float]:
    # The package has no type annotations.
    bullmq = importlib.import_module("bullmq")
    options = {"connection": f"redis://{address}"}
    waits: list[float] = []
    all_ran = asyncio.Event()

    async def run(job: Any, _token: str) -> None:
        waits.append(time.monotonic() - job.data["added"])
        if len(waits) == jobs:
            all_ran.set()

    async def produce(first: int) -> None:
        for _ in range(first, jobs, PRODUCERS):
            await queue.add("job", {"added": time.monotonic()}, {"removeOnComplete": 100})

    queue = bullmq.Queue("rate", options)
    worker = bullmq.Worker("rate", run, {**options, "concurrency": WORKER_CONCURRENCY})
    began = time.monotonic()
    await asyncio.gather(all_ran.wait(), *map(produce, range(PRODUCERS)))
    seconds = time.monotonic() - began
    await worker.close()
    await queue.close()
    return jobs / seconds, 1000 * sum(waits) / jobs


if __name__ == "__main__":
    if len(sys.argv) != 3:
        sys.exit(__doc__)
    print(*asyncio.run(measure(sys.argv[1], int(sys.argv[2]))))
