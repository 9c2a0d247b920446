/**
 * An origin's requests for one group. The stream numbers them, and sends those of an event-loop iteration to the leader in one
 * message. When the leader changes or a frame is lost, it sends all unanswered requests again, in order and under the same
 * numbers. A leader finds a receipt by the stream's id and that number, so no write is executed twice. See "Exactly once, in
 * order" in docs/internals/consensus.md.
 */

import { assert } from '../../../base/assert.ts';
import { Fifo } from '../../../base/fifo.ts';
import { YOUNG_COPY_EVERY_MS, youngCopy } from '../../../base/young-map.ts';
import { compareReadings } from '../../../causality/hlc.ts';
import type { Ballot } from '../../../log/messages.ts';
import type { NodeId } from '../../../ports/transport.ts';
import type { UpdateReply } from '../../api/api.ts';
import { LARGE_BYTES } from '../../api/large-values.ts';
import { ARGUMENT_BYTES, MANY_ARGUMENTS } from '../../api/request-cost.ts';
import { clockSkewError, observeTime } from '../../cluster/identity/timestamps.ts';
import { bytesOfReply } from '../../execution/remote/call-codec.ts';
import type { Environment, Scheduled } from '../environment.ts';
import type { Group } from '../layout.ts';
import { RECEIPTS_KEPT_MS } from '../leader/leader.ts';
import type { LoanKey } from '../loan-key.ts';
import { type Answer, type Attempt, valueOfError } from '../messages.ts';
import type { GroupReplica } from '../replica/group-replica.ts';
import { LeaderSearch } from './leader-search.ts';
import { LogProgress } from './log-progress.ts';
import { ParkedRequests } from './parked-requests.ts';
import type { StreamRequest } from './stream-request.ts';

/** How long a stream sends nothing after its leader has refused a request, so that it does not repeat the request in a tight loop. */
const pauseMs = 20;
const messageBytesMax = 1024 * 1024;
/**
 * The leader keeps a receipt until the origin reports, by the `floor` of a message, that all lower numbers are answered. One slow
 * request would hold the floor back, and all later receipts would pile up. So the floor passes a request older than this, and the
 * message lists that request as `open`.
 */
const lateMs = 250;
const lateRequestsMax = 1024;

export class Stream<Request extends StreamRequest = StreamRequest> implements Scheduled {
  readonly search: LeaderSearch;
  /** The random id of this stream. A restarted node numbers from 1 again, and the new id keeps old receipts from matching. */
  readonly origin: number;
  /** The unanswered requests by their number, in ascending order. */
  requests: Map<number, Request> = new Map();
  /** The requests that the current leader has parked. They are not among `requests`. */
  readonly parked: ParkedRequests<Request> = new ParkedRequests();
  /** The partitions that the group's leader has reported as lent. The origin sends their requests to the wide leader. */
  readonly lent: Set<LoanKey> = new Set();
  isScheduled = false;
  readonly #environment: Environment;
  readonly #replicaOf: (group: Group) => GroupReplica | undefined;
  #number = 0;
  #unsent: Request[] = [];
  /** The numbers of the local reads that wait for the leader's commit index. */
  #reads: Fifo<number> = new Fifo();
  /** The ballot to which the requests in the phase `sent` went, or 0 while no leader is known. */
  #sentTo: Ballot = 0;
  /** True if the leader did not know a script by its hash, so that the next messages must carry the sources. */
  #includesSources = false;
  /** False if a parked request has come back into `requests` out of order. `#collectUnsent` sorts the map again. */
  #isSorted = true;
  /** The bytes that the leader holds for the requests that were answered since the last `#acknowledge`. */
  #receiptBytes = 0;
  #resumeAt = 0;
  /** Since when requests have been waiting for the current leader. The leader's silence counts only from then on. */
  #waitingSince = 0;
  /** When `requests` is next replaced with a copy, which makes garbage collection cheaper (`young-map.ts`). */
  #renewAt = 0;

