/**
 * Runs the pipelined commands of one connection concurrently, but in order wherever the order is observable.
 *
 * A client that pipelines `SET a 1`, `GET a`, `GET b` must read its own write, but `GET b` need not wait for
 * the quorum of `SET a`. Commands wait in one FIFO queue, and the head starts as soon as no running command
 * conflicts with its keys. A barrier (HELLO, WAIT, FLUSHALL, …) waits for all running commands, and then runs
 * alone.
 *
 * On one key, reads run concurrently, and so do blind writes if the node preserves their order. All other
 * combinations run serially.
 *
 * Across keys, a write waits for the earlier writes of a lower rank, so that a queue or an index never names data that
 * cannot be read yet. It holds its keys meanwhile, and later commands on other keys pass it. Further such writes to its
 * key line up behind it, and are batched once they are ready.
 *
 * The size of a reply is unknown until its row is read. A read that finds a large row while other commands run
 * is deferred, and repeated alone once the client has read the earlier replies.
 */

import { assert } from '../../base/assert.ts';
import type { ByteString } from '../../base/bytes.ts';

/** How a command accesses its keys. A `write` is blind; an `update` is a read-modify-write. */
export type KeyMode = 'read' | 'write' | 'update';

/** 0 for data, 1 for an index, and 2 for a queue. */
export type WriteRank = 0 | 1 | 2;

export interface Footprint {
  /** The keys it touches; empty for a command that touches none. */
  readonly keys: readonly ByteString[];
  readonly mode: KeyMode;
  /** True if it waits for all earlier commands and blocks all later ones. */
  readonly barrier: boolean;
  /** True if it waits for all earlier writes, to any key. Once started, it blocks nothing. */
  readonly afterWrites: boolean;
  /** True if it may overlap with other blind writes to its keys, because the node preserves their order. */
  readonly overlaps: boolean;
  /** Ignored for a read. */
  readonly rank: WriteRank;
  /** Its position among the connection's commands. `PipelineOrder` sets it. */
  sequence: number;
  /** Runs the command. `leave` must be called once when it completes. */
  start(): void;
}

/** The most commands of one connection that run concurrently. */
const runningMax = 128;

/** Exceeds any number of concurrent writes, so that an update can be distinguished from them. */
const updateWeight = 1_000_000;
const weights: Readonly<Record<KeyMode, number>> = { read: 1, write: -1, update: -updateWeight };

/** A write that counts as running, but has not started. */
interface Postponed {
  readonly command: Footprint;
  /** The number of earlier writes of a lower rank that have not completed. */
  writes: number;
  /** The sum of the weights of the earlier updates that still hold its key. */
  holders: number;
}

export class PipelineOrder {
  /** For each key in use: the number of reads, the negated number of writes, or `-updateWeight`. */
  readonly #keys = new Map<ByteString, number>();
  readonly #queue: (Footprint | undefined)[] = [];
  #queueAt = 0;
  #running = 0;
  /**
   * The only running command, if there is just one. Its keys are locked lazily, when a second command
   * arrives.
   */
  #alone: Footprint | undefined;
  #barrier = false;
  /** The number of running commands that may write, by rank. */
  readonly #writing: [number, number, number] = [0, 0, 0];
  #sequence = 0;
  /** In pipeline order. */
  #postponed: Postponed[] = [];
  #draining = false;
  /** Running commands that wait to be repeated alone, in pipeline order. No command starts meanwhile. */
  readonly #deferred: { readonly position: number; readonly resume: () => void }[] = [];
  #isResuming = false;
  readonly #whenWritable: (callback: () => void) => void;
  #starting: Footprint | undefined;
  #started = 0;

  /** @param whenWritable runs its callback once the connection has room for a large reply */
  constructor(whenWritable: (callback: () => void) => void = (callback) => callback()) {
    this.#whenWritable = whenWritable;
  }

  /** Returns the position to pass to `defer` if the command is being started beside others, and otherwise 0. */
  positionOf(command: Footprint): number {
    return command === this.#starting && this.#running > 1 ? this.#started : 0;
  }

  /** Suspends a running command. `resume` is called when all others have completed or are deferred behind it. */
  defer(position: number, resume: () => void): void {
    const at = this.#deferred.findLastIndex((other) => other.position < position) + 1;
    this.#deferred.splice(at, 0, { position, resume });
    this.#resumeNext();
  }

