/**
 * A cluster with tens of thousands of keys of 1 KiB grows from three nodes to five and shrinks again, under load. No
 * acknowledged write is lost, no client sees an error, and the data moved is bounded. The second joining node is killed
 * half-way and restarted. `DURE_CHURN_ROWS` sets the number of keys.
 */

import assert from 'node:assert/strict';
import { it, type TestContext } from 'node:test';
import { byteString, utf8Bytes } from '../../src/base/bytes.ts';
import { slotOf } from '../../src/ring/slots.ts';
import type { Table } from '../../src/ring/table.ts';
import { decodeTopology } from '../../src/topology/codec.ts';
import { checkHistory } from '../nemesis/checker.ts';
import type { Answer, Client } from '../nemesis/clients.ts';
import type { NemesisCluster, NemesisNode } from '../nemesis/cluster.ts';
import { FaultFreeCluster } from '../nemesis/fault-free-cluster.ts';
import { readAll } from '../nemesis/final-reads.ts';
import type { Op } from '../nemesis/history.ts';
import { decommission, topologyOf } from '../nemesis/members.ts';
import { errorSummary, percentile } from '../nemesis/statistics.ts';
import { Workload } from '../nemesis/workload.ts';
import { balanceOf, movementOf } from '../support/ring-balance.ts';
import { delay, until } from '../support/wait.ts';

const rows = Number(process.env.DURE_CHURN_ROWS ?? 30_000);
const valueBytes = 1024;
const concurrency = 500;
/** The longest time that a membership change may take. */
const changeMaxMs = 240_000;
const movedShareMax = 1.1;
const p99FactorMax = 3;
/** Below this latency a ratio is only noise, because the nodes, the clients and other programs share the cores. */
const p99FloorMs = 250;

const keyOf = (i: number): string => `row:${i}`;

/** Runs `act` for 0 to `count` - 1, with bounded concurrency. */
async function forAll(count: number, act: (i: number) => Promise<void>): Promise<void> {
  let next = 0;
  const work = async (): Promise<void> => {
    while (next < count) await act(next++);
  };
  await Promise.all(Array.from({ length: concurrency }, work));
}

function ask(client: Client, states: readonly string[]): Promise<Answer> {
  return new Promise((done) => client.send(states, done));
}

/** Waits until all nodes have the same steady epoch with this many members, and no orphaned rows. */
async function untilSteady(cluster: NemesisCluster, members: number): Promise<void> {
  const deadline = performance.now() + changeMaxMs;
  for (;;) {
    const answers = await Promise.all(cluster.nodes.map((node) => topologyOf(node)));
    const epochs = new Set(answers.map((answer) => answer?.epoch));
    const isSteady = answers.every(
      (answer) =>
        answer?.phase === 'steady' && answer.members.length === members && answer.moves.strays === 0,
    );
    if (isSteady && epochs.size === 1) return;
    if (performance.now() > deadline) {
      const states = answers.map((answer) => JSON.stringify([answer?.epoch, answer?.phase, answer?.moves]));
      throw new Error(`no steady epoch of ${members} members:\n${states.join('\n')}`);
    }
    await delay(200);
  }
}

async function movedBytes(cluster: NemesisCluster): Promise<number> {
  const answers = await Promise.all(cluster.nodes.map((node) => topologyOf(node)));
  return answers.reduce((sum, answer) => sum + (answer?.moves.bytesTotal ?? 0), 0);
}

async function tableOf(node: NemesisNode): Promise<Table> {
  const { encoded } = (await topologyOf(node, '?encoded=true'))!;
  return decodeTopology(Buffer.from(encoded!, 'base64')).read;
}

/**
 * Returns the bytes that nodes hold after a change and did not before. They include the keys of the background load,
 * of which there are more on a slower machine.
 */
function bytesToMove(before: Table, after: Table, history: readonly Op[]): number {
  const sizes = new Map(Array.from({ length: rows }, (_, i) => [keyOf(i), valueBytes]));
  for (const { kind, key, value } of history) {
    if (kind === 'write') sizes.set(key, key.length + value.length);
    else if (kind === 'delete') sizes.delete(key);
  }
  let bytes = 0;
  for (const [key, size] of sizes) {
    const slot = slotOf(byteString(utf8Bytes(key)));
    const held = before.preferenceList(slot);
    bytes += size * after.preferenceList(slot).filter((id) => !held.includes(id)).length;
  }
  return bytes;
}

class ChangeChecker {
  readonly #test: TestContext;
  readonly #cluster: NemesisCluster;
  readonly #workload: Workload;
  beforeP99 = 0;

  constructor(test: TestContext, cluster: NemesisCluster, workload: Workload) {
    this.#test = test;
    this.#cluster = cluster;
    this.#workload = workload;
  }

  p99(from: number, to: number): number {
    const ops = this.#workload.history.filter(({ at, outcome }) => at >= from && at < to && outcome === 'ok');
    return percentile(
      ops.map(({ at, end }) => end - at).sort((a, b) => a - b),
      0.99,
    );
  }

