// Runs the commands of its input with ioredis or node-redis, concurrently (application.ts).

import { createInterface } from 'node:readline';

// SETUP

for await (const line of createInterface({ input: process.stdin })) {
  const [id, ...words] = line.split(' ');
  (redis.call ? redis.call(...words) : redis.sendCommand(false, words)).then(
    (reply) => console.log(id, 'ok', JSON.stringify(reply)),
    (error) => console.log(id, 'error', JSON.stringify(String(error))),
  );
}
