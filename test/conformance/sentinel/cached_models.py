"""django-cacheops as a Sentinel client. Arguments and output: see ../sentinel.test.ts. Given a URL
instead, it prints the result of two steps on that server."""
import json
import sys
import time

import django
from django.conf import settings
from redis import RedisError

HAS_URL = sys.argv[1].startswith("redis://")
if HAS_URL:
    server = {"CACHEOPS_REDIS": sys.argv[1]}
else:
    nodes = [(each.split(":")[0], int(each.split(":")[1])) for each in sys.argv[1].split(",")]
    options = {"socket_timeout": 1}
    if len(sys.argv) > 2:
        options.update(username=sys.argv[2], password=sys.argv[3], ssl=True, ssl_ca_certs=sys.argv[4])
    sentinel = {"locations": nodes, "service_name": "mymaster", "sentinel_kwargs": options}
    server = {"CACHEOPS_SENTINEL": {**sentinel, **options}}
settings.configure(
    INSTALLED_APPS=["cacheops", "django.contrib.sites"],
    DATABASES={"default": {"ENGINE": "django.db.backends.sqlite3", "NAME": ":memory:"}},
    CACHEOPS={"sites.*": {"ops": "all", "timeout": 600}},
    **server,
)
django.setup()

from django.contrib.sites.models import Site
from django.db import connection
from django.test.utils import CaptureQueriesContext


def step(number):
    """Saves a number, and reads it twice. Returns the results, and how often SQLite was asked."""
    Site(id=1, name=number).save()
    with CaptureQueriesContext(connection) as queries:
        found = [int(Site.objects.get(id=1).name) for _ in range(2)]
    return [found, len(queries)]


with connection.schema_editor() as editor:
    editor.create_model(Site)
if HAS_URL:
    print(json.dumps([step(5), step(7)]))
    sys.exit()
while True:
    started = time.time_ns() // 10**6
    try:
        if step(started) == [[started, started], 1]:
            print("served cacheops", started, time.time_ns() // 10**6, flush=True)
    except RedisError as error:
        print("cacheops", error, file=sys.stderr)
    time.sleep(0.1)
