"""
Uses redis-py and Django's cache as their documentation shows, in repeated rounds through one address.

    batches.py redis|django PORT

It prints the count of successful rounds, so that the test can wait for them. When standard input ends, it prints its findings
as JSON. After a connection error, it counts the error and retries the round, as an application would.
"""

import collections
import json
import sys
import threading
import time

import redis

HOST = "127.0.0.1"
KEYS = 20
SELLERS = 4
STOCK = 1_000_000
LEASE_SECONDS = 3

ending = threading.Event()
errors = []
wrong = []
good = collections.Counter()
counting = threading.Lock()


def repeat(name, one_round):
    """Calls `one_round` with 1, 2, 3 and so on until the input ends. A failed round is retried with the same number."""
    number = 1
    while not ending.is_set():
        try:
            one_round(number)
        except redis.RedisError as error:
            errors.append(f"{name}: {error!r}")
            ending.wait(0.02)
            continue
        except Exception as error:  # A bug in this program, or a reply that Redis would not give.
            wrong.append(f"{name}: {error!r}")
            break
        with counting:
            good[name] += 1
            print(name, good[name], flush=True)
        number += 1


def expect(name, found, wanted):
    if found != wanted:
        wrong.append(f"{name}: found {found}, not {wanted}")


def run_redis(port):
    client = redis.Redis(host=HOST, port=port, decode_responses=True)
    client.set("{stock}left", STOCK)
    tickets = []
    unknown = []

    def pipeline(number):
        """Keys of many slots in one MULTI, which is what `pipeline()` is by default."""
        names = [f"batch:{i}" for i in range(KEYS)]
        with client.pipeline() as batch:
            for name in names:
                batch.set(name, number)
            batch.execute()
        with client.pipeline() as batch:
            for name in names:
                batch.get(name)
            expect("pipeline", batch.execute(), [str(number)] * KEYS)

    def transfer(number):
        with client.pipeline() as move:
            move.decrby("{account}from", number)
            move.incrby("{account}to", number)
            expect("transfer", sum(move.execute()), 0)

    def sell(_):
        """The loop of redis-py's documentation: a ticket is the number that is left."""
        with client.pipeline() as sale:
            while True:
                try:
                    sale.watch("{stock}left")
                    left = int(sale.get("{stock}left"))
                    sale.multi()
                    sale.set("{stock}left", left - 1)
                    sale.execute()
                    tickets.append(left)
                    return
                except redis.WatchError as error:
                    # This is also raised after a lost connection, when the sale may have taken effect.
                    if str(error) != "Watched variable changed.":
                        unknown.append(str(error))
                except redis.RedisError as error:
                    unknown.append(repr(error))
                    raise

    holds = []

    def guard(_):
        """redis-py's own lock, which a script releases. Its holder relies on it until its lease ends."""
        lock = client.lock("guard", timeout=LEASE_SECONDS)
        while True:
            asked = time.monotonic()
            if lock.acquire(blocking=False):
                break
            if ending.wait(0.01):
                return
        begin = time.monotonic()
        time.sleep(0.001)
        end = min(time.monotonic(), asked + LEASE_SECONDS)
        if begin < end:
            holds.append((begin, end))
        lock.release()

    def overlaps():
        ordered = sorted(holds)
        return sum(later[0] < earlier[1] for earlier, later in zip(ordered, ordered[1:]))

    work = [("pipeline", pipeline), ("transfer", transfer), *[("sell", sell), ("guard", guard)] * SELLERS]

    def result():
        left = int(client.get("{stock}left"))
        expect("lock", overlaps(), 0)
        return {"sold": len(tickets), "numbers": len(set(tickets)), "gone": STOCK - left, "unknown": len(unknown)}

    return work, result


def run_django(port):
    from django.conf import settings

    backend = {
        "BACKEND": "django.core.cache.backends.redis.RedisCache",
        "LOCATION": f"redis://{HOST}:{port}",
    }
    settings.configure(CACHES={"default": backend, "locks": {**backend, "KEY_PREFIX": "locks"}})
    from django.core.cache import cache, caches

    winners = []

    def many(number):
        values = {f"page:{i}": {"number": number, "of": i} for i in range(KEYS)}
        expect("set_many", cache.set_many(values, timeout=300), [])
        expect("get_many", cache.get_many([*values, "none"]), values)
        cache.delete_many(["page:0", "page:1"])
        expect("delete_many", sorted(cache.get_many(["page:0", "page:1", "page:2"])), ["page:2"])

    def race(number):
        """Django's users take a lock with `add`, which must return True to only one of them."""
        if caches["locks"].add(f"job:{number}", threading.get_ident(), timeout=300):
            winners.append(number)

    work = [("many", many), *[("race", race)] * SELLERS]
    return work, lambda: {"won": len(winners), "jobs": len(set(winners))}


def main():
    work, result = {"redis": run_redis, "django": run_django}[sys.argv[1]](int(sys.argv[2]))
    threads = [threading.Thread(target=repeat, args=each) for each in work]
    for thread in threads:
        thread.start()
    sys.stdin.read()
    ending.set()
    for thread in threads:
        thread.join()
    print(json.dumps({**result(), "errors": errors, "wrong": wrong}))


main()
