"""Sidekiq, with the jobs of sidekiq_jobs.rb."""

import os
import subprocess
import time
from pathlib import Path

from harness import TIMEOUT_SECONDS, URL, await_condition, stop, worker
from redis import Redis

JOBS = str(Path(__file__).resolve().with_suffix(".rb"))


def ruby(code):
    command = ["ruby", "-r", JOBS, "-r", "sidekiq/api", "-e", code]
    return subprocess.run(command, check=True, stdout=subprocess.PIPE, text=True, timeout=TIMEOUT_SECONDS).stdout


os.environ["REDIS_URL"] = URL
store = Redis.from_url(URL)
ruby("5.times { |n| Add.perform_async(n, n) }; Flaky.perform_async; Broken.perform_async")
with worker("sidekiq", "-r", JOBS, "-c", "2") as process:
    await_condition("the jobs", process, lambda: store.llen("sums") == 5)
    due = time.time() + 2
    ruby("Now.perform_in(2)")
    await_condition("the delayed job", process, lambda: store.exists("now"))
    await_condition("the retry", process, lambda: store.get("attempts") == b"2")
    stop(process)
assert sorted(map(int, store.lrange("sums", 0, -1))) == [0, 2, 4, 6, 8]
assert float(store.get("now")) >= due
# Sidekiq 8 would log its connection to the same output.
quiet = "Sidekiq.logger.level = Logger::WARN"
stats = ruby(f"{quiet}; s = Sidekiq::Stats.new; puts s.enqueued, s.scheduled_size, s.retry_size, s.dead_size")
assert stats.split() == ["0", "0", "0", "1"], stats
