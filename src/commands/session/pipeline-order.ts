/**
 * Runs the pipelined commands of one connection concurrently, but in order wherever the order is promised.
 *
 * Commands wait in one FIFO queue. The head starts unless it must wait for an earlier command (`Wait`, `mustWait`).
 *
 * **Within a group**, the node executes a connection's requests in the order in which they were made. A command therefore
 * starts once the earlier ones have made their last request, which most do as they start, and all share their commits.
 *
 * A read of a row needs a second request if it finds a large value or collection. Behind a write, it is therefore sent as a
 * transaction, which never does. Otherwise later reads start beside it, but their replies wait. If the second request comes,
 * they have overtaken it, and run again. A write cannot run again, so it waits.
 *
 * **Between groups**, a command waits until the earlier ones are done, because no node orders the requests of two logs. Commands
 * that would take turns in this way are combined into one transaction instead (`pipeline-transactions.ts`).
 *
 * **For leaderless keys**, and between groups for commands without `keepsOrder`, only two orders are kept. Commands on one key
 * run serially, except for reads, and for blind writes whose order the node preserves. And a write waits for the earlier writes
 * of a lower rank, so that a queue or an index never names data that cannot be read yet. Unrelated commands pass it
 * meanwhile.
 */

import { assert } from '../../base/assert.ts';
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
  /** A read that has overtaken an earlier one, and must run again. */
  | 'stale'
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
  readonly mode: KeyMode;
  /** True if it is known to publish messages, which those of later commands must not overtake. */
  readonly publishes: boolean;
  /** True for a blind write that the node keeps behind earlier ones to its leaderless keys. */
  readonly overlaps: boolean;
  /** True for a read without side effects. */
  readonly isRepeatable: boolean;
  /** True if it takes effect in order with the commands of other groups. */
  readonly keepsOrder: boolean;
  /** Ignored for a read. */
  readonly rank: WriteRank;
  /** `PipelineOrder` sets it. */
  stage: Stage;
  /** The group of its keys, or one of the `GROUP_` constants. */
  readonly group: number;
  readonly waitsFor: Wait;
  /** Brings `group` and `waitsFor` of a waiting command up to date. They depend on the topology and on the connection's state. */
  classify(): void;
  /** Runs the command. `leave` must be called once when it completes. */
  start(): void;
}

/** The most commands of one connection that run concurrently. */
const activeMax = 128;

/** The reason why a command has not started. It holds at least until `earlier` leaves `stage`. */
interface Obstacle {
  readonly earlier: Footprint;
  readonly stage: Stage;
}

export class PipelineOrder {
  readonly #queue: (Footprint | undefined)[] = [];
  #queueAt = 0;
  #headObstacle: Obstacle | undefined;
  /** The commands that have left the queue and are not done, in pipeline order. */
  readonly #active: Footprint[] = [];
  /** Active commands that have not started. */
  readonly #postponed = new Map<Footprint, Obstacle | undefined>();
  /** Reads whose replies wait for earlier reads; see `confirm`. */
  readonly #unconfirmed = new Map<Footprint, () => void>();
  /** See `afterPublishers`. */
  readonly #unpublished = new Map<Footprint, () => void>();
  /** Reads that wait to fetch a large row; see `defer`. */
  readonly #deferred = new Map<Footprint, () => void>();
  #isResuming = false;
  #resumed: Footprint | undefined;
  /** True if a read has found a large row since the pipeline was last empty. */
  hasLargeRows = false;
  /** The calls of `#advance` that its loop has yet to serve. */
  #advances = 0;
  readonly #whenWritable: (callback: () => void) => void;

  /** @param whenWritable runs its callback once the connection has room for a large reply */
  constructor(whenWritable: (callback: () => void) => void = (callback) => callback()) {
    this.#whenWritable = whenWritable;
  }

  /** The number of commands that are not done. */
  get pending(): number {
    return this.#active.length + this.#queue.length - this.#queueAt;
  }

  /** The number of commands that have not started. */
  get waiting(): number {
    return this.#queue.length - this.#queueAt + this.#postponed.size;
  }

