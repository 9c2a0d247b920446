/** Hints whose target will no longer own their rows are readdressed to the new owners, and no row is lost meanwhile. */

import assert from 'node:assert/strict';
import { describe, test } from 'node:test';
import { loadMutant } from '../../../../../sim/mutants/load.ts';
import { CodedError } from '../../../../../src/base/errors.ts';
import { Prng } from '../../../../../src/base/prng.ts';
import { type Delivery, Handoff } from '../../../../../src/node/leaderless/handoff/handoff.ts';
import { HintForwarder } from '../../../../../src/node/leaderless/handoff/hint-forwarder.ts';
import { HINTS_FIRST, hintKey, hintRowKey } from '../../../../../src/node/leaderless/handoff/hint-keys.ts';
import { Budget } from '../../../../../src/node/runtime/throttle.ts';
import { LOG_SILENT } from '../../../../../src/ports/log.ts';
import { rowKeyOf, rowKeySlot } from '../../../../../src/rows/key.ts';
import { ROW_HEADER_BYTES, type Row, rowTime } from '../../../../../src/rows/row.ts';
import { ManualStorage } from '../../../../support/manual-storage.ts';
import { HintFixture, WALL_MS } from './hint-fixture.ts';

const T = WALL_MS;

/** The hints and the forwarder of node `me`, under a topology that the test changes. */
class ForwardingNode {
  readonly fixture: HintFixture;
  readonly forwarding: HintForwarder;
  /** The owners of every slot. */
  owners: readonly string[];
  /** Members that own every slot now, but not after the change. */
  leaving: readonly string[] = [];
  now = 1000;
  /** True once the forwarder has requested another event-loop iteration. */
  isWoken = false;

  constructor(
    fixture: HintFixture,
    owners: readonly string[],
    forwardingClass = HintForwarder,
    ownersOf: (slot: number) => readonly string[] = () => this.owners,
  ) {
    this.fixture = fixture;
    this.owners = owners;
    fixture.registry.targetRoleOf = (id, slot) => {
      if (ownersOf(slot).includes(id)) return 'stays';
      return this.leaving.includes(id) ? 'goes' : 'none';
    };
    this.forwarding = new forwardingClass({
      self: 'me',
      registry: fixture.registry,
      storage: fixture.storage,
      log: LOG_SILENT,
      owners: ownersOf,
      merge: (rowKey, row, waiter) => fixture.replica.merge(rowKey, row, waiter),
      wake: () => {
        this.isWoken = true;
      },
    });
  }

  move(...owners: readonly string[]): void {
    this.owners = owners;
    this.forwarding.topologyChanged();
  }

  /** Runs a few event-loop iterations. */
  tick(iterations = 6): void {
    for (let iteration = 0; iteration < iterations; iteration++) {
      this.now += 5;
      this.forwarding.pump(this.now, 64);
      this.fixture.replica.commit();
    }
  }

  /** Returns the row time of each key's hint for member `id`: 0 for a reference hint, undefined for none. */
  hintTimes(id: string, ...keys: readonly string[]): (number | undefined)[] {
    return keys.map((key) => {
      const row = this.fixture.registry.rowToForward(id, rowKeyOf(key));
      return row === undefined ? undefined : row === null ? 0 : rowTime(row);
    });
  }
}

