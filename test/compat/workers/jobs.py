"""Celery at its default settings. As a module it is the worker's app; as a program it is the producer (../workers.test.ts)."""

import os
import select
import sys

from celery import Celery

url = os.environ["REDIS_URL"]
app = Celery("jobs", broker=url, backend=url)


@app.task
def record(number):
    with open(os.environ["RUNS_FILE"], "a") as runs:
        runs.write(f"{number}\n")
    return number


if __name__ == "__main__":
    results = []
    while not select.select([sys.stdin], [], [], 0.05)[0]:
        results.append(record.delay(len(results) + 1))
    assert [result.get() for result in results] == list(range(1, len(results) + 1))
    print("added", len(results))
