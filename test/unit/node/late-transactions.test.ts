/** Programs whose time is up before their round begins: each is answered once, whatever its client does then. */

import assert from 'node:assert/strict';
import { it } from 'node:test';
import type { CodedError } from '../../../src/base/errors.ts';
import { POLICY_PRESETS } from '../../../src/coordinator/policy.ts';
import type { SlotConsensus } from '../../../src/node/consensus/slot-consensus.ts';
import { type QueuedTransaction, UpdateBatches } from '../../../src/node/requests/batches/update-batches.ts';
import type { NodeContext } from '../../../src/node/shared/context.ts';

it('a client that reads as soon as its write failed hears of both once', () => {
  const context = { now: () => 10, counters: {}, inFlight: { closed: false } } as unknown as NodeContext;
  const rounds = new UpdateBatches(context, {} as SlotConsensus, () => {});
  const heard: string[] = [];
  const program = (name: string, then: () => void, isReadOnly: boolean): QueuedTransaction => ({
    keys: [name],
    policyOf: () => POLICY_PRESETS['PC/EC'],
    run: () => null,
    deadline: 10,
    done: (error: CodedError | undefined) => {
      heard.push(`${name} ${error?.code}`);
      then();
    },
    isReadOnly,
  });
  const read = program('read', () => {}, true);
  for (const name of ['a', 'b']) {
    rounds.enqueue(
      7,
      true,
      program(name, () => rounds.enqueue(7, true, read), false),
    );
  }
  rounds.endIteration();
  assert.deepEqual(
    heard.sort(),
    ['a', 'b', 'read', 'read'].map((name) => `${name} deadline-exceeded`),
  );
  assert.equal(rounds.waiting, 0);
});
