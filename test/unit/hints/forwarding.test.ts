/** Hints for somebody who is not to own their rows: addressed anew, and never lost on the way. */

import assert from 'node:assert/strict';
import { describe, test } from 'node:test';
import { loadMutant } from '../../../sim/mutants/load.ts';
import { CodedError } from '../../../src/base/errors.ts';
import { Prng } from '../../../src/base/prng.ts';
import { type Delivery, Handoff } from '../../../src/node/handoff/handoff.ts';
import { HintForwarder } from '../../../src/node/handoff/hint-forwarder.ts';
import { HINTS_FIRST, hintKey, hintRowKey } from '../../../src/node/handoff/hint-keys.ts';
import { Budget } from '../../../src/node/scheduling/throttle.ts';
import { LOG_SILENT } from '../../../src/ports/log.ts';
import { rowKeyOf, rowKeySlot } from '../../../src/rows/key.ts';
import { ROW_HEADER_BYTES, type Row, rowTime } from '../../../src/rows/row.ts';
import { ManualStorage } from '../../support/manual-storage.ts';
import { HintFixture, WALL_MS } from './hint-fixture.ts';

const T = WALL_MS;

/** A house `me` whose neighbours move. */
class Street {
  readonly fixture: HintFixture;
  readonly forwarding: HintForwarder;
  /** Who owns everything. */
  owners: readonly string[];
  /** Who owns everything still, and will not when the change is over. */
  going: readonly string[] = [];
  now = 1000;
  /** Another turn was asked for. */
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
      return this.going.includes(id) ? 'goes' : 'none';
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

  /** A few turns. */
  tick(turns = 6): void {
    for (let turn = 0; turn < turns; turn++) {
      this.now += 5;
      this.forwarding.pump(this.now, 64);
      this.fixture.replica.commit();
    }
  }

  /** Rows kept for a member, by user key: the stamp time, 0 for a reference. */
  keptFor(id: string, ...keys: readonly string[]): (number | undefined)[] {
    return keys.map((key) => {
      const parcel = this.fixture.registry.rowToForward(id, rowKeyOf(key));
      return parcel === undefined ? undefined : parcel === null ? 0 : rowTime(parcel);
    });
  }
}

describe('a member that is gone', () => {
  test('has its hints addressed to each new owner, and its references torn up', () => {
    const street = new Street(new HintFixture(), ['x', 'y', 'z']);
    for (let i = 0; i < 300; i++)
      street.fixture.accept('x', `plum-${i}`, street.fixture.row(`plum-${i}`, T + i));
    street.fixture.registry.refer('x', rowKeyOf('slip'), T);
    street.fixture.accept('z', 'plum-1', street.fixture.row('plum-1', T + 7));
    street.fixture.accept('z', 'plum-2', street.fixture.row('plum-2', T + 1));
    street.tick();
    assert.equal(street.fixture.registry.target('x')!.rows, 301, 'whoever owns keeps theirs');
    street.move('y', 'z');
    street.tick(20);
    assert.equal(street.fixture.registry.target('x')!.rows, 0);
    assert.equal(street.fixture.registry.target('y')!.rows, 300);
    assert.deepEqual(street.keptFor('z', 'plum-1', 'plum-2', 'slip'), [T + 7, T + 2, undefined]);
    assert.equal(street.forwarding.forwarded, 300);
    assert.equal(street.fixture.storage.entries.has(hintKey('x', rowKeyOf('plum-1'))), false);
    street.fixture.registry.release('x');
    assert.equal(street.fixture.registry.target('x'), undefined);
  });

  test('leaves its rows to this node if that owns them; the others are sent word', () => {
    const street = new Street(new HintFixture(), ['x', 'y', 'z']);
    street.fixture.accept('x', 'plum', street.fixture.row('plum', T + 5));
    street.move('me', 'y', 'z');
    street.tick();
    const held = street.fixture.storage.entries.get(rowKeyOf('plum'));
    assert.equal(rowTime(held!), T + 5);
    for (const id of ['y', 'z']) assert.deepEqual(street.keptFor(id, 'plum'), [0]);
    assert.deepEqual(street.keptFor('x', 'plum'), [undefined]);
  });

  test('is no work without end while the disk refuses writes at once', () => {
    const street = new Street(new HintFixture(), ['x']);
    const { storage, replica } = street.fixture;
    street.fixture.registry.refer('x', rowKeyOf('slip'), T);
    street.tick();
    storage.writeError = new CodedError('storage-full', 'fail', 'the disk is full');
    street.move('y');
    let turns = 0;
    do {
      street.isWoken = false;
      street.forwarding.pump(street.now, 64);
      replica.commit();
    } while (street.isWoken && ++turns < 100);
    assert.ok(turns < 10, `${turns} turns without any time between them`);
    assert.deepEqual(street.keptFor('x', 'slip'), [0]);
    storage.writeError = undefined;
    street.tick();
    assert.deepEqual(street.keptFor('x', 'slip'), [undefined]);
  });

  test('with nobody in its place keeps its hints until there is somebody', () => {
    const street = new Street(new HintFixture(), ['x']);
    street.fixture.accept('x', 'plum', street.fixture.row('plum', T + 5));
    street.move();
    street.tick();
    assert.deepEqual(street.keptFor('x', 'plum'), [T + 5]);
    street.move('y');
    street.tick();
    assert.deepEqual(street.keptFor('y', 'plum'), [T + 5]);
  });
});