  /**
   * Runs a membership change until it has ended on all nodes, and checks its balance, bytes moved and p99 latency.
   * @param begin starts the change, and returns the bytes moved that were counted by a process that has since ended
   */
  async change(name: string, members: number, begin: () => Promise<number>): Promise<void> {
    const [first] = this.#cluster.nodes as [NemesisNode];
    const before = await tableOf(first);
    const bytesBefore = await movedBytes(this.#cluster);
    const from = this.#workload.now();
    const bytesUncounted = await begin();
    await untilSteady(this.#cluster, members);
    const to = this.#workload.now();
    const bytes = (await movedBytes(this.#cluster)) - bytesBefore + bytesUncounted;
    const after = await tableOf(first);
    const bytesMin = bytesToMove(before, after, this.#workload.history);
    const { replicas, primaries } = balanceOf(after);
    const { replicasMoved, replicasMovedMin } = movementOf(before, after);
    const movedRatio = replicasMoved / replicasMovedMin;
    const p99 = this.p99(from, to);
    this.#test.diagnostic(
      `${name}: ${((to - from) / 1000).toFixed(1)} s, ${(bytes / 2 ** 20).toFixed(1)} MiB moved, ` +
        `${(bytes / bytesMin).toFixed(3)} times the minimum of ${(bytesMin / 2 ** 20).toFixed(1)} MiB; p99 ${p99.toFixed(1)} ms ` +
        `(before ${this.beforeP99.toFixed(1)} ms); replicas ${replicas.ratioMax.toFixed(3)}, primaries ` +
        `${primaries.ratioMax.toFixed(3)} of a fair share at most, partitions moved ${movedRatio.toFixed(3)} times the minimum`,
    );
    assert.ok(
      replicas.ratioMax <= 1.05 && primaries.ratioMax <= 1.05,
      JSON.stringify({ replicas, primaries }),
    );
    assert.ok(movedRatio <= 2, `${replicasMoved} partitions moved, for a minimum of ${replicasMovedMin}`);
    assert.ok(
      bytes > bytesMin * 0.9,
      `only ${bytes} bytes were counted as moved, for ${bytesMin} bytes of values`,
    );
    assert.ok(bytes <= bytesMin * movedShareMax, `${bytes} bytes moved, for ${bytesMin} bytes of values`);
    const limit = p99FactorMax * Math.max(p99FloorMs, this.beforeP99);
    assert.ok(p99 <= limit, `p99 ${p99} ms during ${name}, ${this.beforeP99} ms before`);
  }
}

it('growing from 3 to 5 nodes and back under load loses no write, fails no request, and moves a bounded amount of data', async (test) => {
  const directory = process.env.DURE_CHURN_DIR;
  const fixture = await FaultFreeCluster.open({ name: 'churn', nodes: 3, spares: 2, directory });
  test.after(() => fixture.close());
  const { cluster } = fixture;
  const clients = await fixture.clients();
  const value = 'v'.repeat(valueBytes);
  await forAll(rows, async (i) => {
    const { outcome, code } = await ask(clients[3 + (i % 3)]!, ['SET', keyOf(i), value]);
    assert.equal(outcome, 'ok', code);
  });

  const workload = new Workload({ seed: 7, clients, rate: 400, deadlineMs: 1000 });
  test.after(() => workload.end());
  const checker = new ChangeChecker(test, cluster, workload);
  workload.begin();
  const progress = (count: number): Promise<void> => {
    const before = workload.history.length;
    return until(() => workload.history.length >= before + count, `${count} more requests`);
  };
  await progress(800);
  const from = workload.now();
  await progress(2000);
  checker.beforeP99 = checker.p99(from, workload.now());

  let fourth: NemesisNode | undefined;
  let fifth: NemesisNode | undefined;
  await checker.change('n4 joins', 4, async () => {
    fourth = await cluster.join(cluster.nodes.slice(0, 1));
    return 0;
  });
  await checker.change('n5 joins, and is killed half-way', 5, async () => {
    fifth = await cluster.join(cluster.nodes.slice(3));
    let bytesBeforeKill = 0;
    await until(async () => {
      const answer = await topologyOf(fifth!);
      const moves = answer?.moves;
      bytesBeforeKill = moves?.bytesTotal ?? bytesBeforeKill;
      return moves !== undefined && moves.partitions > 0 && moves.partitionsDone * 3 > moves.partitions;
    }, 'n5 has copied a third of its partitions');
    await cluster.kill(fifth);
    await cluster.startNode(fifth);
    return bytesBeforeKill;
  });
  for (const node of [fifth!, fourth!]) {
    await checker.change(`${node.name} leaves`, cluster.nodes.length - 1, async () => {
      const gone = (await topologyOf(node))!.moves.bytesTotal;
      await decommission(cluster, node, changeMaxMs);
      return gone;
    });
  }
  await progress(400);
  await workload.end();

  const errors = workload.history.filter(({ outcome }) => outcome !== 'ok');
  test.diagnostic(errorSummary(workload.history));
  const { violations, strictUnknown } = checkHistory(workload.history, await readAll(cluster, workload));
  assert.deepEqual(violations, []);
  assert.equal(strictUnknown, 0);
  let missing = 0;
  await forAll(rows, async (i) => {
    const answer = await ask(clients[3 + ((i + 1) % 3)]!, ['GET', keyOf(i)]);
    if (answer.value !== value) missing++;
  });
  assert.equal(missing, 0, 'every row is readable');
  assert.deepEqual(errors.slice(0, 5), [], 'no client sees an error');
  assert.deepEqual(cluster.crashes, []);
});
