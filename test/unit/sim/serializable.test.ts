/** The oracle of transactions across slots, on short written histories of two accounts. */

import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { Coverage } from '../../../sim/monitors/coverage.ts';
import type { RunRecord } from '../../../sim/oracles/oracle.ts';
import { checkSerializable } from '../../../sim/oracles/serializable.ts';
import { drawPlan, type PlanBias } from '../../../sim/plans/plan.ts';
import type { TransferRecord } from '../../../sim/workloads/transfers.ts';

/** A read that takes 1 ms. `sees` says for each account that it reads whether it finds the transfer. */
interface Read {
  readonly atMs: number;
  readonly sees: readonly boolean[];
  readonly isMulti?: boolean;
}

const entries = ['-0000', '+0000'];
const readOneWriteAll: PlanBias = { r: 1, w: 3, strict: false };

/** Returns true if the oracle accepts the reads beside one transfer, which lasts from 10 to 50 ms. */
function accepts(policy: PlanBias, reads: readonly Read[]): boolean {
  const plan = drawPlan(1, { nodes: [3], n: 3, faultFree: true, transfers: true, ...policy });
  const common = { node: 0, outcome: 'ok', error: undefined, isTorn: false } as const;
  const transfer: TransferRecord = {
    ...common,
    ...{ number: 0, kind: 'transfer', isMulti: true, isFinal: false, sentAt: 10_000, answeredAt: 50_000 },
    accesses: entries.map((entry, account) => ({ account, entry, length: 1, entries: undefined })),
  };
  const records = [...reads, { atMs: 900, sees: [true, true] }].map(
    ({ atMs, sees, isMulti = false }, at): TransferRecord => ({
      ...common,
      ...{ number: at + 1, isMulti, isFinal: at === reads.length },
      ...{ sentAt: 1000 * atMs, answeredAt: 1000 * (atMs + 1) },
      kind: sees.length === 1 ? 'lookup' : 'audit',
      accesses: sees.map((isSeen, account) => ({
        ...{ account, entry: undefined, length: Number(isSeen) },
        entries: isSeen ? [entries[account]!] : [],
      })),
    }),
  );
  const run = {
    plan,
    transfers: [transfer, ...records],
    history: [],
    fallbacks: [],
    coverage: new Coverage(),
  };
  return checkSerializable(run as unknown as RunRecord).length === 0;
}

describe('a read that misses an unacknowledged write', () => {
  const afterAnotherSawIt: Read[] = [
    { atMs: 20, sees: [true] },
    { atMs: 30, sees: [false] },
  ];
  const inOneOfTwoSlots: Read = { atMs: 20, sees: [true, false] };

  it('is accepted under a sloppy R=1', () => {
    assert.equal(accepts(readOneWriteAll, afterAnotherSawIt), true);
    assert.equal(accepts(readOneWriteAll, [inOneOfTwoSlots]), true);
  });

  it('is rejected in a transaction', () => {
    assert.equal(accepts(readOneWriteAll, [{ ...inOneOfTwoSlots, isMulti: true }]), false);
  });

  it('is rejected under a strict R=1, and under a sloppy R=2', () => {
    for (const policy of [
      { r: 1, w: 3, strict: true },
      { r: 2, w: 2, strict: false },
    ]) {
      assert.equal(accepts(policy, afterAnotherSawIt), false);
      assert.equal(accepts(policy, [inOneOfTwoSlots]), false);
    }
  });
});

describe('a read under a sloppy R=1 and W=N', () => {
  it('must see every acknowledged write', () => {
    assert.equal(accepts(readOneWriteAll, [{ atMs: 60, sees: [true] }]), true);
    assert.equal(accepts(readOneWriteAll, [{ atMs: 60, sees: [false] }]), false);
    assert.equal(accepts(readOneWriteAll, [{ atMs: 60, sees: [true, false] }]), false);
  });

  it('must not see a write that was sent later', () => {
    assert.equal(accepts(readOneWriteAll, [{ atMs: 0, sees: [true] }]), false);
  });
});
