/**
 * Several processes sell tickets for one show concurrently. No seat is sold twice, and exactly one process
 * totals the revenue.
 *
 * Run `npm start`, and then `node examples/tickets.ts [SHOW [host:port …]]` in two other terminals at
 * once.
 *
 * - A sale is one transaction: it reads the number of seats left, decrements it and writes the ticket. On a
 *   conflict with another process it runs again. The keys share the hash tag `{SHOW}`, so they are in one
 *   slot.
 * - The revenue is totalled under a lock. Later processes find that it is already done.
 * - The default policy is linearizable, so these guarantees hold during node failures and network partitions.
 */

// In your own project, import from 'dure/client'.
import { type Client, connect, DureError } from '../client/index.ts';

const seats = 20;
const price = 12;

/** Sells one seat. Returns its number, or undefined if the show is sold out. */
export function sell(client: Client<unknown>, show: string, buyer: string): Promise<number | undefined> {
  const left = `show:{${show}}left`;
  return client.transaction(async (transaction) => {
    const seat = ((await transaction.get(left)) as number | undefined) ?? seats;
    if (seat === 0) return undefined;
    transaction.put(left, seat - 1);
    transaction.put(`show:{${show}}seat:${seat}`, buyer);
    transaction.increment(`show:{${show}}sold`);
    return seat;
  });
}

/** Totals the revenue unless that is already done. Returns true if this process did it. */
export async function count(client: Client<unknown>, show: string): Promise<boolean> {
  const sold = `show:{${show}}sold`;
  const money = `show:{${show}}money`;
  await using _lock = await client.lock(`show ${show}`);
  if ((await client.get(money)) !== undefined) return false;
  await client.put(money, price * Number(await client.get(sold)));
  return true;
}

async function main(show: string, nodes: readonly string[]): Promise<void> {
  await using client = await connect({ nodes });
  const sold: number[] = [];
  for (;;) {
    const seat = await sell(client, show, `process ${process.pid}`);
    if (seat === undefined) break;
    sold.push(seat);
  }
  console.log(`sold here: ${sold.join(' ') || 'none'}`);
  const isOurs = await count(client, show);
  const money = await client.get(`show:{${show}}money`);
  console.log(`${money} in the till, counted ${isOurs ? 'here' : 'by another'}`);
}

if (import.meta.main) {
  const [show = 'hamlet', ...addresses] = process.argv.slice(2);
  const nodes = addresses.length > 0 ? addresses : [1, 2, 3].map((n) => `127.0.0.1:637${n}`);
  await main(show, nodes).catch((error: unknown) => {
    if (!(error instanceof DureError && error.code === 'unreachable')) throw error;
    console.error(`${error.message}\n"npm start" in another terminal starts a cluster.`);
    process.exitCode = 1;
  });
}
