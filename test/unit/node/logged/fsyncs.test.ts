/** What a durable write costs in fsyncs, and that no request waits for the rows or the follower that save them. */

import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { Executor } from '../../../../src/node/logged/leader/executor.ts';
import type { NodeId } from '../../../../src/ports/transport.ts';
import { GRAY_FAULTS, GrayCluster } from '../../../support/gray-cluster.ts';
import { nodesWithMutant } from '../../../support/mutant-nodes.ts';
import { type PumpedOptions, textOf } from '../../../support/pumped-cluster.ts';
import { elect, leaderOf, replicaOf } from '../../../support/pumped-logs.ts';
import { OPERATIONS } from '../../../support/scripts.ts';

const key = 'k';
const tickMs = 5;

/** Three nodes with one log. Writes and fsyncs take no time. */
class Fixture {
  readonly cluster: GrayCluster;
  readonly leader: NodeId;
  readonly followers: readonly NodeId[];
  #count = 0;

  constructor(options: PumpedOptions = {}) {
    const cluster = new GrayCluster({ updates: OPERATIONS, ...options }).settled(3000, 50);
    this.cluster = cluster;
    this.leader = leaderOf(cluster, key)!;
    this.followers = cluster.ids.filter((id) => id !== this.leader);
  }

  /** Sends a write, and returns the milliseconds until it is acknowledged. */
  write(origin: NodeId = this.leader): number {
    const call = this.cluster.write(origin, key, `${++this.#count}`);
    let ms = 0;
    for (this.cluster.pump(); !call.isDone; ms += tickMs) this.cluster.advance(tickMs);
    assert.equal(call.error, undefined);
    return ms;
  }

  get value(): string {
    return `${this.#count}`;
  }

  /** Runs `step` ten times in each tick. */
  load(ms: number, step: () => unknown = () => this.write()): void {
    for (let passed = 0; passed < ms; passed += tickMs) {
      this.cluster.advance(tickMs);
      for (let i = 0; i < 10; i++) step();
    }
  }

