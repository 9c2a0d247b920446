/** Transactions whose deadline passes before their batch starts get exactly one reply, whatever their callbacks do. */

import assert from 'node:assert/strict';
import { it } from 'node:test';
import type { CodedError } from '../../../../src/base/errors.ts';
import type { LeaderlessLane } from '../../../../src/node/leaderless/lane.ts';
import type { QueuedTransaction } from '../../../../src/node/leaderless/updates/update-batch.ts';
import { UpdateBatches } from '../../../../src/node/leaderless/updates/update-batches.ts';
import { POLICY_PRESETS } from '../../../../src/policy/policy.ts';

it('a timed-out transaction and a read that its callback enqueues each get exactly one reply', () => {
  const context = {
    self: 'n1',
    now: () => 10,
    counters: {},
    inFlight: { closed: false },
    plans: { of: () => ({ primary: 'n2' }) },
  } as unknown as LeaderlessLane;
  const policy = POLICY_PRESETS['PA/EL'];
  const batches = new UpdateBatches(context, () => {});
  const replies: string[] = [];
  const transaction = (name: string, then: () => void): QueuedTransaction =>
    ({
      keys: [name],
      policyOf: () => policy,
      run: () => null,
      deadline: 10,
      done: (error: CodedError | undefined) => {
        replies.push(`${name} ${error?.code}`);
        then();
      },
    }) as unknown as QueuedTransaction;
  const read = transaction('read', () => {});
  for (const name of ['a', 'b']) {
    batches.enqueue(
      7,
      transaction(name, () => batches.enqueue(7, read)),
    );
  }
  batches.endIteration();
  assert.deepEqual(
    replies.sort(),
    ['a', 'b', 'read', 'read'].map((name) => `${name} deadline-exceeded`),
  );
  assert.equal(batches.waiting, 0);
});
