/**
 * A request at its origin, the node that received it from the client. The origin tries one coordinator after
 * another (`routing.ts`), itself included. No other node routes: one that will not run a request returns it.
 *
 * A read can always be retried, and so can a request for the slot's leader, whose receipt makes that safe. See
 * "Retries" in docs/internals/consensus.md. Any other write has an unknown outcome if its coordinator is lost.
 *
 * A request moves between its slot's leader and the wide leader only when it is certain not to have run. See "Routing"
 * in docs/internals/cross-slot.md.
 */

import type { ByteReader, ByteString, ByteWriter } from '../../base/bytes.ts';
import { CodedError } from '../../base/errors.ts';
import { type PlanCache, reachableNodes } from '../../coordinator/plan.ts';
import { isLinearizablePolicy, type Policy } from '../../coordinator/policy.ts';
import type { NodeId } from '../../ports/transport.ts';
import { RECEIPTS_KEPT_MS, RECEIPTS_PROTOCOL } from '../../replica/consensus-record.ts';
import { WIDE_SLOT } from '../../ring/slots.ts';
import { FORWARD_UPDATE, markLane, readError, writeForwardHeader } from '../../wire/messages.ts';
import type { Attempt, Scope } from '../../wire/request-messages.ts';
import type { UpdateReply, WriteProgress } from '../api/api.ts';
import { olderLimitError } from '../api/large-values.ts';
import type { RequestNumber } from '../consensus/request-numbers.ts';
import type { Link } from '../peers/links.ts';
import { deadlineError, quorumError } from '../shared/context.ts';
import { InFlightRequest } from '../shared/in-flight-requests.ts';
import type { Requester } from '../shared/requester.ts';
import { ReturnedRequest } from '../shared/returned-request.ts';
import type { RequestDependencies } from './admission.ts';
import { WIDE_TRIPS } from './admission.ts';
import {
  readReply,
  readReturned,
  readRowReply,
  STATUS_ERROR,
  STATUS_EXTENDED,
  STATUS_PIECE,
  STATUS_REPLY,
  STATUS_RETURNED,
  STATUS_ROW,
  STATUS_SCRIPT_UNKNOWN,
} from './forward-codec.ts';
import { ReceivedPieces } from './reply-pieces.ts';
import {
  coordinatorOf,
  isLeaderQuorumLive,
  leaderQuorumOf,
  NONE_TRIED,
  plansFor,
  type Route,
} from './routing.ts';
import { isSiblingsPolicy } from './visible-value.ts';

/** Receives an update's reply, a read's row, or neither (an absent key or a completed write). */
export type RoutedDone = (
  error: CodedError | undefined,
  reply: UpdateReply,
  progress: WriteProgress | undefined,
  row?: Uint8Array,
) => void;

export interface Routable {
  /** `FORWARD_READ`, `FORWARD_WRITE` or `FORWARD_UPDATE`. */
  readonly kind: number;
  readonly route: Route;
  readonly key: ByteString;
  readonly slot: number;
  readonly policy: Policy;
  /** Monotonic milliseconds. */
  readonly deadline: number;
  /** False if the caller chose the deadline. */
  readonly isExtensible: boolean;
  readonly isReadOnly: boolean;
  /** See `RequestOptions`. */
  readonly needsMajority?: boolean;
  readonly spansSlots?: boolean;
  /** @param includeSources see `writeUpdateCall` */
  writeBody(writer: ByteWriter, includeSources: boolean): void;
  /**
   * @param attempt set if this node runs it as the slot's leader
   * @param deadline the current one, which may have been extended
   * @param ignoresLoan see `ForwardHeader`
   */
  runHere(
    attempt: Attempt | undefined,
    deadline: number,
    requester: Requester | undefined,
    done: RoutedDone,
    ignoresLoan: boolean,
  ): void;
}

/** The pause after all coordinators have refused a request, in milliseconds. */
const pauseMs = 20;
/** How often one coordinator may return a request before a pause. */
const returnsMax = 4;
/**
 * A leader that has this many unanswered attempts is about to send a frame, so further ones wait for it. They usually
 * arrive in time for its next bundle.
 */
const pacedAttemptsMin = 2;
/**
 * How often the wide leader may send a request back to its slot before it has to run it. Between sites each time costs
 * wide round trips, during which another transaction is likely to borrow the slot again.
 */
