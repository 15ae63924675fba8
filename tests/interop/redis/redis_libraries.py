"""Libraries that lock, limit and cache by Redis's scripts, against a running cluster. Nobody of this project wrote them.

redis_libraries.py calls PORT     each library once
redis_libraries.py killed PORTS   all libraries at the first node, and redis-py's locks at all nodes, while the leader dies,
                                  which is announced by "writing"; prints what came out of it

The environment has WORK_SECONDS, for how long they work through the death of the leader: 5 if it is not set.
"""

import asyncio
import os
import sys
import threading
import time
import uuid
import warnings

from redis_setup import SOCKET_TIMEOUT, connect

import redis

warnings.filterwarnings("ignore")
SECONDS = float(os.environ.get("WORK_SECONDS", 5))


# Each of these uses a library once, with a name that nobody has used before.


def redlock_py(client, port, name):
    from redlock import Redlock

    servers = [{"host": "127.0.0.1", "port": port, "db": 0}]
    locks = Redlock(servers)
    lock = locks.lock(name, 20000)
    assert lock and not Redlock(servers, retry_count=1).lock(name, 20000)
    locks.unlock(lock)
    assert client.exists(name) == 0


def pottery(client, _port, name):
    from pottery import Redlock

    lock = Redlock(key=name, masters={client}, auto_release_time=20)
    with lock:
        assert lock.locked()
        lock.extend()
    assert not lock.locked()


def sherlock(client, _port, name):
    import sherlock

    lock, other = (sherlock.RedisLock(name, client=client, expire=20, timeout=0.3) for _ in range(2))
    assert lock.acquire()
    try:
        other.acquire()
        raise AssertionError("two have it")
    except sherlock.LockTimeoutException:
        lock.renew()
        lock.release()
    assert not other.locked()


def aioredlock(_client, port, name):
    from aioredlock import Aioredlock

    async def lock():
        manager = Aioredlock([{"host": "127.0.0.1", "port": port}])
        try:
            lock = await manager.lock(name, lock_timeout=20)
            assert lock.valid
            await manager.extend(lock)
            await manager.unlock(lock)
        finally:
            await manager.destroy()

    asyncio.run(lock())


def limits(_client, port, name):
    from limits import parse, storage, strategies

    store = storage.storage_from_string(f"redis://127.0.0.1:{port}/0?socket_timeout={SOCKET_TIMEOUT}")
    for strategy in (strategies.FixedWindowRateLimiter, strategies.SlidingWindowCounterRateLimiter):
        limiter = strategy(store)
        assert [limiter.hit(parse("3/hour"), name) for _ in range(4)] == [True, True, True, False]


def flask_limiter(_client, port, name):
    from flask import Flask
    from flask_limiter import Limiter

    app = Flask("shop")
    app.config["PROPAGATE_EXCEPTIONS"] = True
    Limiter(lambda: name, app=app, storage_uri=f"redis://127.0.0.1:{port}/0?socket_timeout={SOCKET_TIMEOUT}", default_limits=["2 per hour"])
    app.route("/")(lambda: "hello")
    assert [app.test_client().get("/").status_code for _ in range(3)] == [200, 200, 429]


def django_redis(_client, port, name):
    from django.conf import settings

    if not settings.configured:
        where = f"redis://127.0.0.1:{port}/0?socket_timeout={SOCKET_TIMEOUT}"
        settings.configure(CACHES={"default": {"BACKEND": "django_redis.cache.RedisCache", "LOCATION": where}})
    from django.core.cache import cache

    cache.set(name, {"b": 1}, 1000)
    assert cache.get(name) == {"b": 1} and cache.ttl(name) > 900 and cache.add(name, 1) is False
    cache.set(name + "-n", 1)
    assert cache.incr(name + "-n") == 2
    with cache.lock(name + "-lock", timeout=20):
        pass
    assert cache.delete_pattern(name + "*") == 2


