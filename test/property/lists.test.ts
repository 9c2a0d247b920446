/**
 * Lists that are written on several sides of a network partition. After merging in any order, all sides have the same
 * list, no pushed element is lost or duplicated, and the elements of one side stay adjacent and in order.
 */

import assert from 'node:assert/strict';
import { describe, test } from 'node:test';
import * as fc from 'fast-check';
import { rowKeyOf } from '../../src/rows/key.ts';
import { mergeRows } from '../../src/rows/merge.ts';
import type { Row } from '../../src/rows/row.ts';
import { FakeNode } from '../support/fake-node.ts';
import { type FakeClient, fakeServer } from '../support/fake-server.ts';

type Merge = (a: Row, b: Row) => Row;
const merge: Merge = (a, b) => mergeRows(rowKeyOf('l'), a, b);

/** One side of a network partition. */
class Side {
  readonly node = new FakeNode();
  readonly client: FakeClient = fakeServer(this.node).client;

  constructor(actor: number) {
    this.node.actor = actor;
  }

  ask(...args: string[]): string {
    return this.client.askArgs(args);
  }

  list(): string[] {
    return this.ask('lrange', 'l', '0', '-1')
      .split('|')
      .slice(2, -1)
      .filter((_, at) => at % 2 === 0);
  }

  receive(from: Side, mergeRow: Merge): void {
    const [own, other] = [this.node.rows.get('l'), from.node.rows.get('l')];
    if (other !== undefined) this.node.rows.set('l', own === undefined ? other : mergeRow(own, other));
  }
}

function mergeAll(sides: readonly Side[], mergeRow: Merge): string[] {
  for (let round = 0; round < 2; round++) {
    for (const from of sides) for (const to of sides) if (to !== from) to.receive(from, mergeRow);
  }
  for (const side of sides) assert.deepEqual(side.node.rows.get('l'), sides[0]!.node.rows.get('l'));
  return sides[0]!.list();
}

const anySide = fc.nat({ max: 2 });
const steps = fc.array(
  fc.record({
    kind: fc.constantFrom('rpush', 'rpush', 'lpush', 'insert', 'pop', 'set', 'remove', 'sync'),
    at: anySide,
    other: anySide,
    place: fc.nat({ max: 9 }),
    /** Each side's clock advances independently. */
    later: fc.nat({ max: 2 }),
  }),
  { maxLength: 40 },
);

/** An element is `id` or, once it was set, `id=…`. */
function idOf(element: string): string {
  return element.split('=')[0]!;
}

function checkHistory(
  history: typeof steps extends fc.Arbitrary<infer T> ? T : never,
  mergeRow: Merge,
): void {
  const sides = [new Side(5), new Side(3), new Side(9)];
  const pushed: string[] = [];
  const removed = new Set<string>();
  const changed = new Set<string>();
  for (const [step, { kind, at, other, place, later }] of history.entries()) {
    const own = sides[at]!;
    own.node.now += later;
    const before = own.list();
    const chosen = before[place % Math.max(1, before.length)];
    const id = `${kind[0]}${at}.${step}`;
    if (kind === 'sync') own.receive(sides[other]!, mergeRow);
    else if (kind === 'rpush' || kind === 'lpush') {
      pushed.push(id, `${id}b`);
      own.ask(kind, 'l', id, `${id}b`);
      assert.deepEqual(own.list(), kind === 'rpush' ? [...before, id, `${id}b`] : [`${id}b`, id, ...before]);
    } else if (chosen === undefined) continue;
    else if (kind === 'insert') {
      pushed.push(id);
      own.ask('linsert', 'l', other > 0 ? 'after' : 'before', chosen, id);
      const where = before.indexOf(chosen) + (other > 0 ? 1 : 0);
      assert.deepEqual(own.list(), before.toSpliced(where, 0, id));
    } else if (kind === 'set') {
      changed.add(idOf(chosen));
      own.ask('lset', 'l', String(before.indexOf(chosen)), `${idOf(chosen)}=${step}`);
    } else {
      const lost = kind === 'remove' ? chosen : other > 0 ? before.at(-1)! : before[0]!;
      removed.add(idOf(lost));
      own.ask(...(kind === 'remove' ? ['lrem', 'l', '0', lost] : [other > 0 ? 'rpop' : 'lpop', 'l']));
      assert.deepEqual(own.list(), before.toSpliced(before.indexOf(lost), 1));
    }
  }
  const ids = mergeAll(sides, mergeRow).map(idOf);
  assert.equal(new Set(ids).size, ids.length, 'no element is duplicated');
  for (const id of pushed) {
    if (!removed.has(id)) assert.ok(ids.includes(id), `${id} was pushed and not removed, but is missing`);
    else if (!changed.has(id)) assert.ok(!ids.includes(id), `${id} was removed, but is present`);
  }
  for (const at of [0, 1, 2]) {
    const ofSide = (kind: string): string[] =>
      pushed.filter((id) => id.startsWith(`${kind}${at}.`) && ids.includes(id) && !removed.has(id));
    assert.deepEqual(
      ids.filter((id) => ofSide('r').includes(id)),
      ofSide('r'),
    );
    assert.deepEqual(
      ids.filter((id) => ofSide('l').includes(id)),
      ofSide('l').reverse(),
    );
  }
}

describe('lists', () => {
  test('merge without losing an element, and keep the order of each side', async () => {
    await fc.assert(
      fc.property(steps, (history) => checkHistory(history, merge)),
      { numRuns: 120 },
    );
  });

  test('fail the model check with a merge that keeps only the later row', async () => {
    const wrong: Merge = (a, b) => (a[7]! >= b[7]! ? a : b);
    await assert.rejects(
      fc.assert(
        fc.property(steps, (history) => checkHistory(history, wrong)),
        { numRuns: 120 },
      ),
      /Property failed/,
    );
  });

  test('do not interleave the pushes or inserts of two sides, whatever their clocks', async () => {
    const kinds = ['rpush', 'lpush', 'after', 'before'] as const;
    const writes = fc.array(fc.record({ at: fc.nat({ max: 1 }), later: fc.nat({ max: 3 }) }), {
      minLength: 2,
      maxLength: 20,
    });
    await fc.assert(
      fc.property(fc.constantFrom(...kinds), writes, fc.boolean(), (kind, history, isFirst) => {
        const sides = [new Side(5), new Side(3)];
        sides[isFirst ? 0 : 1]!.ask('rpush', 'l', 'one', 'two');
        mergeAll(sides, merge);
        for (const [step, { at, later }] of history.entries()) {
          sides[at]!.node.now += later;
          if (kind === 'rpush' || kind === 'lpush') sides[at]!.ask(kind, 'l', `${at}.${step}`);
          else sides[at]!.ask('linsert', 'l', kind, kind === 'after' ? 'one' : 'two', `${at}.${step}`);
        }
        const writers = mergeAll(sides, merge).flatMap((id) => (id.includes('.') ? [id[0]] : []));
        const switches = writers.filter((side, at) => at > 0 && side !== writers[at - 1]).length;
        assert.ok(switches < 2, writers.join(''));
      }),
      { numRuns: 60 },
    );
  });
});