  constructor(environment: Environment, group: Group, replicaOf: (group: Group) => GroupReplica | undefined) {
    const { random } = environment;
    this.#environment = environment;
    this.#replicaOf = replicaOf;
    this.search = new LeaderSearch(environment, group);
    this.origin = 1 + (random.u32() & 0x7fff) * 2 ** 32 + random.u32();
  }

  get isIdle(): boolean {
    return this.requests.size === 0 && this.parked.isEmpty && this.search.state !== 'searching';
  }

  find(number: number): Request | undefined {
    return this.requests.get(number) ?? this.parked.requests.get(number);
  }

  remove({ number, options }: Request): void {
    this.requests.delete(number);
    if (options.wait !== undefined) this.parked.close(number);
  }

  #park(request: Request, since: number): void {
    const { number, options } = request;
    const { wait } = options;
    if (wait === undefined) return;
    request.moveTo('parked');
    request.onParked(true);
    this.requests.delete(number);
    this.parked.add(request);
    wait.since = since;
    wait.hasWaited = true;
    wait.onParked?.();
    // Only the leader can end a wait, because it may already have popped an element for this client.
    wait.onWithdraw = () => {
      this.parked.withdraw(number);
      this.#environment.schedule(this);
    };
    if (wait.isWithdrawn) wait.onWithdraw();
  }

  /** Makes a parked request an ordinary one with a new timeout. If it then stays in the stream, the caller must clear `#isSorted`. */
  #unpark(request: Request): void {
    const now = this.#environment.context.now();
    if (this.requests.size === 0) this.#waitingSince = now;
    request.moveTo('sent');
    request.startTimeout(now);
    request.enteredAt = Math.max(request.enteredAt, this.parked.confirmedAt);
    request.options.wait!.onWithdraw = undefined;
    this.parked.requests.delete(request.number);
    this.requests.set(request.number, request);
    request.onParked(false);
  }

  add(request: Request, now: number): void {
    if (this.requests.size === 0) this.#waitingSince = now;
    request.moveTo('unsent');
    request.number = ++this.#number;
    request.enteredAt = now;
    this.requests.set(request.number, request);
    this.#unsent.push(request);
    this.#environment.schedule(this);
  }

  /**
   * Sends all unanswered requests again, the parked ones included. Those hold the `floor` back again from now on: a new leader
   * knows of a served wait only by its receipt, and would drop that receipt if the floor passed its number.
   */
  resend(): void {
    this.#isSorted &&= this.parked.requests.size === 0;
    for (const request of this.parked.requests.values()) this.#unpark(request);
    this.parked.reset();
    for (const request of this.requests.values()) if (request.phase === 'sent') request.moveTo('unsent');
    this.#reads = new Fifo();
    this.#collectUnsent();
  }

  #collectUnsent(): void {
    if (!this.#isSorted) this.requests = new Map([...this.requests].sort(([a], [b]) => a - b));
    this.#isSorted = true;
    this.#unsent = [...this.requests.values()].filter(({ phase }) => phase === 'unsent');
    if (this.#unsent.length > 0) this.#environment.schedule(this);
  }

  run(): void {
    if (this.isIdle) {
      this.#unsent = [];
      if (this.#receiptBytes > LARGE_BYTES) this.#acknowledge(this.#environment.context.now());
      return;
    }
    const { search } = this;
    const now = this.#environment.context.now();
    search.find(now);
    if (search.leader === undefined || now < this.#resumeAt) return;
    const unsent = this.#unsent;
    this.#unsent = [];
    for (let at = 0; at < unsent.length;) at = this.#sendMessage(unsent, at, now);
    this.#includesSources = false;
    if (this.parked.isHeartbeatDue(now)) {
      this.parked.beginHeartbeat(++this.#number, now);
      this.#send([], this.#number, [], now);
    } else if (this.parked.hasWithdrawals) this.#send([], 0, [], now);
  }

  /**
   * Reports that all results have arrived. The next request would normally do that, but the client may send no more, and
   * every replica would then keep the large receipts in memory.
   */
  #acknowledge(now: number): void {
    assert(this.requests.size === 0, 'all requests are answered');
    if (this.search.leader === undefined) return;
    this.#receiptBytes = 0;
    this.#send([], 0, [], now);
  }

  /** Sends one message with the requests from `first` on. Returns the index of the first request that did not fit. */
  #sendMessage(unsent: readonly Request[], first: number, now: number): number {
    const { leader, group } = this.search;
    if (leader === undefined) return unsent.length;
    const attempts: Attempt[] = [];
    const readLoanKeys: LoanKey[] = [];
    let readsUpTo = 0;
    let at = first;
    for (let bytes = 0; at < unsent.length && bytes < messageBytesMax; at++) {
      const request = unsent[at]!;
      // A leader drops the receipts of an origin that has been silent for `RECEIPTS_KEPT_MS`. It would not recognize a write
      // that arrived again after that, and would execute it twice. So an old request stays unsent until its deadline.
      const isLate =
        now >= request.deadline || (request.needsReceipt && now - request.enteredAt > RECEIPTS_KEPT_MS / 2);
      if (request.phase !== 'unsent' || request.group?.id !== group.id || isLate) continue;
      request.moveTo('sent');
      if (request.mode === 'local') {
        readsUpTo = Math.max(readsUpTo, request.number);
        this.#reads.push(request.number);
        request.addReadLoanKeys(readLoanKeys);
      } else {
        request.attempts++;
        bytes += request.bytes;
        attempts.push(request.attempt(now));
      }
    }
    if (attempts.length > 0 || readsUpTo > 0) this.#send(attempts, readsUpTo, readLoanKeys, now);
    return at;
  }

  #send(attempts: Attempt[], readsUpTo: number, readLoanKeys: LoanKey[], now: number): void {
    const { leader, ballot, group } = this.search;
    if (leader === undefined) return;
    assert(this.#isSorted, 'the floor is that of the lowest number');
    const open: number[] = [];
    let floor = this.#number + 1;
    for (const { number, enteredAt } of this.requests.values()) {
      floor = number;
      if (now - enteredAt < lateMs || open.push(number) === lateRequestsMax) break;
    }
    // If this node votes and has promised no higher ballot, its question for the commit index also confirms the leadership. In a
    // group of three that completes a majority, which saves the leader a round trip to its followers.
    const log = readsUpTo > 0 ? this.#replicaOf(group)?.log : undefined;
    const isConfirmation = log?.isVoter === true && log.promised === ballot;
    const { policies, identity } = this.#environment.context;
    this.#environment.messenger.sendRequests(leader, group, {
      origin: this.origin,
      ballot,
      readsUpTo,
      readLoanKeys,
      isConfirmation,
      floor,
      open,
      includesSources: this.#includesSources,
      attempts,
      waits: this.parked.takeChanges(),
      time: attempts.length > 0 && policies.feed.isOn ? identity.hlc : undefined,
    });
  }

  receive(from: NodeId, answer: Answer): void {
    const { search } = this;
    observeTime(this.#environment.context, answer.time);
    search.answered(from, answer);
    if (answer.origin === this.origin) this.#receiveResults(answer);
    this.#followLeader();
    const hasWork = this.isIdle ? this.#receiptBytes > LARGE_BYTES : search.leader === undefined;
    if (hasWork) this.#environment.schedule(this);
  }

  #receiveResults({ results, commit, time, ballot }: Answer): void {
    const { context } = this.#environment;
    const progress = new LogProgress(this.#environment, this.search, commit);
    let isAnyRepeated = false;
    let mustPause = false;
    for (let result of results) {
      const request = this.find(result.number);
      if (result.status === 'parked') {
        // A former leader's report is ignored. The request would lose its deadline, although the current leader has not parked it.
        if (request?.phase === 'sent' && ballot === this.#sentTo) this.#park(request, result.value as number);
        continue;
      }
      const wasParked =
        request?.phase === 'parked' && result.status !== 'position' && result.status !== 'extended';
      if (wasParked) this.#unpark(request);
      if (result.status === 'position') this.#onPosition(result.number, result.value as number);
      if (result.status === 'position' || request?.isInStream !== true) continue;
      if (result.status === 'refused' || result.status === 'script-unknown') {
        // A refusal covers only this attempt. An earlier one may have run at a former leader, so the write can stay in doubt.
        request.attempts--;
        request.moveTo('unsent');
        this.#includesSources ||= result.status === 'script-unknown';
      } else if (request.operation.kind === 'control' && compareReadings(time, context.identity.hlc) > 0) {
        // The log's time is so far ahead of this node's clock that the node has refused to adopt it. If the node went on to take
        // over or borrow a partition, its writes would get earlier timestamps than the rows that they replace, and be lost.
        result = { ...result, status: 'failed', value: valueOfError(clockSkewError(context, 'done')) };
      }
      this.#receiptBytes += retainedBytesOf(request, result.value);
      request.onResult(result, progress);
      if (request.phase !== 'unsent') continue;
      isAnyRepeated = true;
      mustPause ||= !wasParked && result.status !== 'unchanged';
      this.#isSorted &&= !wasParked;
    }
    if (!isAnyRepeated) return;
    if (mustPause && ballot === this.#sentTo && !this.#includesSources)
      this.#resumeAt = context.now() + pauseMs;
    this.#collectUnsent();
  }

  #onPosition(readsUpTo: number, index: number): void {
    this.parked.onPosition(readsUpTo);
    while ((this.#reads.peek() ?? Number.POSITIVE_INFINITY) <= readsUpTo) {
      const request = this.requests.get(this.#reads.shift()!);
      if (request?.phase === 'sent') request.onPosition(index);
    }
  }

  /**
   * Restarts the timeouts of the waits that a lost leader may have served, for as long as their receipts are certainly kept. Only
   * the next leader knows the outcome, so a timeout would give `UNKNOWN` to clients that are willing to wait for it.
   */
  #prolongWaits(now: number): void {
    for (const request of this.requests.values()) {
      const { wait } = request.options;
      const isWaiting = wait?.hasWaited === true && !wait.isWithdrawn;
      if (isWaiting && request.isInDoubt && now - request.enteredAt < RECEIPTS_KEPT_MS / 2)
        request.startTimeout(now);
    }
  }

  /** Prepares all requests to be sent again if the leader has changed or is lost. */
  #followLeader(): void {
    const { leader, ballot } = this.search;
    const current = leader === undefined ? 0 : ballot;
    if (current === this.#sentTo) return;
    this.#sentTo = current;
    this.#resumeAt = 0;
    this.#waitingSince = this.#environment.context.now();
    this.resend();
  }

  /** @param resumedAt when this process last resumed from a pause, during which the leader's silence means nothing */
  tick(now: number, resumedAt: number): void {
    const waitingSince = this.requests.size === 0 ? (this.parked.waitingSince ?? now) : this.#waitingSince;
    this.search.check(now, Math.max(waitingSince, resumedAt));
    if (this.parked.isOverdue(now)) this.resend();
    const oldest: Request | undefined = this.requests.values().next().value;
    if (oldest !== undefined) this.search.waited(now - oldest.enteredAt, now);
    this.#followLeader();
    if (this.search.leader === undefined) this.#prolongWaits(now);
    if (this.search.leader === undefined && !this.isIdle) this.search.find(now);
    else if (this.#unsent.length > 0 || this.parked.hasWithdrawals || this.parked.isHeartbeatDue(now))
      this.#environment.schedule(this);
    if (now < this.#renewAt) return;
    this.#renewAt = now + YOUNG_COPY_EVERY_MS;
    this.requests = youngCopy(this.requests);
    this.#unsent = this.#unsent.filter(({ phase }) => phase === 'unsent');
  }
}

/**
 * Returns the bytes that the leader holds for an answered request until the origin acknowledges it: a receipt, or a large reply
 * to a read. A small reply to a read is not worth an acknowledgement of its own, and counts as 0.
 */
function retainedBytesOf({ mode, operation: { args } }: StreamRequest, reply: UpdateReply): number {
  const bytes = bytesOfReply(reply) + (args.length > MANY_ARGUMENTS ? args.length * ARGUMENT_BYTES : 0);
  return mode === 'logged' || bytes > LARGE_BYTES ? bytes : 0;
}
