/**
 * A shop's cache of its partners' product data. A partner's JSON is stored as it arrives, and expires after an hour. The shop
 * then reads and changes single fields, which leaves the other fields and the expiry as they are.
 *
 * Run `npm start`, and in another terminal `node examples/shop.ts [host:port …]`.
 */

import { randomBytes } from 'node:crypto';
// In your own project, import from 'dure/client'.
import { connect, DureError, type JsonObject, textCodec } from '../client/index.ts';

interface Product {
  readonly name: string;
  /** It is read as a `bigint` if it exceeds 2^53. */
  readonly barcode: number | bigint;
  readonly price: number;
  readonly stock: Readonly<Record<string, number>>;
  readonly reviews: readonly string[];
  readonly offer?: { readonly percent: number };
}

const fromPartner =
  '{"name":"Green tea","barcode":9780201379624123,"price":4.90,"stock":{"berlin":30},"reviews":[]}';

/** Changes the price unless somebody else has changed it first. Returns false in that case. */
async function reprice(product: JsonObject<Product>, from: number, to: number): Promise<boolean> {
  try {
    await product.patch([
      { op: 'test', path: '/price', value: from },
      { op: 'replace', path: '/price', value: to },
    ]);
    return true;
  } catch (error) {
    if (error instanceof DureError && error.code === 'patch-failed') return false;
    throw error;
  }
}

async function main(nodes: readonly string[]): Promise<void> {
  await using client = await connect({ nodes });
  const cache = client.space('product:', { codec: textCodec, ttlMs: 3_600_000 });
  const id = `demo-${randomBytes(4).toString('hex')}`;
  await cache.put(id, fromPartner);
  const tea = cache.object<Product>(id);

  await tea.set('price', 4.5);
  console.log(`a new price: ${await cache.get(id)}`);

  await Promise.all(Array.from({ length: 20 }, () => tea.increment(['stock', 'berlin'], -1)));
  console.log(`in stock after 20 orders at once: ${await tea.get(['stock', 'berlin'])}`);

  const changes = await Promise.all([reprice(tea, 4.5, 4.2), reprice(tea, 4.5, 3.9)]);
  console.log(`of two price changes at once, applied: ${changes.filter(Boolean).length}`);

  await tea.merge([], { stock: { seoul: 12 }, offer: { percent: 10 } });
  console.log(`stock after a delivery: ${JSON.stringify(await tea.get('stock'))}`);
  console.log(`barcode: ${await tea.get('barcode')}`);
  await cache.delete(id);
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
