/** The requests of three web applications. A request awaits its calls in turn. */

import type { AppClient } from './clients.ts';

export type Mix = (client: AppClient) => Promise<void>;

const any = (count: number): string => String(Math.floor(Math.random() * count));
const oneIn = (count: number): boolean => Math.random() * count < 1;

const limiter =
  "local n = redis.call('INCR', KEYS[1]) if n == 1 then redis.call('EXPIRE', KEYS[1], 60) end return n";
const release =
  "if redis.call('GET', KEYS[1]) == ARGV[1] then return redis.call('DEL', KEYS[1]) end return 0";
const session = 's'.repeat(300);
const page = 'p'.repeat(1000);

/** A rate limiter's script, a session and a cart. Some requests change the cart or queue a job, in a transaction. */
const shop: Mix = async ({ call, transact }) => {
  const user = any(20_000);
  const cart = `cart:${user}`;
  await call('EVAL', limiter, '1', `rate:${user}`);
  if ((await call('GET', `session:${user}`)) === null)
    await call('SET', `session:${user}`, session, 'EX', '3600');
  await call('HGETALL', cart);
  if (oneIn(4))
    await transact(['HINCRBY', cart, any(20), '1'], ['EXPIRE', cart, '3600'], ['INCR', 'carts:changed']);
  if (oneIn(10)) await transact(['LPUSH', 'jobs', user], ['LTRIM', 'jobs', '0', '999']);
};

/** A GET, and a SET after a miss and for every tenth hit. */
const cache: Mix = async ({ call }) => {
  const key = `page:${any(20_000)}`;
  if ((await call('GET', key)) === null || oneIn(10)) await call('SET', key, page, 'EX', '600');
};

/** An order under a lock: SET NX, a transaction, and a script that releases the lock. */
const locks: Mix = async ({ call, transact }) => {
  const item = any(5000);
  const token = String(Math.random());
  if ((await call('SET', `lock:${item}`, token, 'PX', '5000', 'NX')) === null) return;
  await transact(
    ['DECR', `stock:${item}`],
    ['ZINCRBY', 'sold', '1', item],
    // Kvrocks has no approximate trimming.
    ['XADD', 'orders', 'MAXLEN', '5000', '*', 'item', item],
  );
  await call('EVAL', release, '1', `lock:${item}`, token);
};

export const MIXES: Readonly<Record<string, Mix>> = { shop, cache, locks };