describe('the hint forwarder, after a target has departed,', () => {
  test('readdresses its hinted rows to each new owner, and deletes its reference hints', () => {
    const node = new ForwardingNode(new HintFixture(), ['x', 'y', 'z']);
    for (let i = 0; i < 300; i++) node.fixture.accept('x', `plum-${i}`, node.fixture.row(`plum-${i}`, T + i));
    node.fixture.registry.refer('x', rowKeyOf('slip'), T);
    node.fixture.accept('z', 'plum-1', node.fixture.row('plum-1', T + 7));
    node.fixture.accept('z', 'plum-2', node.fixture.row('plum-2', T + 1));
    node.tick();
    assert.equal(node.fixture.registry.target('x')!.rows, 301, 'hints for a current owner are not forwarded');
    node.move('y', 'z');
    node.tick(20);
    assert.equal(node.fixture.registry.target('x')!.rows, 0);
    assert.equal(node.fixture.registry.target('y')!.rows, 300);
    assert.deepEqual(node.hintTimes('z', 'plum-1', 'plum-2', 'slip'), [T + 7, T + 2, undefined]);
    assert.equal(node.fixture.storage.entries.has(hintKey('x', rowKeyOf('plum-1'))), false);
    node.fixture.registry.release('x');
    assert.equal(node.fixture.registry.target('x'), undefined);
  });

  test('stores a row locally if this node owns it, and keeps reference hints for the other owners', () => {
    const node = new ForwardingNode(new HintFixture(), ['x', 'y', 'z']);
    node.fixture.accept('x', 'plum', node.fixture.row('plum', T + 5));
    node.move('me', 'y', 'z');
    node.tick();
    const held = node.fixture.storage.entries.get(rowKeyOf('plum'));
    assert.equal(rowTime(held!), T + 5);
    for (const id of ['y', 'z']) assert.deepEqual(node.hintTimes(id, 'plum'), [0]);
    assert.deepEqual(node.hintTimes('x', 'plum'), [undefined]);
  });

  test('does not busy-loop while storage rejects writes synchronously', () => {
    const node = new ForwardingNode(new HintFixture(), ['x']);
    const { storage, replica } = node.fixture;
    node.fixture.registry.refer('x', rowKeyOf('slip'), T);
    node.tick();
    storage.writeError = new CodedError('storage-full', 'fail', 'the disk is full');
    node.move('y');
    let iterations = 0;
    do {
      node.isWoken = false;
      node.forwarding.pump(node.now, 64);
      replica.commit();
    } while (node.isWoken && ++iterations < 100);
    assert.ok(iterations < 10, `${iterations} iterations without the clock advancing`);
    assert.deepEqual(node.hintTimes('x', 'slip'), [0]);
    storage.writeError = undefined;
    node.tick();
    assert.deepEqual(node.hintTimes('x', 'slip'), [undefined]);
  });

  test('keeps a hint until its slot has an owner', () => {
    const node = new ForwardingNode(new HintFixture(), ['x']);
    node.fixture.accept('x', 'plum', node.fixture.row('plum', T + 5));
    node.move();
    node.tick();
    assert.deepEqual(node.hintTimes('x', 'plum'), [T + 5]);
    node.move('y');
    node.tick();
    assert.deepEqual(node.hintTimes('y', 'plum'), [T + 5]);
  });
});

describe('the hint forwarder readdresses', () => {
  test('only the hints of slots that move', () => {
    const isOdd = (slot: number): boolean => slot % 2 === 1;
    let mayHaveMoved = false;
    const node = new ForwardingNode(new HintFixture(), [], HintForwarder, (slot) =>
      mayHaveMoved && isOdd(slot) ? ['y'] : ['x'],
    );
    const keys = Array.from({ length: 40 }, (_, i) => `plum-${i}`);
    for (const key of keys) node.fixture.accept('x', key, node.fixture.row(key, T + 5));
    mayHaveMoved = true;
    node.move();
    node.tick();
    for (const key of keys) {
      const id = isOdd(rowKeySlot(rowKeyOf(key))) ? 'y' : 'x';
      assert.deepEqual(node.hintTimes(id, key), [T + 5], key);
    }
    assert.equal(node.fixture.registry.totals().rows, 40);
  });

  test('hints from a coordinator that does not know of the move yet', () => {
    const node = new ForwardingNode(new HintFixture(), ['y']);
    node.tick();
    node.fixture.accept('x', 'plum', node.fixture.row('plum', T + 5));
    assert.equal(node.fixture.answers.at(-1), 'ok');
    node.tick();
    assert.deepEqual(node.hintTimes('y', 'plum'), [T + 5]);
  });

  test('hints that were stored before a restart', () => {
    const before = new ForwardingNode(new HintFixture(), ['x']);
    before.fixture.accept('x', 'plum', before.fixture.row('plum', T + 5));
    const fixture = before.fixture.restart();
    const node = new ForwardingNode(fixture, ['y']);
    fixture.registry.recount();
    node.tick();
    assert.deepEqual(node.hintTimes('y', 'plum'), [T + 5]);
    assert.deepEqual(node.hintTimes('x', 'plum'), [undefined]);
  });
});

