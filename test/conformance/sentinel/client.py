"""redis-py as a Sentinel client. Arguments and output: see ../sentinel.test.ts."""
import sys
import time

from redis import RedisError
from redis.sentinel import Sentinel

nodes = [(each.split(":")[0], int(each.split(":")[1])) for each in sys.argv[1].split(",")]
options = {"socket_timeout": 1}
if len(sys.argv) > 2:
    options.update(username=sys.argv[2], password=sys.argv[3], ssl=True, ssl_ca_certs=sys.argv[4])
client = Sentinel(nodes, sentinel_kwargs=options, **options).master_for("mymaster")

while True:
    started = time.time_ns() // 10**6
    try:
        client.set("python", started)
        if client.get("python") == b"%d" % started:
            print("served redis-py", started, time.time_ns() // 10**6, flush=True)
    except RedisError as error:
        print("redis-py", error, file=sys.stderr)
    time.sleep(0.1)
