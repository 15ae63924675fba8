"""RQ with a forking worker and its scheduler."""

import sys
import time
from datetime import timedelta
from pathlib import Path

from harness import URL, await_condition, stop, worker
from redis import Redis
from rq import Queue, Retry, Worker, get_current_job


def add(a, b):
    return a + b


def flaky():
    attempt = get_current_job().connection.incr("attempts")
    if attempt == 1:
        raise ValueError("on purpose")
    return attempt


def broken():
    raise ValueError("on purpose")


def main():
    queue = Queue(connection=Redis.from_url(URL))
    jobs = [queue.enqueue("rq_jobs.add", n, n) for n in range(5)]
    jobs.append(queue.enqueue("rq_jobs.add", 5, 5, depends_on=jobs[0]))
    jobs.append(queue.enqueue("rq_jobs.flaky", retry=Retry(max=3)))
    failing = queue.enqueue("rq_jobs.broken")
    assert queue.count == 7
    with worker(str(Path(sys.executable).with_name("rq")), "worker", "--with-scheduler", "--url", URL) as process:
        await_condition("the jobs", process, lambda: all(job.is_finished for job in jobs))
        assert [job.return_value() for job in jobs] == [0, 2, 4, 6, 8, 10, 2]
        await_condition("the failure", process, lambda: failing.id in queue.failed_job_registry)
        # RQ schedules in whole seconds.
        due = int(time.time()) + 2
        delayed = queue.enqueue_in(timedelta(seconds=2), "time.time")
        await_condition("the delayed job", process, lambda: delayed.is_finished)
        assert delayed.return_value() >= due
        stop(process)
    assert "on purpose" in failing.latest_result().exc_string
    assert queue.count == 0 and Worker.count(queue=queue) == 0


if __name__ == "__main__":
    main()
