"""Writes rows through the lane at HOST PORT. Prints each row's token, and who has served it."""
import json
import os
import sys

from cassandra.auth import PlainTextAuthProvider
from cassandra.cluster import Cluster

with Cluster(
    [sys.argv[1]],
    port=int(sys.argv[2]),
    auth_provider=PlainTextAuthProvider("default", os.environ["PASSWORD"]),
    connect_timeout=60,
    control_connection_timeout=60,
) as cluster:
    session = cluster.connect(wait_for_all_pools=True)
    session.execute("CREATE TABLE spread.keys (key int PRIMARY KEY)", timeout=60)
    insert = session.prepare("INSERT INTO spread.keys (key) VALUES (?)")
    hosts = [session.execute(insert, [key]).response_future.coordinator_host for key in range(120)]
    rows = session.execute("SELECT key, token(key) FROM spread.keys")
    print(json.dumps([[str(token), str(hosts[key].endpoint)] for key, token in rows]))
