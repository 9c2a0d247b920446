/**
 * A gossip entry, which holds the cluster's view of one member, and the rule for merging two versions of it.
 *
 * An entry has an *incarnation* (raised only by the member itself, at each start and to refute a suspicion),
 * a *status*, and a heartbeat *counter*. A newer incarnation replaces the whole entry. Within an incarnation
 * the worse status wins, so only the member itself can refute it (SWIM: Das, Gupta and Motivala, 2002), and
 * the greater counter carries the newer reported state.
 *
 * Merging is a semilattice join: the result is independent of order and repetition, so old state never
 * returns.
 */

/** A member's gossiped status; greater is worse. */
export type GossipStatus = 0 | 1 | 2 | 3;

export const STATUS_ALIVE = 0;
/** Silent, and indirect probes have failed too. */
export const STATUS_SUSPECT = 1;
/** Suspected for long enough to be presumed dead. It may still return. */
export const STATUS_DOWN = 2;
/** Announced its own shutdown. */
export const STATUS_LEFT = 3;

export const STATUS_NAMES: readonly ['alive', 'suspect', 'down', 'left'] = [
  'alive',
  'suspect',
  'down',
  'left',
];

/** The state that a member reports about itself. It increments its counter on every change. */
export interface ReportedState {
  /** The latest topology epoch that it has stored durably. */
  readonly epoch: number;
  /** The latest epoch whose work it has durably completed (`src/topology/topology.ts`). */
  readonly settledEpoch: number;
  /** When it began to rebuild after losing data, in Unix milliseconds; 0 if it is not rebuilding. */
  readonly rebuildingSince: number;
  /**
   * Hint watermark, in Unix milliseconds: it holds no hint with a timestamp at or below this, and will accept
   * none.
   */
  readonly hintsClosedUpTo: number;
  /** True if it finds members down, and has room for its share of their replicas. */
  readonly hasRoom: boolean;
}

export class GossipEntry {
  /** 48 bits: the low 16 count refutations, and the rest count process starts. */
  incarnation = 0;
  status: GossipStatus = STATUS_ALIVE;
  /**
   * Heartbeat counter, incremented by the member each round. 32 bits; restarts at 0 with each incarnation.
   */
  counter = 0;
  epoch = 0;
  settledEpoch = 0;
  rebuildingSince = 0;
  hintsClosedUpTo = 0;
  hasRoom = false;
}

/** Bit flags for what a merge changed. */
export const CHANGED_NOTHING = 0;
/** The counter advanced, which is a sign of life. */
export const CHANGED_COUNTER = 1;
/** The status or incarnation changed. Such updates are gossiped first. */
export const CHANGED_STATUS = 2;

/**
 * Merges `from` into `into`. Commutative, associative and idempotent over entries of one member.
 * @returns what changed in `into`, as CHANGED bits.
 */
export function mergeEntry(into: GossipEntry, from: GossipEntry): number {
  if (from.incarnation !== into.incarnation) {
    if (from.incarnation < into.incarnation) return CHANGED_NOTHING;
    copyEntry(into, from);
    return CHANGED_STATUS | CHANGED_COUNTER;
  }
  let changed = CHANGED_NOTHING;
  if (from.status > into.status) {
    into.status = from.status;
    changed = CHANGED_STATUS;
  }
  if (from.counter > into.counter) {
    into.counter = from.counter;
    copyReportedState(into, from);
    return changed | CHANGED_COUNTER;
  }
  if (from.counter === into.counter) {
    // Equal counters should carry equal state. If they do not, taking the maximum still converges.
    into.epoch = Math.max(into.epoch, from.epoch);
    into.settledEpoch = Math.max(into.settledEpoch, from.settledEpoch);
    into.rebuildingSince = Math.max(into.rebuildingSince, from.rebuildingSince);
    into.hintsClosedUpTo = Math.max(into.hintsClosedUpTo, from.hintsClosedUpTo);
    into.hasRoom ||= from.hasRoom;
  }
  return changed;
}

export function copyEntry(into: GossipEntry, from: GossipEntry): void {
  into.incarnation = from.incarnation;
  into.status = from.status;
  into.counter = from.counter;
  copyReportedState(into, from);
}

export function copyReportedState(into: GossipEntry, from: ReportedState): void {
  into.epoch = from.epoch;
  into.settledEpoch = from.settledEpoch;
  into.rebuildingSince = from.rebuildingSince;
  into.hintsClosedUpTo = from.hintsClosedUpTo;
  into.hasRoom = from.hasRoom;
}

/** Number of refutations possible between two process starts. */
const refutationsPerStart = 0x1_0000;

/** Returns the incarnation for the next start, which exceeds all those of the previous start. */
export function bootNumberOfStart(last: number): number {
  return (Math.floor(last / refutationsPerStart) + 1) * refutationsPerStart;
}

/** The highest valid incarnation, enough for 2^31 starts. The decoder rejects greater ones. */
export const INCARNATION_MAX: number = 2 ** 47;
