/** A node that returns with a backlog: when it is ready, what its peers wait for, and what happens if it is needed early. */

import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { readinessOf } from '../../../../src/http/health.ts';
import { Loading } from '../../../../src/node/services/status/loading.ts';
import { policyFromText } from '../../../../src/policy/policy-text.ts';
import { nodesWithMutant } from '../../../support/mutant-nodes.ts';
import { PumpedCluster, type PumpedOptions, textOf } from '../../../support/pumped-cluster.ts';
import { advanceUntil, replyOf } from '../../../support/pumped-faults.ts';
import { elect, leaderOf, replicaOf } from '../../../support/pumped-logs.ts';

const mebibyte = 1024 * 1024;
const keys = Array.from({ length: 8 }, (_, at) => `key ${at}`);
const filler = 'v'.repeat(mebibyte / 4);

/** Three nodes, led by n1. Only the log and its completion bring rows to n3. */
class Returning {
  readonly cluster: PumpedCluster;
  readonly values: Map<string, string> = new Map();
  #loading: Loading | undefined;
  #version = 0;

  constructor(options: PumpedOptions = {}) {
    const limits = { repairIntervalMs: 1e9 };
    this.cluster = new PumpedCluster({ partitionCount: 8, limits, ...options });
    elect(this.cluster, 'n1', 'counter');
    this.cluster.advance(1000, 50);
  }

  /** Writes so many mebibytes, over few keys unless they are to be `distinct`. */
  write(mebibytes: number, distinct = false): void {
    for (let left = mebibytes * 4; left > 0; left--) {
      const key = distinct ? `key ${this.#version}` : keys[left % keys.length]!;
      const value = `${this.#version++} ${filler}`;
      replyOf(this.cluster, this.cluster.write('n2', key, value));
      if (!distinct) this.values.set(key, value);
      this.cluster.advance(10, 10);
    }
  }

  /** Starts n3 with a disk that completes a write batch only in `step`. */
  restart(): void {
    // The leader stores its last rows first. That write would make it send the backlog before the disk is slowed down.
    this.cluster.advance(100, 10);
    this.cluster.restart('n3');
    this.#loading = new Loading(this.cluster.node('n3'));
    this.slowDown();
  }

  slowDown(): void {
    this.cluster.machine('n3').storage.automatic = false;
  }

  /** Lets 50 ms pass, in which n3 stores about a mebibyte. */
  step(): void {
    const { storage } = this.cluster.machine('n3');
    if (storage.pending.length > 0) storage.complete();
    this.cluster.advance(50, 10);
    this.#loading?.check();
  }

  /** Returns the milliseconds that it took. */
  stepUntil(isReached: () => boolean, msMax = 10_000): number {
    let ms = 0;
    for (; !isReached(); ms += 50) {
      assert.ok(ms < msMax, `${isReached} holds within ${msMax} ms`);
      this.step();
    }
    return ms;
  }

  get isServing(): boolean {
    return this.#loading?.isLoading === false;
  }

  get isReady(): boolean {
    const node = this.cluster.node('n3');
    const state = {
      fault: () => (this.isServing ? undefined : 'loading'),
      isCatchingUp: () => this.#loading?.phase === 'catching-up',
    };
    return readinessOf(node, state, node.status()).ready;
  }

  get hasAllRows(): boolean {
    return [...this.values].every(([key, value]) => textOf(this.cluster.stored('n3', key)) === value);
  }

  get hasSkipped(): boolean {
    return this.cluster.machine('n3').events.includes('log-entries-skipped');
  }
}

/** n3 has just begun to serve, and has missed so many mebibytes. */
function returned(mebibytes: number, options?: PumpedOptions): Returning {
  const world = new Returning(options);
  world.cluster.kill('n3');
  world.write(mebibytes);
  world.restart();
  world.stepUntil(() => world.isServing);
  return world;
}

