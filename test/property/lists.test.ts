/**
 * Lists that are written on several sides of a partition: when the sides are merged, in any order, all have the same list, nothing
 * pushed is lost or doubled, and what one side pushed is in its order and together.
 */

import assert from 'node:assert/strict';
import { describe, test } from 'node:test';
import fc from 'fast-check';
import { rowKeyOf } from '../../src/rows/key.ts';
import { mergeRows } from '../../src/rows/merge.ts';
import type { Row } from '../../src/rows/row.ts';
import { FakeNode } from '../support/fake-node.ts';
import { type FakeClient, fakeServer } from '../support/fake-server.ts';

type Merge = (a: Row, b: Row) => Row;
const merge: Merge = (a, b) => mergeRows(rowKeyOf('l'), a, b);

/** A part of a cluster that is cut off from the others. */
class Part {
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

  take(from: Part, how: Merge): void {
    const [own, other] = [this.node.rows.get('l'), from.node.rows.get('l')];
    if (other !== undefined) this.node.rows.set('l', own === undefined ? other : how(own, other));
  }
}

function mergeAll(parts: readonly Part[], how: Merge): string[] {
  for (let round = 0; round < 2; round++) {
    for (const from of parts) for (const to of parts) if (to !== from) to.take(from, how);
  }
  for (const part of parts) assert.deepEqual(part.node.rows.get('l'), parts[0]!.node.rows.get('l'));
  return parts[0]!.list();
}

const part = fc.nat({ max: 2 });
const steps = fc.array(
  fc.record({
    kind: fc.constantFrom('rpush', 'rpush', 'lpush', 'insert', 'pop', 'set', 'remove', 'sync'),
    at: part,
    other: part,
    place: fc.nat({ max: 9 }),
    /** Clocks of the parts go as they like. */
    later: fc.nat({ max: 2 }),
  }),
  { maxLength: 40 },
);

/** An element is `id` or, once it was set, `id=…`. */
function idOf(element: string): string {
  return element.split('=')[0]!;
}

function play(history: typeof steps extends fc.Arbitrary<infer T> ? T : never, how: Merge): void {
  const parts = [new Part(5), new Part(3), new Part(9)];
  const pushed: string[] = [];
  const gone = new Set<string>();
  const changed = new Set<string>();
  for (const [turn, { kind, at, other, place, later }] of history.entries()) {
    const own = parts[at]!;
    own.node.now += later;
    const before = own.list();
    const chosen = before[place % Math.max(1, before.length)];
    const id = `${kind[0]}${at}.${turn}`;
    if (kind === 'sync') own.take(parts[other]!, how);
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
      own.ask('lset', 'l', String(before.indexOf(chosen)), `${idOf(chosen)}=${turn}`);
    } else {
      const lost = kind === 'remove' ? chosen : other > 0 ? before.at(-1)! : before[0]!;
      gone.add(idOf(lost));
      own.ask(...(kind === 'remove' ? ['lrem', 'l', '0', lost] : [other > 0 ? 'rpop' : 'lpop', 'l']));
      assert.deepEqual(own.list(), before.toSpliced(before.indexOf(lost), 1));
    }
  }
  const ids = mergeAll(parts, how).map(idOf);
  assert.equal(new Set(ids).size, ids.length, 'nothing is doubled');
  for (const id of pushed) {
    if (!gone.has(id)) assert.ok(ids.includes(id), `${id} was pushed and nobody took it`);
    else if (!changed.has(id)) assert.ok(!ids.includes(id), `${id} was taken`);
  }
  for (const at of [0, 1, 2]) {
    const ofPart = (kind: string): string[] =>
      pushed.filter((id) => id.startsWith(`${kind}${at}.`) && ids.includes(id) && !gone.has(id));
    assert.deepEqual(
      ids.filter((id) => ofPart('r').includes(id)),
      ofPart('r'),
    );
    assert.deepEqual(
      ids.filter((id) => ofPart('l').includes(id)),
      ofPart('l').reverse(),
    );
  }
}

describe('lists', () => {
  test('merge without a loss, and keep the order of each side', () => {
    fc.assert(
      fc.property(steps, (history) => play(history, merge)),
      { numRuns: 120 },
    );
  });

  test('that took the later row alone would be found out', () => {
    const wrong: Merge = (a, b) => (a[7]! >= b[7]! ? a : b);
    const { failed } = fc.check(
      fc.property(steps, (history) => play(history, wrong)),
      { numRuns: 120 },
    );
    assert.ok(failed);
  });

  test('keep together what one side pushed or inserted, whatever the clocks say', () => {
    const kinds = ['rpush', 'lpush', 'after', 'before'] as const;
    const turns = fc.array(fc.record({ at: fc.nat({ max: 1 }), later: fc.nat({ max: 3 }) }), {
      minLength: 2,
      maxLength: 20,
    });
    fc.assert(
      fc.property(fc.constantFrom(...kinds), turns, fc.boolean(), (kind, history, isFirst) => {
        const parts = [new Part(5), new Part(3)];
        parts[isFirst ? 0 : 1]!.ask('rpush', 'l', 'one', 'two');
        mergeAll(parts, merge);
        for (const [turn, { at, later }] of history.entries()) {
          parts[at]!.node.now += later;
          if (kind === 'rpush' || kind === 'lpush') parts[at]!.ask(kind, 'l', `${at}.${turn}`);
          else parts[at]!.ask('linsert', 'l', kind, kind === 'after' ? 'one' : 'two', `${at}.${turn}`);
        }
        const sides = mergeAll(parts, merge).flatMap((id) => (id.includes('.') ? [id[0]] : []));
        const turnsOver = sides.filter((side, at) => at > 0 && side !== sides[at - 1]).length;
        assert.ok(turnsOver < 2, sides.join(''));
      }),
      { numRuns: 60 },
    );
  });
});
