/** The budgets for large values and for receipts, and what a log costs its disk. See "Budgets" in docs/internals/requests.md. */

import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { ConnectionOrder } from '../../../../src/node/api/connection-order.ts';
import { LARGE_BYTES } from '../../../../src/node/api/large-values.ts';
import { RECEIPTS_KEPT_MS } from '../../../../src/node/logged/leader/leader.ts';
import { type Row, rowValue } from '../../../../src/rows/row.ts';
import type { Answer } from '../../../support/fake-server.ts';
import { SLOPPY_QUORUMS } from '../../../support/leaderless-policies.ts';
import { nodesWithMutant } from '../../../support/mutant-nodes.ts';
import { PumpedCluster, type PumpedOptions } from '../../../support/pumped-cluster.ts';
import { awaitReplies, PumpedClient } from '../../../support/pumped-commands.ts';
import { advanceUntil, freeze, outcomeOf, replyOf } from '../../../support/pumped-faults.ts';
import { elect, electedKey, isReceiptRecord, replicaOf } from '../../../support/pumped-logs.ts';
import { OPERATIONS } from '../../../support/scripts.ts';

const large = 'x'.repeat(LARGE_BYTES + 1);

/** Three nodes, of which n1 leads. */
function begin(options: PumpedOptions = {}): PumpedCluster {
  const cluster = new PumpedCluster(options);
  elect(cluster, 'n1', 'key');
  return cluster;
}

/** Waits well below the time after which a request leaves the queue for large values. */
function awaitAll(cluster: PumpedCluster, answers: readonly Answer[]): string[] {
  return awaitReplies(cluster, answers, 2500);
}

function receiptBytesAt(cluster: PumpedCluster, id: string): number {
  const receipts = [...replicaOf(cluster, id, 'key').state.receipts.values()].flat();
  return receipts.reduce((bytes, { results }) => bytes + results.length, 0);
}

describe('a request that holds the budget for large values', () => {
  const limits = { largeBytesInFlightMax: 1 };

  it('does not wait for an earlier read of its connection that needs it', () => {
    const cluster = begin({ updates: OPERATIONS, limits });
    const clients = [0, 1, 2].map(() => new PumpedClient(cluster, 'n2'));
    clients[0]!.askAndWait(['SET', 'key', large]);
    const answers = clients.flatMap((client) => [client.send('GET key'), client.send(['SET', 'key', large])]);
    for (const reply of awaitAll(cluster, answers)) assert.match(reply, /^(\+OK|\$\d+\|x)/);
    cluster.finish();
  });

  it('lets an earlier read pass that the leader has returned', async () => {
    const run = async (mutant?: string): Promise<void> => {
      const nodes = await nodesWithMutant(mutant);
      const cluster = begin({ ...nodes, limits: { ...limits, receiptBytesMax: 1024 } });
      cluster.mustWrite('n1', 'key', large);
      const options = { order: new ConnectionOrder() };
      const calls = [
        cluster.write('n2', 'other', 'v', options),
        cluster.read('n2', 'key', options),
        cluster.write('n2', 'key', `${large}later`, options),
      ];
      for (const call of calls) assert.equal(outcomeOf(cluster, call), 'ok', 'a request has timed out');
      assert.equal(rowValue(calls[1]!.value as Row).length, large.length);
      assert.ok(receiptBytesAt(cluster, 'n3') < 1024);
      cluster.finish();
    };
    await run();
    await assert.rejects(run('read-queues-behind-its-write'), /timed out/);
  });

  it('releases it when it leaves the leaderless path for the log', () => {
    const rules = [{ prefix: '{t}loose', policy: SLOPPY_QUORUMS }];
    const cluster = begin({ updates: OPERATIONS, limits, rules });
    const client = new PumpedClient(cluster, 'n2');
    const script = "redis.call('SET', KEYS[1], ARGV[1]) return redis.call('INCR', '{t}logged')";
    assert.deepEqual(awaitAll(cluster, [client.send(['EVAL', script, '1', '{t}loose', large])]), [':1|']);
    cluster.finish();
  });
});

