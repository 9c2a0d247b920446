/**
 * The client reaches all nodes, but one of them is isolated from its peers and rejects every request. Calls continue
 * through the other nodes without exhausting the retry budget.
 */

import assert from 'node:assert/strict';
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { after, before, describe, it } from 'node:test';
import { connect, type DureError } from '../../client/index.ts';
import { NemesisCluster } from '../nemesis/cluster.ts';
import { delay, until } from '../support/wait.ts';

const workers = 16;

describe('the client while a node is isolated from its peers', () => {
  const directory = mkdtempSync(join(tmpdir(), 'dure-client-cut-'));
  let cluster: NemesisCluster;

  before(async () => {
    const settings = { limits: { requestTimeoutMs: 10_000 } };
    const options = { nodes: 3, directory, smallDisks: [], links: true, settings };
    cluster = await NemesisCluster.start(options);
  });

  after(async () => {
    await cluster.close();
    rmSync(directory, { recursive: true, force: true });
  });

  it('fails no call, and retries few', async () => {
    const nodes = cluster.nodes.map(({ respPort }) => `127.0.0.1:${respPort}`);
    const client = await connect<number>({
      nodes,
      deadlineMs: 60_000,
      retryBudget: { share: 0, reserve: 300 },
    });
    const failures: string[] = [];
    const refusals = new Map<string, number>();
    client.on('retry', ({ node }) => refusals.set(node, (refusals.get(node) ?? 0) + 1));
    let calls = 0;
    let isOver = false;
    const work = async (w: number): Promise<void> => {
      for (let i = 0; !isOver; i++) {
        try {
          await client.put(`k${w}:${i % 50}`, i);
          await client.get(`k${w}:${i % 50}`);
          calls += 2;
        } catch (error) {
          failures.push((error as DureError).message);
          await delay(5);
        }
      }
    };
    const working = Array.from({ length: workers }, (_, w) => work(w));
    try {
      await until(() => calls > 500, 'the load runs');
      for (const other of [1, 2]) {
        cluster.link(0, other).cut('reset');
        cluster.link(other, 0).cut('reset');
      }
      const cutAt = calls;
      // Wait for a number of calls too, because a busy machine makes fewer in the same time.
      await Promise.all([
        delay(5000),
        until(() => calls > cutAt + 1000, 'calls succeed while the node is isolated'),
      ]);
      const whileCut = calls - cutAt;
      const { retries } = client.metrics();
      console.log({ whileCut, retries, refusals: Object.fromEntries(refusals) });
      assert.deepEqual(failures.slice(0, 3), []);
      assert.ok(retries > 0 && retries < whileCut / 10, `${retries} retries`);
      await cluster.healAll();
      await cluster.linked(60_000);
      // The client uses the node again, and it no longer rejects requests.
      const before = refusals.get(nodes[0]!) ?? 0;
      await delay(2500);
      const healed = (refusals.get(nodes[0]!) ?? 0) - before;
      assert.ok(healed <= workers, `${healed} refusals after healing`);
      assert.deepEqual(failures.slice(0, 3), []);
    } finally {
      isOver = true;
      await Promise.all(working);
      await client.close();
    }
  });
});