const slotReturnsMax = { withinSite: 6, betweenSites: 1 };
const siteChangesMax = 2;
/** A request in doubt is retried only while its receipt would certainly still exist. */
const retryForMs = (2 * RECEIPTS_KEPT_MS) / 3;

const errorSlotBusy = new CodedError(
  'deadline-exceeded',
  'fail',
  'a slot that this request needs stayed busy with other requests; nothing was written',
);
const errorSiblingsAcrossSlots = new CodedError(
  'invalid',
  'fail',
  'a transaction or script with a key under SIBLINGS is limited to one slot: give its keys a common {tag}; nothing was written',
);

export class RoutedRequest extends InFlightRequest implements Requester {
  readonly #dependencies: RequestDependencies;
  readonly #request: Routable;
  readonly #done: RoutedDone;
  #route: Route;
  /** The plans of the site that is tried, and how often that has changed. */
  #plans: PlanCache;
  #siteChanges = 0;
  #scope: Scope = 'slot';
  /** The slot whose replicas are tried: the request's, or `WIDE_SLOT`. */
  #slot: number;
  #spansSlots = false;
  #slotReturns = 0;
  /** The slot without a majority that the wide leader has reported, if any. */
  #unavailableSlot: number | undefined = undefined;
  #ignoresLoan = false;
  /** Set for a write on the route `leader`. */
  #number: RequestNumber | undefined = undefined;
  /** The coordinator of the current attempt. */
  #target: NodeId | undefined = undefined;
  /** The link that counts the current attempt. */
  #leader: Link | undefined = undefined;
  #tried: readonly NodeId[] = NONE_TRIED;
  #attempt: Attempt | undefined = undefined;
  /** True if an attempt may have written. The request can then only succeed or have an unknown outcome. */
  #isInDoubt = false;
  /** The most informative refusal since the last pause. */
  #refusal: CodedError | undefined = undefined;
  #returns = 0;
  #includeSources = false;
  /** The pieces that precede the reply to the current attempt. */
  #pieces: ReceivedPieces | undefined = undefined;
  /** Monotonic milliseconds. */
  readonly #startedAt: number;
  #outageSince = Number.POSITIVE_INFINITY;
  #resumeAt = Number.POSITIVE_INFINITY;

  constructor(dependencies: RequestDependencies, request: Routable, done: RoutedDone) {
    super(request.deadline);
    this.#dependencies = dependencies;
    this.#request = request;
    this.#done = done;
    this.#route = request.route;
    this.#slot = request.slot;
    this.#plans = dependencies.context.plans;
    this.#startedAt = dependencies.context.now();
  }

  start(): void {
    this.#spansSlots = this.#request.spansSlots === true;
    const { context } = this.#dependencies;
    const { key, route, policy } = this.#request;
    // A leader's short outage is waited out, since another site may lack the latest writes.
    if (context.sites !== undefined)
      this.#plans =
        route === 'leader' ? context.sites.preferred(key, policy) : plansFor(context, key, route, policy);
    this.#enter(this.#spansSlots ? 'wide' : 'slot');
    this.#tryNext();
  }

  /** Starts again in another site, if this one has too few nodes left. Returns false if it does not. */
  #tryOtherSite(): boolean {
    const { context } = this.#dependencies;
    const { key, route, policy } = this.#request;
    const plans = plansFor(context, key, route, policy);
    if (plans === this.#plans || this.#isInDoubt || ++this.#siteChanges > siteChangesMax) return false;
    if (this.#number !== undefined) context.counters.updatesWithoutMajority++;
    this.#plans = plans;
    this.#ignoresLoan = false;
    this.#enter(this.#spansSlots ? 'wide' : 'slot');
    this.#tryNext();
    return true;
  }

  /** Directs the next attempts to its slot or to the wide leader. Receipts are per slot, so it gets a new number. */
  #enter(scope: Scope): void {
    const { numbers } = this.#dependencies.consensus.origins;
    const { slot, route, isReadOnly } = this.#request;
    this.#scope = scope;
    this.#slot = scope === 'slot' ? slot : WIDE_SLOT;
    this.#route = scope === 'slot' ? route : 'leader';
    this.#tried = NONE_TRIED;
    this.#returns = 0;
    this.#refusal = undefined;
    if (this.#number !== undefined) numbers.close(this.#number);
    this.#number = this.#route === 'leader' && !isReadOnly ? numbers.open(this.#slot) : undefined;
  }

  #tryNext(): void {
    const { context, admission } = this.#dependencies;
    const target = coordinatorOf(
      context,
      this.#slot,
      this.#route,
      this.#request.policy,
      this.#tried,
      this.#plans,
    );
    if (context.inFlight.closed) this.#finish(deadlineError(context, this.#operation, 'fail'));
    else if (this.#isInDoubt && !this.#mayRetryInDoubt) this.#finish(this.#refusal);
    else if (target === undefined) this.#onAllTried(this.#slot);
    else if (target !== context.self) this.#send(target);
    // Other origins no longer send updates to a node that drains, so it must not take the slot back.
    else if (!admission.open && this.#route === 'leader') this.#skip(target);
    else {
      this.#target = target;
      const requester = this.#request.isExtensible ? this : undefined;
      this.#request.runHere(
        this.#newAttempt(target),
        this.deadline,
        requester,
        (error, reply, progress, row) => {
          if (error === undefined) this.#finish(undefined, reply, progress, row);
          else this.#onError(error);
        },
        this.#ignoresLoan,
      );
    }
  }

  /** Members on protocol 6 drop receipts. */
  get #mayRetryInDoubt(): boolean {
    const { links, now } = this.#dependencies.context;
    return !links.hasOlderPeer && now() - this.#startedAt < retryForMs;
  }

