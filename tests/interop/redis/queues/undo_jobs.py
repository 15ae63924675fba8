"""A FLUSHALL and its undo beside a producer and a worker: undo_jobs.py sidekiq|celery|bullmq.

Old jobs wait in the queue when the store is flushed. Then the library goes on, and cltraft is killed in the middle of
its undo, as is the leader in the middle of the next one. Every job that was acknowledged has to run exactly once.
CLTRAFT is the program, SERVERS has all nodes, STORE is a follower, and LEADER_PID is the leader's process.
"""

import asyncio
import collections
import itertools
import json
import os
import signal
import subprocess
import sys
import threading
from pathlib import Path

from bullmq import Queue, Worker
from celery import Celery
from harness import TIMEOUT_SECONDS, URL, await_condition, journal, worker
from redis import Redis

OLD_JOBS = 300
# The old jobs take many steps of the undo.
PADDING = "x" * 20_000
HERE = Path(__file__).resolve().parent


def record(number):
    with open(os.environ["JOURNAL"], "a") as file:
        file.write(f"{number}\n")


app = Celery("undo_jobs", broker=f"{URL}/0")


@app.task(name="numbered", ignore_result=True)
def numbered(number, _padding):
    record(number)


def sidekiq():
    code = "$stdout.sync = true; $stdin.each { |n| Numbered.perform_async(*JSON.parse(n)); puts 'queued' }"
    jobs = str(HERE / "sidekiq_jobs.rb")
    pipes = {"stdin": subprocess.PIPE, "stdout": subprocess.PIPE, "text": True, "bufsize": 1}
    ruby = subprocess.Popen(["ruby", "-W0", "-r", jobs, "-e", code], **pipes)

    def enqueue(number, padding):
        print(json.dumps([number, padding]), file=ruby.stdin)
        # Sidekiq may log to the same output.
        assert "queued\n" in iter(ruby.stdout.readline, "")

    return enqueue, ["sidekiq", "-r", jobs, "-c", "4"]


def celery():
    return numbered.delay, [sys.executable, "-m", "celery", "-A", "undo_jobs", "worker", "-P", "solo"]


def bullmq():
    loop, queue = asyncio.new_event_loop(), Queue("undo", {"connection": URL})

    def enqueue(number, padding):
        # The ids that BullMQ counts by itself would begin again after the flush.
        options = {"jobId": f"job-{number}", "removeOnComplete": True}
        loop.run_until_complete(queue.add("numbered", {"number": number, "padding": padding}, options))

    return enqueue, [sys.executable, __file__, "bullmq-worker"]


async def bullmq_worker():
    async def process(job, _token):
        record(job.data["number"])

    Worker("undo", process, {"connection": URL, "concurrency": 4})
    await asyncio.Event().wait()


def interrupt(undo, progress, interruption):
    """Starts the undo, and interrupts it once it has brought back some jobs. Returns its process."""
    before = progress()
    process = subprocess.Popen(undo, stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, text=True)
    while process.poll() is None and progress() < before + 10:
        pass
    print(f"the undo {'runs' if process.poll() is None else 'has ended'} at its interruption")
    interruption(process)
    return process


def main(library):
    os.environ["REDIS_URL"] = URL
    store, cltraft = Redis.from_url(URL), [os.environ["CLTRAFT"], "--servers", os.environ["SERVERS"]]
    enqueue, command = {"sidekiq": sidekiq, "celery": celery, "bullmq": bullmq}[library]()
    acknowledged, is_done = [], threading.Event()

    def produce():
        for number in itertools.takewhile(lambda _: not is_done.wait(0.01), itertools.count(OLD_JOBS)):
            enqueue(number, "")
            acknowledged.append(number)

    for number in range(OLD_JOBS):
        enqueue(number, PADDING)
        acknowledged.append(number)
    store.flushall()
    listed = subprocess.run([*cltraft, "--output", "json", "undo"], check=True, stdout=subprocess.PIPE)
    undo = [*cltraft, *json.loads(listed.stdout)["destructive"][-1]["undo"].split()[1:], "--yes", "--timeout", "60s"]
    producer = threading.Thread(target=produce, daemon=True)
    with journal() as ran, worker(*command) as process:
        producer.start()
        await_condition("new jobs", process, lambda: len(ran()) > 20)

        def progress():
            """About how many old jobs are back, or have run already."""
            return store.info()["store_bytes"] // len(PADDING) + sum(int(it) < OLD_JOBS for it in ran())

        interrupt(undo, progress, lambda it: it.kill()).wait()
        second = interrupt(undo, progress, lambda _: os.kill(int(os.environ["LEADER_PID"]), signal.SIGKILL))
        print(second.communicate(timeout=TIMEOUT_SECONDS)[0])
        assert second.returncode == 0 and producer.is_alive()
        subprocess.run(undo, check=True, timeout=TIMEOUT_SECONDS)
        is_done.set()
        producer.join()
        # A job that was added twice would run before this one.
        enqueue(-1, "")
        acknowledged.append(-1)
        await_condition("all jobs", process, lambda: set(map(int, ran())) >= set(acknowledged))
        runs = collections.Counter(map(int, ran()))
    print(f"{library}: {len(acknowledged)} jobs, {OLD_JOBS} of them flushed; {runs.total()} runs")
    assert runs == collections.Counter(acknowledged), runs.most_common(5)


if __name__ == "__main__":
    if sys.argv[1] == "bullmq-worker":
        asyncio.run(bullmq_worker())
    main(sys.argv[1])
