/**
 * Decides which transactions run the commands of an EXEC.
 *
 * By default there is one, and the EXEC is refused if one cannot run them all. They are divided only if the user has chosen the
 * mode `split`, or a weaker policy for all their keys. Each slot's commands then form a transaction, and a command whose keys
 * span slots runs on its own, after all earlier commands and before all later ones. This lets libraries work that wrap every
 * pipeline in MULTI/EXEC. An EXEC with WATCH is never divided.
 */

import type { ByteString } from '../../base/bytes.ts';
import { isLinearizablePolicy } from '../../policy/policy.ts';
import type { ErrorReply } from '../../resp/value.ts';
import { databaseOf, databasePrefix } from '../../ring/databases.ts';
import { slotOf, WIDE_SLOT } from '../../ring/slots.ts';
import { refuse } from '../arguments.ts';
import { crossSlotError } from '../error-replies.ts';
import {
  areInOneSlot,
  isIndivisible,
  maySpanSlots,
  mixedKeysErrorOf,
  mixesDatabases,
} from '../execution/transaction-scope.ts';
import { abortedBy } from '../session/admission.ts';
import type { QueuedCommand } from '../session/queued-commands.ts';
import type { Call, Command } from '../table/command.ts';
import { runsAlone } from './whole-database.ts';
import { accessesAllKeys } from './whole-database-steps.ts';

export const ERROR_WATCH_SLOTS: ErrorReply = crossSlotError('a transaction with WATCH');

/** The positions in the queue of the commands of one transaction. */
export type Part = readonly number[];

/** Transactions that run concurrently, or the position of a command that runs on its own. */
export type Step = readonly Part[] | number;

/** The keys that count as one slot's, `WIDE_SLOT`. */
type Span = 'none' | 'database-0' | 'all';

export class Division {
  readonly #call: Call;
  readonly #queued: readonly QueuedCommand[];
  readonly #watched: readonly ByteString[];
  /** The positions of the commands that access data. */
  readonly #positions: Part;
  /** The keys of WATCH and of those commands. The empty key of a database stands for keys that are not named. */
  readonly #keys: ByteString[];
  /** False if `#keys` has such an empty key. */
  readonly #areAllNamed: boolean = true;
  /** True if the commands must not be divided, whatever happens to their transaction. */
  readonly isIndivisible: boolean;
  #span: Span = 'none';

  constructor(call: Call, queued: readonly QueuedCommand[], watched: readonly ByteString[], positions: Part) {
    this.#call = call;
    this.#queued = queued;
    this.#watched = watched;
    this.#positions = positions;
    this.#keys = [...watched];
    for (const at of positions) {
      const { keys, database } = queued[at]!;
      for (const key of keys) this.#keys.push(key);
      if (keys.length > 0) continue;
      this.#keys.push(databasePrefix(database));
      this.#areAllNamed = false;
    }
    this.isIndivisible =
      isIndivisible(call, this.#keys) ||
      (positions.some((at) => accessesAllKeys(this.#commandAt(at))) && hasLinearizablePrefix(call));
  }

  /** True if a transaction of the current steps may access several slots. */
  get spansSlots(): boolean {
    return this.#span !== 'none';
  }

  /** Returns the keys of WATCH, and those that the commands of a transaction name. */
  keysOf(part: Part): readonly ByteString[] {
    if (part === this.#positions && this.#areAllNamed) return this.#keys;
    return [...this.#watched, ...part.flatMap((at) => this.#queued[at]!.keys)];
  }

  #commandAt(at: number): Command {
    return this.#call.context.table.all[this.#queued[at]!.index]!;
  }

  /** @throws CommandError if the commands must be one transaction, and cannot be */
  steps(): Step[] {
    if (this.isIndivisible) return this.#whole();
    const call = this.#call;
    const keys = this.#keys;
    const spread = keys.filter((key) => databaseOf(key) === 0);
    if (mixesDatabases(call, keys) && maySpanSlots(call, keys)) this.#span = 'all';
    else if (spread.length > 0 && maySpanSlots(call, spread)) this.#span = 'database-0';
    if (this.#watched.length === 0) return this.#bySlot(this.#positions);
    const slot = this.#slotOf(this.#watched);
    if (slot === undefined || this.#positions.some((at) => this.#slotAt(at) !== slot))
      refuse(ERROR_WATCH_SLOTS);
    return [[this.#positions]];
  }

  #whole(): Step[] {
    const call = this.#call;
    const positions = this.#positions;
    const isSole = positions.length === 1 && this.#watched.length === 0;
    if (isSole && runsAlone(call, this.#queued[positions[0]!]!)) return [...positions];
    // A script's leader checks the keys that it does not declare.
    const hasAllKeys = positions.some((at) => accessesAllKeys(this.#commandAt(at)));
    const mixed = mixedKeysErrorOf(call, hasAllKeys ? this.#keys : this.keysOf(positions));
    if (mixed !== undefined) refuse(abortedBy(mixed));
    this.#span = 'all';
    return [[positions]];
  }

  /** Returns the steps of the commands from a position on, after their transaction over several slots has failed. */
  stepsBySlot(from: number): Step[] {
    this.#span = 'none';
    return this.#bySlot(this.#positions.filter((at) => at >= from));
  }

  #bySlot(positions: Part): Step[] {
    const steps: Step[] = [];
    const parts: Map<number, number[]> = new Map();
    const endStep = (): void => {
      if (parts.size > 0) steps.push([...parts.values()]);
      parts.clear();
    };
    for (const at of positions) {
      const slot = this.#slotAt(at);
      if (slot === undefined) {
        endStep();
        steps.push(at);
      } else if (parts.has(slot)) parts.get(slot)!.push(at);
      else parts.set(slot, [at]);
    }
    endStep();
    return steps;
  }

  /** Returns the slot of the transaction that can run a command, if there is one. */
  #slotAt(at: number): number | undefined {
    const { keys, database } = this.#queued[at]!;
    if (keys.length > 0) return this.#slotOf(keys);
    // A script without declared keys may access any.
    return this.#commandAt(at).spec.family === 'scripting' && this.#isSpanned(database)
      ? WIDE_SLOT
      : undefined;
  }

  #slotOf(keys: readonly ByteString[]): number | undefined {
    if (this.#span === 'all') return WIDE_SLOT;
    if (mixesDatabases(this.#call, keys)) return undefined;
    if (this.#isSpanned(databaseOf(keys[0]!))) return WIDE_SLOT;
    return areInOneSlot(keys) ? slotOf(keys[0]!) : undefined;
  }

  #isSpanned(database: number): boolean {
    return this.#span === 'all' || (this.#span === 'database-0' && database === 0);
  }
}

/** Returns true if a command on all keys may access a linearizable one, although the default policy is weaker. */
function hasLinearizablePrefix({ node }: Call): boolean {
  const n = node.table.siteListLength;
  return node.mayCrossSlots && node.policies().some(({ policy }) => isLinearizablePolicy(policy, n));
}
