# Runs the commands of its input with redis-py, each in a thread (application.ts).

import os
import sys
import threading

# SETUP


def call(number, *words):
    try:
        outcome = f'ok {redis.execute_command(*words)!r}'
    except Exception as error:
        outcome = f'error {error!r}'
    os.write(1, f'{number} {outcome}\n'.encode())


for line in sys.stdin:
    threading.Thread(target=call, args=line.split()).start()