describe('a node that restarts', () => {
  it('is ready, and lets its peers stop, only once it has its backlog', () => {
    const world = returned(30);
    const { cluster } = world;
    const { log } = replicaOf(cluster, 'n1', 'counter');
    world.step();
    assert.equal(cluster.node('n3').status().groupsCatchingUp, 1);
    for (const id of ['n1', 'n2']) assert.deepEqual(cluster.node(id).awaitedPeers, ['n3']);
    assert.ok(world.stepUntil(() => world.isReady) > 500);
    assert.equal(replicaOf(cluster, 'n3', 'counter').log.commit, log.commit);
    world.step();
    for (const id of cluster.ids) assert.deepEqual(cluster.node(id).awaitedPeers, []);
    assert.equal(world.hasSkipped, false);
  });

  it('becomes ready under a continuous load, and stays ready when it falls behind', () => {
    const world = returned(10);
    const node = world.cluster.node('n3');
    world.stepUntil(() => {
      world.write(0.5);
      return world.isReady;
    });
    for (let round = 0; round < 30; round++) {
      world.write(0.5);
      world.step();
      assert.equal(node.groupsCatchingUp, 0);
    }
    world.stepUntil(() => {
      world.write(2);
      assert.ok(world.isReady);
      return node.groupsCatchingUp > 0;
    });
  });

  it('becomes ready without traffic or a leader, while another member is down', () => {
    const world = new Returning();
    world.write(1);
    world.cluster.advance(5000, 50);
    for (const id of ['n1', 'n3']) world.cluster.kill(id);
    world.restart();
    world.stepUntil(() => world.isReady, 3000);
    assert.notEqual(leaderOf(world.cluster, 'counter'), undefined);
  });

  it('becomes ready in the end if its group can elect no leader', () => {
    const world = new Returning();
    for (const id of ['n1', 'n3']) world.cluster.kill(id);
    world.cluster.node('n2').groups.environment.isSuspended = true;
    world.restart();
    world.stepUntil(() => world.isReady, 13_000);
    assert.equal(leaderOf(world.cluster, 'counter'), undefined);
  });
});

describe('a follower with a backlog of seconds that the majority needs', () => {
  for (const [role, dead, survivor] of [
    ['leader', 'n1', 'n2'],
    ['other follower', 'n2', 'n1'],
  ] as const) {
    it(`delays no commit when the ${role} dies, and gets all rows without it`, () => {
      const world = returned(60);
      const { cluster } = world;
      cluster.kill(dead);
      const increment = cluster.update(survivor, 'counter', 'incr');
      world.stepUntil(() => increment.isDone, 2000);
      assert.equal(increment.reply, 1);
      assert.deepEqual([world.hasSkipped, world.isReady], [true, false]);

      const reads = keys.map((key) => cluster.read('n3', key));
      world.stepUntil(() => reads.every(({ isDone }) => isDone));
      assert.ok(keys.every((key, at) => textOf(reads[at]!.reply) === world.values.get(key)));
      world.stepUntil(() => world.isReady);
      assert.ok(world.hasAllRows);

      const { storage } = cluster.machine('n3');
      storage.automatic = true;
      while (storage.pending.length > 0) storage.complete();
      cluster.restart(dead);
      advanceUntil(cluster, () => replicaOf(cluster, 'n3', 'counter').isComplete);
    });
  }
});

describe('a node that replays values which the others have evicted', () => {
  /** Returns the first error of the writes during the replay, and in the two seconds after it. */
  function errorDuringReplay(policy: string, options: PumpedOptions = {}): string | undefined {
    const hasHints = policy.includes('LEADERLESS');
    const world = new Returning({
      sizeLimit: { bytesMax: 2 * mebibyte, policy: 'allkeys-lru' },
      policy: policyFromText(policy, 3),
      nodes: hasHints ? 4 : 3,
      ...options,
    });
    const { cluster } = world;
    cluster.kill('n3');
    world.write(hasHints ? 54 : 40, true);
    world.restart();
    world.stepUntil(() => world.isServing);
    // As on a large store, neither its sweep nor anti-entropy keeps up with the replay.
    cluster.machine('n3').storage.range = () => {};
    const node = cluster.node('n3');
    for (let round = 0, changedAt = 0; round < changedAt + 40; round++) {
      const before = node.stats().dataBytes;
      const write = cluster.write('n1', cluster.keyOf('n3'), 'v'.repeat(round + 1));
      world.step();
      world.stepUntil(() => write.isDone);
      if (write.error !== undefined) return write.error.code;
      if (node.stats().dataBytes > before + filler.length) changedAt = round;
    }
    assert.ok(node.stats().dataBytes > 36 * mebibyte, 'n3 is far above the limit');
    assert.equal(node.groupsCatchingUp, 0);
    return undefined;
  }

  for (const policy of ['PA/EC', 'PA/EC LEADERLESS']) {
    it(`makes no node refuse a write under ${policy}`, () => {
      assert.equal(errorDuringReplay(policy), undefined);
    });
  }

  it('mutant full-while-catching-up is found', async () => {
    assert.equal(errorDuringReplay('PA/EC', await nodesWithMutant('full-while-catching-up')), 'storage-full');
  });
});
