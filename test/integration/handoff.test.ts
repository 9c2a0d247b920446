/**
 * Hinted handoff on real processes. A node is killed while leaderless writes continue. After its restart it receives
 * all hints automatically, and then all replicas are equal. `DURE_HANDOFF_ROWS` sets the number of writes.
 */

import assert from 'node:assert/strict';
import { after, describe, it } from 'node:test';
import { Redis } from 'ioredis';
import type { NodeStatus } from '../../src/node/api/status.ts';
import { TestCluster } from '../support/cluster.ts';
import { DURE, run } from '../support/process.ts';
import { until } from '../support/wait.ts';

const rows = Number(process.env.DURE_HANDOFF_ROWS ?? 3000);
const valueBytes = 1024;
const concurrency = 200;
/** The longest time from the node's restart until no hint is left and a comparison finds all replicas equal. */
const healedWithinMs = 30_000;

async function hintsOf(cluster: TestCluster, index: number): Promise<NodeStatus['hints']> {
  const { httpPort } = cluster.node(index);
  const response = await fetch(`http://127.0.0.1:${httpPort}/status`);
  return ((await response.json()) as NodeStatus).hints;
}

async function totals(
  cluster: TestCluster,
  indices: readonly number[],
): Promise<{ count: number; bytes: number }> {
  let count = 0;
  let bytes = 0;
  for (const index of indices) {
    const hints = await hintsOf(cluster, index);
    count += hints?.count ?? 0;
    bytes += hints?.bytes ?? 0;
  }
  return { count, bytes };
}

interface RepairSummary {
  readonly pairs: number;
  readonly equal: number;
  readonly rowsDiffering: number;
}

/** Runs `dure repair`, which rereads all rows and compares all replicas, and returns its final summary. */
async function compareAll(cluster: TestCluster): Promise<RepairSummary | undefined> {
  const argv = [...DURE, 'repair', '--data-dir', cluster.directory, '--json'];
  const { code, stdout } = await run(argv, { timeoutMs: 60_000 });
  const last = stdout.trim().split('\n').at(-1) ?? '';
  return code === 0 ? (JSON.parse(last) as RepairSummary) : undefined;
}

/** Runs `act` for 0 to `count` - 1, with bounded concurrency. */
async function forAll(count: number, act: (i: number) => Promise<void>): Promise<void> {
  let next = 0;
  const work = async (): Promise<void> => {
    while (next < count) await act(next++);
  };
  await Promise.all(Array.from({ length: concurrency }, work));
}

describe('hinted handoff', () => {
  const ends: (() => unknown)[] = [];
  after(async () => {
    for (const end of ends.reverse()) await end();
  });

  for (const nodes of [3, 5]) {
    it(`delivers ${rows} writes to the one of ${nodes} nodes that was down`, async (t) => {
      const cluster = await TestCluster.start({
        nodes,
        hasLongTimeouts: true,
        flags: ['--policy', 'PA/EC LEADERLESS'],
      });
      ends.push(() => cluster.close());
      const last = nodes - 1;
      const others = Array.from({ length: last }, (_, i) => i);
      const client = new Redis({ host: '127.0.0.1', port: cluster.respPort(0), enableAutoPipelining: true });
      client.on('error', () => {});
      ends.push(() => client.disconnect());
      await cluster.kill(last);
      const value = 'x'.repeat(valueBytes);
      const writing = performance.now();
      await forAll(rows, async (i) => {
        assert.equal(await client.set(`plum:${i}`, `${i}:${value}`), 'OK');
      });
      const wroteMs = performance.now() - writing;
      const pending = await totals(cluster, others);
      assert.ok(pending.count >= rows * (3 / nodes) * 0.8, `${pending.count} hints for ${rows} writes`);

      const restarted = performance.now();
      await cluster.restart(last);
      const readyMs = performance.now() - restarted;
      await until(
        async () => (await totals(cluster, others)).count === 0,
        'all hints are delivered',
        healedWithinMs,
      );
      const doneMs = performance.now() - restarted;
      // A repair that finds differences ran too early, so it is repeated.
      let compared: RepairSummary | undefined;
      await until(
        async () => {
          compared = await compareAll(cluster);
          return compared?.rowsDiffering === 0;
        },
        () => `roots are equal: ${JSON.stringify(compared)}`,
        healedWithinMs - doneMs,
      );
      const equalMs = performance.now() - restarted;
      assert.ok(equalMs < healedWithinMs, `roots equal after ${equalMs} ms`);
      assert.equal(compared!.equal, compared!.pairs);
      assert.ok(compared!.pairs > 0);
      t.diagnostic(
        `${rows} writes in ${Math.round(wroteMs)} ms; ${pending.count} hints, ${pending.bytes} bytes; ` +
          `ready after ${Math.round(readyMs)} ms, hints zero after ${Math.round(doneMs)} ms, ` +
          `roots equal after ${Math.round(equalMs)} ms (${compared!.pairs} pairs)`,
      );

      let delivered = 0;
      for (const index of others) delivered += (await hintsOf(cluster, index))?.delivered ?? 0;
      assert.ok(delivered >= pending.count, `${delivered} rows delivered for ${pending.count} hints`);

      if (nodes > 3) return;
      const relaxed = await run([...DURE, 'policy', 'set', '', 'PA/EL', '--data-dir', cluster.directory]);
      assert.equal(relaxed.code, 0, relaxed.stderr);
      // With its peers gone, the node can count only its own rows.
      for (const index of others) await cluster.kill(index);
      const alone = new Redis({
        host: '127.0.0.1',
        port: cluster.respPort(last),
        enableAutoPipelining: true,
      });
      alone.on('error', () => {});
      ends.push(() => alone.disconnect());
      assert.equal(/keys=(\d+)/.exec(await alone.info('keyspace'))?.[1], `${rows}`);

      // The rows are on its disk, too.
      await cluster.kill(last, 'SIGTERM');
      await cluster.restart(last);
      await forAll(rows, async (i) => {
        assert.equal(await alone.get(`plum:${i}`), `${i}:${value}`);
      });
    });
  }
});
