/**
 * Read-modify-write, a slot at a time.
 *
 * Programs (an INCR, a transaction) that work on keys of one slot queue at its coordinator, the first live replica in ring
 * order. A *round* takes all that wait: the programs run one after the other on what is held of their keys, and what they made of
 * them is written once, if that was the newest. Fifty clients that increment one key cost one round trip, not a hundred. What a
 * program writes goes out in one frame and is stored in one batch: each replica that takes part holds all of it or nothing.
 *
 * What it is worth: on keys of linearizable policies programs are atomic whatever happens (`leader-path.ts`). On others they
 * are while all nodes agree who the coordinator is: during a partition, or while a coordinator is being replaced, two nodes may do it at
 * once, and the later stamp wins: an increment can then be lost (docs/concepts/guarantees.md).
 */

import type { ByteString } from '../../../base/bytes.ts';
import { CodedError } from '../../../base/errors.ts';
import { youngCopy } from '../../../base/young-map.ts';
import type { Policy } from '../../../coordinator/policy.ts';
import { type FlushMark, NO_FLUSHES } from '../../../replica/flush-marks.ts';
import { SLOT_COUNT } from '../../../ring/slots.ts';
import { type RowKey, rowKeyOf } from '../../../rows/key.ts';
import { KeyUnknown, type UpdateDone, type UpdateReply, type WriteProgress } from '../../api/api.ts';
import type { StrictSlots } from '../../consensus/slot-consensus.ts';
import type { NodeContext } from '../../shared/context.ts';
import { deadlineError } from '../../shared/context.ts';
import { ServedByOther } from '../../shared/served-by-other.ts';
import { openParts, outcomeOfAll, type RoundPath } from './commit-path.ts';
import { DeferredDeletes } from './deferred-deletes.ts';
import { LedPath } from './leader-path.ts';
import { QuorumPath } from './quorum-path.ts';
import { KeyState, type Outcome, ProgramView } from './transaction-view.ts';
import { needsAllOwners, needsDeferral, needsTombstone, OwnersFlight } from './unseen-rows.ts';

/** A program that waits for its round. */
export interface QueuedProgram {
  /** The keys that it surely touches. */
  readonly keys: readonly ByteString[];
  /** The policy by which it reads and writes a key. */
  readonly policyOf: (key: ByteString) => Policy;
  /** What it throws as a `CodedError` is its answer, and nothing of it is written. */
  run(view: ProgramView): UpdateReply;
  readonly deadline: number;
  readonly done: UpdateDone;
  /** It writes nothing; or it does not look at what it writes over. */
  readonly isLook?: boolean;
  readonly isBlind?: boolean;
}

interface SlotQueue {
  readonly slot: number;
  /** Its keys are of linearizable policies: the others of the slot have a queue of their own. */
  readonly isLed: boolean;
  waiting: QueuedProgram[];
  /** A round is under way, or about to begin. */
  isBusy: boolean;
  round: Round | undefined;
}

/** Programs that wait for one slot beyond this are refused. */
const queueMax = 10_000;

/** When programs wrote so much, bytes, those behind them wait for the next round. */
const roundBytesMax = 4 * 1024 * 1024;
/** The same when they took so long, milliseconds: scripts may. */
const roundMsMax = 20;

export class Rounds {
  readonly #context: NodeContext;
  readonly #strict: StrictSlots;
  readonly #wake: () => void;
  /** By slot; those that are led above `SLOT_COUNT`. */
  #queues: Map<number, SlotQueue> = new Map();
  /** Those whose next round begins at the end of this turn. */
  #ready: SlotQueue[] = [];
  /** Programs that are not answered yet, those of rounds under way included. */
  waiting = 0;
  readonly deferred: DeferredDeletes;

  /** @param wake asks for the end of the turn */
  constructor(context: NodeContext, strict: StrictSlots, wake: () => void) {
    this.#context = context;
    this.#strict = strict;
    this.#wake = wake;
    this.deferred = new DeferredDeletes(context);
  }

  enqueue(slot: number, isLed: boolean, program: QueuedProgram): void {
    const place = isLed ? slot + SLOT_COUNT : slot;
    let queue = this.#queues.get(place);
    if (queue === undefined) {
      queue = { slot, isLed, waiting: [], isBusy: false, round: undefined };
      this.#queues.set(place, queue);
    }
    if (queue.waiting.length >= queueMax) {
      this.#context.tally.failuresOverload++;
      const message = `${queueMax} updates of keys in this slot are waiting already; nothing was written; try again later`;
      program.done(new CodedError('overloaded', 'fail', message), null, undefined);
      return;
    }
    this.waiting++;
    // Who only looks goes first: what the others of the round write is not there yet.
    if (queue.waiting.length === 0) queue.waiting = [program];
    else if (program.isLook) queue.waiting.unshift(program);
    else queue.waiting.push(program);
    if (!queue.isBusy) this.#prepare(queue);
  }

