/**
 * Batches read-modify-write operations per slot. See "Update batches" in docs/internals/requests.md.
 *
 * Transactions (an INCR, a MULTI/EXEC, a script) queue at their slot's coordinator, the first live replica in
 * ring order. A batch takes all queued transactions, runs them in order, and commits their combined writes
 * once, provided that the rows they read were current. Fifty clients that increment one key thus share one
 * round trip. A transaction's writes travel in one frame and are stored in one write batch, so each replica
 * holds all of them or none.
 *
 * A slot runs one batch at a time per commit path, which gives invariant 4 of docs/internals/consensus.md.
 *
 * On linearizable keys, transactions are atomic under any fault (`leader-path.ts`). On other keys they are
 * atomic only while all nodes agree on the coordinator. During a network partition or failover, two nodes may
 * update a key concurrently and the later timestamp wins, so an increment can be lost
 * (docs/concepts/guarantees.md).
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

/** A transaction that waits for its batch. */
export interface QueuedProgram {
  /** The declared keys. The transaction may access others. */
  readonly keys: readonly ByteString[];
  /** Returns the policy under which the transaction reads and writes a key. */
  readonly policyOf: (key: ByteString) => Policy;
  /**
   * Executes the transaction. If it throws a `CodedError`, that is its reply and none of its writes take
   * effect.
   */
  run(view: ProgramView): UpdateReply;
  readonly deadline: number;
  readonly done: UpdateDone;
  /** `isReadOnly`: it writes nothing. `isBlind`: it does not read the keys that it writes. */
  readonly isLook?: boolean;
  readonly isBlind?: boolean;
}

interface SlotQueue {
  readonly slot: number;
  /** True for the queue of the slot's linearizable keys. Its other keys have a separate queue. */
  readonly isLed: boolean;
  waiting: QueuedProgram[];
  /** True if a batch is running or scheduled. */
  isBusy: boolean;
  round: Round | undefined;
}

/** The most transactions that may queue for one slot. Further ones are rejected. */
const queueMax = 10_000;

/** Once a batch has written this many bytes, its remaining transactions wait for the next batch. */
const roundBytesMax = 4 * 1024 * 1024;
/** Likewise once it has run for this many milliseconds, as scripts may. */
const roundMsMax = 20;

export class Rounds {
  readonly #context: NodeContext;
  readonly #strict: StrictSlots;
  readonly #wake: () => void;
  /** Keyed by slot, plus `SLOT_COUNT` for queues that use consensus. */
  #queues: Map<number, SlotQueue> = new Map();
  /** Queues whose next batch starts at the end of this event-loop iteration. */
  #ready: SlotQueue[] = [];
  /** The number of unanswered transactions, including those in running batches. */
  waiting = 0;
  readonly deferred: DeferredDeletes;

  /** @param wake schedules a callback at the end of the event-loop iteration */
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
    // Read-only transactions go first, so that they do not see or depend on the batch's uncommitted writes.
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
   * Starts the scheduled batches. Transactions that arrive later must wait for the next batch, since they may
   * have begun after a write that this batch's reads do not reflect.
   */
  turnEnded(): void {
    // A batch that completes synchronously may schedule its queue again.
    for (let queue = this.#ready.pop(); queue !== undefined; queue = this.#ready.pop()) this.#begin(queue);
  }

  /** Times out each transaction at its own deadline, whether it is queued or in a running batch. */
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

  /**
   * Dequeues the longest prefix that can share a batch: its transactions must agree on each key's quorums.
   */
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
    // Do this last, because a reply callback may enqueue another transaction.
    for (const program of late) this.#expire(program);
    return taken;
  }
}

/**
 * Returns true if one read and one write of a key satisfy both policies. Each transaction applies its own
 * visibility and expiry rules.
 */
function isSameQuorum(a: Policy, b: Policy): boolean {
  return a === b || (a.r === b.r && a.w === b.w && a.strict === b.strict && a.conflicts === b.conflicts);
}

