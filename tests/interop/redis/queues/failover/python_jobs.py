"""The job of Celery's and RQ's workers, and their producer: python_jobs.py celery|rq NAME."""

import itertools
import os
import sys
import time

from celery import Celery
from redis import Redis
from rq import Queue, Retry

PAUSE_SECONDS = 0.02
app = Celery("python_jobs", broker=os.environ["REDIS_URL"])
app.conf.update(task_acks_late=True, task_ignore_result=True, broker_transport_options={"visibility_timeout": 5})


def record(file_name: str, job_id: str) -> None:
    with open(file_name, "a") as file:
        file.write(f"{job_id}\n")


def run(job_id: str) -> None:
    record("ran", job_id)


task = app.task(run, name="run")


def produce(library: str, name: str) -> None:
    queues = [Queue(queue, connection=Redis.from_url(os.environ["REDIS_URL"])) for queue in ("high", "low")]
    for number in itertools.count():
        job_id = f"immediate-{name}-{number}"
        try:
            if library == "celery":
                task.delay(job_id)
            else:
                queues[number % 2].enqueue("python_jobs.run", job_id, retry=Retry(max=100))
        except Exception as error:  # noqa: BLE001 - Any error means that the job was not acknowledged.
            print(job_id, repr(error), flush=True)
            record("refused", job_id)
        else:
            record("acknowledged", job_id)
        time.sleep(PAUSE_SECONDS)


if __name__ == "__main__":
    produce(*sys.argv[1:])
