"""Tests Python packages against two nodes. Run by tests/redis/clients/python.test.ts.

Arguments: two ports. Prints the name of each check that passes.
"""

import asyncio
import sys
import threading

import redis

first, second = sys.argv[1:3]
clients = [redis.Redis(port=int(port)) for port in (first, second)]


def redis_py():
    one, other = (client.lock("py:lock", timeout=60, blocking=False) for client in clients)
    assert one.acquire()
    assert not other.acquire()
    assert one.extend(30)
    one.release()
    assert other.acquire()
    other.release()


def django_redis():
    from django.conf import settings

    settings.configure(
        CACHES={
            name: {"BACKEND": "django_redis.cache.RedisCache", "LOCATION": f"redis://127.0.0.1:{port}/0"}
            for name, port in (("default", first), ("other", second))
        }
    )
    from django.core.cache import caches

    caches["default"].set("count", 0, 60)

    def count(name):
        for _ in range(100):
            caches[name].incr("count")

    threads = [threading.Thread(target=count, args=(name,)) for name in ("default", "other", "default", "other")]
    for thread in threads:
        thread.start()
    for thread in threads:
        thread.join()
    assert caches["default"].get("count") == 400
    assert caches["other"].set("new", {"a": [1]}, nx=True)
    assert caches["default"].get("new") == {"a": [1]}
    assert caches["default"].delete_pattern("*") == 2


def flask_limiter():
    for strategy in ("fixed-window", "moving-window"):
        count_requests(strategy)


def count_requests(strategy):
    from flask import Flask
    from flask_limiter import Limiter
    from flask_limiter.util import get_remote_address

    apps = []
    for port in (first, second):
        app = Flask(f"app-{port}")
        limiter = Limiter(
            get_remote_address,
            app=app,
            storage_uri=f"redis://127.0.0.1:{port}",
            strategy=strategy,
            key_prefix=strategy,
            headers_enabled=True,
        )
        app.route("/")(limiter.limit("4/hour")(lambda: "ok"))
        apps.append(app.test_client())
    answers = [apps[i % 2].get("/") for i in range(6)]
    found = [(answer.status_code, answer.headers["X-RateLimit-Remaining"]) for answer in answers]
    assert found == [(200, "3"), (200, "2"), (200, "1"), (200, "0"), (429, "0"), (429, "0")], found


async def cashews():
    from cashews import Cache

    caches = [Cache(), Cache()]
    for cache, port in zip(caches, (first, second)):
        cache.setup(f"redis://127.0.0.1:{port}", client_side=False)
    async with caches[0].lock("py:cashews", expire="10s"):
        assert await caches[1].is_locked("py:cashews")
    assert not await caches[1].is_locked("py:cashews")
    calls = [await caches[i % 2].incr("py:calls", expire=60) for i in range(6)]
    assert calls == [1, 2, 3, 4, 5, 6], calls


async def aiocache():
    from aiocache import RedisCache
    from aiocache.lock import RedLock

    caches = [RedisCache(endpoint="127.0.0.1", port=int(port)) for port in (first, second)]
    await caches[0].set("py:value", "1", ttl=60)
    assert await caches[1].get("py:value") == "1"
    order = []

    async def work(cache, name):
        async with RedLock(cache, "py:work", lease=10):
            order.append(name)
            await asyncio.sleep(0.05)

    await asyncio.gather(*(work(cache, name) for cache, name in zip(caches, "ab")))
    assert sorted(order) == ["a", "b"]


for check in (redis_py, django_redis, flask_limiter, cashews, aiocache):
    result = check()
    if asyncio.iscoroutine(result):
        asyncio.run(result)
    print(check.__name__, flush=True)
