/** Programs whose time is up before their round begins: each is answered once, whatever its client does then. */

import assert from 'node:assert/strict';
import { it } from 'node:test';
import type { CodedError } from '../../../src/base/errors.ts';
import type { NodeContext } from '../../../src/node/context/context.ts';
import type { QueuedTransaction } from '../../../src/node/requests/batches/update-batch.ts';
import { UpdateBatches } from '../../../src/node/requests/batches/update-batches.ts';
import { POLICY_PRESETS } from '../../../src/policy/policy.ts';

it('a client that reads as soon as its write failed hears of both once', () => {
  const context = {
    self: 'n1',
    now: () => 10,
    counters: {},
    replica: { preload() {} },
    inFlight: { closed: false },
    plans: { of: () => ({ primary: 'n2' }) },
  } as unknown as NodeContext;
  const policy = POLICY_PRESETS['PA/EL'];
  const rounds = new UpdateBatches(context, () => {});
  const heard: string[] = [];
  const program = (name: string, then: () => void): QueuedTransaction =>
    ({
      keys: [name],
      policyOf: () => policy,
      run: () => null,
      deadline: 10,
      done: (error: CodedError | undefined) => {
        heard.push(`${name} ${error?.code}`);
        then();
      },
    }) as unknown as QueuedTransaction;
  const read = program('read', () => {});
  for (const name of ['a', 'b']) {
    rounds.enqueue(
      7,
      program(name, () => rounds.enqueue(7, read)),
    );
  }
  rounds.endIteration();
  assert.deepEqual(
    heard.sort(),
    ['a', 'b', 'read', 'read'].map((name) => `${name} deadline-exceeded`),
  );
  assert.equal(rounds.waiting, 0);
});
