"""Laravel, with the jobs of laravel_jobs.php."""

from harness import URL, await_condition, journal, run, stop, worker
from redis import Redis

LARAVEL = ("php", "laravel_jobs.php")

store = Redis.from_url(URL)
for arguments in ("Numbered 5 0", "Flaky 1 0", "Broken 1 0", "Numbered 1 2"):
    run(*LARAVEL, "push", *arguments.split())
assert store.llen("queues:default") == 7 and store.zcard("queues:default:delayed") == 1
expected = [*"012340", "error: flaky", "done in attempt 2", "error: broken", "error: broken", "given up"]
with journal() as lines, worker(*LARAVEL, "work") as process:
    await_condition("the jobs", process, lambda: len(lines()) >= len(expected))
    stop(process)
    assert sorted(lines()) == sorted(expected), lines()
assert store.keys() == [], store.keys()
