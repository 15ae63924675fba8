"""The job of the workers of Celery, RQ and Huey, and their producer: python_jobs.py celery|rq|huey NAME."""

import itertools
import os
import sys
import time

from celery import Celery
from huey import RedisHuey
from redis import Redis
from rq import Queue, Retry

PAUSE_SECONDS = 0.02
# Every other job of Huey waits in its schedule, which a script empties.
DELAY_SECONDS = 5
huey = RedisHuey("failover", url=os.environ["REDIS_URL"], results=False)
app = Celery("python_jobs", broker=os.environ["REDIS_URL"])
app.conf.update(task_acks_late=True, task_ignore_result=True, broker_transport_options={"visibility_timeout": 5})


def record(file_name: str, job_id: str) -> None:
    with open(file_name, "a") as file:
        file.write(f"{job_id}\n")


def run(job_id: str) -> None:
    record("ran", job_id)


task = app.task(run, name="run")
huey_task = huey.task()(run)


def produce(library: str, name: str) -> None:
    queues = [Queue(queue, connection=Redis.from_url(os.environ["REDIS_URL"])) for queue in ("high", "low")]
    for number in itertools.count():
        is_delayed = library == "huey" and number % 2 == 1
        job_id = f"{'delayed' if is_delayed else 'immediate'}-{name}-{number}"
        try:
            if library == "celery":
                task.delay(job_id)
            elif library == "huey":
                huey_task(job_id, delay=DELAY_SECONDS if is_delayed else None)
            else:
                queues[number % 2].enqueue("python_jobs.run", job_id, retry=Retry(max=100))
        except Exception as error:  # noqa: BLE001 - Any error means that the job was not acknowledged.
            print(job_id, repr(error), flush=True)
            record("refused", job_id)
        else:
            record("acknowledged", job_id)
        time.sleep(PAUSE_SECONDS)


if __name__ == "__main__":
    # Huey names a task after its module, which must be the same in producers and workers.
    import python_jobs

    python_jobs.produce(*sys.argv[1:])