  #resumeNext(): void {
    if (this.#isResuming || this.#running > this.#deferred.length) return;
    this.#isResuming = true;
    this.#whenWritable(() => {
      this.#isResuming = false;
      this.#starting = undefined;
      this.#deferred.shift()!.resume();
    });
  }

  /** The number of running and queued commands. */
  get pending(): number {
    return this.#running + this.#queue.length - this.#queueAt;
  }

  /** The number of commands that have not started. */
  get waiting(): number {
    return this.#queue.length - this.#queueAt + this.#postponed.length;
  }

  /** Starts a command, or queues it until it can start. */
  enter(command: Footprint): void {
    if (this.#queueAt < this.#queue.length || !this.#canStart(command)) {
      this.#queue.push(command);
      return;
    }
    this.#run(command);
  }

  /** Marks a started command as complete. */
  leave(command: Footprint): void {
    assert(this.#running > 0, 'only a running command leaves the pipeline');
    this.#running--;
    if (command.mode !== 'read') this.#writing[command.rank]--;
    if (command === this.#alone) this.#alone = undefined;
    else if (command.barrier) this.#barrier = false;
    else for (const key of command.keys) this.#release(key, command.mode);
    if (this.#postponed.length > 0 && command.mode !== 'read') this.#startPostponed(command);
    if (this.#deferred.length > 0) this.#resumeNext();
    else if (this.#queueAt < this.#queue.length) this.#drain();
  }

  #startPostponed({ sequence, rank, keys, mode }: Footprint): void {
    let isAnyReady = false;
    for (const each of this.#postponed) {
      if (each.command.sequence < sequence) continue;
      if (each.command.rank > rank) each.writes--;
      if (each.holders !== 0)
        for (const key of keys) if (key === each.command.keys[0]) each.holders -= weights[mode];
      isAnyReady ||= isReady(each);
    }
    if (!isAnyReady) return;
    const ready = this.#postponed.filter(isReady);
    this.#postponed = this.#postponed.filter((each) => !isReady(each));
    for (const { command } of ready) this.#start(command);
  }

  /** Returns the number of running writes that a command must follow. */
  #writesBelow({ mode, rank }: Footprint, writing: readonly number[] = this.#writing): number {
    return mode === 'read' || rank === 0 ? 0 : writing[0]! + (rank === 2 ? writing[1]! : 0);
  }

  /**
   * Dequeues commands while `joins` accepts them, and marks them as running without starting them. The caller
   * executes them with the current command, and calls `leave` for each.
   */
  takeNext(joins: (next: Footprint) => boolean): Footprint[] {
    const taken: Footprint[] = [];
    while (this.#queueAt < this.#queue.length && joins(this.#queue[this.#queueAt]!)) {
      const next = this.#dequeue();
      this.#begin(next);
      taken.push(next);
    }
    return taken;
  }

  /**
   * Like `takeNext`, for a transaction that begins with the running command `first`. It stops at a command that
   * waits for a running command outside the transaction, which it would otherwise overtake.
   */
  takeBatch(first: Footprint, joins: (next: Footprint) => boolean): Footprint[] {
    this.#lockAlone();
    const own = new Map<ByteString, number>();
    const ownWriting = [0, 0, 0];
    const count = ({ keys, mode, rank }: Footprint): void => {
      if (mode !== 'read') ownWriting[rank]!++;
      for (const key of keys) own.set(key, (own.get(key) ?? 0) + weights[mode]);
    };
    count(first);
    const taken: Footprint[] = [];
    let isOpen = true;
    if (this.#postponed.length > 0) {
      this.#postponed = this.#postponed.filter(({ command, writes, holders }) => {
        if (!isOpen || writes > 0 || holders !== own.get(command.keys[0]!)) return true;
        isOpen = joins(command);
        if (!isOpen) return true;
        count(command);
        taken.push(command);
        return false;
      });
    }
    const queued = this.takeNext((next) => {
      for (const key of next.keys) {
        const others = (this.#keys.get(key) ?? 0) - (own.get(key) ?? 0);
        if (others < 0 || (others > 0 && next.mode !== 'read')) return false;
      }
      if (!isOpen || this.#writesBelow(next) > this.#writesBelow(next, ownWriting) || !joins(next))
        return false;
      count(next);
      return true;
    });
    return taken.length === 0 ? queued : [...taken, ...queued];
  }

  #run(command: Footprint): void {
    const writes = this.#writesBelow(command);
    const holders = writes > 0 && this.#mayLineUp(command) ? this.#keys.get(command.keys[0]!)! : 0;
    this.#begin(command);
    if (writes === 0) this.#start(command);
    else this.#postponed.push({ command, writes, holders });
  }

  /** Returns true for an update of one key that only other updates hold. */
  #mayLineUp({ keys, mode }: Footprint): boolean {
    return mode === 'update' && keys.length === 1 && (this.#keys.get(keys[0]!) ?? 0) <= -updateWeight;
  }

  #start(command: Footprint): void {
    this.#started++;
    this.#starting = command;
    command.start();
    this.#starting = undefined;
  }

  #begin(command: Footprint): void {
    this.#running++;
    command.sequence = ++this.#sequence;
    if (command.mode !== 'read') this.#writing[command.rank]++;
    if (this.#running === 1) this.#alone = command;
    else {
      this.#lockAlone();
      this.#lock(command);
    }
  }

  #lockAlone(): void {
    if (this.#alone === undefined) return;
    this.#lock(this.#alone);
    this.#alone = undefined;
  }

  #lock(command: Footprint): void {
    if (command.barrier) this.#barrier = true;
    else for (const key of command.keys) this.#acquire(key, command.mode);
  }

  /** Starts queued commands. It does not recurse, however many complete synchronously. */
  #drain(): void {
    if (this.#draining) return;
    this.#draining = true;
    while (this.#queueAt < this.#queue.length && this.#canStart(this.#queue[this.#queueAt]!))
      this.#run(this.#dequeue());
    this.#draining = false;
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

  #canStart(command: Footprint): boolean {
    if (this.#running === 0) return true;
    if (this.#deferred.length > 0) return false;
    this.#lockAlone();
    if (this.#barrier || command.barrier || this.#running >= runningMax) return false;
    if (command.afterWrites && this.#writing.some((count) => count > 0)) return false;
    if (this.#writesBelow(command) > 0 && this.#mayLineUp(command)) return true;
    for (const key of command.keys) {
      const users = this.#keys.get(key);
      if (users === undefined) continue;
      if (users > 0) {
        if (command.mode !== 'read') return false;
      } else if (command.mode !== 'write' || users <= -updateWeight / 2 || !command.overlaps) {
        return false;
      }
    }
    return true;
  }

  #acquire(key: ByteString, mode: KeyMode): void {
    this.#keys.set(key, (this.#keys.get(key) ?? 0) + weights[mode]);
  }

  #release(key: ByteString, mode: KeyMode): void {
    const users = this.#keys.get(key)! - weights[mode];
    if (users === 0) this.#keys.delete(key);
    else this.#keys.set(key, users);
  }
}

function isReady({ writes, holders }: Postponed): boolean {
  return writes === 0 && holders === 0;
}
