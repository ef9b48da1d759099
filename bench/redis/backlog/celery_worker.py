"""`celery_worker.py send` sends task 0. Other arguments are those of the `celery` command: its
worker appends the number of each task to the ledger."""
import os
import sys

from celery import Celery

app = Celery("backlog", broker=f"redis://{os.environ['BACKLOG_ADDRESS']}/0")
app.conf.update(task_acks_late=True, task_ignore_result=True)


@app.task(name="backlog.record")
def record(number):
    os.write(ledger, b"%d\n" % number)


if sys.argv[1:] == ["send"]:
    record.delay(0)
else:
    ledger = os.open(os.environ["BACKLOG_LEDGER"], os.O_WRONLY | os.O_APPEND)
    app.start(sys.argv[1:])
