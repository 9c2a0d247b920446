/**
 * Joined notes: all copies end up the same, in whatever order they are merged, and a change stands until one that has seen
 * it takes its place. That the later change wins, as for policies, is shown to break the second law.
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

/** A node changes its copy, or hears of that of another. */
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
  /** Versions that no later one has seen, by their number. */
  readonly unseen: ReadonlySet<string>;
}

/** Clocks differ: a later change may have the earlier time. */
function happen(all: readonly Event[], merge: Merge): History {
  const copies: (Uint8Array | undefined)[] = [undefined, undefined, undefined];
  const clocks = [1000, 500, 0];
  const seen: Set<string>[] = [new Set(), new Set(), new Set()];
  const unseen = new Set<string>();
  for (const [number, { at, from }] of all.entries()) {
    if (from === undefined) {
      clocks[at]!++;
      const stamp: VersionId = { time: clocks[at]!, logical: 0, node: nodes[at]! };
      copies[at] = writeRegister(copies[at], bytesOf(String(number)), stamp);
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

const numbersOf = (note: Uint8Array): string[] => versionsOf(note).map((version) => byteString(version));

/** Merged in any order, the copies have just the changes that none has seen since. */
function checkLaws(merge: Merge): void {
  fc.assert(
    fc.property(events, fc.shuffledSubarray([0, 1, 2], { minLength: 3 }), (all, order) => {
      const { copies, unseen } = happen(all, merge);
      const known = order.flatMap((at) => copies[at] ?? []);
      if (known.length === 0) return;
      const whole = known.reduce(merge);
      assert.deepEqual(numbersOf(whole).sort(), [...unseen].sort());
      assert.deepEqual(known.toReversed().reduce(merge), whole);
      for (const copy of known) assert.deepEqual(merge(whole, copy), whole);
    }),
  );
}

test('no change is lost to one that has not seen it, and all copies end the same', () => {
  checkLaws(mergeRegisters);
});

test('were the later change to win, it would be', () => {
  const latest = (note: Uint8Array): number => Number(numbersOf(note).at(-1));
  assert.throws(() => checkLaws((a, b) => (latest(a) >= latest(b) ? a : b)));
});
