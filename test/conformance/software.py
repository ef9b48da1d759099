"""Uses libraries that are made for Redis, as their manuals say. Run by `software.test.ts` with a URL; prints what each
makes of it, a line of JSON each."""
import asyncio
import json
import operator
import sys

import redis

URL = sys.argv[1]
CLIENT = redis.Redis.from_url(URL)


def redis_py():
    pipeline = CLIENT.pipeline()
    pipeline.set("p", 1)
    pipeline.incr("p")
    lock = CLIENT.lock("lock", timeout=30)
    found = [pipeline.execute(), lock.acquire(blocking=False)]
    found.append(CLIENT.lock("lock", timeout=30).acquire(blocking=False))
    lock.release()
    return found


def redis_py_groups():
    client = redis.Redis.from_url(URL, decode_responses=True)
    client.xgroup_create("py:work", "group", mkstream=True)
    client.xadd("py:work", {"job": "a"}, id="1-1")
    found = [client.xreadgroup("group", "worker", {"py:work": ">"}, block=30000)]
    found.append(client.xpending("py:work", "group")["pending"])
    found.append(client.xack("py:work", "group", "1-1"))
    found.append(client.xinfo_stream("py:work", full=True)["groups"][0]["pel-count"])
    return found


def django():
    import django
    from django.conf import settings

    backends = {
        "default": "django.core.cache.backends.redis.RedisCache",
        "other": "django_redis.cache.RedisCache",
    }
    settings.configure(
        CACHES={name: {"BACKEND": path, "LOCATION": URL, "KEY_PREFIX": name} for name, path in backends.items()}
    )
    django.setup()
    from django.core.cache import caches

    found = []
    for name in backends:
        cache = caches[name]
        cache.set("x", 1, 60)
        cache.set_many({"a": 1, "b": 2})
        found.append([cache.add("x", 5), cache.incr("x"), cache.get_many(["a", "b"]), cache.delete("x")])
    return found


def flask_caching():
    from flask import Flask
    from flask_caching import Cache

    app = Flask("test")
    cache = Cache(app, config={"CACHE_TYPE": "RedisCache", "CACHE_REDIS_URL": URL})
    with app.app_context():
        cache.set("f", {"n": 1})
        return [cache.get("f"), bool(cache.add("f", 2))]


def huey():
    from huey import RedisHuey

    queue = RedisHuey("conformance", url=URL)
    task = queue.task()(lambda a, b: a + b)
    result = task(2, 3)
    queue.execute(queue.dequeue())
    return result.get(blocking=True, timeout=30)


def rq():
    from rq import Queue, SimpleWorker

    queue = Queue(connection=CLIENT)
    job = queue.enqueue(operator.add, 2, 3)
    SimpleWorker([queue], connection=CLIENT).work(burst=True, logging_level="ERROR")
    job.refresh()
    return job.return_value()


def celery():
    from celery import Celery
    from celery.contrib.testing.worker import start_worker

    app = Celery("conformance", broker=URL, backend=URL)

    @app.task(name="conformance.add")
    def add(a, b):
        return a + b

    with start_worker(app, perform_ping_check=False, pool="solo", loglevel="ERROR"):
        return add.delay(2, 3).get(timeout=30)


def dramatiq():
    import dramatiq
    from dramatiq.brokers.redis import RedisBroker
    from dramatiq.results import Results
    from dramatiq.results.backends import RedisBackend

    broker = RedisBroker(url=URL, middleware=[Results(backend=RedisBackend(url=URL))])
    dramatiq.set_broker(broker)
    add = dramatiq.actor(lambda a, b: a + b, actor_name="add", store_results=True)
    worker = dramatiq.Worker(broker, worker_timeout=50, worker_threads=1)
    worker.start()
    sent = [add.send(2, 3), add.send_with_options(args=(3, 4), delay=50)]
    found = [each.get_result(block=True, timeout=30_000) for each in sent]
    worker.stop()
    return found


def saq():
    from saq import Queue, Worker

    async def add(_, *, a, b):
        return a + b

    async def use():
        queue = Queue.from_url(URL)
        await queue.connect()
        job = await queue.enqueue("add", a=2, b=3)
        await Worker(queue, functions=[("add", add)]).process()
        await job.refresh()
        await queue.disconnect()
        return job.result

    return asyncio.run(use())


def flask_session():
    from flask import Flask, session
    from flask_session import Session

    app = Flask("test")
    app.config.update(SESSION_TYPE="redis", SESSION_REDIS=CLIENT)
    Session(app)

    @app.route("/")
    def visit():
        session["visits"] = session.get("visits", 0) + 1
        return str(session["visits"])

    browser = app.test_client()
    return [browser.get("/").text, browser.get("/").text]


def channels_redis():
    from channels_redis.core import RedisChannelLayer
    from channels_redis.pubsub import RedisPubSubChannelLayer

    async def use(layer):
        channel = await layer.new_channel()
        await layer.group_add("group", channel)
        await layer.group_send("group", {"type": "hello"})
        return await asyncio.wait_for(layer.receive(channel), 30)

    return [asyncio.run(use(kind(hosts=[URL]))) for kind in [RedisChannelLayer, RedisPubSubChannelLayer]]


def limits():
    from limits import parse, storage, strategies

    limiter = strategies.MovingWindowRateLimiter(storage.storage_from_string(URL))
    return [limiter.hit(parse("2/minute"), "user") for _ in range(3)]


USES = [redis_py, redis_py_groups, django, flask_caching, flask_session, channels_redis, huey, rq, celery, dramatiq]
for use in [*USES, saq, limits]:
    if sys.argv[2:] and use.__name__ not in sys.argv[2:]:
        continue
    try:
        print(json.dumps([use.__name__, use()]), flush=True)
    except ModuleNotFoundError:
        print(json.dumps([use.__name__, "not installed"]), flush=True)
    except Exception as error:
        print(json.dumps([use.__name__, f"{type(error).__name__}: {error}"]), flush=True)
