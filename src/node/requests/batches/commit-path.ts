/**
 * How a round reads and writes the keys of its slot. There are two ways:
 *
 * - `quorum-path.ts`: each key is read from and written to a quorum of its own. Atomic while nodes agree who coordinates.
 * - `leader-path.ts`, for linearizable policies: this node holds the lead of the slot, and what the round writes is one redo
 *   record, decided by the owners as a whole (`src/node/strict/`).
 */

import { CodedError } from '../../../base/errors.ts';
import type { WriteProgress } from '../../api/api.ts';
import type { PartReader } from '../../shared/collections.ts';
import type { NodeContext } from '../../shared/context.ts';
import { KeyState, type Outcome } from './transaction-view.ts';

/** Each key has its `outcome`. `again`: nothing was written, and the round is to begin anew. */
export type WrittenDone = (again?: 'again') => void;

export function endAll(states: readonly KeyState[], outcome: Outcome, done: WrittenDone): void {
  for (const state of states) state.outcome = outcome;
  done();
}

export interface RoundPath {
  /** Monotonic time. */
  readonly deadline: number;
  begin(done: (error: CodedError | undefined) => void): void;
  /** Whether a key can be written without being read. */
  takesBlind(state: KeyState): boolean;
  /** Fills in what is held of a key. */
  read(state: KeyState, done: (error: CodedError | undefined) => void): void;
  /** The same, of a quorum in any case. */
  ask(state: KeyState, done: (error: CodedError | undefined) => void): void;
  /**
   * Makes sure that what was read is the newest, where the round writes nothing. `again`: it may not be.
   * @param finishes old records are to be replaced as well (`StrictSlots.finish`)
   */
  confirm(finishes: boolean, done: (failure: CodedError | 'again' | undefined) => void): void;
  write(states: readonly KeyState[], done: WrittenDone): void;
}

/** Finds out all that a large collection holds, before programs run on it. */
export function openParts(
  context: NodeContext,
  path: RoundPath,
  state: KeyState,
  done: (error: CodedError | undefined) => void,
): void {
  const { key, policy } = state;
  const read: PartReader['read'] = (rowKey, heard) => {
    const part = new KeyState(key, rowKey, policy);
    path.ask(part, (error) => heard(error, part.row));
  };
  const reader = { policy, deadline: path.deadline, read };
  context.collections.open(state, state.pending, reader, done);
}

/**
 * What became of a write of several rows: it has come as far as the last of them.
 * @param isOwn else they were only looked at, and others wrote them
 */
export function outcomeOfAll(ended: readonly Outcome[], isOwn = true): Outcome {
  if (ended.length === 1) return ended[0]!;
  const failures = ended.flatMap(({ error }) => error ?? []);
  const error = failures.find(({ outcome }) => outcome === 'unknown') ?? failures[0];
  const isPartial = isOwn && error !== undefined && failures.length < ended.length;
  if (isPartial) return { error: new CodedError(error.code, 'unknown', error.message), progress: undefined };
  const all = ended.flatMap(({ progress }) => progress ?? []);
  if (error !== undefined || all.length < 2) return { error, progress: all[0] };
  const progress: WriteProgress = {
    get acknowledgements() {
      return all.reduce((least, { acknowledgements }) => Math.min(least, acknowledgements), Infinity);
    },
    get settled() {
      return all.every(({ settled }) => settled);
    },
  };
  return { error, progress };
}