  #prepare(queue: SlotQueue): void {
    queue.isBusy = true;
    this.#ready.push(queue);
    this.#wake();
  }

  /**
   * Begins the rounds of this turn: all that came in it share them, and those that come later wait, since they may have
   * begun after a write that the answers do not show.
   */
  turnEnded(): void {
    // A round that is over at once makes its queue ready again.
    for (let queue = this.#ready.pop(); queue !== undefined; queue = this.#ready.pop()) this.#begin(queue);
  }

  /** Who takes part in a round that takes its time, or waits behind it, is answered when its own time is up. */
  tick(now: number): void {
    this.deferred.tick();
    this.#queues = youngCopy(this.#queues);
    for (const queue of this.#queues.values()) {
      queue.round?.expire(now);
      if (!queue.waiting.some(({ deadline }) => deadline <= now)) continue;
      const late = queue.waiting.filter(({ deadline }) => deadline <= now);
      queue.waiting = queue.waiting.filter(({ deadline }) => deadline > now);
      for (const program of late) this.#expire(program);
    }
  }

  #expire(program: QueuedProgram): void {
    this.waiting--;
    program.done(deadlineError(this.#context, 'update', 'fail'), null, undefined);
  }

  #begin(queue: SlotQueue): void {
    const programs = this.#take(queue);
    const ended = (unserved: readonly QueuedProgram[]): void => {
      if (unserved.length > 0) queue.waiting = [...unserved, ...queue.waiting];
      queue.isBusy = false;
      queue.round = undefined;
      if (queue.waiting.length > 0) this.#prepare(queue);
      else this.#queues.delete(queue.isLed ? queue.slot + SLOT_COUNT : queue.slot);
    };
    if (programs.length === 0) {
      ended([]);
      return;
    }
    const answer: UpdateAnswer = (program, error, reply, progress, deletedUnseen) => {
      this.waiting--;
      if (deletedUnseen !== undefined) {
        for (const state of deletedUnseen)
          if (needsDeferral(this.#context, state)) this.deferred.add(state.rowKey);
      }
      program.done(error, reply, progress);
    };
    let deadline = 0;
    for (const program of programs) deadline = Math.max(deadline, program.deadline);
    const { slot, isLed } = queue;
    const path = isLed
      ? new LedPath(this.#context, this.#strict, slot, deadline)
      : new QuorumPath(this.#context, slot, deadline);
    queue.round = new Round(this.#context, path, slot, programs, answer, ended);
    queue.round.start();
  }

  /** Takes from the queue what may share a round, in order: a key is asked for and written by one quorum. */
  #take(queue: SlotQueue): QueuedProgram[] {
    const { waiting } = queue;
    const now = this.#context.now();
    if (waiting.length === 1 && waiting[0]!.deadline > now) {
      queue.waiting = [];
      return waiting;
    }
    const policies: Map<ByteString, Policy> = new Map();
    const taken: QueuedProgram[] = [];
    const isFitting = (program: QueuedProgram): boolean =>
      program.keys.every((key) => {
        const policy = program.policyOf(key);
        const known = policies.get(key);
        if (known === undefined) policies.set(key, policy);
        return known === undefined || isSameQuorum(known, policy);
      });
    const late: QueuedProgram[] = [];
    let at = 0;
    for (; at < waiting.length; at++) {
      const program = waiting[at]!;
      if (program.deadline <= now) late.push(program);
      else if (isFitting(program)) taken.push(program);
      else break;
    }
    queue.waiting = at === waiting.length ? [] : waiting.slice(at);
    // Last, as whoever is answered may ask for more at once.
    for (const program of late) this.#expire(program);
    return taken;
  }
}

/** Whether one read and one write of a key do for both. What is shown and when it expires is up to each program. */
function isSameQuorum(a: Policy, b: Policy): boolean {
  return a === b || (a.r === b.r && a.w === b.w && a.strict === b.strict && a.conflicts === b.conflicts);
}

type UpdateAnswer = (
  program: QueuedProgram,
  error: CodedError | undefined,
  reply: UpdateReply,
  progress?: WriteProgress,
  /** Of a program that succeeded: see `ProgramView.deletedUnseen`. */
  deletedUnseen?: readonly KeyState[],
) => void;

/** A program that ran, and waits for the keys it touched to be written. */
interface Ran {
  readonly program: QueuedProgram;
  readonly reply: UpdateReply;
  readonly view: ProgramView;
}

class Round {
  readonly #context: NodeContext;
  readonly #path: RoundPath;
  readonly #slot: number;
  #programs: readonly QueuedProgram[];
  readonly #answer: UpdateAnswer;
  readonly #ended: (unserved: readonly QueuedProgram[]) => void;
  #states: Map<RowKey, KeyState> = new Map();
  /** How many keys are `isPending`. */
  #pending = 0;
  /** Those of the slot that were known when it began. */
  #flushes: readonly FlushMark[] = NO_FLUSHES;
  /** Answers that come now are not the last ones: more is being asked, or programs run. */
  #isHeld = false;
  /** Others may hold what the programs wrote. */
  #isWriting = false;
  /** Programs that were answered before the end of the round: their time was up. */
  #expired: Set<QueuedProgram> | undefined = undefined;
  /** Programs that others wrote too much before. */
  #unserved: readonly QueuedProgram[] = [];

  /** @param ended is told of the programs that wait for another round */
  constructor(
    context: NodeContext,
    path: RoundPath,
    slot: number,
    programs: readonly QueuedProgram[],
    answer: UpdateAnswer,
    ended: (unserved: readonly QueuedProgram[]) => void,
  ) {
    this.#context = context;
    this.#path = path;
    this.#slot = slot;
    this.#programs = programs;
    this.#answer = answer;
    this.#ended = ended;
  }

  start(): void {
    this.#path.begin((error) => {
      this.#flushes = this.#context.replica.flushes.ofSlot(this.#slot);
      if (error === undefined) this.#askAll();
      else {
        for (const program of this.#programs) this.#answerOne(program, error, null);
        this.#ended([]);
      }
    });
  }

  /** Answers those whose time is up. What they wrote may be there, once it was sent. */
  expire(now: number): void {
    for (const program of this.#programs) {
      if (program.deadline > now || this.#expired?.has(program)) continue;
      const isSent = this.#isWriting && !this.#unserved.includes(program);
      this.#answerOne(program, deadlineError(this.#context, 'update', isSent ? 'unknown' : 'fail'), null);
      this.#expired ??= new Set();
      this.#expired.add(program);
    }
  }

  #answerOne(
    program: QueuedProgram,
    error: CodedError | undefined,
    reply: UpdateReply,
    progress?: WriteProgress,
    deletedUnseen?: readonly KeyState[],
  ): void {
    if (!this.#expired?.has(program)) this.#answer(program, error, reply, progress, deletedUnseen);
  }

  #left(programs: readonly QueuedProgram[]): readonly QueuedProgram[] {
    const expired = this.#expired;
    return expired === undefined ? programs : programs.filter((program) => !expired.has(program));
  }

  /** Nothing was written, and what was read may be old: once more from the beginning. */
  #again(): void {
    this.#isWriting = false;
    this.#unserved = [];
    this.#states = new Map();
    this.expire(this.#context.now());
    this.#programs = this.#left(this.#programs);
    if (this.#programs.length === 0) this.#ended([]);
    else this.start();
  }

  /** Asks for all keys that the programs name, in one round trip; not for those that all of them only write. */
  #askAll(): void {
    for (const { keys, isBlind = false, policyOf } of this.#programs) {
      for (const key of keys) {
        const state = this.#stateOf(key, policyOf(key));
        state.isBlind &&= isBlind;
      }
    }
    this.#isHeld = true;
    for (const state of this.#states.values()) {
      state.isBlind &&= this.#path.takesBlind(state);
      if (!state.isBlind) this.#read(state);
    }
    this.#isHeld = false;
    this.#goOn();
  }

  /** A key that is new to the round is blind until it is asked for. */
  #stateOf(key: ByteString, policy: Policy): KeyState {
    const rowKey = rowKeyOf(key);
    let state = this.#states.get(rowKey);
    if (state === undefined) {
      state = new KeyState(key, rowKey, policy);
      state.isBlind = true;
      this.#states.set(rowKey, state);
    }
    return state;
  }

  #read(state: KeyState): void {
    this.#await(state);
    state.isAwaited = true;
    this.#path.read(state, (error) => this.#heard(state, error));
  }

  #await(state: KeyState): void {
    if (!state.isPending) this.#pending++;
    state.isPending = true;
  }

  #heard(state: KeyState, error: CodedError | undefined): void {
    state.isAwaited = false;
    if (error instanceof ServedByOther) state.error = error;
    else if (error !== undefined) state.error = new CodedError(error.code, 'fail', error.message);
    if (state.isPending) this.#pending--;
    state.isPending = false;
    if (!this.#isHeld) this.#goOn();
  }

  /** For a program that needs all that a large collection holds: it runs again when that is known. */
  #open(state: KeyState): void {
    if (state.isPending) return;
    this.#await(state);
    openParts(this.#context, this.#path, state, (error) => this.#heard(state, error));
  }

  #goOn(): void {
    if (this.#pending > 0) return;
    // Some keys were read before it, and some may have been after.
    if (this.#context.replica.flushes.isAbove(this.#slot, this.#flushes)) this.#again();
    else this.#run();
  }

  /** For a program that runs: where the answer comes at once it goes on, and need not run again. */
  #look(key: ByteString, policy: Policy): KeyState | undefined {
    const state = this.#stateOf(key, policy);
    if (state.isBlind) {
      state.isBlind = false;
      this.#read(state);
    }
    return state.isPending ? undefined : state;
  }

  #run(): void {
    const context = this.#context;
    const look = (key: ByteString, policy: Policy): KeyState | undefined => this.#look(key, policy);
    const open = (state: KeyState): void => this.#open(state);
    const keys = { slot: this.#slot, wall: context.wall(), states: this.#states, look, open };
    for (const state of this.#states.values()) state.reset();
    this.#programs = this.#left(this.#programs);
    const ran: Ran[] = [];
    const failed: Failed[] = [];
    let bytesWritten = 0;
    let at = 0;
    let isWhole = true;
    this.#isHeld = true;
    const lateAt = this.#programs.length > 1 ? context.now() + roundMsMax : 0;
    for (; at < this.#programs.length && bytesWritten <= roundBytesMax; at++) {
      if (at > 0 && context.now() >= lateAt) break;
      const program = this.#programs[at]!;
      const view = new ProgramView(context, keys, program.policyOf);
      try {
        const reply = program.run(view);
        view.commit();
        bytesWritten += view.bytesWritten;
        ran.push({ program, reply, view });
      } catch (error) {
        view.abandon();
        if (error instanceof KeyUnknown) isWhole = false;
        else if (error instanceof CodedError) failed.push({ program, error });
        else throw error;
      }
    }
    this.#isHeld = false;
    if (!isWhole || this.#pending > 0) {
      this.#goOn();
      return;
    }
    this.#unserved = this.#programs.slice(at);
    this.#askOwners(ran, failed);
  }

  /** Asks all owners for absent keys that a quorum may have missed. The programs run again if one is found. */
  #askOwners(ran: readonly Ran[], failed: readonly Failed[]): void {
    const context = this.#context;
    let states: KeyState[] | undefined;
    for (const state of this.#states.values()) {
      if (!needsAllOwners(context, state)) continue;
      states ??= [];
      states.push(state);
    }
    if (states === undefined) {
      this.#write(ran, failed);
      return;
    }
    let left = states.length;
    let isFound = false;
    for (const state of states) {
      new OwnersFlight(context, state, this.#path.deadline, (row, unheard) => {
        if (state.heardFromOwners(row, unheard)) isFound = true;
        if (--left > 0) return;
        if (context.flights.closed) {
          const error = deadlineError(context, 'update', 'fail');
          for (const program of this.#programs) this.#answerOne(program, error, null);
          this.#ended([]);
          return;
        }
        // A program whose time ran out meanwhile was told that nothing was written.
        const isStale =
          this.#expired !== undefined || context.replica.flushes.isAbove(this.#slot, this.#flushes);
        if (isFound || isStale) this.#goOn();
        else this.#write(ran, failed);
      }).start();
    }
  }

  /** Writes what the programs made of the keys, if anything, and answers them. */
  #write(ran: readonly Ran[], failed: readonly Failed[]): void {
    const written: KeyState[] = [];
    for (const state of this.#states.values()) {
      if (needsTombstone(this.#context, state)) state.writeTombstone();
      if (state.written !== undefined) written.push(state);
    }
    if (written.length === 0) {
      const finishes = this.#programs.some(({ keys }) => keys.length === 0);
      this.#path.confirm(finishes, (failure) => {
        if (failure === 'again') this.#again();
        else if (failure === undefined) this.#tell(ran, failed);
        else this.#tell([], [...failed, ...ran.map(({ program }) => ({ program, error: failure }))]);
      });
      return;
    }
    this.#isWriting = true;
    this.#path.write(written, (again) => {
      if (again !== undefined) this.#again();
      else this.#tell(ran, failed);
    });
  }

  #tell(ran: readonly Ran[], failed: readonly Failed[]): void {
    for (const { program, error } of failed) this.#answerOne(program, error, null);
    for (const { program, reply, view } of ran) {
      const { touched, hasWritten } = view;
      const own: Outcome[] = [];
      for (const { outcome } of touched) if (outcome !== undefined) own.push(outcome);
      const { error, progress } = outcomeOfAll(own, hasWritten);
      // A reply that saw an earlier write of this round stands or falls with it.
      if (error !== undefined) this.#answerOne(program, error, null);
      else this.#answerOne(program, undefined, reply, hasWritten ? progress : undefined, view.deletedUnseen);
    }
    this.#ended(this.#left(this.#unserved));
  }
}

/** A program that threw, and wrote nothing. */
interface Failed {
  readonly program: QueuedProgram;
  readonly error: CodedError;
}