describe('a pop of a large element', () => {
  for (const fault of ['is killed', 'freezes'] as const) {
    it(`delivers it if the leader ${fault} between the commit and the reply`, () => {
      const cluster = begin({ updates: OPERATIONS });
      const workers = [0, 1].map(() => new PumpedClient(cluster, 'n2'));
      for (const job of ['a', 'b']) workers[0]!.askAndWait(['RPUSH', 'key', job.repeat(1_200_000)]);
      cluster.hold('n1', 'n2');
      const answers = workers.map((worker) => worker.send('BLPOP key 1'));
      const other = new PumpedClient(cluster, 'n3');
      advanceUntil(cluster, () => other.askAndWait('EXISTS key') === ':0|');
      assert.ok(answers.every(({ pending }) => pending));
      if (fault === 'is killed') cluster.kill('n1');
      else freeze(cluster, 'n1');
      const jobs = awaitAll(cluster, answers).map((reply) => /\$1200000\|(.)/.exec(reply)?.[1]);
      assert.deepEqual(jobs.sort(), ['a', 'b']);
    });
  }

  it('is refused, and removes nothing, if no receipt could hold its reply', () => {
    const cluster = begin({ updates: OPERATIONS, limits: { receiptBytesMax: 1500 } });
    const client = new PumpedClient(cluster, 'n2');
    client.askAndWait(['RPUSH', 'key', 'a'.repeat(1000), 'b'.repeat(1000)]);
    assert.match(
      client.askAndWait('LPOP key 2'),
      /^-ERR the reply would be 20\d\d bytes.* 1500; nothing was written/,
    );
    assert.match(client.askAndWait('SET other v', 'LRANGE key 0 -1'), /^\*2\|/);
    assert.match(client.askAndWait('LPOP key'), /^\$1000\|a/);
    cluster.finish();
  });
});

