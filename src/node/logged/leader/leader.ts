/**
 * A group's leader for one ballot. See "Exactly once, in order" in docs/internals/consensus.md. A request passes three steps:
 *
 * 1. `receive` admits it as a job, unless it is a retry whose result is known.
 * 2. `run`, at the end of the event-loop iteration, executes the jobs (`executor.ts`), and appends their rows and receipts as
 *    one entry (`draft.ts`).
 * 3. `answer` sends the results once that entry is committed. If no job has needed an entry, a majority confirms the ballot instead.
 */

import { assert } from '../../../base/assert.ts';
import { bytesOf } from '../../../base/bytes.ts';
import { CodedError } from '../../../base/errors.ts';
import { YOUNG_COPY_EVERY_MS, youngCopy } from '../../../base/young-map.ts';
import type { Ballot } from '../../../log/messages.ts';
import { readsThroughLog } from '../../../policy/policy.ts';
import type { NodeId } from '../../../ports/transport.ts';
import { slotOf } from '../../../ring/slots.ts';
import { LARGE_BYTES } from '../../api/large-values.ts';
import { clockSkewError, observeTime } from '../../cluster/identity/timestamps.ts';
import { ERROR_LARGE_ROW } from '../../execution/admission/large-requests.ts';
import { checkDeadline, type DeadlineOwner } from '../../execution/batches/deadlines.ts';
import type { RunningBatch } from '../../execution/batches/job.ts';
import { bytesOfReply } from '../../execution/remote/call-codec.ts';
import { RETURN_REASONS, type ReturnReason, returnedFor } from '../../execution/remote/returned-request.ts';
import type { Environment, MovingKey } from '../environment.ts';
import { type LoanKey, loanKeyOf } from '../loan-key.ts';
import type { Attempt, RequestMessage, Result, ResultStatus, WaitChanges } from '../messages.ts';
import { isWriteStatus, valueOfError } from '../messages.ts';
import { CANNOT_STORE, FITNESS_MASK, type GroupReplica } from '../replica/group-replica.ts';
import { type ControlledLeader, knowsMovingWaits, runControl } from './control.ts';
import { Draft } from './draft.ts';
import { Executor, type ExecutorListener } from './executor.ts';
import { Job, OriginSession } from './job.ts';
import type { Overlay } from './overlay.ts';
import { resultsOf } from './receipt-codec.ts';
import { StateUpdater } from './state-updater.ts';
import { Transfers } from './wide/transfers.ts';

/** The leader drops the receipts of an origin that has been silent for this long. Origins stop repeating writes well before. */
export const RECEIPTS_KEPT_MS = 30_000;
const tickEveryMs = 10;
/**
 * The leader refuses the parked jobs of an origin that has been silent for this long, because an element popped for a dead origin
 * would be lost. An origin with parked requests sends a heartbeat each second.
 */
const parkedSilenceMsMax = 5000;
/**
 * The limit on the blocked clients of one origin at this leader. Further waits get a null result without running. All may be served
 * together, and an entry must then list each as an open request, in a list whose length has 16 bits.
 */
const waitsMax = 60_000;
/** The most that one tick adds to the silence of an origin, in milliseconds. */
const silencePerTickMsMax = 500;
/**
 * The control requests whose replies leave as soon as their steps end, without a confirmation of the ballot. `settle`, `deliver` and `changes`
 * wait in those steps until their entries are stable. A deposed leader may answer all five, because their results stay true under any
 * later leader, or are only advice.
 */
const unconfirmedControls: ReadonlySet<string> = new Set([
  'settle',
  'deliver',
  'fetch',
  'await-resume',
  'changes',
]);

/** The results of one iteration. They are sent once the entry `index` is committed and the round `round` is confirmed. */
interface Outstanding {
  readonly index: number;
  readonly round: number;
  readonly jobs: Job[];
  /** The jobs that were parked in that iteration. Their origins are told so together with the results. */
  readonly parked: readonly Job[];
  /** Set once the origins have been told that too few members can store the entry. */
  isFailureReported?: true;
}

/** An origin's question for the commit index (Raft's ReadIndex). It is answered once `round` is confirmed. */
interface ReadPosition {
  readonly session: OriginSession;
  readonly round: number;
  readonly result: Result;
}