type UpdateAnswer = (
  program: QueuedProgram,
  error: CodedError | undefined,
  reply: UpdateReply,
  progress?: WriteProgress,
  /** Set if the transaction succeeded. See `TransactionView.deletedUnseen`. */
  deletedUnseen?: readonly KeyState[],
) => void;

/** A transaction that has run, and waits for the keys it touched to be committed. */
interface Ran {
  readonly program: QueuedProgram;
  readonly reply: UpdateReply;
  readonly view: ProgramView;
}

/** One batch: reads the keys, runs the transactions in order, commits through a `CommitPath`, and replies. */
class Round {
  readonly #context: NodeContext;
  readonly #path: RoundPath;
  readonly #slot: number;
  #programs: readonly QueuedProgram[];
  readonly #answer: UpdateAnswer;
  readonly #ended: (unserved: readonly QueuedProgram[]) => void;
  #states: Map<RowKey, KeyState> = new Map();
  /** The number of keys that are `isPending`. */
  #pending = 0;
  /** The slot's flush marks when the batch began. */
  #flushes: readonly FlushMark[] = NO_FLUSHES;
  /**
   * True while reads are being issued or transactions are running. A read that completes synchronously must
   * not advance the batch then.
   */
  #isHeld = false;
  /** True once other nodes may hold the batch's writes. */
  #isWriting = false;
  /** Transactions that timed out, and were answered before the batch ended. */
  #expired: Set<QueuedProgram> | undefined = undefined;
  /** Transactions left for the next batch, because this one reached its size or time limit. */
  #unserved: readonly QueuedProgram[] = [];

  /** @param ended receives the transactions that are left for the next batch */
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

  /**
   * Times out transactions that are past their deadline. Once the writes have been sent, the outcome is
   * unknown.
   */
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

  /** Restarts the batch. Nothing was written, and its reads may be stale. */
  #again(): void {
    this.#isWriting = false;
    this.#unserved = [];
    this.#states = new Map();
    this.expire(this.#context.now());
    this.#programs = this.#left(this.#programs);
    if (this.#programs.length === 0) this.#ended([]);
    else this.start();
  }

  /** Reads all declared keys in parallel, except those that are only written blindly. */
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

  /** Returns the state of a key, creating it if necessary. A new key is blind until it is read. */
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

  /** Loads all parts of a large collection. The transactions run again afterwards. */
  #open(state: KeyState): void {
    if (state.isPending) return;
    this.#await(state);
    openParts(this.#context, this.#path, state, (error) => this.#heard(state, error));
  }

  #goOn(): void {
    if (this.#pending > 0) return;
    // A flush arrived: some keys were read before it, and others possibly after.
    if (this.#context.replica.flushes.isAbove(this.#slot, this.#flushes)) this.#again();
    else this.#run();
  }

  /**
   * Reads an undeclared key for a running transaction. If the read completes synchronously, the transaction
   * continues without a rerun.
   */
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

  /**
   * Reads absent keys from all replicas if a quorum may have missed them. The transactions run again if one
   * is found.
   */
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
        // A transaction that timed out meanwhile was answered "nothing was written", so rerun without it.
        const isStale =
          this.#expired !== undefined || context.replica.flushes.isAbove(this.#slot, this.#flushes);
        if (isFound || isStale) this.#goOn();
        else this.#write(ran, failed);
      }).start();
    }
  }

  /** Commits the batch's writes, or validates its reads if there are none, and replies. */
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
      // A transaction that read an earlier write of this batch shares that write's outcome.
      if (error !== undefined) this.#answerOne(program, error, null);
      else this.#answerOne(program, undefined, reply, hasWritten ? progress : undefined, view.deletedUnseen);
    }
    this.#ended(this.#left(this.#unserved));
  }
}

/** A transaction that threw, and wrote nothing. */
interface Failed {
  readonly program: QueuedProgram;
  readonly error: CodedError;
}
