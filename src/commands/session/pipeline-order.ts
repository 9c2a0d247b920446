/**
 * Runs the pipelined commands of one connection concurrently, but in order wherever the order is promised.
 *
 * Commands wait in one FIFO queue. The head starts unless it must wait for an earlier command (`order-rules.ts`). A write that waits
 * only for its rank is *postponed*, so that unrelated commands can pass it.
 */

import { assert } from '../../base/assert.ts';
import {
  accessesData,
  type Footprint,
  GROUP_NONE,
  type Obstacle,
  obstacleOf,
  outranks,
  type SentStage,
} from './order-rules.ts';

/** The most commands of one connection that run concurrently. */
const activeMax = 128;

export class PipelineOrder {
  readonly #queue: (Footprint | undefined)[] = [];
  #queueAt = 0;
  #headObstacle: Obstacle | undefined;
  /** The commands that have left the queue and are not done, in pipeline order. */
  readonly #active: Footprint[] = [];
  /** The last command on data that has left the queue, until it is done. */
  #latest: Footprint | undefined;
  /** Active commands that have not started. */
  readonly #postponed = new Map<Footprint, Obstacle | undefined>();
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

  get running(): number {
    return this.#active.length;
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

  /** Undoes `sent` for a command that needs further requests after all. Returns false if a later command has already started. */
  retract(command: Footprint): boolean {
    if (command.stage === 'sent' && command === this.#latest) command.stage = 'started';
    return command.stage !== 'sent';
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
    if (command === this.#latest) this.#latest = undefined;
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

  // Large rows of leaderless keys. For logged keys, the node makes large replies wait (`src/node/logged/origin/flow-control.ts`).

  /** Returns true if a read should `defer` a large row, so that a pipeline does not hold many of them in memory. */
  shouldDefer(read: Footprint): boolean {
    // Reads of local rows end at once, so each is the first. They too must wait for the client to take its replies.
    const isBehindOthers = read !== this.#active[0] || (this.hasLargeRows && read !== this.#resumed);
    return read.stage === 'started' && read.group === GROUP_NONE && isBehindOthers;
  }

  /** Suspends a read until the client has taken the earlier replies. No queued command starts meanwhile. */
  defer(read: Footprint, resume: () => void): void {
    this.#deferred.set(read, resume);
    this.#advance();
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
      if (this.#unpublished.size > 0) this.#publish();
      if (this.#postponed.size > 0) this.#startPostponed();
      if (this.#deferred.size > 0) this.#resumeDeferred();
      while (this.#queueAt < this.#queue.length && this.#mayActivate(this.#queue[this.#queueAt]!))
        this.#activate(this.#dequeue());
    } while (--this.#advances > 0);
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
    if (accessesData(command)) this.#latest = command;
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

function holds(obstacle: Obstacle | undefined): boolean {
  return obstacle !== undefined && obstacle.earlier.stage === obstacle.stage;
}
