"""Threads that take turns by redis-py's lock(), each over a connection of its own.

lock.py PORT: writes a line for each turn, and ends when its input does.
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
            # The node died, or the lock ended while nobody could be asked.
            pass


threads = [threading.Thread(target=work) for _ in range(3)]
for thread in threads:
    thread.start()
sys.stdin.read()
ended.set()
for thread in threads:
    thread.join()
