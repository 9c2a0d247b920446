/** Mutants that lose service under a slow member, give up exactness without evidence, or make requests expensive. */

import { type Mutant, mutant } from './mutant.ts';

const slowMembers = 'src/node/cluster/peers/slow-members.ts';

export const LIVENESS_MUTANTS: readonly Mutant[] = [
  mutant(
    'slow-leader-kept',
    'no member is ever found slow',
    slowMembers,
    'totalMs <= this.floorMs ||',
    'true ||',
  ),
  mutant(
    'awaited-sync-ignored',
    'a leader stays although loans and deliveries wait for its slow fsyncs',
    'src/engine/storage.ts',
    'this.#isSyncAwaited = true;',
    '',
  ),
  mutant(
    'slow-by-threshold',
    'a member is slow above a fixed delay, however slow the others are',
    slowMembers,
    'const slowFactor = 4;',
    'const slowFactor = 0.5;',
  ),
  mutant(
    'detour-never-taken',
    'frames never travel through another node',
    'src/node/cluster/peers/detours.ts',
    'this.#limits.hasDetours === false',
    'true',
  ),
  mutant(
    'election-causes-fallback',
    'a GET or SET falls back whenever its group has no leader',
    'src/node/requests/path-choice.ts',
    'if (reachesEnough) return',
    "if (reachesEnough && request !== 'plain') return",
  ),
  mutant(
    'timeout-causes-split',
    'a transaction across slots is split after any definite failure, such as a timeout',
    'src/commands/execution/transaction-scope.ts',
    "!(error instanceof MajorityDownError) || error.outcome === 'unknown'",
    "error.outcome === 'unknown'",
  ),
  mutant(
    'entries-retained-too-long',
    'a replica keeps entries for ten seconds after all members have applied them',
    'src/node/logged/replica/retention.ts',
    'const syncMs = 2500;',
    'const syncMs = 10_000;',
  ),
  mutant(
    'retention-at-fixed-rate',
    'a log drops a fixed number of entries in each tick, however many it gains',
    'src/node/logged/replica/retention.ts',
    'base.index + gainedMax + droppedEntriesMax',
    'base.index + droppedEntriesMax',
  ),
  mutant(
    'receipts-stored-repeatedly',
    'every checkpoint writes the replies of its receipts again',
    'src/node/logged/replica/stored-receipts.ts',
    'if (record?.results !== results)',
    'if (true)',
  ),
  mutant(
    'entries-stored-repeatedly',
    'every write batch stores each new entry twenty times',
    'src/node/logged/replica/log-writer.ts',
    'written.push(entry);',
    'written.push(...new Array(20).fill(entry));',
  ),
];
