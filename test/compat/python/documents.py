"""Runs each JSON method of redis-py, over RESP2 and RESP3, and on a cluster client. Fails on an unexpected result."""

import sys

import redis

port = int(sys.argv[1])


def expect(actual, expected):
    assert actual == expected, f"{actual!r} is not {expected!r}"


def use(client, protocol):
    json = client.json()
    key, other = "{py}a", "{py}b"
    item = {"name": "두레", "code": 9007199254740993, "price": 2.0, "on": True, "tags": [], "size": {"w": 1}}
    expect(json.set(key, "$", item), True)
    expect(json.set(key, "$", 1, nx=True), None)
    expect(json.get(key), item)
    expect(type(json.get(key, ".price")), float)
    expect(json.get(key, "$.code", "$..w"), {"$.code": [9007199254740993], "$..w": [1]})
    expect(json.numincrby(key, "$.code", 2), [9007199254740995])
    expect(json.nummultby(key, "$.price", 1.25), [2.5])
    expect(json.toggle(key, "$.on"), [0])
    expect(json.strappend(key, "!", "$.name"), [7])
    expect(json.strlen(key, "$.name"), [7])
    expect(json.arrappend(key, "$.tags", "a", {"b": 1}, 3), [3])
    expect(json.arrinsert(key, "$.tags", 0, None), [4])
    expect(json.arrindex(key, "$.tags", "a"), [1])
    expect(json.arrtrim(key, "$.tags", 1, 2), [2])
    expect(json.arrpop(key, ".tags"), {"b": 1})
    expect(json.arrlen(key, "$.tags"), [1])
    expect(json.merge(key, "$.size", {"w": None, "h": 2}), True)
    expect(json.objkeys(key, "$.size"), [["h"]])
    expect(json.objlen(key), 6)
    expect(json.type(key, "$.size"), ["object"] if protocol == 2 else [["object"]])
    expect(json.resp(key, ".size"), ["{", "h", 2])
    expect(json.debug("MEMORY", key, ".size"), 7)
    expect(json.mset([(other, "$", {"size": 1}), (key, "$.size", 2)]), True)
    expect(json.mget([key, other, "{py}none"], ".size"), [2, 1, None])
    expect(json.clear(key, "$.tags"), 1)
    expect(json.forget(key, "$.tags"), 1)
    expect(json.delete(key), 1)
    expect(json.get(key), None)


for protocol in (2, 3):
    plain = redis.Redis(host="127.0.0.1", port=port, protocol=protocol, decode_responses=True)
    use(plain, protocol)
    pipeline = plain.json().pipeline()
    expect(pipeline.set("py", "$", [1]).arrappend("py", "$", 2).get("py").execute(), [True, [2], [1, 2]])
use(redis.RedisCluster(host="127.0.0.1", port=port, protocol=2, decode_responses=True), 2)