describe('only rows that move are addressed anew', () => {
  test('by their slot', () => {
    const isOdd = (slot: number): boolean => slot % 2 === 1;
    let hasMoved = false;
    const street = new Street(new HintFixture(), [], HintForwarder, (slot) =>
      hasMoved && isOdd(slot) ? ['y'] : ['x'],
    );
    const keys = Array.from({ length: 40 }, (_, i) => `plum-${i}`);
    for (const key of keys) street.fixture.accept('x', key, street.fixture.row(key, T + 5));
    hasMoved = true;
    street.move();
    street.tick();
    for (const key of keys) {
      const id = isOdd(rowKeySlot(rowKeyOf(key))) ? 'y' : 'x';
      assert.deepEqual(street.keptFor(id, key), [T + 5], key);
    }
    assert.equal(street.fixture.registry.totals().rows, 40);
  });

  test('also those that come from somebody who does not know of the move yet', () => {
    const street = new Street(new HintFixture(), ['y']);
    street.tick();
    street.fixture.accept('x', 'plum', street.fixture.row('plum', T + 5));
    assert.equal(street.fixture.answers.at(-1), 'ok');
    street.tick();
    assert.deepEqual(street.keptFor('y', 'plum'), [T + 5]);
  });

  test('and those that a former life kept', () => {
    const before = new Street(new HintFixture(), ['x']);
    before.fixture.accept('x', 'plum', before.fixture.row('plum', T + 5));
    const fixture = before.fixture.restart();
    const street = new Street(fixture, ['y']);
    fixture.registry.recount();
    street.tick();
    assert.deepEqual(street.keptFor('y', 'plum'), [T + 5]);
    assert.deepEqual(street.keptFor('x', 'plum'), [undefined]);
  });
});

describe('a label is torn off only when the others are safe', () => {
  test('not while a cupboard is full', () => {
    const street = new Street(new HintFixture(500), ['x', 'y']);
    for (let i = 0; i < 5; i++)
      street.fixture.accept('x', `plum-${i}`, street.fixture.row(`plum-${i}`, T + i));
    const { registry } = street.fixture;
    for (let i = 0; i < 5; i++) street.fixture.accept('y', `fig-${i}`, street.fixture.row(`fig-${i}`, T + i));
    const kept = registry.target('x')!.rows;
    assert.ok(kept > 2 && registry.target('y')!.rows > 2);
    street.move('y');
    street.tick(400);
    const sum = registry.target('x')!.rows + registry.target('y')!.rows;
    assert.ok(sum >= 2 * kept && registry.target('x')!.rows > 0, 'nothing was lost, and not all had room');
    for (let i = 0; i < 5; i++) registry.delete('y', rowKeyOf(`fig-${i}`));
    street.tick(400);
    assert.equal(registry.target('x')!.rows, 0);
    assert.equal(registry.target('y')!.rows, kept);
  });

  test('not before they are durable, and not if it changed meanwhile', () => {
    const storage = new ManualStorage(true);
    const street = new Street(new HintFixture(1_000_000, storage), ['x']);
    street.fixture.accept('x', 'plum', street.fixture.row('plum', T + 5));
    storage.automatic = false;
    street.move('y');
    street.tick(2);
    assert.equal(storage.pending.length, 1);
    assert.deepEqual(street.keptFor('x', 'plum'), [T + 5]);
    street.fixture.accept('x', 'plum', street.fixture.row('plum', T + 9));
    storage.automatic = true;
    while (storage.pending.length > 0) storage.complete();
    assert.deepEqual(street.keptFor('x', 'plum'), [T + 9], 'the later row was not addressed yet');
    street.tick(1);
    street.now += 1000;
    street.tick();
    assert.deepEqual(street.keptFor('x', 'plum'), [undefined]);
    assert.deepEqual(street.keptFor('y', 'plum'), [T + 9]);
  });

  test('not if storage refused them', () => {
    const storage = new ManualStorage(true);
    const street = new Street(new HintFixture(1_000_000, storage), ['x']);
    street.fixture.accept('x', 'plum', street.fixture.row('plum', T + 5));
    storage.writeError = new CodedError('storage-full', 'fail', 'full');
    street.move('y');
    street.tick();
    assert.deepEqual(street.keptFor('x', 'plum'), [T + 5]);
    storage.writeError = undefined;
  });
});