  /** Starts a command, or queues it until it can start. */
  enter(command: Footprint): void {
    if (this.#queueAt === this.#queue.length && this.#mayActivate(command)) this.#activate(command);
    else this.#queue.push(command);
  }

  /** Reports that a command has made its last request, so that later ones of its group may start. */
  sent(command: Footprint, stage: SentStage): void {
    if (command.stage !== 'started') return;
    command.stage = stage;
    this.#advance();
  }

  /** Marks a started command as complete. */
  leave(command: Footprint): void {
    const active = this.#active;
    const at = active.indexOf(command);
    assert(at >= 0, 'only a running command leaves the pipeline');
    if (at === 0) active.shift();
    else active.splice(at, 1);
    command.stage = 'done';
    if (command === this.#resumed) this.#resumed = undefined;
    if (this.pending === 0) this.hasLargeRows = false;
    else this.#advance();
  }

  /**
   * Calls `publish` once the messages of a running command cannot overtake those of an earlier one. An earlier PUBLISH may still be
   * waiting for its writes when this command's result arrives.
   */
  afterPublishers(command: Footprint, publish: () => void): void {
    if (this.#followsPublisher(command)) this.#unpublished.set(command, publish);
    else publish();
  }

  #followsPublisher(command: Footprint): boolean {
    const first = this.#active.findIndex(({ publishes }) => publishes);
    return first >= 0 && this.#active.includes(command, first + 1);
  }

  // Reads that need a second request.

  /** Returns true if a read is answered only after a commit. It should make do with one request, or later writes would wait as long. */
  isBehindWrite(read: Footprint): boolean {
    if (read.group === GROUP_NONE || this.hasLargeRows) return false;
    return this.#active.some((other) => other !== read && other.group === read.group && mayWrite(other));
  }

  /** Returns true if a read should `defer` a large row, so that a pipeline does not hold many of them in memory. */
  shouldDefer(read: Footprint): boolean {
    // Reads of different groups take turns, so each is the first. They too must wait for the client to take its replies.
    const isBehindOthers = read !== this.#active[0] || (this.hasLargeRows && read !== this.#resumed);
    return read.stage === 'started' && isBehindOthers && !this.isBehindWrite(read);
  }

  /** Suspends a read until the client has taken the earlier replies. No queued command starts meanwhile. */
  defer(read: Footprint, resume: () => void): void {
    this.#deferred.set(read, resume);
    this.#advance();
  }

  /**
   * Must precede each request that a read makes after it has started.
   * @param isIndependent its reply does not depend on its earlier requests
   */
  readsAgain(read: Footprint, isIndependent: boolean): void {
    if (isIndependent && read.stage === 'stale') read.stage = 'started';
    if (read.stage !== 'started' || read.group === GROUP_NONE) return;
    const active = this.#active;
    for (let at = active.length - 1; active[at] !== read; at--) {
      const later = active[at]!;
      if (later.group === read.group && later.stage !== 'waiting') later.stage = 'stale';
    }
  }

  /** Like `readsAgain`, for a second request that the node has made by itself, for a read that it does not name. */
  someReadsAgain(): void {
    const groups: Set<number> = new Set();
    for (const command of this.#active) {
      if (command.mode !== 'read' || command.group === GROUP_NONE || !isRunningAlone(command)) continue;
      if (groups.has(command.group)) command.stage = 'stale';
      else if (command.stage !== 'sent') groups.add(command.group);
    }
  }

  /** Returns true if a command's result is in order. Otherwise it must pass through `confirm`. */
  isConfirmed(command: Footprint): boolean {
    if (command.group === GROUP_NONE || command.mode !== 'read') return true;
    return command.stage !== 'stale' && !this.#mayOvertake(command);
  }

  /** Waits until the earlier reads have made their last requests. Then calls `repeat` if one came late, or else `accept`. */
  confirm(read: Footprint, accept: () => void, repeat: () => void): void {
    this.#unconfirmed.set(read, () => {
      if (read.stage !== 'stale') accept();
      else {
        this.readsAgain(read, true);
        repeat();
      }
    });
    this.#advance();
  }

