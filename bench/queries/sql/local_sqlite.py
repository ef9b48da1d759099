"""The work of sql/main.js on a local SQLite file. Usage: local_sqlite.py SETTINGS_AS_JSON"""
import json
import os
import sqlite3
import statistics
import sys
import time

settings = json.loads(sys.argv[1])
rows, users = settings["rows"], settings["users"]
db = sqlite3.connect(settings["path"])
db.executescript("PRAGMA journal_mode=WAL; PRAGMA synchronous=OFF;" + settings["schema"])


def ms(run):
    started = time.perf_counter()
    run()
    return (time.perf_counter() - started) * 1000


def load():
    made = ((i, i % users, f"item {i}", "new", i % 1000 + 0.5, 0) for i in range(rows))
    db.executemany("INSERT INTO items VALUES (?, ?, ?, ?, ?, ?)", made)
    db.commit()


def write_and_query(i, subscribers):
    """A file sends no events, so each subscriber runs its query again."""
    db.execute(settings["update"], (i + 1, i % subscribers))
    db.commit()
    for user in range(subscribers):
        db.execute(settings["followed"], (user,)).fetchall()


figures = {"version": sqlite3.sqlite_version, "fillMs": ms(load), "queries": {}, "events": {}}
db.execute("PRAGMA wal_checkpoint(TRUNCATE)")
figures["bytes"] = os.path.getsize(settings["path"])
for name, query in settings["queries"].items():
    asked = [(i,) if "?" in query["sql"] else () for i in range(query["count"])]
    times = [ms(lambda: db.execute(query["sql"], each).fetchall()) for each in asked]
    figures["queries"][name] = statistics.median(times)
for subscribers in settings["subscribers"]:
    count = settings["writes"] if subscribers == 1 else settings["writes"] // 10
    figures["events"][subscribers] = [ms(lambda: write_and_query(i, subscribers)) for i in range(count)]
print(json.dumps(figures))
