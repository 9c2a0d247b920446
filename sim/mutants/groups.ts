/** Mutants of the code around the log: applying entries, incomplete replicas, reads, handover and flushes. */

import { type Mutant, mutant } from './mutant.ts';

const leader = 'src/node/logged/leader/leader.ts';
const replica = 'src/node/logged/replica/group-replica.ts';
const draft = 'src/node/logged/leader/draft.ts';
const control = 'src/node/logged/leader/control.ts';
const latestRows = 'src/node/logged/leader/latest-rows.ts';
const barriers = 'src/node/logged/origin/read-barriers.ts';

export const GROUP_MUTANTS: readonly Mutant[] = [
  mutant(
    'wait-withdrawn-at-origin',
    'an origin ends a withdrawn wait without asking the leader, which may have served it',
    'src/node/logged/origin/stream.ts',
    '      this.parked.withdraw(number);',
    `      this.#unpark(request);
      request.onResult({ number, status: 'read', value: null }, undefined);`,
  ),
  mutant(
    'wide-waits-at-origin',
    'a client that waits for keys of several groups is only notified, so the clients at the leader take every element',
    'src/commands/blocking/leader-wait.ts',
    "command.flags.has('readonly') && groupOfCall",
    'groupOfCall',
  ),
  mutant(
    'reply-before-commit',
    'a leader answers before the entry is committed',
    leader,
    'index > commit || ',
    '',
  ),
  {
    name: 'uncommitted-entry-applied',
    description: 'a replica applies an entry before it is committed',
    patches: [
      {
        file: 'src/node/logged/replica/log-writer.ts',
        original: 'return isSole ?',
        mutated: 'return true ?',
      },
      // The oracles must find the bug without this assertion.
      {
        file: replica,
        original: 'applied <= applyLimit',
        mutated: 'true',
      },
    ],
  },
  mutant(
    'overlay-ignored',
    'a leader executes on its stored rows, without those of uncommitted entries',
    latestRows,
    'draft.overlay.get(rowKey)',
    'undefined',
  ),
  mutant(
    'fragment-not-logged',
    'a large write lacks its first continued entry',
    draft,
    'fragment of fragments)',
    'fragment of fragments.slice(1))',
  ),
  {
    name: 'log-time-ignored',
    description: 'a new leader takes timestamps from its own clock alone',
    patches: [
      { file: draft, original: 'identity.hlc.observe(', mutated: 'now(' },
      {
        file: 'src/node/cluster/identity/timestamps.ts',
        original: 'export function observeTime(',
        mutated: 'export const observeTime = () => true;\nfunction unused(',
      },
    ],
  },
  mutant(
    'checkpoint-leaves-complete',
    'a replica counts as complete although it has skipped entries',
    replica,
    'clear();\n    this.markIncomplete();',
    'clear();',
  ),
  mutant(
    'incompleteness-not-stored',
    'a restart makes an incomplete replica complete',
    replica,
    '!header.isComplete',
    'false',
  ),
  mutant(
    'incomplete-replica-reads',
    'an incomplete replica reads its own rows',
    replica,
    '!this.isComplete || ',
    '',
  ),
  mutant(
    'incomplete-leader-executes',
    'an incomplete leader executes on its own rows',
    latestRows,
    '!draft.replica.isComplete',
    'false',
  ),
  mutant(
    'complete-without-comparison',
    'an incomplete replica becomes complete without fetching any rows',
    'src/node/logged/replica/completion.ts',
    ': group.partitions)',
    ': [])',
  ),
  mutant(
    'vote-after-data-loss',
    'a replica that lost its disk votes without asking the other members',
    replica,
    '    log.recover();',
    '',
  ),
  mutant(
    'result-not-confirmed',
    'a leader returns what it has read without confirming its ballot',
    leader,
    'isAppended ? 0 : log.confirm()',
    '0',
  ),
  mutant(
    'position-not-confirmed',
    'a leader takes its own read request for a confirmation of its ballot',
    leader,
    ' && from !== self',
    '',
  ),
  mutant(
    'one-follower-confirms',
    'the read request of one follower confirms a ballot in a group of five',
    leader,
    ' && quorum <= 2',
    '',
  ),
  mutant(
    'uncommitted-row-read',
    'a leader returns a row whose entry is not committed',
    leader,
    'draft.dependsOn,',
    '0,',
  ),
  {
    name: 'position-not-awaited',
    description: 'a follower reads its rows before it has applied the commit index',
    patches: [
      {
        file: 'src/node/logged/origin/local-reads.ts',
        original: 'replica.applied < index',
        mutated: 'false',
      },
      { file: barriers, original: 'this.replica.applied < this.#index', mutated: 'false' },
    ],
  },
  mutant(
    'barrier-not-awaited',
    'a read behind a barrier does not wait for the entries up to its commit index',
    barriers,
    'this.replica.applied < this.#index',
    'false',
  ),
  mutant(
    'moving-rows-not-copied',
    'a group does not deliver the new rows of a moving partition',
    draft,
    'this.#send(id, copies, true);',
    '',
  ),
  mutant(
    'served-before-acquired',
    'a group serves a partition that the previous one has not released',
    'src/node/logged/leader/state-updater.ts',
    'awaited = hasSwitched',
    'awaited = false',
  ),
  mutant(
    'released-before-delivery',
    'a group releases a partition whose rows it has not delivered',
    control,
    'yield* delivered(draft, draft.index, control.to);',
    '',
  ),
  mutant(
    'flush-bypasses-log',
    'a flush is not ordered in the logs',
    'src/node/logged/leader/ownership.ts',
    'for (const slot of slotsOfDatabases(lane, databases)) {',
    'for (const slot of [] as number[]) {',
  ),
  mutant(
    'flush-mark-not-delivered',
    'an owner gets its partitions back without the flush that their borrower has committed',
    'src/node/logged/leader/log-committer.ts',
    'draft.sendFlushes(owner);',
    ';',
  ),
  mutant(
    'flush-mark-not-handed-over',
    'a group acquires a partition without the flushes of its previous group',
    control,
    'return carriedFlushesOf(state);',
    'return null;',
  ),
  mutant(
    'flush-missing-from-snapshot',
    'a snapshot has the rows of an unapplied transaction, but not its flush',
    'src/node/services/snapshots/opening.ts',
    'tails.hasFlushBeyond(flushes)',
    'false',
  ),
  mutant(
    'listed-database-unlocked',
    'other requests change a database while a transaction lists it',
    'src/node/execution/batches/batch.ts',
    'if (this.lock?.databases.has(databaseOf(key)) === true) return true;',
    '',
  ),
];