/** Returns true if a job was returned so that its origin sends it to another leader. After other returns, a wait may stay at its origin. */
function isRerouted({ status, value }: Job): boolean {
  const reason = status === 'returned' ? RETURN_REASONS[value as number] : undefined;
  return reason === 'moved' || reason === 'lent' || reason === 'wide';
}

export class Leader implements ExecutorListener, ControlledLeader, DeadlineOwner<Job> {
  readonly draft: Draft;
  readonly overlay: Overlay;
  readonly executor: Executor;
  readonly transfers: Transfers;
  readonly wake: () => void;
  readonly #environment: Environment;
  readonly #replica: GroupReplica;
  readonly #stateUpdater: StateUpdater;
  readonly #ballot: Ballot;
  /** An `ended` leader may still get a last tick, and the callbacks of work that it has started. It logs nothing. */
  #status: 'leading' | 'ended' = 'leading';
  readonly #sessions: Map<number, OriginSession> = new Map();
  /** The pending control requests. */
  #controls: Job[] = [];
  /** The jobs that have been executed in this iteration. `run` moves them to `#outstanding`. */
  #executed: Job[] = [];
  /** The jobs that have been parked for the first time since the last `run`. */
  #newlyParked: Job[] = [];
  #outstanding: Outstanding[] = [];
  #positions: ReadPosition[] = [];
  /** The sessions with unsent results. */
  #answered: OriginSession[] = [];
  #tickedAt: number;
  #renewAt = 0;

  constructor(environment: Environment, replica: GroupReplica, wake: () => void) {
    this.#environment = environment;
    this.#replica = replica;
    this.#ballot = replica.log.promised;
    this.#assertLeading();
    this.wake = wake;
    this.draft = new Draft(environment, replica);
    this.overlay = this.draft.overlay;
    this.executor = new Executor(this.draft, this);
    this.transfers = new Transfers(this.draft, this.executor, wake);
    this.#stateUpdater = new StateUpdater(this.draft, this.executor, this.transfers);
    this.#tickedAt = environment.context.now();
    this.draft.moving.takeOver(
      () => true,
      replica.state.waits.map(([loanKey, key, waits]) => [loanKey, bytesOf(key), waits]),
    );
    // The receipts of earlier leaders answer the retries of requests that those have executed.
    for (const [origin, receipts] of replica.state.receipts) {
      const session = this.#sessionOf(origin);
      const { inherited } = session;
      for (const result of resultsOf(receipts)) {
        inherited.set(result.number, result);
        this.draft.receipts.add(session, result.number, bytesOfReply(result.value));
      }
    }
  }

  #assertLeading(): void {
    const { log } = this.#replica;
    assert(this.#status === 'leading', 'a former leader serves nothing');
    assert(log.isEstablished, 'a leader serves only after an entry of its ballot is committed');
    assert(log.promised === this.#ballot, 'a leader serves one ballot');
  }

  #sessionOf(origin: number): OriginSession {
    return this.#sessions.getOrInsertComputed(origin, () => new OriginSession(origin));
  }

  get isActive(): boolean {
    const { queue, running } = this.executor;
    return (
      queue.length + running.size + this.#controls.length + this.#outstanding.length > 0 ||
      this.draft.parked.woken.length > 0 ||
      this.draft.state.needsLeader
    );
  }