def dogpile(_client, port, name):
    from dogpile.cache import make_region

    arguments = {"host": "127.0.0.1", "port": port, "distributed_lock": True, "lock_timeout": 20}
    region = make_region().configure("dogpile.cache.redis", arguments={**arguments, "thread_local_lock": False})
    called = []
    twice = region.cache_on_arguments()(lambda word: called.append(word) or 2 * word)
    assert twice(name) == twice(name) == 2 * name and called == [name]


def aiocache(_client, port, name):
    from aiocache import RedisCache
    from aiocache.lock import RedLock

    async def use():
        cache = RedisCache(endpoint="127.0.0.1", port=port, namespace=name)
        try:
            await cache.set("k", "v", ttl=1000)
            async with RedLock(cache, "k", lease=20):
                assert await cache.get("k") == "v"
            await cache.delete("k")
        finally:
            await cache.close()

    asyncio.run(use())


def register_script(client, _port, name):
    count = client.register_script("return redis.call('incrby', KEYS[1], ARGV[1])")
    assert [count(keys=[name], args=[2]) for _ in range(3)] == [2, 4, 6]


LIBRARIES = (redlock_py, pottery, sherlock, aioredlock, limits, flask_limiter, django_redis, dogpile, aiocache,
             register_script)


def call(library, port):
    library(redis.Redis(port=port, socket_timeout=SOCKET_TIMEOUT), port, f"{library.__name__}-{uuid.uuid4()}")


class Worked:
    """Uses a library again and again. While there is no leader, it may fail, and must work again after that."""

    def __init__(self, library, port):
        self.library, self.port, self.done, self.last, self.errors = library, port, 0, None, []

    def work(self, is_over):
        while not is_over.is_set():
            try:
                call(self.library, self.port)
                self.done, self.last = self.done + 1, "done"
            except Exception as error:
                self.last = "failed"
                self.errors.append(f"{type(error).__name__}: {error}"[:150])
                time.sleep(0.1)

    def told(self):
        return f"{self.library.__name__}: {self.done} done, {len(self.errors)} failed, the last one {self.last}"


class Sections:
    """Counts what is done under the lock, and who is there at the same time."""

    def __init__(self):
        self.mutex, self.inside, self.crowded, self.done = threading.Lock(), 0, 0, 0

    def enter(self, client):
        with self.mutex:
            self.inside += 1
            self.crowded += self.inside > 1
        try:
            # Nobody else writes it in between, or an increment is lost.
            client.set("sections", int(client.get("sections") or 0) + 1)
            with self.mutex:
                self.done += 1
        finally:
            with self.mutex:
                self.inside -= 1

    def work(self, port, is_over):
        while not is_over.is_set():
            client = redis.Redis(port=port, socket_timeout=10)
            try:
                with client.lock("lock", timeout=20, blocking_timeout=1):
                    self.enter(client)
            except redis.RedisError:
                pass


def killed(ports):
    for library in LIBRARIES:
        call(library, ports[0])  # Importing them takes most of the time.
    sections, is_over = Sections(), threading.Event()
    libraries = [Worked(library, ports[0]) for library in LIBRARIES]
    workers = [threading.Thread(target=sections.work, args=(port, is_over)) for port in ports]
    workers += [threading.Thread(target=library.work, args=(is_over,)) for library in libraries]
    for worker in workers:
        worker.start()
    # A client whose release fails has the lock for 20 s, so nothing may come after that.
    while sections.done < 30:
        time.sleep(0.01)
    print("writing", flush=True)
    time.sleep(SECONDS)
    is_over.set()
    for worker in workers:
        worker.join()
    print(sections.done, connect(ports[0]).get("sections").decode(), sections.crowded)
    for library in libraries:
        print(library.told())
        print(*sorted(set(library.errors)), sep="\n", file=sys.stderr)


if sys.argv[1] == "calls":
    connect(int(sys.argv[2])).close()  # This checks the parser.
    for library in LIBRARIES:
        call(library, int(sys.argv[2]))
        print(library.__name__)
else:
    killed([int(port) for port in sys.argv[2].split(",")])
