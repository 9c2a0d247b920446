/**
 * Backpressure across connections: decides which connection may dispatch its next command, so that the node starts
 * only the work that it can finish in time (`concurrency-limit.ts`). Other commands stay in the socket, where they have
 * no deadline yet.
 *
 * Waiting connections are served by deficit round robin. As in FQ-CoDel (RFC 8290), one that has not used up its
 * quantum has a separate queue, so a quiet client does not wait behind a flood.
 */

import { Fifo } from '../base/fifo.ts';
import { ConcurrencyLimit } from './concurrency-limit.ts';

/** The commands that a connection may dispatch in each round while others wait. */
const quantum = 16;
/** Bounds the commands that complete at once, which are never in flight, so that peers are served between them. */
export const ITERATION_COMMANDS_MAX = 2048;

/**
 * The number of idle connections that may each start one command beyond the limit, without waiting. Otherwise one pipeline that is
 * stuck behind a slow command or a frozen peer would hold up all clients.
 */
export const RESERVE = 32;
/** A command in flight for longer than this, in milliseconds, no longer keeps other connections waiting. */
const countedMsMax = 1000;

/** The scheduler's state for one connection. */
export class Flow {
  /** Continues dispatching after `mayStart` has returned false. */
  readonly resume: () => void;
  isWaiting = false;
  /** Its commands that count against the limit. */
  inFlight = 0;
  /** True if the oldest of them was started from the reserve. */
  holdsReserve = false;
  /** What is left of its quantum in `round`. */
  credit = 0;
  round = -1;
  /** One command at a time is timed. It has finished once `timedLeft` more have. */
  timedLeft = 0;
  timedAt = 0;
  /** The commands that have finished since the last timed one. */
  untimed = 0;

  constructor(resume: () => void) {
    this.resume = resume;
  }
}

export class ClientScheduler {
  readonly limit: ConcurrencyLimit = new ConcurrencyLimit();
  inFlight = 0;
  /** The total time during which connections waited, in milliseconds. */
  saturatedMs = 0;
  readonly #now: () => number;
  readonly #wake: () => void;
  /** The waiting flows that have credit left, and the others. */
  readonly #quiet: Fifo<Flow> = new Fifo();
  readonly #busy: Fifo<Flow> = new Fifo();
  #waiting = 0;
  #reserveUsed = 0;
  /** True if the latest `mayStart` granted a command from the reserve. */
  #isFromReserve = false;
  /** The flow being resumed, and the credit at which its turn ends. */
  #serving: Flow | undefined = undefined;
  #turnEndCredit = 0;
  /** The busy flow whose turn it is. It keeps the turn until it has used its credit or has no more input. */
  #current: Flow | undefined = undefined;
  #round = 0;
  #turnsLeft = 0;
  /** Commands of the quiet queue minus those of the busy one. Alternating by it keeps either from starving. */
  #balance = 0;
  #iterationCommands = 0;
  /** When the last iteration ended, if flows were left waiting. */
  #saturatedAt: number | undefined = undefined;

  /**
   * @param now monotonic milliseconds
   * @param wake schedules a call of `endIteration`
   */
  constructor(now: () => number, wake: () => void) {
    this.#now = now;
    this.#wake = wake;
  }