describe('the hint forwarder keeps the original hint', () => {
  test("while the new target's hints are at their size limit", () => {
    const node = new ForwardingNode(new HintFixture(500), ['x', 'y']);
    for (let i = 0; i < 5; i++) node.fixture.accept('x', `plum-${i}`, node.fixture.row(`plum-${i}`, T + i));
    const { registry } = node.fixture;
    for (let i = 0; i < 5; i++) node.fixture.accept('y', `fig-${i}`, node.fixture.row(`fig-${i}`, T + i));
    const kept = registry.target('x')!.rows;
    assert.ok(kept > 2 && registry.target('y')!.rows > 2);
    node.move('y');
    node.tick(400);
    const sum = registry.target('x')!.rows + registry.target('y')!.rows;
    assert.ok(sum >= 2 * kept && registry.target('x')!.rows > 0, 'no hint is lost, and some did not fit');
    for (let i = 0; i < 5; i++) registry.delete('y', rowKeyOf(`fig-${i}`));
    node.tick(400);
    assert.equal(registry.target('x')!.rows, 0);
    assert.equal(registry.target('y')!.rows, kept);
  });

  test('until its copies are durable, and if it changed meanwhile', () => {
    const storage = new ManualStorage(true);
    const node = new ForwardingNode(new HintFixture(1_000_000, storage), ['x']);
    node.fixture.accept('x', 'plum', node.fixture.row('plum', T + 5));
    storage.automatic = false;
    node.move('y');
    node.tick(2);
    assert.equal(storage.pending.length, 1);
    assert.deepEqual(node.hintTimes('x', 'plum'), [T + 5]);
    node.fixture.accept('x', 'plum', node.fixture.row('plum', T + 9));
    storage.automatic = true;
    while (storage.pending.length > 0) storage.complete();
    assert.deepEqual(node.hintTimes('x', 'plum'), [T + 9], 'the newer row has not been readdressed yet');
    node.tick(1);
    node.now += 1000;
    node.tick();
    assert.deepEqual(node.hintTimes('x', 'plum'), [undefined]);
    assert.deepEqual(node.hintTimes('y', 'plum'), [T + 9]);
  });

  test('if storage rejects its copies', () => {
    const storage = new ManualStorage(true);
    const node = new ForwardingNode(new HintFixture(1_000_000, storage), ['x']);
    node.fixture.accept('x', 'plum', node.fixture.row('plum', T + 5));
    storage.writeError = new CodedError('storage-full', 'fail', 'full');
    node.move('y');
    node.tick();
    assert.deepEqual(node.hintTimes('x', 'plum'), [T + 5]);
    storage.writeError = undefined;
  });
});

describe('hinted handoff during a topology change', () => {
  test('neither sends a hint to a former owner, nor deletes one that was in flight when the owners changed', () => {
    const node = new ForwardingNode(new HintFixture(), ['x']);
    const { registry, storage, replica } = node.fixture;
    const sent: Delivery[] = [];
    const handoff = new Handoff({
      target: 'x',
      registry,
      storage,
      budget: new Budget({ perMs: 1000, burstMax: 100_000, shareMin: 1 }),
      log: LOG_SILENT,
      send: (_handoff, delivery) => sent.push(delivery) > 0,
      wake: () => {},
    });
    const runHandoff = (): void => {
      handoff.tick(node.now, true);
      for (let i = 0; i < 3; i++) handoff.pump(node.now, 64);
    };
    node.fixture.accept('x', 'plum', node.fixture.row('plum', T + 5));
    runHandoff();
    assert.equal(sent.length, 1);
    node.move('y');
    handoff.topologyChanged();
    handoff.stored(sent[0]!);
    replica.commit();
    assert.deepEqual(node.hintTimes('x', 'plum'), [T + 5], 'the former owner may depart with the row');
    runHandoff();
    assert.equal(sent.length, 1);
    node.tick();
    assert.deepEqual(node.hintTimes('y', 'plum'), [T + 5]);
  });
});