  /** Handles an origin's REQUESTS: its acknowledgements, its question for the commit index, and its attempts. */
  receive(from: NodeId, message: RequestMessage): void {
    this.#assertLeading();
    assert(message.ballot === this.#ballot, 'an attempt runs only under the ballot that it names');
    const { log, quorum } = this.#replica;
    const { self, now } = this.#environment.context;
    const session = this.#sessionOf(message.origin);
    session.node = from;
    if (message.waits !== undefined) this.#changeWaits(session, message.waits);
    session.advance(message);
    if (message.time !== undefined) observeTime(this.#environment.context, message.time);
    // The followers normally learn of an acknowledgement with the origin's next receipt. If the origin wrote nothing more, they would
    // keep large receipts in memory until it counts as silent, so the leader logs such an acknowledgement by itself.
    if (this.draft.receipts.release(session) > LARGE_BYTES && this.#writeRefusal() === undefined)
      this.draft.addAcknowledgement(session);
    if (message.readsUpTo > 0) {
      for (const loanKey of message.readLoanKeys) this.executor.ownership.requests.add(loanKey);
      // The sender is a member that had promised no higher ballot when it asked, after its reads had begun. If it and this
      // leader are a majority, that confirms the ballot without a round trip. This node's own question adds no second member.
      const round = message.isConfirmation && from !== self && quorum <= 2 ? 0 : log.confirm();
      this.#positions.push({
        session,
        round,
        result: { number: message.readsUpTo, status: 'position', value: log.commit },
      });
    }
    if (message.attempts.length === 0) return;
    const refusal = this.#writeRefusal();
    const receivedAt = now();
    for (const attempt of message.attempts) this.#admit(session, attempt, receivedAt, refusal);
  }

  #admit(session: OriginSession, attempt: Attempt, now: number, refusal: CodedError | undefined): void {
    const { number, after, operation } = attempt;
    const jobs = attempt.wait === undefined ? session.jobs : session.waits;
    const known = jobs.get(number);
    if (known !== undefined && !attempt.mayOmitReceipt) {
      known.mayOmitReceipt = false;
      if (known.status === 'unchanged') {
        this.#answerWithReceipt(known, attempt);
        return;
      }
    }
    // A repeated request gets the result of its first run, under this leader or an earlier one. A request without a receipt is a read
    // or a control request, and simply runs again.
    const result = known?.phase === 'answered' && attempt.hasReceipt ? known : session.inherited.get(number);
    if (result !== undefined) {
      this.#send(session, result);
      return;
    }
    if (known?.wait !== undefined) this.#repeatWait(known, attempt);
    // The first attempt is still in progress, and its answer serves this one too.
    if (known !== undefined && known.phase !== 'answered') return;
    const job = new Job(session, attempt, now + attempt.timeoutMs);
    jobs.set(number, job);
    if (after !== 0) job.previous = session.jobs.get(after);
    const inherited = after === 0 ? undefined : session.inherited.get(after);
    if (operation === undefined) {
      this.refuse(job, undefined, 'script-unknown');
      return;
    }
    if (after !== 0 && job.previous === undefined && inherited === undefined) {
      // The previous request of its connection was lost or refused, and this one must not overtake it. The origin sends
      // both again.
      this.refuse(job, undefined);
      return;
    }
    const needsEntry =
      attempt.hasReceipt || operation.operation === 'deliver' || operation.operation === 'lend';
    if (refusal !== undefined && needsEntry) {
      this.refuse(job, refusal);
    } else if (job.wait !== undefined && (job.wait.isWithdrawn || jobs.size > waitsMax)) {
      // The wait is withdrawn or over the limit, but its origin cannot tell whether an earlier attempt may still be served.
      // The leader logs a null result as its receipt, after which no attempt can take an element for a client that has left.
      job.status = 'read';
      this.executed(job);
    } else if (inherited?.status === 'returned') {
      // An earlier leader returned the previous request of the connection, which will run at another group. This request must
      // not overtake it, so it is returned too.
      job.fail(returnedFor('out-of-order'));
      this.executed(job);
    } else if (operation.kind === 'control') {
      this.#controls.push(job);
    } else {
      this.executor.queue.push(job);
    }
  }

