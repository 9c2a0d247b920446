"""A queue of Celery, set up as its documentation shows; the address is in the environment.

As a module it is what `celery --app tasks worker` runs. Its tasks begin, and go on when there is the file QUEUE_GO.
As a program it adds a task for each line of its input, and at the end of it waits for all results.
"""

import os
import sys
import time

from celery import Celery

url = os.environ["QUEUE_URL"]
app = Celery("tasks", broker=url, backend=url)
# What a worker took and did not begin is given to another one after so many seconds.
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
