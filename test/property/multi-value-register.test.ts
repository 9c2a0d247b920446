/**
 * Multi-value registers converge in any merge order, and keep a write until a write that has seen it replaces it. A
 * last-write-wins merge, which policies use, is shown to break the second property.
 */

import assert from 'node:assert/strict';
import { test } from 'node:test';
import fc from 'fast-check';
import { byteString, bytesOf } from '../../src/base/bytes.ts';
import {
  mergeRegisters,
  type VersionId,
  versionsOf,
  writeRegister,
} from '../../src/policy/multi-value-register.ts';

const nodes = ['a', 'b', 'c'];

/** A node writes its copy, or merges the copy of another node. */
type Event = { readonly at: number; readonly from: number | undefined };

const events: fc.Arbitrary<readonly Event[]> = fc.array(
  fc.record({
    at: fc.nat({ max: 2 }),
    from: fc.option(fc.nat({ max: 2 }), { nil: undefined }),
  }),
  { maxLength: 30 },
);

type Merge = (a: Uint8Array, b: Uint8Array) => Uint8Array;

interface History {
  readonly copies: readonly (Uint8Array | undefined)[];
  /** The numbers of the writes that no later write has seen. */
  readonly unseen: ReadonlySet<string>;
}

/** Applies the events. The clocks are skewed, so a later write may have an earlier time. */
function applyEvents(all: readonly Event[], merge: Merge): History {
  const copies: (Uint8Array | undefined)[] = [undefined, undefined, undefined];
  const clocks = [1000, 500, 0];
  const seen: Set<string>[] = [new Set(), new Set(), new Set()];
  const unseen = new Set<string>();
  for (const [number, { at, from }] of all.entries()) {
    if (from === undefined) {
      clocks[at]!++;
      const id: VersionId = { time: clocks[at]!, logical: 0, node: nodes[at]! };
      copies[at] = writeRegister(copies[at], bytesOf(String(number)), id);
      for (const known of seen[at]!) unseen.delete(known);
      unseen.add(String(number));
      seen[at]!.add(String(number));
    } else if (copies[from] !== undefined) {
      copies[at] = copies[at] === undefined ? copies[from] : merge(copies[at], copies[from]);
      clocks[at] = Math.max(clocks[at]!, clocks[from]!);
      for (const known of seen[from]!) seen[at]!.add(known);
    }
  }
  return { copies, unseen };
}

const numbersOf = (register: Uint8Array): string[] =>
  versionsOf(register).map((version) => byteString(version));

/** Checks that the copies, merged in any order, hold exactly the writes that no later write has seen. */
function checkLaws(merge: Merge): void {
  fc.assert(
    fc.property(events, fc.shuffledSubarray([0, 1, 2], { minLength: 3 }), (all, order) => {
      const { copies, unseen } = applyEvents(all, merge);
      const known = order.flatMap((at) => copies[at] ?? []);
      if (known.length === 0) return;
      const merged = known.reduce(merge);
      assert.deepEqual(numbersOf(merged).sort(), [...unseen].sort());
      assert.deepEqual(known.toReversed().reduce(merge), merged);
      for (const copy of known) assert.deepEqual(merge(merged, copy), merged);
    }),
  );
}

test('copies converge, and lose no write to a concurrent one', () => {
  checkLaws(mergeRegisters);
});

test('the laws detect a last-write-wins merge', () => {
  const latest = (register: Uint8Array): number => Number(numbersOf(register).at(-1));
  assert.throws(() => checkLaws((a, b) => (latest(a) >= latest(b) ? a : b)));
});