test('a leaving member receives a hinted row only after the future owners have hints for it', () => {
  const node = new ForwardingNode(new HintFixture(), ['x', 'z']);
  const { registry } = node.fixture;
  node.fixture.accept('x', 'plum', node.fixture.row('plum', T + 5));
  registry.refer('x', rowKeyOf('slip'), T);
  node.leaving = ['x'];
  node.move('y', 'z');
  assert.equal(registry.rowToSend('x', rowKeyOf('plum')), undefined);
  node.tick();
  for (const id of ['x', 'y', 'z']) assert.deepEqual(node.hintTimes(id, 'plum'), [T + 5], id);
  assert.equal(rowTime(registry.rowToSend('x', rowKeyOf('plum'))!), T + 5);
  assert.deepEqual(
    node.hintTimes('x', 'slip'),
    [0],
    'the reference hint stays: future owners copy its row from the replicas',
  );
  node.fixture.accept('x', 'fig', node.fixture.row('fig', T + 6));
  assert.equal(registry.rowToSend('x', rowKeyOf('plum')), undefined, 'the later hint has no copies yet');
  node.tick();
  assert.equal(rowTime(registry.rowToSend('x', rowKeyOf('fig'))!), T + 6);
  // The member has departed.
  node.leaving = [];
  node.move('y', 'z');
  node.tick();
  assert.equal(registry.target('x')!.rows, 0);
});

/** Returns the time of the newest durable version of a key, whether it is stored as a row or as a hint. */
function newestStoredTime(storage: ManualStorage, key: string): number {
  const rowKey = rowKeyOf(key);
  let best = 0;
  for (const [at, value] of storage.entries) {
    const isHint = at.startsWith(HINTS_FIRST) && hintRowKey(at) === rowKey;
    if ((isHint || at === rowKey) && value.length >= ROW_HEADER_BYTES) best = Math.max(best, rowTime(value));
  }
  return best;
}

/** Runs random owner changes, storage failures and crashes. Returns the first seed that loses a row, or -1. */
function seedOfLoss(seeds: number, forwardingClass = HintForwarder): number {
  const members = ['me', 'x', 'y', 'z'];
  for (let seed = 0; seed < seeds; seed++) {
    const prng = new Prng(seed);
    const acknowledged = new Map<string, number>();
    let storage = new ManualStorage(false);
    const open = (owners: readonly string[]): ForwardingNode => {
      const opened = new ForwardingNode(new HintFixture(600, storage), owners, forwardingClass);
      opened.fixture.registry.recount();
      return opened;
    };
    let node = open(['x', 'y']);
    for (let step = 0; step < 150; step++) {
      const key = `plum-${prng.below(6)}`;
      const roll = prng.below(20);
      if (roll < 6) {
        const row: Row = node.fixture.row(key, T + step * 10);
        const target = prng.pick(['x', 'y', 'z']);
        node.fixture.registry.accept(target, rowKeyOf(key), row, {
          stored: (error) => {
            if (error === undefined)
              acknowledged.set(key, Math.max(acknowledged.get(key) ?? 0, rowTime(row)));
          },
        });
      } else if (roll < 8) node.move(...members.filter(() => prng.chance(0.5)));
      else if (roll < 13) node.tick(1);
      else if (roll < 19) {
        node.fixture.replica.commit();
        if (storage.pending.length > 0) {
          storage.complete(prng.chance(0.1) ? new CodedError('storage-failed', 'fail', 'io') : undefined);
        }
      } else {
        storage = new ManualStorage(false, storage.entries);
        node = open(node.owners);
      }
      node.now += prng.below(300);
      for (const [name, time] of acknowledged) if (newestStoredTime(storage, name) < time) return seed;
    }
  }
  return -1;
}

test('forwarding loses no acknowledged row under owner changes, storage failures and crashes', async () => {
  assert.equal(seedOfLoss(100), -1);
  const file = 'src/node/leaderless/handoff/hint-forwarder.ts';
  const mutant = await loadMutant<
    typeof import('../../../../../src/node/leaderless/handoff/hint-forwarder.ts')
  >('hint-not-forwarded', file);
  assert.notEqual(seedOfLoss(100, mutant.HintForwarder), -1);
});
