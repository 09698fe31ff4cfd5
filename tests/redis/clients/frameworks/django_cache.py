"""Arguments: a cache backend and two ports. Prints what two Django applications observe in database 1."""

import json
import sys

import redis
from django.conf import settings
from django.core.cache import caches

backend, *ports = sys.argv[1:]
locations = zip(("default", "two"), (f"redis://127.0.0.1:{port}/1" for port in ports))
settings.configure(CACHES={name: {"BACKEND": backend, "LOCATION": url} for name, url in locations})
one, two = caches["default"], caches["two"]
other = redis.Redis(port=int(ports[0]), decode_responses=True)
other.set("django:other", "kept")

one.set_many({"a": [1], "b": 2})
seen = {"cache": [two.get_many(["a", "b", "c"]), two.add("a", 0), two.add("c", 0), two.incr("b")]}
two.clear()
seen["cleared"] = [one.get("a"), other.get("django:other")]
print(json.dumps(seen))
