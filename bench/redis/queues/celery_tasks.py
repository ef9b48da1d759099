"""Celery's side of the benchmark: `celery_tasks.py URL` starts a worker. It answers each number on
standard input with how many of that number of tasks were done, their results fetched, and in how many seconds."""
import subprocess
import sys
import time

from celery import Celery
from celery.exceptions import TimeoutError

URL = sys.argv[1]
# A slow server is rated by what it has done until then.
SECONDS_MAX = 15

app = Celery("queues", broker=URL, backend=URL)


@app.task(name="queues.add")
def add(a, b):
    return a + b


def run(count):
    started = time.perf_counter()
    left = lambda: SECONDS_MAX - (time.perf_counter() - started)
    results = []
    while len(results) < count and left() > 0:
        results.append(add.delay(len(results), 1))
    done = 0
    try:
        for result in results:
            done += 1
            if result.get(timeout=max(0.001, left())) != done:
                raise RuntimeError("a task has another one's result")
    except TimeoutError:
        done -= 1
        app.control.purge()
    return done, time.perf_counter() - started


if sys.argv[2:] == ["worker"]:
    # No processes of its own: as little as possible beside the server.
    app.worker_main(["worker", "--pool=solo", "--loglevel=ERROR"])
else:
    command = [sys.executable, "-W", "ignore", __file__, URL, "worker"]
    worker = subprocess.Popen(command, stdin=subprocess.DEVNULL, stdout=subprocess.DEVNULL)
    try:
        for line in sys.stdin:
            print(*run(int(line)), flush=True)
    finally:
        worker.terminate()
        worker.wait()
