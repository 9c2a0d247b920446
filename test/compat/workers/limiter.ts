/** A rate limiter whose script uses two keys without a hash tag. It records the number of each admitted request (../workers.test.ts). */

import { appendFileSync } from 'node:fs';
import { setTimeout as delay } from 'node:timers/promises';
import { Redis } from 'ioredis';

const script = `
local used = redis.call('INCR', KEYS[1])
if used == 1 then redis.call('PEXPIRE', KEYS[1], 1000) end
if used > tonumber(ARGV[1]) then return 0 end
return redis.call('INCR', KEYS[2])`;

const redis = new Redis(process.env.REDIS_URL!).on('error', (error) => console.error('ERROR', error));
let count = 0;
for (process.stdin.resume(); !process.stdin.readableEnded; await delay(50)) {
  const number = await redis.eval(script, 2, 'limit:window', 'limit:admitted', 10);
  if (number === 0) continue;
  count++;
  appendFileSync(process.env.RUNS_FILE!, `${number}\n`);
}
redis.disconnect();
console.log('added', count);
