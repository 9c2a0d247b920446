/** Mutants of multi-key commands, transactions and the order of a connection's commands. */

import { type Mutant, mutant } from './mutant.ts';

const file = 'src/commands/multi-key.ts';

export const COMMAND_MUTANTS: readonly Mutant[] = [
  {
    name: 'mget-not-atomic',
    description:
      'MGET and the other reads of several keys of a slot read each key on its own, and can see half a transaction',
    patches: [
      {
        file: 'src/commands/execution/snapshot.ts',
        original: 'if (isLocalRead(call, keys)) byKey(call);',
        mutated: 'if (areInOneSlot(keys) || isLocalRead(call, keys)) byKey(call);',
      },
    ],
  },
  {
    name: 'with-policy-not-atomic',
    description: 'under DURE.WITH a command that changes several keys of a slot runs as one request per key',
    patches: [
      {
        file,
        original: 'if (call.keys.length < 2 || call.isInTransaction) byKey(call);',
        mutated:
          "if (call.keys.length < 2 || call.isInTransaction || (call.isOverridden && call.mode !== 'read')) byKey(call);",
      },
    ],
  },
  {
    name: 'load-step-repeated',
    description:
      'a retried load step adds its elements again, although the load mark shows that it was applied',
    patches: [
      {
        file: 'src/commands/load/transaction.ts',
        original: 'for (const { name } of elements) collection.reaffirm(name);',
        mutated: 'for (const { name, value } of elements) collection.set(name, value);',
      },
    ],
  },
  mutant(
    'groups-overtake',
    'a command starts while an earlier one of its connection runs in another group',
    'src/commands/session/order-rules.ts',
    '(later.keepsOrder || earlier.keepsOrder)',
    'false',
  ),
  mutant(
    'barrier-reads-overtake',
    'pipelined GETs of several groups each wait only for their own barrier',
    'src/commands/shortcuts.ts',
    'session.barrierQueue.hasOtherGroup(barrier)',
    'false',
  ),
  mutant(
    'snapshot-clock-moves',
    'a read of several keys behind a barrier reads the clock for each key',
    'src/node/execution/transactions/transaction-view.ts',
    'state.row, this.#policies.policyOf(key), this.wall)',
    'state.row, this.#policies.policyOf(key))',
  ),
  mutant(
    'transaction-divided',
    'a flush or a listing divides a transaction on linearizable keys',
    'src/commands/transactions/division.ts',
    'if (this.isIndivisible) return this.#whole();',
    '',
  ),
];