  get #isBelowLimit(): boolean {
    return this.inFlight - this.#reserveUsed < this.limit.value;
  }

  get #hasRoom(): boolean {
    return this.#isBelowLimit && this.#iterationCommands < ITERATION_COMMANDS_MAX;
  }

  /** Returns true if the flow may dispatch a command now. Otherwise it is resumed when its turn comes. */
  mayStart(flow: Flow): boolean {
    const hasTurn = this.#waiting === 0 || (flow === this.#serving && flow.credit > this.#turnEndCredit);
    this.#isFromReserve = !(hasTurn && this.#hasRoom);
    if (!this.#isFromReserve || this.#mayUseReserve(flow)) return true;
    if (!flow.isWaiting) this.#enqueue(flow);
    return false;
  }

  #mayUseReserve(flow: Flow): boolean {
    const isIdle = flow.inFlight === 0 && !flow.isWaiting && flow !== this.#serving;
    return isIdle && this.#reserveUsed < RESERVE && this.#iterationCommands < ITERATION_COMMANDS_MAX;
  }

  #releaseReserve(flow: Flow): void {
    if (flow.holdsReserve) this.#reserveUsed--;
    flow.holdsReserve = false;
  }

  #enqueue(flow: Flow): void {
    flow.isWaiting = true;
    this.#waiting++;
    // A flow that still has input after its turn gets new credit only through the busy queue.
    if (flow !== this.#serving && flow.round !== this.#round) this.#refill(flow);
    if (flow.credit <= 0) this.#busy.push(flow);
    else if (flow !== this.#current) this.#quiet.push(flow);
    if (this.#isBelowLimit) this.#wake();
  }

  #refill(flow: Flow): void {
    flow.round = this.#round;
    flow.credit = quantum;
  }

  /** Records a dispatched command. @param isInFlight false if it completed at once */
  started(flow: Flow, isInFlight: boolean): void {
    this.#iterationCommands++;
    if (flow === this.#serving) flow.credit--;
    if (!isInFlight) return;
    if (this.#isFromReserve) {
      flow.holdsReserve = true;
      this.#reserveUsed++;
    }
    this.inFlight++;
    flow.inFlight++;
    if (flow.timedLeft > 0) return;
    flow.timedLeft = flow.inFlight;
    flow.timedAt = this.#now();
  }

  /** Reports how many of the flow's commands are still unanswered. */
  update(flow: Flow, unanswered: number): void {
    const finished = flow.inFlight - unanswered;
    if (finished <= 0) return;
    this.#releaseReserve(flow);
    flow.untimed += finished;
    if (flow.timedLeft > 0 && flow.timedLeft <= finished) {
      this.limit.record(this.#now() - flow.timedAt, flow.untimed, this.inFlight);
      flow.untimed = 0;
    }
    flow.timedLeft = Math.max(0, flow.timedLeft - finished);
    flow.inFlight = unanswered;
    this.inFlight -= finished;
  }

  /** Stops counting the flow's commands in flight, because they wait for something other than the node's capacity. */
  release(flow: Flow): void {
    if (flow.inFlight > 0 && this.#waiting > 0) this.#wake();
    this.#releaseReserve(flow);
    this.inFlight -= flow.inFlight;
    flow.inFlight = flow.timedLeft = flow.untimed = 0;
  }

  /** Releases the flow's commands if they are very slow, as when a peer is frozen. Called about once a second. */
  sweep(flow: Flow, now: number): void {
    const ageMs = now - flow.timedAt;
    if (flow.inFlight === 0 || ageMs < countedMsMax) return;
    this.limit.record(ageMs, flow.inFlight, this.inFlight);
    this.release(flow);
  }

  /** Resumes waiting flows while there is room. */
  endIteration(): void {
    this.#iterationCommands = 0;
    if (this.#waiting === 0) return;
    const now = this.#now();
    this.saturatedMs += now - (this.#saturatedAt ?? now);
    while (this.#waiting > 0 && this.#hasRoom) this.#serveNext();
    this.#saturatedAt = this.#waiting > 0 ? now : undefined;
    if (this.#waiting > 0 && this.#isBelowLimit) this.#wake();
  }

  #serveNext(): void {
    const isQuiet = this.#quiet.length === this.#waiting || (this.#quiet.length > 0 && this.#balance <= 0);
    if (!isQuiet) this.#current ??= this.#nextBusy();
    const flow = isQuiet ? this.#quiet.shift()! : this.#current!;
    const before = this.#iterationCommands;
    flow.isWaiting = false;
    this.#waiting--;
    this.#serving = flow;
    // Floods that begin together are all quiet at first, so a quiet turn is one command.
    this.#turnEndCredit = isQuiet ? flow.credit - 1 : 0;
    flow.resume();
    this.#serving = undefined;
    if (!isQuiet && (flow.credit <= 0 || !flow.isWaiting)) this.#current = undefined;
    const count = this.#iterationCommands - before;
    this.#balance = Math.max(-quantum, Math.min(quantum, this.#balance + (isQuiet ? count : -count)));
  }

  #nextBusy(): Flow {
    if (this.#turnsLeft === 0) {
      this.#round++;
      this.#turnsLeft = this.#busy.length;
    }
    this.#turnsLeft--;
    const flow = this.#busy.shift()!;
    this.#refill(flow);
    return flow;
  }
}
