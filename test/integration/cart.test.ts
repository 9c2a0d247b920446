/**
 * The shopping cart of `examples/cart.ts` on real processes. Both sides of a network partition change one cart. With
 * siblings no change is lost; under last-write-wins the changes of one side are.
 */

import assert from 'node:assert/strict';
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { after, before, describe, it } from 'node:test';
import { fileURLToPath } from 'node:url';
import { type Client, connect, type Space } from '../../client/index.ts';
import { type Cart, cartsOf, contents, emptyCart, mergeCarts, putIn, takeOut } from '../../examples/cart.ts';
import { liveSeenBy, NemesisCluster } from '../nemesis/cluster.ts';
import { dialOnly } from '../support/dial-only.ts';
import { run } from '../support/process.ts';
import { until } from '../support/wait.ts';

const script = fileURLToPath(new URL('../../examples/cart.ts', import.meta.url));

describe('the shopping cart', () => {
  const directory = mkdtempSync(join(tmpdir(), 'dure-cart-'));
  const clients: Client<unknown>[] = [];
  let cluster: NemesisCluster;
  /** Each client connects to a single node, on its own side of the partition. */
  let left: Client<unknown>;
  let right: Client<unknown>;

  before(async () => {
    cluster = await NemesisCluster.start({
      nodes: 3,
      directory,
      smallDisks: [],
      links: true,
      settings: {
        policy: 'PA/EL',
        policies: [{ prefix: 'cart:', policy: 'PA/EL SIBLINGS' }],
      },
    });
    [left, right] = await Promise.all([0, 1].map(clientOf) as [Promise<Client<unknown>>, never]);
  });

  after(async () => {
    for (const client of clients) await client.close();
    await cluster.close();
    rmSync(directory, { recursive: true, force: true });
  });

  async function clientOf(index: number): Promise<Client<unknown>> {
    const port = cluster.nodes[index]!.respPort;
    const client = await connect({ nodes: [`127.0.0.1:${port}`], dial: dialOnly([port]) });
    clients.push(client);
    return client;
  }

  /** Isolates node 0, or reconnects it, and waits until every node has detected that. */
  async function setIsolated(isIsolated: boolean): Promise<void> {
    for (const other of [1, 2]) {
      for (const link of [cluster.link(0, other), cluster.link(other, 0)]) {
        if (isIsolated) link.cut('reset');
        else link.heal();
      }
    }
    const live = isIsolated ? [1, 2, 2] : [3, 3, 3];
    await until(
      async () => {
        const seen = await Promise.all(cluster.nodes.map(liveSeenBy));
        return seen.every(({ size }, i) => size === live[i]);
      },
      'every node has detected the change of connectivity',
      30_000,
    );
  }

  /** Puts milk in a cart, and then changes the cart on both sides of a network partition. */
  async function changeBoth(id: string, spaces: readonly [Space<Cart>, Space<Cart>]): Promise<void> {
    const [isolated, connected] = spaces;
    await isolated.update(id, (cart = emptyCart) => putIn(cart, 'milk'));
    await until(async () => contents(await connected.get(id)).milk === 1, 'the other side has the milk');
    await setIsolated(true);
    await isolated.update(id, (cart = emptyCart) => putIn(takeOut(cart, 'milk'), 'bread'));
    await connected.update(id, (cart = emptyCart) => putIn(putIn(cart, 'milk', 5), 'tea'));
    assert.deepEqual(contents(await isolated.get(id)), { bread: 1 });
    assert.deepEqual(contents(await connected.get(id)), { milk: 6, tea: 1 });
    await setIsolated(false);
  }

  it('keeps the additions and removals of both sides with siblings', async () => {
    const spaces = [cartsOf(left), cartsOf(right)] as const;
    await changeBoth('1', spaces);
    for (const space of spaces) {
      await until(
        async () => (await space.getVersions('1')).values.length === 2,
        'both siblings are visible',
      );
    }
    // The milk that both sides had seen is removed; the five added concurrently remain.
    const merged = { bread: 1, milk: 5, tea: 1 };
    assert.deepEqual(contents(await spaces[0].get('1')), merged);
    assert.equal(left.metrics().mergesWritten, 1);
    for (const space of spaces) {
      await until(
        async () => (await space.getVersions('1')).values.length === 1,
        'the merged cart has replaced both siblings',
      );
      assert.deepEqual(contents(await space.get('1')), merged);
    }
  });

  it('loses the changes of one side under last-write-wins', async () => {
    const spaces = [left, right].map((client) => client.space<Cart>('plain:', { merge: mergeCarts }));
    await changeBoth('1', spaces as [Space<Cart>, Space<Cart>]);
    await until(
      async () => contents(await spaces[0]!.get('1')).tea === 1,
      'the later write has reached the other side',
    );
    assert.deepEqual(
      contents(await spaces[0]!.get('1')),
      { milk: 6, tea: 1 },
      'the bread is lost, and the removed milk is back',
    );
  });

  it('says how to start a cluster if no node is reachable', async () => {
    const { code, stderr } = await run([process.execPath, script, '127.0.0.1:1']);
    assert.equal(code, 1);
    assert.match(stderr, /^no node could be reached .*ECONNREFUSED.*\n"npm start" in another terminal/);
  });

  it('runs as a program, and prints the expected carts', async () => {
    const addresses = cluster.nodes.map(({ respPort }) => `127.0.0.1:${respPort}`);
    const { code, stdout, stderr } = await run([process.execPath, script, ...addresses]);
    assert.equal(code, 0, stderr);
    const results = stdout
      .trim()
      .split('\n')
      .slice(1)
      .map((line) => line.split(': ')[1]);
    assert.deepEqual(results, ['1 bread, 2 milk', '1 bread, 1 tea', '3 bread, 1 tea'], stdout);
  });
});
