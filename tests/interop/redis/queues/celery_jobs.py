"""Celery with its broker in database 0 and its results in database 1."""

import sys
import time

import redis
from celery import Celery, chord
from harness import TIMEOUT_SECONDS, URL, await_condition, stop, worker

app = Celery("celery_jobs", broker=f"{URL}/0", backend=f"{URL}/1")
app.conf.task_acks_late = True
app.conf.broker_transport_options = {"socket_timeout": 10}


@app.task
def add(a, b):
    return a + b


@app.task
def total(numbers):
    return sum(numbers)


@app.task
def now():
    return time.time()


@app.task(bind=True)
def flaky(self):
    if self.request.retries == 0:
        raise self.retry(countdown=0.5)
    return self.request.retries


@app.task
def broken():
    raise ValueError("on purpose")


def main():
    broker, results = (redis.Redis.from_url(f"{URL}/{database}") for database in (0, 1))
    sums = [add.delay(n, n) for n in range(10)]
    assert broker.llen("celery") == 10
    with worker(sys.executable, "-m", "celery", "-A", "celery_jobs", "worker", "-c", "2", "-n", "w@test") as process:
        assert [job.get(TIMEOUT_SECONDS) for job in sums] == [2 * n for n in range(10)]
        due = time.time() + 1
        assert now.apply_async(countdown=1).get(TIMEOUT_SECONDS) >= due
        assert flaky.delay().get(TIMEOUT_SECONDS) == 1
        assert isinstance(broken.delay().get(TIMEOUT_SECONDS, propagate=False), ValueError)
        assert chord(add.s(n, 1) for n in range(4))(total.s()).get(TIMEOUT_SECONDS) == 10
        assert app.control.ping(timeout=TIMEOUT_SECONDS, limit=1) == [{"w@test": {"ok": "pong"}}]
        await_condition("the acknowledgements", process, lambda: not broker.exists("celery", "unacked"))
        stop(process)
    key = f"celery-task-meta-{sums[0].id}"
    assert results.exists(key) and not broker.exists(key)


if __name__ == "__main__":
    main()