describe('handing over', () => {
  test('passes over what is astray, and what was on its way when the owners changed stays', () => {
    const street = new Street(new HintFixture(), ['x']);
    const { registry, storage, replica } = street.fixture;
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
    const hand = (): void => {
      handoff.tick(street.now, true);
      for (let i = 0; i < 3; i++) handoff.pump(street.now, 64);
    };
    street.fixture.accept('x', 'plum', street.fixture.row('plum', T + 5));
    hand();
    assert.equal(sent.length, 1);
    street.move('y');
    handoff.topologyChanged();
    handoff.stored(sent[0]!);
    replica.commit();
    assert.deepEqual(street.keptFor('x', 'plum'), [T + 5], 'the one who took it may go with it');
    hand();
    assert.equal(sent.length, 1);
    street.tick();
    assert.deepEqual(street.keptFor('y', 'plum'), [T + 5]);
  });
});

test('who goes gets their parcel too, after there are copies for those who come', () => {
  const street = new Street(new HintFixture(), ['x', 'z']);
  const { registry } = street.fixture;
  street.fixture.accept('x', 'plum', street.fixture.row('plum', T + 5));
  registry.refer('x', rowKeyOf('slip'), T);
  street.going = ['x'];
  street.move('y', 'z');
  assert.equal(registry.rowToSend('x', rowKeyOf('plum')), undefined);
  street.tick();
  for (const id of ['x', 'y', 'z']) assert.deepEqual(street.keptFor(id, 'plum'), [T + 5], id);
  assert.equal(rowTime(registry.rowToSend('x', rowKeyOf('plum'))!), T + 5);
  assert.deepEqual(street.keptFor('x', 'slip'), [0], 'they are sent word of others');
  street.fixture.accept('x', 'fig', street.fixture.row('fig', T + 6));
  assert.equal(registry.rowToSend('x', rowKeyOf('plum')), undefined, 'what came later has no copies yet');
  street.tick();
  assert.equal(rowTime(registry.rowToSend('x', rowKeyOf('fig'))!), T + 6);
  // It is gone.
  street.going = [];
  street.move('y', 'z');
  street.tick();
  assert.equal(registry.target('x')!.rows, 0);
});

/** What is kept anywhere of a row, durably: the greatest stamp time. */
function keptAnywhere(storage: ManualStorage, key: string): number {
  const rowKey = rowKeyOf(key);
  let best = 0;
  for (const [at, value] of storage.entries) {
    const isHint = at.startsWith(HINTS_FIRST) && hintRowKey(at) === rowKey;
    if ((isHint || at === rowKey) && value.length >= ROW_HEADER_BYTES) best = Math.max(best, rowTime(value));
  }
  return best;
}

/** Owners come and go, storage refuses, the node crashes: the seed of a run in which a row was lost, or -1. */
function seedOfLoss(seeds: number, forwardingClass = HintForwarder): number {
  const people = ['me', 'x', 'y', 'z'];
  for (let seed = 0; seed < seeds; seed++) {
    const prng = new Prng(seed);
    const acknowledged = new Map<string, number>();
    let storage = new ManualStorage(false);
    const open = (owners: readonly string[]): Street => {
      const made = new Street(new HintFixture(600, storage), owners, forwardingClass);
      made.fixture.registry.recount();
      return made;
    };
    let street = open(['x', 'y']);
    for (let step = 0; step < 150; step++) {
      const key = `plum-${prng.below(6)}`;
      const dice = prng.below(20);
      if (dice < 6) {
        const row: Row = street.fixture.row(key, T + step * 10);
        const target = prng.pick(['x', 'y', 'z']);
        street.fixture.registry.accept(target, rowKeyOf(key), row, {
          stored: (error) => {
            if (error === undefined)
              acknowledged.set(key, Math.max(acknowledged.get(key) ?? 0, rowTime(row)));
          },
        });
      } else if (dice < 8) street.move(...people.filter(() => prng.chance(0.5)));
      else if (dice < 13) street.tick(1);
      else if (dice < 19) {
        street.fixture.replica.commit();
        if (storage.pending.length > 0) {
          storage.complete(prng.chance(0.1) ? new CodedError('storage-failed', 'fail', 'io') : undefined);
        }
      } else {
        storage = new ManualStorage(false, storage.entries);
        street = open(street.owners);
      }
      street.now += prng.below(300);
      for (const [name, time] of acknowledged) if (keptAnywhere(storage, name) < time) return seed;
    }
  }
  return -1;
}

test('no acknowledged row is lost, whatever happens in between', async () => {
  assert.equal(seedOfLoss(100), -1);
  const file = 'src/node/handoff/hint-forwarder.ts';
  const broken = await loadMutant<typeof import('../../../src/node/handoff/hint-forwarder.ts')>(
    'hint-not-forwarded',
    file,
  );
  assert.notEqual(seedOfLoss(100, broken.HintForwarder), -1);
});
