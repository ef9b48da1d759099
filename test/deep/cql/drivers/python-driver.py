"""The steps of ../drivers.js with Python's driver."""
import os
import ssl
import sys
import time

from cassandra import ConsistencyLevel
from cassandra.auth import PlainTextAuthProvider
from cassandra.cluster import Cluster
from cassandra.concurrent import execute_concurrent_with_args

VERSION_MAX = int(os.environ["VERSION_MAX"])


def end_step(what):
    print(f"passed: {what}\nwaiting")
    sys.stdin.readline()


def prepare(text):
    statement = session.prepare(text)
    statement.consistency_level = ConsistencyLevel.QUORUM
    statement.is_idempotent = True
    return statement


def write(statement, key):
    """Returns the address of the node that has served the write."""
    return session.execute(statement, [key]).response_future.coordinator_host.address


def new_cluster(**options):
    return Cluster(
        ["127.0.0.1"],
        port=int(sys.argv[1]),
        ssl_context=ssl.create_default_context(cafile=sys.argv[2]),
        auth_provider=PlainTextAuthProvider("app", os.environ["PASSWORD"]),
        connect_timeout=60,
        control_connection_timeout=60,
        **options,
    )


def check_values(prefix):
    with open("values.txt") as lines:
        rows = [(key, prefix + line) for key, line in enumerate(lines, 9000)]
    insert = prepare("INSERT INTO safe.keys (key, value) VALUES (?, ?)")
    select = prepare("SELECT key, value FROM safe.keys WHERE key = ?")
    execute_concurrent_with_args(session, insert, rows)
    results = execute_concurrent_with_args(session, select, [[key] for key, _ in rows])
    assert [tuple(result.one()) for _, result in results] == rows


for version in range(3, VERSION_MAX + 1):
    for name in [None, "lz4", "snappy"] if version < 5 else [None, "lz4"]:
        with new_cluster(protocol_version=version, compression=name or False) as cluster:
            session = cluster.connect(wait_for_all_pools=True)
            assert bool(cluster.control_connection._connection.compressor) == bool(name)
            check_values(f"python{version}{name}")
            if version == 5:
                in_safe = session.prepare("SELECT key FROM keys WHERE key = 0", keyspace="safe")
                assert not session.execute(in_safe).one()
        print(f"passed: version {version}, compression {name or 'none'}")

with new_cluster(compression="snappy") as cluster:
    cluster.connect()

cluster = new_cluster()
session = cluster.connect(wait_for_all_pools=True)
assert cluster.protocol_version == VERSION_MAX
spread = prepare("INSERT INTO spread.keys (key, value) VALUES (?, 'python')")
safe = prepare("INSERT INTO safe.keys (key, value) VALUES (?, 'python')")
select = prepare("SELECT value FROM safe.keys WHERE key = ?")

for key in range(60):
    print(f"route {key} {write(spread, key)}")
assert "key int PRIMARY KEY" in cluster.metadata.keyspaces["safe"].export_as_string()
end_step("a login with TLS, and metadata")

for key in range(2000, 2060):
    write(safe, key)
    assert session.execute(select, [key]).one().value == "python"
end_step("writes and reads while a node is killed")

while all(write(safe, key) != "127.0.0.3" for key in range(2000, 2010)):
    time.sleep(0.2)
end_step("the restarted node is used again")
