/**
 * Decides whether a pipelined command must wait for an earlier one of its connection. `pipeline-order.ts` applies these rules.
 *
 * **Within a group**, the node executes a connection's requests in the order in which they were made. A command therefore
 * starts once the earlier ones have made their last request. Nearly all do that as they start, and so they share their commits.
 *
 * **Between groups**, a command waits until the earlier ones are done, because no node orders the requests of two logs. Commands
 * that would take turns in this way are combined into one transaction instead (`pipeline-transactions.ts`).
 *
 * **For leaderless keys**, and between groups for commands without `keepsOrder`, only two orders are kept. Commands on one key
 * run serially, except for reads, and for blind writes whose order the node preserves. And a write waits for the earlier writes
 * of a lower rank, so that a queue or an index never names data that cannot be read yet.
 */

import type { ByteString } from '../../base/bytes.ts';

/** How a command accesses its keys. A `write` is blind; an `update` is a read-modify-write. */
export type KeyMode = 'read' | 'write' | 'update';

/** 0 for data, 1 for an index, and 2 for a queue. */
export type WriteRank = 0 | 1 | 2;

/** No log orders any of the command's keys. */
export const GROUP_NONE = -1;
/** The command is one wide request. The node orders such requests only among themselves. */
export const GROUP_WIDE = -2;
/** The command makes separate requests to several groups. */
export const GROUP_SPLIT = -3;
/** Logs order some of the command's keys, but not the command as a whole. */
export const GROUP_MIXED = -4;

export type Stage =
  | 'waiting'
  /** It may make further requests. */
  | 'started'
  /** It waits for more input that may join it, or runs in a combined transaction. Later commands on logged keys wait for it. */
  | 'combined'
  /** It makes further requests only as an exception, as a divided write does. They keep only the order of each key. */
  | 'sent-tentatively'
  /** It has made its last request. */
  | 'sent'
  | 'done';

export type SentStage = 'sent' | 'sent-tentatively';

/** The earlier commands for which a command waits. */
export type Wait =
  /** Those that could take effect after it: in another group, on a leaderless key, or by a request that is still to come. */
  | 'conflicts'
  /**
   * Those that have yet to make their last request, which may depend on the connection's state. This is for the commands that change
   * that state, such as MULTI and SELECT, and for EXEC, which also waits for the commands of other groups.
   */
  | 'requests'
  /** The writes, and the reads that keep their order. A subscriber can then read what was written before a PUBLISH. */
  | 'writes'
  /** All of them, and the later ones wait for it: a barrier, such as HELLO, WAIT or a command that may block. */
  | 'all'
  /** None, since it has no effect yet: it is refused, queued for EXEC, or admitted in order to wait. */
  | 'nothing';

export interface Footprint {
  /** The keys it touches; empty for a command that touches none. */
  readonly keys: readonly ByteString[];
  /** The number of those keys, or of the keys of an EXEC's commands. */
  readonly keyCount: number;
  readonly mode: KeyMode;
  /** True if it is known to publish messages, which those of later commands must not overtake. */
  readonly publishes: boolean;
  /** True for a blind write that the node keeps behind earlier ones to its leaderless keys. */
  readonly overlaps: boolean;
  /** True if it takes effect in order with the commands of other groups. */
  readonly keepsOrder: boolean;
  /** Ignored for a read. */
  readonly rank: WriteRank;
  /** `PipelineOrder` sets it. */
  stage: Stage;
  /** The group of its keys, or one of the `GROUP_` constants. */
  readonly group: number;
  readonly waitsFor: Wait;
  /** Brings `keyCount`, `group` and `waitsFor` of a waiting command up to date. They depend on the topology and on the connection's state. */
  classify(): void;
  /** Runs the command. `leave` must be called once when it completes. */
  start(): void;
}

/**
 * The most keys that the running commands of a connection name together, unless one runs alone. More would queue more work than
 * their leader can finish before their deadlines.
 */
export const CONCURRENT_KEYS_MAX = 16_384;

/** The reason why a command has not started. It holds at least until `earlier` leaves `stage`. */
export interface Obstacle {
  readonly earlier: Footprint;
  readonly stage: Stage;
}

/** EXEC names no keys, but has a group. */
export function accessesData({ keys, mode, group, waitsFor }: Footprint): boolean {
  return group !== GROUP_NONE || mode !== 'read' || (keys.length > 0 && waitsFor !== 'writes');
}

function isExec({ group, waitsFor }: Footprint): boolean {
  return waitsFor === 'requests' && group !== GROUP_NONE;
}

function mayWrite(command: Footprint): boolean {
  return command.mode !== 'read' || isExec(command);
}

/** Classifies a waiting command, and finds the last of the first `count` commands that it must wait for. */
export function obstacleOf(
  command: Footprint,
  commands: readonly Footprint[],
  count: number,
): Obstacle | undefined {
  command.classify();
  if (command.waitsFor === 'nothing') return undefined;
  const manyKeys = count > 0 && command.keys.length > 16 ? new Set(command.keys) : undefined;
  for (let at = count - 1, { keyCount } = command; at >= 0; at--) {
    const earlier = commands[at]!;
    keyCount += earlier.keyCount;
    const isFull = keyCount > CONCURRENT_KEYS_MAX && command.keyCount > 0;
    if (isFull || mustWait(command, earlier, manyKeys)) return { earlier, stage: earlier.stage };
  }
  return undefined;
}

/** @param manyKeys the keys of `later`, if they are too many to search */
function mustWait(
  later: Footprint,
  earlier: Footprint,
  manyKeys: ReadonlySet<ByteString> | undefined,
): boolean {
  if (later.waitsFor === 'all') return true;
  // A subscriber may react to a message with a write, which an earlier read must not see.
  if (later.waitsFor === 'writes')
    return mayWrite(earlier) || (earlier.group !== GROUP_NONE && earlier.keepsOrder);
  if (!accessesData(earlier)) return false;
  if (!accessesData(later)) return later.waitsFor === 'requests' && earlier.stage !== 'sent';
  if (isExec(later) || isExec(earlier)) return later.group !== earlier.group || earlier.stage !== 'sent';
  const areLogged = later.group !== GROUP_NONE && earlier.group !== GROUP_NONE;
  const areInOneLog = later.group === earlier.group && later.group !== GROUP_SPLIT;
  if (areLogged && !areInOneLog && (later.keepsOrder || earlier.keepsOrder)) return true;
  if (areLogged && mayShareGroup(later.group, earlier.group)) {
    if (!isOrderedByNode(later.group, earlier.group)) return true;
    if (earlier.stage !== 'sent-tentatively') return earlier.stage !== 'sent';
  }
  if (later.mode === 'read' && earlier.mode === 'read') return false;
  if (outranks(later, earlier)) return true;
  for (const key of earlier.keys) {
    if (!(manyKeys?.has(key) ?? later.keys.includes(key))) continue;
    const areLeaderless = later.group === GROUP_NONE && earlier.group === GROUP_NONE;
    return !(areLeaderless && earlier.stage !== 'waiting' && earlier.overlaps && later.overlaps);
  }
  return false;
}

function mayShareGroup(a: number, b: number): boolean {
  return a === b || a < 0 || b < 0;
}

function isOrderedByNode(a: number, b: number): boolean {
  return a !== GROUP_MIXED && b !== GROUP_MIXED && (a === GROUP_WIDE) === (b === GROUP_WIDE);
}

export function outranks(later: Footprint, earlier: Footprint): boolean {
  return later.mode !== 'read' && earlier.mode !== 'read' && later.rank > earlier.rank;
}
