"""BullMQ's package for Python, which runs the same Lua scripts as the one for Node."""

import asyncio
import time

from bullmq import Job, Queue, Worker
from harness import TIMEOUT_SECONDS, URL

started = []


async def process(job, token):
    started.append(job.name)
    if job.name == "broken" or (job.name == "flaky" and started.count("flaky") == 1):
        raise ValueError("on purpose")
    return time.time() if job.name == "delayed" else sum(job.data["terms"])


async def main():
    queue = Queue("sums", {"connection": URL})
    jobs = [await queue.add("add", {"terms": [n, n]}) for n in range(5)]
    jobs.append(await queue.add("low", {"terms": [10]}, {"priority": 2}))
    jobs.append(await queue.add("high", {"terms": [12]}, {"priority": 1}))
    jobs.append(await queue.add("flaky", {"terms": [14]}, {"attempts": 3}))
    # The second job with this id is ignored.
    jobs += [await queue.add("once", {"terms": [n]}, {"jobId": "order-7"}) for n in (16, 18)]
    failing = await queue.add("broken", {})
    due = time.time() + 0.999
    delayed = await queue.add("delayed", {}, {"delay": 1000})

    errors = []
    worker = Worker("sums", process, {"connection": URL})
    worker.on("error", lambda error, *_: errors.append(error))
    while await queue.getJobCounts("completed", "failed") != {"completed": 10, "failed": 1}:
        assert not errors, errors
        await asyncio.sleep(0.1)
    await worker.close()

    results = [(await Job.fromId(queue, job.id)).returnvalue for job in jobs]
    assert results == [0, 2, 4, 6, 8, 10, 12, 14, 16, 16], results
    assert (await Job.fromId(queue, delayed.id)).returnvalue >= due
    assert "on purpose" in (await Job.fromId(queue, failing.id)).failedReason
    assert len(started) == 12 and started.index("high") < started.index("low"), started
    await queue.close()


asyncio.run(asyncio.wait_for(main(), TIMEOUT_SECONDS))
