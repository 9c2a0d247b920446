/**
 * A shopping cart that merges concurrent updates. Items added on two devices at once, even on opposite sides
 * of a network partition, all end up in the cart.
 *
 * Run `npm start`, and in another terminal `node examples/cart.ts [host:port …]`.
 *
 * The cart is an observed-remove set. Every addition gets a unique ID, and a cart holds the IDs that were
 * added and those that were removed. Merging takes the union of the additions, minus the union of the
 * removals. So:
 *
 * - No addition is lost.
 * - A removed item stays removed, even if the other side still had it. In Amazon's cart it could reappear
 *   (DeCandia et al. 2007, section 4.4).
 * - An addition wins over a concurrent removal of the same item, which had not seen its ID.
 * - Merging is idempotent and commutative, so retrying a write is harmless.
 *
 * The cluster keeps concurrent carts as siblings until a client merges them. Here the client requests that
 * itself. In your own cluster, configure it once for the prefix:
 * `policies: [{prefix: 'cart:', policy: 'PA/EL SIBLINGS TTL=30d'}]`. Under `PA/EL` a cart stays writable on a
 * single node, where the default policy refuses the write, but a read may miss the other device's latest change.
 * This program prints each cart right after changing it, so it uses `PA/EC`, which needs any two nodes.
 */

import { randomBytes } from 'node:crypto';
// In your own project, import from 'dure/client'.
import { type Client, connect, DureError, type Space } from '../client/index.ts';

export interface Cart {
  /** The lines in the cart, by ID. */
  readonly lines: Readonly<Record<string, Line>>;
  /** The IDs of removed lines. */
  readonly taken: readonly string[];
}

export interface Line {
  readonly item: string;
  readonly count: number;
}

export const emptyCart: Cart = { lines: {}, taken: [] };

/** Merges carts that were written concurrently. */
export function mergeCarts(carts: readonly Cart[]): Cart {
  const taken = new Set(carts.flatMap((cart) => cart.taken));
  const lines = carts.flatMap((cart) => Object.entries(cart.lines)).filter(([id]) => !taken.has(id));
  return { lines: Object.fromEntries(lines), taken: [...taken].sort() };
}

export function putIn(cart: Cart, item: string, count = 1): Cart {
  const id = randomBytes(9).toString('base64url');
  return { ...cart, lines: { ...cart.lines, [id]: { item, count } } };
}

/** Removes all lines of an item that this version of the cart contains. */
export function takeOut(cart: Cart, item: string): Cart {
  const lines = Object.entries(cart.lines);
  const out = lines.filter(([, line]) => line.item === item).map(([id]) => id);
  return {
    lines: Object.fromEntries(lines.filter(([, line]) => line.item !== item)),
    taken: [...cart.taken, ...out],
  };
}

/** Returns the quantity of each item, sorted by name. */
export function contents(cart: Cart = emptyCart): Record<string, number> {
  const counts = new Map<string, number>();
  for (const { item, count } of Object.values(cart.lines)) counts.set(item, (counts.get(item) ?? 0) + count);
  return Object.fromEntries([...counts].sort(([a], [b]) => (a < b ? -1 : 1)));
}

/** Returns the space of all carts. Its keys start with `cart:`, and `get` and `update` merge siblings. */
export function cartsOf(client: Client<unknown>): Space<Cart> {
  return client.space<Cart>('cart:', { merge: mergeCarts, ttlMs: 30 * 86_400_000 });
}

function shown(cart: Cart | undefined): string {
  const items = Object.entries(contents(cart)).map(([item, count]) => `${count} ${item}`);
  return items.length === 0 ? 'nothing' : items.join(', ');
}

/** Updates one customer's cart concurrently from two devices. */
async function main(nodes: readonly string[]): Promise<void> {
  const consistency = { preset: 'PA/EC', conflicts: 'siblings' } as const;
  await using phoneClient = await connect({ nodes, consistency });
  await using laptopClient = await connect({ nodes, consistency });
  const [phone, laptop] = [cartsOf(phoneClient), cartsOf(laptopClient)];
  const id = `demo-${randomBytes(4).toString('hex')}`;

  await Promise.all([
    phone.update(id, (cart = emptyCart) => putIn(cart, 'milk', 2)),
    laptop.update(id, (cart = emptyCart) => putIn(cart, 'bread')),
  ]);
  const { values } = await phone.getVersions(id);
  console.log(`two devices at once: ${values.map(shown).join(' | ')}`);
  console.log(`merged: ${shown(await phone.get(id))}`);

  await Promise.all([
    phone.update(id, (cart = emptyCart) => takeOut(cart, 'milk')),
    laptop.update(id, (cart = emptyCart) => putIn(cart, 'tea')),
  ]);
  console.log(`milk taken out on one, tea put in on the other: ${shown(await laptop.get(id))}`);

  await Promise.all([
    phone.update(id, (cart = emptyCart) => takeOut(cart, 'bread')),
    laptop.update(id, (cart = emptyCart) => putIn(cart, 'bread', 3)),
  ]);
  console.log(`bread taken out on one, three more put in on the other: ${shown(await phone.get(id))}`);
  await phone.delete(id);
}

if (import.meta.main) {
  const addresses = process.argv.slice(2);
  const nodes = addresses.length > 0 ? addresses : [1, 2, 3].map((n) => `127.0.0.1:637${n}`);
  await main(nodes).catch((error: unknown) => {
    if (!(error instanceof DureError && error.code === 'unreachable')) throw error;
    console.error(`${error.message}\n"npm start" in another terminal starts a cluster.`);
    process.exitCode = 1;
  });
}
