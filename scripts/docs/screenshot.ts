/**
 * Takes the README's screenshot of the status page, `docs/images/page.png`. Three nodes serve a light load for a minute, and
 * the leader is killed halfway.
 */

import { join } from 'node:path';
import { setTimeout as delay } from 'node:timers/promises';
import { Prng } from '../../src/base/prng.ts';
import type { StatusResponse } from '../../src/http/status.ts';
import { openBrowser, openPage } from '../../test/support/browser.ts';
import { TestCluster } from '../../test/support/cluster.ts';
import { RedisClient } from '../../test/support/redis-client.ts';

const file = join(import.meta.dirname, '..', '..', 'docs', 'images', 'page.png');
const clients = 6;
const halfMs = 25_000;
const pauseMsMax = 12;

/** Sends the requests of a shop, with one hot cart. */
async function use(port: number, seed: number, isOver: () => boolean): Promise<void> {
  const client = new RedisClient(port);
  const random = new Prng(seed);
  while (!isOver()) {
    const key = random.chance(0.3) ? 'cart:7' : `${random.pick(['cart', 'user'])}:${random.below(40)}`;
    const isRead = random.chance(0.75);
    await client.ask(isRead ? ['GET', key] : ['SET', key, '{"items":["milk","eggs"]}']);
    await delay(random.below(pauseMsMax));
  }
  client.end();
}

/** Returns the index of the node that leads the cluster's one group. */
async function leaderOf(cluster: TestCluster): Promise<number> {
  const client = new RedisClient(cluster.respPort(0));
  await client.ask(['SET', 'cart:7', '{"items":[]}']);
  client.end();
  const response = await fetch(`http://127.0.0.1:${cluster.node(0).httpPort}/status`);
  const { groups } = (await response.json()) as StatusResponse;
  return groups![0]!.members.indexOf(groups![0]!.leader);
}

const cluster = await TestCluster.start();
const browser = await openBrowser();
try {
  const leader = await leaderOf(cluster);
  const followers = [0, 1, 2].filter((index) => index !== leader);
  let isOver = false;
  const used = Promise.all(
    Array.from({ length: clients }, (_, i) => use(cluster.respPort(followers[i % 2]!), i, () => isOver)),
  );
  // If another step fails, the nodes stop and the clients fail too. Their errors must not hide the first one.
  used.catch(() => {});
  const url = `http://127.0.0.1:${cluster.node(followers[0]!).httpPort}/`;
  const { page } = await openPage(browser, url, { viewport: { width: 1100, height: 982 } });
  await delay(halfMs);
  await cluster.kill(leader);
  await page.getByText(/peers mark it down/).waitFor();
  await delay(halfMs);
  await page.screenshot({ path: file });
  process.stdout.write(`wrote ${file}\n`);
  isOver = true;
  await used;
} finally {
  await browser.close();
  await cluster.close();
}
