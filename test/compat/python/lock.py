"""Threads that compete for redis-py's lock(), each on its own connection.

lock.py PORT: prints a line for each acquisition, and exits when its input ends.
"""

import sys
import threading

import redis

port = int(sys.argv[1])
inside = threading.Lock()
ended = threading.Event()


def work():
    client = redis.Redis(port=port)
    while not ended.is_set():
        try:
            with client.lock("turn:python", timeout=3, sleep=0.005):
                if not inside.acquire(blocking=False):
                    print("two at once", flush=True)
                    return
                try:
                    client.incr("turns:python")
                finally:
                    inside.release()
            print("turn", flush=True)
        except redis.RedisError:
            # The node died, or the lock expired while no node was reachable.
            pass


threads = [threading.Thread(target=work) for _ in range(3)]
for thread in threads:
    thread.start()
sys.stdin.read()
ended.set()
for thread in threads:
    thread.join()
