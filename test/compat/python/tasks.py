"""A Celery queue, set up as its documentation shows. The address comes from the environment.

As a module, it is the app of `celery --app tasks worker`. Its tasks wait until the file QUEUE_GO exists.
As a program, it adds a task for each line of its input, and then waits for all results.
"""

import os
import sys
import time

from celery import Celery

url = os.environ["QUEUE_URL"]
app = Celery("tasks", broker=url, backend=url)
# A task that a worker has reserved but not started goes to another worker after this many seconds.
app.conf.broker_transport_options = {"visibility_timeout": 30}


@app.task
def double(number):
    print(f"began {number}", flush=True)
    while not os.path.exists(os.environ["QUEUE_GO"]):
        time.sleep(0.01)
    print(f"did {number}", flush=True)
    return 2 * number


if __name__ == "__main__":
    results = []
    for line in sys.stdin:
        results.append(double.delay(int(line)))
        print(f"added {line}", end="", flush=True)
    print("results", *(result.get() for result in results), flush=True)