  #mayOvertake(read: Footprint): boolean {
    for (const earlier of this.#active) {
      if (earlier === read) break;
      if (earlier.group === read.group && (earlier.stage === 'started' || earlier.stage === 'stale'))
        return true;
    }
    return false;
  }

  // Combined commands.

  /**
   * Dequeues commands while `joins` accepts them, and marks them as started without starting them. The caller
   * executes them with the current command, and calls `leave` for each.
   */
  takeNext(joins: (next: Footprint) => boolean): Footprint[] {
    const taken: Footprint[] = [];
    while (this.#queueAt < this.#queue.length && joins(this.#queue[this.#queueAt]!)) {
      const next = this.#dequeue();
      this.#headObstacle = undefined;
      next.stage = 'started';
      this.#active.push(next);
      taken.push(next);
    }
    return taken;
  }

  /**
   * Like `takeNext`, for a transaction on leaderless keys that begins with the running command `first`. It takes no command
   * that waits for one outside the transaction, and none while messages wait, which its own could overtake.
   */
  takeCombinable(first: Footprint, joins: (next: Footprint) => boolean): Footprint[] {
    if (this.#active.some(({ publishes }) => publishes)) return [];
    const at = this.#active.indexOf(first);
    const outside = this.#active.slice(0, at);
    const mayJoin = (next: Footprint): boolean =>
      obstacleOf(next, outside, outside.length) === undefined && next.group === GROUP_NONE && joins(next);
    const taken: Footprint[] = [];
    for (const next of this.#active.slice(at + 1)) {
      if (next.stage === 'waiting' && mayJoin(next)) {
        this.#postponed.delete(next);
        next.stage = 'started';
        taken.push(next);
      } else outside.push(next);
    }
    return taken.concat(this.takeNext(mayJoin));
  }

  /**
   * Returns the queued commands that `joins` accepts in a row. It returns none if another command than `first` is running on
   * keys or publishes, because a wide transaction could overtake that.
   */
  peekAfter(first: Footprint, joins: (next: Footprint) => boolean): Footprint[] {
    const found: Footprint[] = [];
    if (this.#active.some((other) => other !== first && (accessesData(other) || other.publishes)))
      return found;
    for (let at = this.#queueAt; at < this.#queue.length; at++) {
      const next = this.#queue[at]!;
      next.classify();
      if (!joins(next)) break;
      found.push(next);
    }
    return found;
  }

  /** Starts a command that has waited for more input. */
  resume(command: Footprint): void {
    start(command);
    this.#advance();
  }

  /** Starts commands again, each in its turn. They must have had no effect, and later commands may pass them. */
  restart(commands: Iterable<Footprint>): void {
    for (const command of commands) {
      assert(
        command.stage === 'combined' || command.publishes,
        'only combined commands and PUBLISH start again',
      );
      command.stage = 'waiting';
      this.#postponed.set(command, undefined);
    }
    this.#advance();
  }

  // Starting commands.

  /** Lets all commands proceed that can. It does not recurse, however many complete synchronously. */
  #advance(): void {
    if (this.#advances++ > 0) return;
    do {
      this.#advances = 1;
      if (this.#unconfirmed.size > 0) this.#confirmReads();
      if (this.#unpublished.size > 0) this.#publish();
      if (this.#postponed.size > 0) this.#startPostponed();
      if (this.#deferred.size > 0) this.#resumeDeferred();
      while (this.#queueAt < this.#queue.length && this.#mayActivate(this.#queue[this.#queueAt]!))
        this.#activate(this.#dequeue());
    } while (--this.#advances > 0);
  }

  #confirmReads(): void {
    for (const [read, proceed] of this.#unconfirmed) {
      if (this.#mayOvertake(read)) continue;
      this.#unconfirmed.delete(read);
      proceed();
    }
  }

  #publish(): void {
    for (const [command, publish] of this.#unpublished) {
      if (this.#followsPublisher(command)) continue;
      this.#unpublished.delete(command);
      publish();
    }
  }

  #startPostponed(): void {
    for (const [command, known] of this.#postponed) {
      if (holds(known)) continue;
      const obstacle = obstacleOf(command, this.#active, this.#active.indexOf(command));
      if (obstacle !== undefined) this.#postponed.set(command, obstacle);
      else {
        this.#postponed.delete(command);
        start(command);
      }
    }
  }

  #resumeDeferred(): void {
    const first = this.#active[0]!;
    const resume = this.#deferred.get(first);
    if (resume === undefined || this.#isResuming) return;
    this.#isResuming = true;
    this.#whenWritable(() => {
      this.#isResuming = false;
      this.#deferred.delete(first);
      this.#resumed = first;
      this.readsAgain(first, true);
      resume();
    });
  }

  /** Returns true if the next command can start, or can be postponed with `#headObstacle`. */
  #mayActivate(command: Footprint): boolean {
    const active = this.#active;
    if (holds(this.#headObstacle)) return false;
    if (active[0]?.waitsFor === 'all' || active.length >= activeMax || this.#deferred.size > 0) return false;
    this.#headObstacle = obstacleOf(command, active, active.length);
    if (this.#headObstacle === undefined) return true;
    if (command.waitsFor !== 'conflicts') return false;
    const { earlier } = this.#headObstacle;
    // No command on logged keys could pass it, and it may be combined with others while it is in the queue.
    if (command.group !== GROUP_NONE && command.keepsOrder) return false;
    return command.mode !== 'read' && (earlier.stage === 'waiting' || outranks(command, earlier));
  }

  #activate(command: Footprint): void {
    const obstacle = this.#headObstacle;
    this.#headObstacle = undefined;
    this.#active.push(command);
    if (obstacle === undefined) start(command);
    else this.#postponed.set(command, obstacle);
  }

  /** Removes the first queued command, and keeps no reference to it or its arguments. */
  #dequeue(): Footprint {
    const next = this.#queue[this.#queueAt]!;
    this.#queue[this.#queueAt++] = undefined;
    if (this.#queueAt > 64 && this.#queueAt * 2 > this.#queue.length) {
      this.#queue.splice(0, this.#queueAt);
      this.#queueAt = 0;
    }
    return next;
  }
}

function start(command: Footprint): void {
  command.stage = 'started';
  command.start();
}

function isRunningAlone({ stage }: Footprint): boolean {
  return stage !== 'waiting' && stage !== 'combined';
}

function holds(obstacle: Obstacle | undefined): boolean {
  return obstacle !== undefined && obstacle.earlier.stage === obstacle.stage;
}

/** EXEC names no keys, but has a group. */
function accessesData({ keys, mode, group, waitsFor }: Footprint): boolean {
  return group !== GROUP_NONE || mode !== 'read' || (keys.length > 0 && waitsFor !== 'writes');
}

function isExec({ group, waitsFor }: Footprint): boolean {
  return waitsFor === 'requests' && group !== GROUP_NONE;
}

function mayWrite(command: Footprint): boolean {
  return command.mode !== 'read' || isExec(command);
}

/** Classifies a waiting command, and finds the last of the first `count` commands that it must wait for. */
function obstacleOf(command: Footprint, commands: readonly Footprint[], count: number): Obstacle | undefined {
  command.classify();
  if (command.waitsFor === 'nothing') return undefined;
  const manyKeys = count > 0 && command.keys.length > 16 ? new Set(command.keys) : undefined;
  for (let at = count - 1; at >= 0; at--) {
    const earlier = commands[at]!;
    if (mustWait(command, earlier, manyKeys)) return { earlier, stage: earlier.stage };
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
    if (!isRunningAlone(earlier) || !isOrderedByNode(later.group, earlier.group)) return true;
    if (earlier.stage === 'sent') return false;
    if (earlier.stage !== 'sent-tentatively')
      return !(later.group === earlier.group && later.isRepeatable && earlier.isRepeatable);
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

function outranks(later: Footprint, earlier: Footprint): boolean {
  return later.mode !== 'read' && earlier.mode !== 'read' && later.rank > earlier.rank;
}