describe('the receipts of an origin', () => {
  const value = Array.from({ length: 2000 }, (_, at) => `${at}`.padEnd(5)).join('');

  it('stay within its share while it receives nothing, and delay no other origin', async () => {
    const run = async (mutant?: string): Promise<void> => {
      const nodes = await nodesWithMutant(mutant);
      const cluster = begin({ ...nodes, limits: { groupReceiptBytesMax: 3 * value.length } });
      const keys = Array.from({ length: 12 }, (_, at) => `key${at}`);
      for (const key of ['key', ...keys]) cluster.mustWrite('n1', key, value);
      cluster.hold('n1', 'n2');
      const takes = keys.map((key) => {
        const take = cluster.update('n2', key, 'take');
        cluster.pump();
        return take;
      });
      cluster.advance(20);
      assert.ok(receiptBytesAt(cluster, 'n3') < 4 * value.length, 'the share is exceeded');
      assert.equal(replyOf(cluster, cluster.update('n3', 'key', 'take')), value);
      cluster.releaseAll();
      for (const take of takes) assert.equal(replyOf(cluster, take), value);
      cluster.finish();
    };
    await run();
    await assert.rejects(run('receipts-unbounded'), /the share is exceeded/);
  });

  it('stay within its share if its requests wait for their collections, and then finish together', async () => {
    const run = async (mutant?: string): Promise<void> => {
      const parts = { headBytes: 150, partBytes: 200, standbyBytes: 1e6, partsPerIteration: 1 };
      const limits = { parts, groupReceiptBytesMax: 3 * value.length };
      const cluster = begin({ ...(await nodesWithMutant(mutant)), updates: OPERATIONS, limits });
      const keys = Array.from({ length: 12 }, (_, at) => `key${at}`);
      for (const key of keys) new PumpedClient(cluster, 'n2').askAndWait(['RPUSH', key, value, 'next']);
      elect(cluster, 'n3', 'key');
      cluster.mustWrite('n2', 'key', 'v');
      cluster.hold('n3', 'n2');
      const clients = keys.map(() => new PumpedClient(cluster, 'n2'));
      const pops = keys.flatMap((key, at) => [0, 1].map(() => clients[at]!.send(['LPOP', key])));
      cluster.advance(50, 5);
      const bytes = receiptBytesAt(cluster, 'n1');
      assert.ok(bytes > value.length && bytes < 5 * value.length, `the receipts have ${bytes} bytes`);
      cluster.releaseAll();
      awaitAll(cluster, pops);
      assert.deepEqual(
        pops.map(({ reply }) => Buffer.from(reply as Uint8Array).toString()),
        keys.flatMap(() => [value, 'next']),
      );
      cluster.finish();
    };
    await run();
    await assert.rejects(run('receipts-of-waiting-jobs-unbounded'), /the receipts have/);
  });

  for (const origin of ['n1', 'n2']) {
    it(`are dropped at once if they are large, although ${origin} makes no further request`, () => {
      const cluster = begin();
      cluster.mustWrite('n1', 'key', large);
      assert.equal(replyOf(cluster, cluster.update(origin, 'key', 'take')), large);
      cluster.advance(50, 5);
      for (const id of cluster.ids) assert.ok(receiptBytesAt(cluster, id) < 100, `${id} keeps the receipt`);
      cluster.finish();
    });
  }

  /** Commits a request of n4, which is not a replica, and holds back its reply until the replicas have checkpointed its three fragments. */
  function checkpointed(options: PumpedOptions = {}) {
    const cluster = new PumpedCluster({ nodes: 4, limits: { receiptFragmentBytes: 4000 }, ...options });
    const key = cluster.keyOf('n1', 'n2', 'n3');
    const replicas = ['n3', 'n2', 'n1'];
    const recordsAt = (id: string): string[] =>
      [...cluster.machine(id).storage.entries.keys()].filter(isReceiptRecord);
    elect(cluster, 'n1', key);
    cluster.mustWrite('n4', key, value);
    const take = cluster.update('n4', key, 'take');
    for (const id of replicas) cluster.hold(id, 'n4');
    cluster.pump();
    cluster.mustWrite('n1', key, 'next');
    advanceUntil(cluster, () => replicas.every((id) => recordsAt(id).length === 3));
    assert.equal(take.isDone, false);
    return { cluster, key, replicas, take, recordsAt };
  }

  it('are stored once, however many checkpoints follow, and deleted when they expire', async () => {
    const run = async (mutant?: string): Promise<void> => {
      const { cluster, key, take, recordsAt } = checkpointed(await nodesWithMutant(mutant));
      cluster.abandon(take);
      cluster.kill('n4');
      const { storage } = cluster.machine('n3');
      const write = storage.write.bind(storage);
      let bytesMax = 0;
      storage.write = (batch, ...rest) => {
        for (const each of batch) bytesMax = Math.max(bytesMax, each.value?.length ?? 0);
        write(batch, ...rest);
      };
      for (let ms = 0; ms < RECEIPTS_KEPT_MS + 5000; ms += 2500) {
        cluster.mustWrite('n1', key, 'next');
        cluster.advance(2500, 250);
      }
      assert.ok(bytesMax < 1000, `a record of ${bytesMax} bytes was written`);
      assert.deepEqual(recordsAt('n3'), []);
    };
    await run();
    await assert.rejects(run('receipts-stored-repeatedly'), /bytes was written/);
  });

  it('reach a lagging follower in its checkpoint, and it answers the retry as the next leader', () => {
    const cluster = new PumpedCluster({ nodes: 4, limits: { receiptFragmentBytes: 4000, logBytesMax: 1 } });
    const key = electedKey(cluster, 'n1', 'n2', 'n3');
    cluster.mustWrite('n4', key, value);
    cluster.kill('n3');
    const take = cluster.update('n4', key, 'take', [], { timeoutMs: 10_000 });
    for (const id of ['n1', 'n2']) cluster.hold(id, 'n4');
    cluster.pump();
    const { entries } = replicaOf(cluster, 'n1', key).log;
    const { index } = entries.last;
    advanceUntil(cluster, () => {
      cluster.mustWrite('n1', key, 'next');
      return entries.base.index > index;
    });
    cluster.restart('n3');
    cluster.hold('n3', 'n4');
    const follower = replicaOf(cluster, 'n3', key);
    advanceUntil(cluster, () => follower.log.commit > index && follower.isComplete);
    elect(cluster, 'n3', key);
    cluster.kill('n1');
    assert.equal(take.isDone, false);
    cluster.releaseAll();
    assert.equal(replyOf(cluster, take), value);
    assert.equal(cluster.mustRead('n2', key), 'next');
  });

  for (const hasRecords of [true, false]) {
    it(`answer a retry after a restart of all replicas, ${hasRecords ? 'with the reply' : 'as unknown if a record is missing'}`, () => {
      const { cluster, key, replicas, take, recordsAt } = checkpointed();
      for (const id of replicas) cluster.kill(id);
      cluster.releaseAll();
      for (const id of replicas) {
        if (!hasRecords) cluster.machine(id).storage.entries.delete(recordsAt(id)[1]!);
        cluster.restart(id);
      }
      if (hasRecords) assert.equal(replyOf(cluster, take), value);
      else assert.equal(outcomeOf(cluster, take), 'unknown');
      assert.equal(cluster.mustRead('n2', key), 'next');
      cluster.finish();
    });
  }
});

describe('a log', () => {
  it('drops entries as fast as it gains them, and works off a backlog meanwhile', async () => {
    const run = async (mutant?: string): Promise<void> => {
      const cluster = begin({ ...(await nodesWithMutant(mutant)), limits: { droppedEntriesMax: 10 } });
      const { entries } = replicaOf(cluster, 'n1', 'key').log;
      const entriesPerStep = 10;
      const load = (steps: number): number => {
        for (let step = 0; step < steps; step++) {
          for (let i = 0; i < entriesPerStep; i++) replyOf(cluster, cluster.update('n1', 'key', 'incr'));
          cluster.advance(125, 125);
        }
        return entries.last.index - entries.base.index;
      };
      cluster.kill('n3');
      assert.ok(load(12) >= 12 * entriesPerStep);
      cluster.restart('n3');
      const retained = load(24);
      assert.ok(retained <= 4 * entriesPerStep, `${retained} entries are retained`);
      cluster.finish();
    };
    await run();
    await assert.rejects(run('retention-at-fixed-rate'), /entries are retained/);
  });
});
