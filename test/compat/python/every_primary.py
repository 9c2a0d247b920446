"""Makes the calls that redis-py's cluster client sends to every primary, and prints their results as JSON."""

import asyncio
import json
import sys
import time

import redis
import redis.asyncio

port = int(sys.argv[1])
client = redis.RedisCluster(host="127.0.0.1", port=port, decode_responses=True)
library = "#!lua name=python\nredis.register_function('python', function() return 1 end)"
results = {}


def outcome(call, *args):
    try:
        call(*args)
        return "ok"
    except redis.ResponseError as error:
        return str(error)


async def scan_async():
    async with redis.asyncio.RedisCluster(host="127.0.0.1", port=port) as other:
        return len([key async for key in other.scan_iter("key:*")])


results["scanned"] = [len(list(client.scan_iter("key:*"))), asyncio.run(scan_async())]
results["functions"] = [outcome(client.function_load, library) for _ in range(2)]
results["functions"] += [outcome(client.function_delete, "python") for _ in range(2)]

# ClusterKeyspaceNotifications of redis-py 8 subscribes in this way.
client.config_set("notify-keyspace-events", "E$")
subscribers = [client.get_redis_connection(node).pubsub() for node in client.get_primaries()]
for subscriber in subscribers:
    subscriber.subscribe("__keyevent@0__:set")
    assert subscriber.get_message(timeout=30)["type"] == "subscribe"
for i in range(20):
    client.set(f"event:{i}", 1)
events = []
deadline = time.monotonic() + 30
while len(set(events)) < 20 and time.monotonic() < deadline:
    for subscriber in subscribers:
        while message := subscriber.get_message(timeout=0.1):
            events.append(message["data"])
results["events"] = len(events)

print(json.dumps(results))
