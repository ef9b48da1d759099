"""Manages a user with the helpers of redis-py, which parse the replies. Run by `acl.test.ts` with the URL of the root
user; prints what they make of them, as JSON."""
import json
import sys
from urllib.parse import urlsplit

import redis

URL = urlsplit(sys.argv[1])


def use(protocol):
    root = redis.Redis.from_url(URL.geturl(), decode_responses=True, protocol=protocol)
    root.acl_log_reset()
    root.acl_setuser(
        "py", enabled=True, reset=True, passwords=["+pw"], categories=["+@read", "+@write"], keys=["py:*"], channels=["py:*"]
    )
    user = redis.Redis(URL.hostname, URL.port, username="py", password="pw", decode_responses=True, protocol=protocol)
    found = {"whoami": user.acl_whoami(), "set": user.set("py:a", 1)}
    try:
        user.get("other")
    except redis.exceptions.NoPermissionError:
        found["refused"] = True
    rules, (entry,) = root.acl_getuser("py"), root.acl_log()
    found["rules"] = [rules[name] for name in ["enabled", "categories", "keys", "channels"]]
    found["log"] = [entry["reason"], entry["object"], entry["username"]]
    found["list"] = root.acl_list()[-1]
    found["others"] = ["read" in root.acl_cat(), len(root.acl_genpass()), root.acl_save(), root.acl_deluser("py")]
    return found


print(json.dumps([use(2), use(3)]))