  /** Returns the fsyncs of the nodes for each write of `run`, ascending. */
  fsyncsPerWrite(run: () => void): number[] {
    const commits = (): number[] => this.cluster.ids.map((id) => this.cluster.machine(id).storage.commits);
    const [before, count] = [commits(), this.#count];
    run();
    return commits()
      .map((each, at) => (each - before[at]!) / (this.#count - count))
      .sort((a, b) => a - b);
  }

  /** Writes until a follower trails. Returns it, and the other one. */
  untilTrailing(): { trailing: NodeId; prompt: NodeId } {
    const { log, group } = replicaOf(this.cluster, this.leader, key);
    this.load(200);
    for (let i = 0; i < 20; i++) this.write();
    const isTrailing = (id: NodeId): boolean => log.followers.get(group.members.indexOf(id))!.isTrailing;
    const [trailing, prompt] = [
      this.followers.find(isTrailing),
      this.followers.find((id) => !isTrailing(id)),
    ];
    assert.ok(trailing !== undefined && prompt !== undefined, 'one follower trails');
    return { trailing, prompt };
  }
}

/** Runs a check on the product, which must pass, and on a mutant, which must fail. */
function itDetects(mutant: string, name: string, check: (options: PumpedOptions) => void): void {
  it(name, () => check({}));
  it(`${name}, but not with the mutant ${mutant}`, async () => {
    const options = await nodesWithMutant(mutant);
    assert.throws(() => check(options), assert.AssertionError);
  });
}

describe('applied rows', () => {
  itDetects(
    'confirmation-stores-rows',
    'share the fsync of the next entry, also between reads',
    (options) => {
      const fixture = new Fixture(options);
      const { cluster, leader } = fixture;
      const fsyncs = fixture.fsyncsPerWrite(() => {
        for (let i = 0; i < 100; i++) {
          fixture.write();
          assert.equal(cluster.mustRead(leader, key), fixture.value);
          cluster.advance(30);
        }
      });
      assert.ok(fsyncs.at(-1)! < 1.15, `${fsyncs} fsyncs for each write`);
    },
  );

  it('are stored and stable soon after the last write', () => {
    const fixture = new Fixture();
    const { cluster, leader } = fixture;
    fixture.untilTrailing();
    cluster.advance(90);
    const { common, entries } = replicaOf(cluster, leader, key).log;
    assert.equal(common, entries.last.index);
    for (const id of cluster.ids) assert.equal(textOf(cluster.stored(id, key)), fixture.value);
  });

  it('are applied again if all nodes lose them', () => {
    const fixture = new Fixture();
    const { cluster } = fixture;
    fixture.untilTrailing();
    cluster.advance(30);
    fixture.write();
    cluster.advance(5);
    for (const id of cluster.ids) assert.notEqual(textOf(cluster.stored(id, key)), fixture.value);
    for (const id of cluster.ids) cluster.kill(id);
    for (const id of cluster.ids) cluster.restart(id);
    cluster.advance(1000, 10);
    for (const id of cluster.ids) assert.equal(textOf(cluster.stored(id, key)), fixture.value);
  });
});

describe('under many writes', () => {
  it('only two nodes fsync each entry, wherever the clients are', () => {
    const fixture = new Fixture();
    fixture.untilTrailing();
    for (const origin of fixture.cluster.ids) {
      const fsyncs = fixture.fsyncsPerWrite(() => fixture.load(200, () => fixture.write(origin)));
      assert.ok(fsyncs[0]! < 0.2 && fsyncs[2]! < 1.05, `${fsyncs} fsyncs for each write at ${origin}`);
    }
  });

  it('no follower trails if a write needs no fsync', () => {
    const fixture = new Fixture({ durability: 'interval' });
    assert.ok(fixture.fsyncsPerWrite(() => fixture.load(100))[0]! >= 1);
  });

  it('the trailing follower answers reads from its own rows, at once and without an fsync', (t) => {
    const fixture = new Fixture();
    const { cluster } = fixture;
    const { trailing } = fixture.untilTrailing();
    const { storage } = cluster.machine(trailing);
    const { commits } = storage;
    const executed = t.mock.method(Executor.prototype, 'record');
    for (let i = 1; i <= 5; i++) {
      fixture.write();
      assert.equal(cluster.mustRead(trailing, key), fixture.value);
      assert.equal(executed.mock.callCount(), i, 'the leader executes only the writes');
    }
    assert.equal(storage.commits, commits);
  });

  it('a write that needs all replicas waits for no tick', () => {
    const fixture = new Fixture({ rules: [{ prefix: 'all:', policy: { r: 2, w: 3, strict: true } }] });
    const { trailing } = fixture.untilTrailing();
    fixture.cluster.mustWrite(fixture.leader, 'all:k', 'v');
    assert.notEqual(fixture.cluster.stored(trailing, 'all:k'), undefined);
  });

  for (const fault of GRAY_FAULTS) {
    const name = `one write waits a few ticks if the other follower has ${fault}`;
    itDetects('trailing-never-stores', name, (options) => {
      const fixture = new Fixture(options);
      const { prompt } = fixture.untilTrailing();
      fixture.cluster.advance(2 * tickMs);
      fixture.cluster.impair(prompt, fault);
      const first = fixture.write();
      assert.ok(first > 0 && first <= 4 * tickMs, `the first write takes ${first} ms`);
      fixture.load(300, () => assert.equal(fixture.write(), 0));
    });
  }

  it('one write waits a few ticks if the disk of the leader hangs', () => {
    const fixture = new Fixture();
    fixture.untilTrailing();
    fixture.cluster.impair(fixture.leader, 'a hung disk');
    assert.ok(fixture.write() <= 4 * tickMs);
    for (let i = 0; i < 20; i++) assert.equal(fixture.write(), 0);
  });

  itDetects('trailing-for-good', 'the trailing follower takes over once it is slightly faster', (options) => {
    const fixture = new Fixture(options);
    const { cluster, leader } = fixture;
    const { prompt } = fixture.untilTrailing();
    cluster.delay(leader, prompt, 0.5);
    const msOfWrite = (): number => {
      const call = cluster.write(leader, key, 'v');
      let ms = 0;
      for (cluster.pump(); !call.isDone; cluster.pump()) {
        cluster.advanceClocks(0.5);
        ms += 0.5;
      }
      return ms;
    };
    assert.equal(msOfWrite(), 1);
    fixture.load(120, msOfWrite);
    assert.equal(msOfWrite(), 0);
  });

  it('a draining leader hands over to the trailing follower if the other one is drained', () => {
    const fixture = new Fixture();
    const { cluster, leader } = fixture;
    const { trailing, prompt } = fixture.untilTrailing();
    cluster.node(prompt).drain();
    fixture.load(20);
    cluster.node(leader).drain();
    assert.equal(cluster.node(leader).groups.report.leadershipsToTransfer, 1, 'the shutdown waits');
    cluster.advance(50);
    assert.equal(leaderOf(cluster, key), trailing);
  });

  itDetects('trailing-never-leads', 'a leader still yields to a preferred member that trails', (options) => {
    const fixture = new Fixture(options);
    const { cluster, leader, followers } = fixture;
    elect(cluster, followers[0]!, key);
    Object.assign(cluster.node(followers[0]!).groups.environment, { leaderships: 2 });
    cluster.delay(followers[0]!, leader, 1);
    cluster.advance(1700, 10);
    fixture.load(600, () => fixture.write(followers[0]!));
    assert.equal(leaderOf(cluster, key), leader);
  });
});