  get #operation(): 'read' | 'write' {
    return this.#request.isReadOnly ? 'read' : 'write';
  }

  #newAttempt(target: NodeId): Attempt | undefined {
    if (this.#route !== 'leader') return undefined;
    const { context, consensus } = this.#dependencies;
    const { own, numbers } = consensus.origins;
    const link = target === context.self ? undefined : context.links.get(target)!;
    if (this.#number !== undefined) consensus.origins.sentTo(this.#plans.of(this.#slot), this.#number.number);
    return {
      origin: own,
      number: this.#number?.number ?? 0,
      lowest: numbers.lowestIn(this.#slot),
      fence: link === undefined ? consensus.fence : context.isSiteLane ? link.siteFence : link.fence,
      isInDoubt: this.#isInDoubt,
      scope: this.#scope,
    };
  }

  /** Each attempt gets a new message id, so only the reply to the latest one counts. */
  #send(target: NodeId): void {
    const { links, inFlight, counters, now } = this.#dependencies.context;
    const link = links.get(target);
    const isPaced = this.#route === 'leader' && link !== undefined && link.attempts >= pacedAttemptsMin;
    const writer = !link?.live ? undefined : isPaced ? links.pacedWriter(link) : links.writer(link);
    if (writer === undefined) {
      this.#skip(target);
      return;
    }
    if (this.id === 0) counters.forwards++;
    inFlight.add(this);
    this.#target = target;
    const attempt = link!.version < RECEIPTS_PROTOCOL ? undefined : this.#newAttempt(target);
    this.#attempt = attempt;
    if (attempt !== undefined) {
      this.#leader = link;
      link!.attempts++;
    }
    const { kind, key, policy } = this.#request;
    const { r, w, strict, ttlMs = 0 } = policy;
    const siblings = isSiblingsPolicy(policy);
    const siblingsError = policy.siblingsRead === 'error';
    const timeoutMs = this.deadline - now();
    const header = {
      id: this.id,
      timeoutMs,
      r,
      w,
      strict,
      siblings,
      siblingsError,
      ttlMs,
      kind,
      key,
      attempt,
      isExtensible: this.#request.isExtensible && link!.version >= RECEIPTS_PROTOCOL,
      ignoresLoan: this.#ignoresLoan && link!.version >= RECEIPTS_PROTOCOL,
    };
    const at = writeForwardHeader(markLane(writer, this.#dependencies.context), header);
    this.#request.writeBody(writer, this.#includeSources);
    writer.blobEnd(at);
  }

  #skip(target: NodeId): void {
    this.#tried = [...this.#tried, target];
    this.#returns = 0;
    this.#tryNext();
  }

  override forwardReply(peer: NodeId, status: number, body: ByteReader): void {
    if (peer !== this.#target) return;
    if (status === STATUS_EXTENDED) this.extendDeadline(body.u32());
    else if (status === STATUS_PIECE) this.#addPiece(body);
    else this.#onReply(peer, status, body);
  }

  /** The origin waits longer than the coordinator, which knows at its deadline whether anything was written. */
  extendDeadline(milliseconds: number): boolean {
    const { now, limits, log } = this.#dependencies.context;
    this.deadline = Math.max(this.deadline, now() + milliseconds + limits.requestTimeoutMs / 4);
    log.write('debug', 'deadline-extended', { slot: this.#request.slot });
    return true;
  }

  #addPiece(body: ByteReader): void {
    this.#pieces ??= new ReceivedPieces();
    this.#pieces.add(body);
    if (this.#request.isExtensible) this.extendDeadline(this.#dependencies.context.limits.requestTimeoutMs);
  }

  #onReply(peer: NodeId, status: number, body: ByteReader): void {
    const { links, limits, isSiteLane } = this.#dependencies.context;
    const link = links.get(peer)!;
    if (this.#attempt !== undefined && isSiteLane) link.siteFence = body.u48();
    else if (this.#attempt !== undefined) link.fence = body.u48();
    if (status === STATUS_ERROR) {
      const error = readError(body);
      const isOlderLimit = error.code === 'pair-too-large' && link.version < RECEIPTS_PROTOCOL;
      this.#onError(
        (isOlderLimit ? olderLimitError(error.message, peer, limits.pairBytesMax) : undefined) ?? error,
      );
    } else if (status === STATUS_RETURNED) this.#onError(readReturned(body));
    else if (status === STATUS_SCRIPT_UNKNOWN) this.#resendWithSources(peer);
    else if (status === STATUS_ROW) this.#finish(undefined, null, undefined, readRowReply(body));
    else {
      // An absent key, a completed write, or an update's reply.
      const reply = status === STATUS_REPLY ? readReply(body, this.#pieces?.strings) : null;
      const progress = body.remaining === 0 ? undefined : { acknowledgements: body.u8(), settled: true };
      this.#finish(undefined, reply, progress);
    }
  }

  #resendWithSources(target: NodeId): void {
    if (this.#includeSources)
      throw new CodedError('protocol', 'none', 'a script that was sent in full was reported as unknown');
    this.#includeSources = true;
    this.#endAttempt();
    this.#send(target);
  }

  #endAttempt(): void {
    this.#target = this.#pieces = undefined;
    if (this.#leader !== undefined) this.#leader.attempts--;
    this.#leader = undefined;
    if (this.id !== 0) this.#dependencies.context.inFlight.remove(this);
  }

  #onError(error: CodedError): void {
    const target = this.#target!;
    const { context } = this.#dependencies;
    const isLeader = this.#route === 'leader';
    this.#endAttempt();
    this.#isInDoubt ||= error.outcome === 'unknown' && !this.#request.isReadOnly;
    // An unknown outcome before the deadline comes from a receipt without a reply, which a retry would find again.
    const isFinal = error.outcome === 'unknown' && context.now() < this.deadline;
    if (error.code === 'deadline-exceeded' && !isFinal && this.#extendBetweenSites()) {
      this.#refusal = error;
      this.#pause();
      return;
    }
    // A coordinator without consensus has already tried every replica that this node reaches.
    const isQuorumFinal = !isLeader && target === context.self;
    const mayTryAnother =
      error.code === 'unavailable' ||
      (error.code === 'quorum-unreachable' && !isQuorumFinal) ||
      (error.code === 'storage-failed' && isLeader);
    if (!mayTryAnother || (this.#isInDoubt && !isLeader)) {
      this.#finish(error);
      return;
    }
    if (this.#refusal?.code !== 'quorum-unreachable') this.#refusal = error;
    if (!(error instanceof ReturnedRequest)) this.#skip(target);
    else if (error.endsDoubt) this.#reroute(error);
    else if (error.reason === 'siblings') this.#takeQuorumPath();
    else if (++this.#returns > returnsMax) this.#pause();
    // Nodes that have refused stay excluded. Otherwise two of them could win ballots in turn until the deadline.
    else this.#tryNext();
  }

  get #slotReturnsMax(): number {
    const { plans, wideRoundTripMs } = this.#dependencies.context;
    const crossesSites = wideRoundTripMs > 0 || this.#plans !== plans;
    return crossesSites ? slotReturnsMax.betweenSites : slotReturnsMax.withinSite;
  }

  /** Handles the reasons that concern the wide leader. No attempt has been executed. */
  #reroute({ reason, slot }: ReturnedRequest): void {
    this.#isInDoubt = false;
    this.#spansSlots ||= reason === 'cross-slot';
    if (reason === 'lent' || reason === 'cross-slot') {
      this.#enter(this.#spansSlots || this.#slotReturns >= this.#slotReturnsMax ? 'wide' : 'lent');
      this.#tryNext();
    } else if (reason === 'slot-unavailable') {
      const message = `too few replicas of slot ${slot} can be reached; nothing was written`;
      this.#refusal = new CodedError('quorum-unreachable', 'fail', message);
      this.#unavailableSlot = slot;
      this.#onAllTried(slot);
    } else {
      if (reason === 'slot-returned') {
        this.#slotReturns++;
        this.#enter('slot');
      }
      this.#refusal = errorSlotBusy;
      this.#pause();
    }
  }

  /**
   * Fails, waits for a leader's quorum, or goes on without one.
   * @param slot the slot that has no leader
   */
  #onAllTried(slot: number): void {
    const { context, outages } = this.#dependencies;
    const { policy, isReadOnly } = this.#request;
    if (this.#route !== 'leader') {
      if (!this.#tryOtherSite()) this.#finish(this.#refusal ?? this.#unreachableError());
      return;
    }
    const now = context.now();
    const plan = this.#plans.of(slot);
    const since = outages.failed(plan, policy, now);
    // A live replica that has just restarted votes only after waiting a second for the members that are down.
    const isLive = isLeaderQuorumLive(plan, policy);
    this.#outageSince = isLive ? since : Math.min(this.#outageSince, since);
    const patienceMs = (isLive ? 2 : 1) * context.limits.silenceMaxMs;
    const graceMs = Math.min(patienceMs, (this.deadline - this.#startedAt) / 2);
    const isStrict = isReadOnly ? isLinearizablePolicy(policy, context.n) : policy.strict;
    const needsMajority = isStrict || this.#request.needsMajority === true || this.#spansSlots;
    const mayWait = needsMajority || !isReadOnly;
    const outageMs = now - Math.max(this.#outageSince, outages.resumedAt);
    if (this.#isInDoubt || (mayWait && outageMs < graceMs)) this.#pause();
    else if (this.#tryOtherSite()) return;
    else if (needsMajority) this.#finish(this.#leaderlessError());
    // W is above 1, so a node without peers could store nothing.
    else if (!isReadOnly && !context.links.hasLivePeer) this.#finish(this.#leaderlessError());
    else {
      if (!isReadOnly) context.counters.updatesWithoutMajority++;
      this.#takeQuorumPath();
    }
  }

  /** Goes on without a leader, and so without a receipt. A request in doubt could then be executed twice. */
  #takeQuorumPath(): void {
    if (this.#isInDoubt) {
      this.#finish(this.#refusal);
      return;
    }
    if (this.#spansSlots) {
      this.#finish(errorSiblingsAcrossSlots);
      return;
    }
    this.#ignoresLoan = true;
    this.#scope = 'slot';
    this.#slot = this.#request.slot;
    this.#route = 'update';
    this.#tried = NONE_TRIED;
    this.#refusal = undefined;
    this.#tryNext();
  }

  #pause(): void {
    const { inFlight, now } = this.#dependencies.context;
    this.#resumeAt = now() + pauseMs;
    inFlight.add(this);
  }

  override tick(now: number): void {
    if (now < this.#resumeAt) return;
    this.#resumeAt = Number.POSITIVE_INFINITY;
    this.#endAttempt();
    this.#tried = NONE_TRIED;
    this.#returns = 0;
    if (!this.#isInDoubt) this.#refusal = undefined;
    this.#tryNext();
  }

  /** Returns the error for a request that no replica would lead. */
  #leaderlessError(): CodedError {
    const refusal = this.#refusal;
    if (refusal === undefined) return this.#unreachableError();
    this.#dependencies.context.counters.failuresQuorum++;
    // The origin itself is available, so `unavailable` would send its client to another node in vain.
    return refusal.code === 'unavailable'
      ? new CodedError('quorum-unreachable', refusal.outcome, refusal.message)
      : refusal;
  }

  #unreachableError(): CodedError {
    const { context } = this.#dependencies;
    const { policy, isReadOnly } = this.#request;
    const plan = this.#plans.of(this.#slot);
    const needed = this.#route === 'leader' ? leaderQuorumOf(plan, policy) : isReadOnly ? policy.r : policy.w;
    const reached = reachableNodes(plan, false);
    if (reached < needed) return quorumError(context, this.#operation, reached, needed, 'fail');
    const message = `no replica of this key could execute the ${this.#operation}; try again`;
    return new CodedError('quorum-unreachable', 'fail', message);
  }

  /** The target may have left the cluster in the new epoch, and would then never reply. */
  override topologyChanged(): void {
    const target = this.#target;
    if (target === undefined) return;
    const { topology, links, plans } = this.#dependencies.context;
    const isMember = this.#plans === plans ? topology.has(target) : links.get(target) !== undefined;
    if (!isMember) this.peerLost(target);
  }

  override peerLost(peer: NodeId): void {
    if (peer !== this.#target) return;
    const message = `the node that coordinated this ${this.#operation} (${peer}) was lost`;
    this.#onError(new CodedError('quorum-unreachable', 'unknown', message));
  }

  /** The reply may have been lost, while the coordinator is still the right one. */
  override framesLost(peer: NodeId): void {
    if (peer !== this.#target) return;
    if (this.#route === 'leader' || this.#request.isReadOnly) this.#onError(new ReturnedRequest('unknown'));
  }

  /**
   * Extends the deadline of a linearizable request between sites while a majority is live, and returns true if it did. New
   * ballots and loans take several wide round trips each, and a request may need one after another.
   */
  #extendBetweenSites(): boolean {
    const { wideRoundTripMs, isSiteLane, inFlight, links, now } = this.#dependencies.context;
    if (wideRoundTripMs === 0 || isSiteLane || inFlight.closed || !this.#request.isExtensible) return false;
    const mayRetry = this.#route === 'leader' || this.#request.isReadOnly;
    if (!mayRetry || now() - this.#startedAt >= retryForMs) return false;
    // Retries would keep the link overloaded.
    if (links.overflowedAt >= this.#startedAt) return false;
    const isLive = isLeaderQuorumLive(
      this.#plans.of(this.#unavailableSlot ?? this.#slot),
      this.#request.policy,
    );
    return isLive && this.extendDeadline(WIDE_TRIPS * wideRoundTripMs);
  }

  override expire(): void {
    const { context } = this.#dependencies;
    if (this.#extendBetweenSites()) {
      // The attempt has the old deadline, or was lost.
      if (this.#target !== undefined) this.#onError(new ReturnedRequest('unknown'));
      return;
    }
    // The command layer would split it for lack of a majority, which may have returned.
    const mustNotSplit = this.#spansSlots && this.#refusal !== errorSlotBusy;
    if (this.#target !== undefined) this.#finish(deadlineError(context, this.#operation, 'unknown'));
    else if (context.inFlight.closed || mustNotSplit)
      this.#finish(deadlineError(context, this.#operation, 'fail'));
    else this.#finish(this.#leaderlessError());
  }

  #finish(
    error: CodedError | undefined,
    reply: UpdateReply = null,
    progress?: WriteProgress,
    row?: Uint8Array,
  ): void {
    const { context, consensus, outages } = this.#dependencies;
    this.#endAttempt();
    this.#resumeAt = Number.POSITIVE_INFINITY;
    if (this.#number !== undefined) consensus.origins.numbers.close(this.#number);
    if (error === undefined && this.#route === 'leader') outages.succeeded(this.#plans, this.#slot);
    if (error === undefined && this.#route === 'leader' && this.#unavailableSlot !== undefined)
      outages.succeeded(this.#plans, this.#unavailableSlot);
    if (this.#scope !== 'slot' && this.#request.kind === FORWARD_UPDATE) context.counters.wideUpdates++;
    if (this.#spansSlots && error?.code === 'quorum-unreachable') context.counters.crossSlotWithoutMajority++;
    this.#done(error && this.#withOutcome(error), reply, progress, row);
  }

  /** Replaces the outcome of one attempt by that of the request. */
  #withOutcome(error: CodedError): CodedError {
    const { code, outcome, message } = error;
    if (this.#request.isReadOnly)
      return outcome === 'none' ? error : new CodedError(code, 'none', asRead(message));
    if (!this.#isInDoubt || outcome === 'unknown') return error;
    return new CodedError(code, 'unknown', message.replace(nothingDonePattern, ''));
  }
}

const nothingDonePattern = /; nothing was (?:written|done)\b.*$/;

/** Rewords the message of an update batch or a leader for a request that only reads. */
function asRead(message: string): string {
  return message.replace(/\bthe (?:write|update)\b/, 'the read').replace('; nothing was written', '');
}
