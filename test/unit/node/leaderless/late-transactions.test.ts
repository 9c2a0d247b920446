/** Transactions whose deadline passes before their batch starts get exactly one reply, whatever their callbacks do. */

import assert from 'node:assert/strict';
import { it } from 'node:test';
import type { Transaction } from '../../../../src/node/execution/transactions/transaction.ts';
import type { LeaderlessLane } from '../../../../src/node/leaderless/dependencies.ts';
import { QueuedUpdate } from '../../../../src/node/leaderless/updates/queued-update.ts';
import { UpdateBatches } from '../../../../src/node/leaderless/updates/update-batches.ts';

it('a timed-out transaction and a read that its callback enqueues each get exactly one reply', () => {
  const lane = {
    node: { self: 'n1', now: () => 10, counters: {}, inFlight: { closed: false } },
    plans: { of: () => ({ primary: 'n2' }) },
  } as unknown as LeaderlessLane;
  const batches = new UpdateBatches(lane, () => {});
  const replies: string[] = [];
  const enqueue = (name: string, then: () => void): void => {
    const update = new QueuedUpdate({} as Transaction, 10, undefined, (error) => {
      replies.push(`${name} ${error?.code}`);
      then();
    });
    batches.enqueue(7, update);
  };
  for (const name of ['a', 'b']) enqueue(name, () => enqueue('read', () => {}));
  batches.endIteration();
  assert.deepEqual(
    replies.sort(),
    ['a', 'b', 'read', 'read'].map((name) => `${name} deadline-exceeded`),
  );
  assert.equal(batches.waiting, 0);
});