  /**
   * Handles the repetition of a request whose receipt was deferred. Its origin no longer accepts the result `unchanged`, so the
   * leader logs the receipt, unless it has already, and sends the same reply after the commit. The request does not run again,
   * because later requests of its connection may have run.
   */
  #answerWithReceipt({ session, value, deadline }: Job, attempt: Attempt): void {
    const job = new Job(session, attempt, deadline);
    job.phase = 'executed';
    job.status = 'read';
    job.value = value;
    session.jobs.set(job.number, job);
    this.draft.addDeferredReceipts(session);
    this.draft.dependsOn = this.draft.index;
    this.#executed.push(job);
  }

  // Blocked clients. `parked-jobs.ts` has their queues.

  #changeWaits(session: OriginSession, { withdrawn, closed }: WaitChanges): void {
    for (const number of withdrawn) this.#withdraw(session.waits.get(number));
    for (const number of closed) {
      this.#withdraw(session.waits.get(number));
      session.waits.delete(number);
      session.served.delete(number);
    }
  }

  /**
   * Handles a repeated wait. The frame that was lost may have held the origin's withdrawal, or the report that the job is parked.
   */
  #repeatWait(job: Job, { wait }: Attempt): void {
    if (job.phase !== 'pending' && job.phase !== 'parked') return;
    if (job.wait?.isAnnounced === true) this.#newlyParked.push(job);
    if (wait?.isWithdrawn === true) this.#withdraw(job);
  }

  /** Refuses a wait that is no longer wanted. A job in a batch may yet be served, so `park` refuses it only if it finds nothing. */
  #withdraw(job: Job | undefined): void {
    if (job?.wait === undefined) return;
    job.wait.isWithdrawn = true;
    if (job.phase === 'parked' || (job.phase === 'pending' && job.batch === undefined))
      this.refuse(job, undefined);
  }

  park(job: Job): void {
    const { wait, transaction } = job;
    assert(job.phase === 'pending' && wait?.isQueued === true, 'a job is queued before it is parked');
    assert(transaction !== undefined, 'a parked job can run without being prepared again');
    job.batch = undefined;
    job.awaitsLoansUntil = undefined;
    wait.isPulled = false;
    wait.hasWaited = transaction.hasWaited = true;
    if (wait.isWithdrawn) {
      this.refuse(job, undefined);
      return;
    }
    this.draft.moving.arrive(wait);
    if (!wait.isAnnounced) this.#newlyParked.push(job);
    wait.isAnnounced = true;
    if (wait.isOutdated) this.executor.queue.push(job);
    else job.phase = 'parked';
    wait.isOutdated = false;
  }

  /**
   * Takes a job out of the queues of its keys. If it was woken and leaves unserved, the next job of each queue is woken
   * instead. The element for which it was woken would otherwise lie there while other clients wait.
   */
  #dequeue(job: Job, isServed: boolean): void {
    const { parked } = this.draft;
    if (job.wait?.isQueued !== true) return;
    parked.remove(job);
    if (job.phase === 'pending' && !isServed) for (const key of job.wait.keys) parked.wakeFirst(key);
  }

  /**
   * Returns the blocked clients of the partitions that leave this leader to their origins, and lists them for the next leader. All
   * go at once: one that stayed could be withdrawn here, and the next leader would wait for it in vain.
   */
  passOnWaits(isLeaving: (loanKey: LoanKey) => boolean, reason: ReturnReason): MovingKey[] {
    for (const job of this.draft.parked.jobsAt(isLeaving)) {
      const { wait, transaction, operation } = job;
      job.batch?.withdraw(job);
      // A batch that has loaded another key of this client would go on without it.
      for (const batch of this.executor.running)
        if (wait!.keys.some((key) => batch.holds(key))) batch.invalidate();
      const isRouted = isLeaving(loanKeyOf(transaction!.lane, slotOf(operation.key)));
      job.phase = 'pending';
      job.fail(returnedFor(isRouted ? reason : 'wide'));
      this.executed(job);
    }
    return this.draft.moving.passOn(isLeaving);
  }

  /**
   * Logs the blocked clients for the successor. Call it when a transfer of leadership begins, after which this leader parks and serves
   * none. They stay in their queues, because the transfer may be abandoned, and their origins repeat them at a new leader anyway.
   */
  logWaits(): void {
    this.#assertLeading();
    const { context } = this.#environment;
    const { parked, moving } = this.draft;
    const { group, state } = this.#replica;
    const keys = moving.listWith(parked.jobsAt(() => true).filter((job) => parked.isReachable(job)));
    if (keys.length + state.waits.length === 0 || this.#writeRefusal() !== undefined) return;
    if (!group.candidates.every((id) => knowsMovingWaits(context, id) || !context.links.isLive(id))) return;
    this.draft.change({ type: 'waits', keys });
    this.draft.seal();
    this.wake();
  }

  /** Refuses the waits of a node that may be gone, so that no element is popped for it. A node that is still there repeats them. */
  dropWaitsOf(node: NodeId): void {
    for (const session of this.#sessions.values()) {
      if (session.node !== node || session.waits.size === 0) continue;
      this.#dropWaits(session);
      this.wake();
    }
  }

  #dropWaits({ waits }: OriginSession): void {
    for (const job of waits.values()) this.#withdraw(job);
  }

  /**
   * Returns the error for new writes if the clock is wrong, too few members accept entries, or the queue is full. A refusal
   * tells the client that nothing was written, whereas an entry that cannot commit would leave the outcome unknown.
   */
  #writeRefusal(): CodedError | undefined {
    const replica = this.#replica;
    const { context } = this.#environment;
    if (context.links.isClockSkewed(context.now(), context.wall())) return clockSkewError(context, 'written');
    return (
      this.#storageRefusal ??
      (this.executor.queue.length < replica.group.members.length * context.limits.requestsMax
        ? undefined
        : new CodedError(
            'overloaded',
            'fail',
            'too many requests wait at the leader of this key; nothing was written',
          ))
    );
  }

  /** The error for writes if fewer than a quorum of the members accept entries, and a disk or a clock is among the reasons. */
  get #storageRefusal(): CodedError | undefined {
    const replica = this.#replica;
    let reasons = replica.health & CANNOT_STORE;
    let able = reasons === 0 ? 1 : 0;
    for (const [member, { health = 0 }] of replica.log.followers) {
      reasons |= health & ~FITNESS_MASK;
      if (health <= FITNESS_MASK && replica.isLive(member)) able++;
    }
    if (able >= replica.quorum || reasons === 0) return undefined;
    const code = (reasons & CANNOT_STORE) === 0 ? 'clock-offset' : (replica.failure?.code ?? 'storage-full');
    let cause = `too few replicas of this key accept writes (${code})`;
    if (replica.isSole) {
      assert(
        replica.failure !== undefined,
        'a group of one refuses entries only after its own write has failed',
      );
      cause = replica.failure.message.replace(/; nothing was.*/, '');
    }
    return new CodedError(code, 'fail', `${cause}; nothing was written`);
  }

  /** Executes the queued requests, and appends their entry. */
  run(): void {
    this.#assertLeading();
    const { draft } = this;
    const { log } = this.#replica;
    this.transfers.run();
    this.#stateUpdater.run();
    for (const job of draft.receipts.excessOf(this.executor.queue)) this.refuse(job, undefined);
    this.executor.run();
    if (this.#controls.length > 0) this.#controls = this.#controls.filter((job) => !this.#runControl(job));
    const isAppended = draft.seal();
    if (this.#executed.length + this.#newlyParked.length === 0) return;
    // Under a policy whose reads bypass the log, such as one with R+W≤N, a follower answers from its own rows. It applies an entry
    // only when it learns of the commit, and the leader normally holds that message back for up to two ticks. A client would miss even
    // its own write for that long, so the followers are told to apply and store such a write at once.
    const { n } = this.#environment.lane('site');
    const isReadLocally = (job: Job): boolean =>
      job.status === 'wrote' ? !readsThroughLog(job.operation.policy, n) : isWriteStatus(job.status);
    if (this.#executed.some(isReadLocally)) log.expedite();
    // The commit of a new entry also proves that a majority still follows this ballot. Without an entry, the results wait
    // for the entries that they have seen, and for a round of confirmations. A deposed leader could otherwise answer from
    // rows that its successor has overwritten (invariant 4).
    const index = isAppended ? log.entries.last.index : Math.max(draft.dependsOn, draft.changedAt);
    const round = isAppended ? 0 : log.confirm();
    draft.dependsOn = 0;
    this.#outstanding.push({ index, round, jobs: this.#executed, parked: this.#newlyParked });
    this.#newlyParked = [];
    this.#executed = [];
  }

  /** Advances a control request as far as it can go. Returns true once it has ended. */
  #runControl(job: Job): boolean {
    if (job.phase !== 'pending') return true;
    job.steps ??= runControl(this, job.operation.args, job.session.node);
    try {
      for (;;) {
        if (job.waitsFor?.() === false) return false;
        const step = job.steps.next();
        if (step.done === true) {
          job.status = 'read';
          job.value = step.value;
          break;
        }
        job.waitsFor = step.value;
      }
    } catch (error) {
      if (!(error instanceof CodedError)) throw error;
      job.fail(error);
    }
    if (unconfirmedControls.has(job.operation.operation)) {
      job.phase = 'answered';
      this.#send(job.session, job);
    } else {
      this.draft.dependsOn = this.draft.index;
      this.executed(job);
    }
    return true;
  }

  /** Takes a job's final result. Its receipt joins the draft, and its answer waits for the commit. */
  executed(job: Job): void {
    assert(job.phase === 'pending', 'a job is executed once');
    const { attempt, value } = job;
    assert(attempt.hasReceipt || !isWriteStatus(job.status), 'a write has a receipt');
    if (attempt.isSmallOnly && value instanceof Uint8Array && value.length > LARGE_BYTES)
      job.fail(ERROR_LARGE_ROW);
    if (job.status === 'returned') this.transfers.recallSoon();
    if (job.wait !== undefined) {
      const { parked, moving } = this.draft;
      if (!isRerouted(job)) moving.end(job.wait);
      else if (job.wait.isQueued && parked.isReachable(job)) {
        moving.depart(job);
        job.wait.hasDeparted = true;
      }
      this.#dequeue(job, job.status !== 'failed' && job.status !== 'returned');
      if (attempt.hasReceipt && job.session.waits.has(job.number)) job.session.served.add(job.number);
    }
    job.phase = 'executed';
    job.previous = undefined;
    job.batch = undefined;
    job.transaction = undefined;
    job.waitsFor = undefined;
    if (attempt.hasReceipt) this.draft.addResult(job);
    this.#executed.push(job);
  }

  /** Tells the origin that this attempt has not run and never will. The leader forgets the job, so a later attempt can run. */
  refuse(job: Job, error: CodedError | undefined, status: ResultStatus = 'refused'): void {
    assert(job.phase === 'pending' || job.phase === 'parked', 'only a job that has had no effect is refused');
    this.#dequeue(job, false);
    if (job.wait?.isWithdrawn === true) this.draft.moving.end(job.wait);
    job.batch?.withdraw(job);
    job.phase = 'answered';
    job.status = 'refused';
    (job.wait === undefined ? job.session.jobs : job.session.waits).delete(job.number);
    this.#send(job.session, {
      number: job.number,
      status,
      value: error === undefined ? null : valueOfError(error),
    });
  }

  #send(session: OriginSession, result: Result): void {
    if (session.unsent.push(result) === 1) this.#answered.push(session);
  }

  /**
   * Sends the results whose entries are committed and whose rounds are confirmed. Call it after the log has sent its commit
   * index, so that an origin with a replica applies the rows before it replies to its client.
   */
  answer(): void {
    this.#assertLeading();
    const { log } = this.#replica;
    if (this.#outstanding.length + this.#positions.length > 0) {
      const { commit, confirmedRound } = log;
      this.#outstanding = this.#outstanding.filter(({ index, round, jobs, parked }) => {
        if (index > commit || round > confirmedRound) return true;
        for (const job of jobs) {
          assert(job.phase === 'executed', 'an outstanding job is executed, and is answered once');
          job.phase = 'answered';
          // The next leader knows the wait by its `since`, which the origin may not have yet.
          if (job.wait?.hasDeparted === true)
            this.#send(job.session, { number: job.number, status: 'parked', value: job.wait.since });
          this.#send(job.session, job);
        }
        for (const { session, number, phase, wait } of parked)
          if (phase !== 'answered') this.#send(session, { number, status: 'parked', value: wait!.since });
        return false;
      });
      for (const { session, round, result } of this.#positions)
        if (round <= confirmedRound) this.#send(session, result);
      this.#positions = this.#positions.filter(({ round }) => round > confirmedRound);
    }
    this.#sendAnswers(true);
    this.transfers.send();
  }

  /** True if `run` would execute something. */
  get hasWork(): boolean {
    return this.executor.hasWork || this.#controls.some(({ waitsFor }) => waitsFor?.() !== false);
  }

  #sendAnswers(isLeader: boolean): void {
    const {
      group,
      log: { promised: ballot, commit },
    } = this.#replica;
    const { time } = this.draft.state;
    for (let session = this.#answered.pop(); session !== undefined; session = this.#answered.pop()) {
      const { node, origin, unsent: results } = session;
      session.unsent = [];
      if (node !== undefined)
        this.#environment.messenger.sendAnswer(node, group.id, {
          origin,
          isLeader,
          ballot,
          commit,
          time,
          results,
        });
    }
  }

  tick(now: number): void {
    const elapsedMs = now - this.#tickedAt;
    if (elapsedMs < tickEveryMs) return;
    this.#tickedAt = now;
    this.executor.ownership.tick(now);
    for (const job of [...this.executor.pending, ...this.#controls]) this.#checkDeadline(job, now);
    this.#reportStorageFailure();
    this.draft.parked.tick(now);
    this.draft.moving.tick(now);
    if (this.draft.parked.woken.length > 0) this.wake();
    const isRenewed = now >= this.#renewAt;
    if (isRenewed) {
      this.#renewAt = now + YOUNG_COPY_EVERY_MS;
      this.overlay.renew();
    }
    for (const session of this.#sessions.values()) {
      if (isRenewed) session.jobs = youngCopy(session.jobs);
      // A pause of this process does not count as the origin's silence. The origin's repeated request may still be unread in
      // a socket, and it would run a second time if its receipt were dropped now.
      session.silentMs += Math.min(elapsedMs, silencePerTickMsMax);
      if (session.silentMs > parkedSilenceMsMax && session.waits.size > session.served.size) {
        this.#dropWaits(session);
        if (session.unsent.length > 0) this.wake();
      }
      if (session.silentMs < RECEIPTS_KEPT_MS) continue;
      this.#sessions.delete(session.origin);
      this.draft.receipts.forget(session);
      if (this.#replica.state.receipts.has(session.origin))
        this.draft.change({ type: 'forget', origin: session.origin });
    }
  }

  #checkDeadline(job: Job, now: number): void {
    if (job.phase !== 'pending') return;
    job.session.silentMs = 0;
    checkDeadline(this, job, now, this.#environment.context.limits);
  }

  expire(job: Job): void {
    this.refuse(job, new CodedError('deadline-exceeded', 'fail', 'the request did not finish in time'));
  }

  /** Returns the batch whose progress extends a job's deadline: the one that holds up the first pending job of its connection. */
  awaitedBy(job: Job): RunningBatch | undefined {
    // The search is linear in the length of the pipeline, so it is skipped for a job whose deadline cannot be extended.
    if (!job.attempt.isExtensible) return undefined;
    let first = job;
    while (first.previous?.phase === 'pending') first = first.previous;
    return first.batch ?? first.blockedBy;
  }

  extend({ session, number }: Job, milliseconds: number): boolean {
    this.#send(session, { number, status: 'extended', value: milliseconds });
    return true;
  }

  /**
   * Answers the requests that wait for an entry which too few members can store. The entry stays in the log, and commits if
   * the disks get room again, so the outcome of a write is unknown. Its job stays outstanding, because this report may be lost: a retry
   * then gets the result after the commit. A request without a receipt has had no effect, so it is returned, and a retry runs again.
   */
  #reportStorageFailure(): void {
    const refusal = this.#outstanding.length === 0 ? undefined : this.#storageRefusal;
    if (refusal === undefined || refusal.code === 'clock-offset') return;
    const value = valueOfError(
      new CodedError(refusal.code, 'unknown', refusal.message.replace('; nothing was written', '')),
    );
    for (const outstanding of this.#outstanding) {
      if (outstanding.isFailureReported || outstanding.index <= this.#replica.log.commit) continue;
      outstanding.isFailureReported = true;
      for (const job of outstanding.jobs.splice(0)) {
        const { session, number } = job;
        if (job.attempt.hasReceipt) {
          outstanding.jobs.push(job);
          this.#send(session, { number, status: 'failed', value });
        } else {
          job.phase = 'answered';
          this.#send(session, { number, status: 'returned', value: RETURN_REASONS.indexOf('unavailable') });
        }
      }
    }
  }

  #refusePending(): void {
    for (const session of this.#sessions.values()) this.#dropWaits(session);
    for (const job of [...this.executor.pending, ...this.#controls])
      if (job.phase === 'pending') this.refuse(job, undefined);
  }

  /** Refuses the pending jobs when the node stops. Their origins then know that they have not run, and can send them elsewhere. */
  stop(): void {
    this.#assertLeading();
    this.#refusePending();
    this.#sendAnswers(true);
  }

  /**
   * Called once the log has left the role of leader. It refuses the jobs that have not run, and tells all origins that this node no
   * longer leads. Executed jobs get no answer, because their entries may or may not commit. Their origins repeat them at the next
   * leader, which has the receipts of those that did.
   */
  end(): void {
    assert(this.#status === 'leading', 'a leadership ends once');
    this.#status = 'ended';
    const environment = this.#environment;
    this.#refusePending();
    this.executor.end();
    // The cached index of a collection may include this leader's uncommitted changes. The next leader may replace those
    // entries, and this node would then serve elements that were never committed.
    const isCommitted = this.draft.index === this.#replica.log.commit;
    for (const rowKey of isCommitted ? [] : this.overlay.keys())
      for (const scope of ['cluster', 'site'] as const) environment.lane(scope).collections.evict(rowKey);
    this.#answered = [...this.#sessions.values()];
    this.#sendAnswers(false);
  }
}
