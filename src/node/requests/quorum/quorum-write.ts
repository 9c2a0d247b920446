/**
 * A quorum write in flight.
 *
 * The node stamps the row, stores it itself and sends it to every other replica at once; the W-th durable
 * acknowledgement is the answer. Under a linearizable policy the greatest stamp of a read quorum is learned first and
 * gone above, so that the later write wins even if this node's clock is slow (ABD). The flight lives on after its
 * answer until all replicas answered, for WAIT.
 *
 * Unless the policy is strict, a replica that cannot be reached is stood in for: the next live node of
 * the ring keeps the row for it as a hint, and its durable acknowledgement counts (a sloppy quorum:
 * Dynamo, DeCandia et al. 2007). At the end a coordinator that is a replica notes who missed the row.
 *
 * While a change of the topology moves the partition, W of the old owners and W of the new must have the row. An
 * acknowledgement says "I hold the row", whatever epoch it was given under: so a flight that is
 * under way when another epoch comes into force is planned anew, keeps what was acknowledged, and counts it by the
 * new lists.
 *
 * Under policy `siblings` the row is made of what this node holds and the write, and a replica makes it durable
 * here before it sends it: nobody else may know of a write that its own actor could forget. A row that another replica has
 * taken already (`src/node/requests/batches/conditional-write.ts`) goes to this node and the rest at once.
 */

import { CodedError, type ErrorCode } from '../../../base/errors.ts';
import type { CausalContext } from '../../../causality/version-set.ts';
import { AcknowledgementTracker } from '../../../coordinator/acknowledgement-tracker.ts';
import type { Plan } from '../../../coordinator/plan.ts';
import { hasSameLists, reachableNodes, reachableOthers, secondListOf } from '../../../coordinator/plan.ts';
import type { Policy } from '../../../coordinator/policy.ts';
import { isLinearizable, quorumOf } from '../../../coordinator/policy.ts';
import type { WriteState } from '../../../coordinator/write-core.ts';
import type { NodeId } from '../../../ports/transport.ts';
import type { StoredWaiter } from '../../../replica/replica.ts';
import type { RowKey } from '../../../rows/key.ts';
import { rowKeySlot } from '../../../rows/key.ts';
import type { Row, RowBody, Stamp, StampParts } from '../../../rows/row.ts';
import { encodeRow, rowLogical, rowTime } from '../../../rows/row.ts';
import { isSiblingsRow } from '../../../rows/siblings.ts';
import { writeOver } from '../../../wire/guard-messages.ts';
import { writeHint } from '../../../wire/hint-messages.ts';
import { writeWrite } from '../../../wire/messages.ts';
import type { WriteDone, WriteProgress } from '../../api/api.ts';
import type { NodeContext } from '../../shared/context.ts';
import {
  clockDoubtedError,
  clockSetBackMs,
  deadlineError,
  isTooFarAhead,
  quorumError,
} from '../../shared/context.ts';
import { Flight } from '../../shared/in-flight-requests.ts';
import { hintMissedRow } from '../../shared/missed-rows.ts';
import type { ReadFlightDone } from './quorum-read.ts';
import { ReadFlight } from './quorum-read.ts';
import { vectorPruner } from './vector-pruning.ts';

/** Said before anything is stored, or of a batch of which nothing was. */
const definite: ReadonlySet<ErrorCode> = new Set([
  'storage-full',
  'overloaded',
  'clock-offset',
  'straggler',
  'unsupported',
]);

const noStandIns: readonly NodeId[] = [];

export interface WriteRequest {
  readonly rowKey: RowKey;
  readonly body: RowBody;
  readonly plan: Plan;
  readonly policy: Policy;
  /** Monotonic time. */
  readonly deadline: number;
  /** What a write under `siblings`, or of a collection, has seen; undefined under `last-write-wins`. */
  readonly seen: CausalContext | undefined;
  /** One that is made already, in place of the body: that of a collection. */
  readonly row?: Row;
  /** The stamp of the row that it was made from: who holds exactly that lays it over. */
  readonly over?: Stamp | undefined;
  /** The same, of one that another replica holds already (`src/node/requests/batches/conditional-write.ts`). */
  readonly taken?: TakenRow | undefined;
}

export interface TakenRow {
  readonly row: Row;
  readonly by: NodeId;
  /** Called if this node's own replica does not take it. */
  readonly missed?: (() => void) | undefined;
}

export class WriteFlight extends Flight implements StoredWaiter, WriteProgress {
  readonly #context: NodeContext;
  readonly #rowKey: RowKey;
  readonly #body: RowBody;
  /** What a write under `siblings` has seen; undefined under `last-write-wins`. */
  readonly #seen: CausalContext | undefined;
  readonly #made: Row | undefined;
  readonly #taken: TakenRow | undefined;
  readonly #over: Stamp | undefined;
  /** Our own copy is not durable yet, and nobody else was sent the row. */
  #isHeldBack = false;
  readonly #policy: Policy;
  #done: WriteDone | undefined;
  /** Who was sent the row, and who acknowledged. */
  #tracker: AcknowledgementTracker;
  #localWaiting = false;
  /** This node is an owner, and the row is durable here. */
  #localHolds = false;
  /** Who hears of our own copy; undefined for this flight itself, as it is unless the plan changed meanwhile. */
  #localWaiter: StoredWaiter | undefined = undefined;
  /** Whether stand-ins count. */
  readonly #sloppy: boolean;
  #row: Row | undefined = undefined;
  /** Why a replica did not take the row, the first that said so. */
  #refusal: ErrorCode | undefined = undefined;
  /** A replica was lost with the row on its way, or failed while it stored it. */
  #uncertain = false;

  constructor(context: NodeContext, request: WriteRequest, done: WriteDone) {
    const { rowKey, body, plan, policy, deadline, seen, row, taken, over } = request;
    super(deadline);
    this.#context = context;
    this.#rowKey = rowKey;
    this.#body = body;
    this.#seen = seen;
    this.#made = taken?.row ?? row;
    this.#taken = taken;
    this.#over = over;
    this.#policy = policy;
    this.#done = done;
    this.#sloppy = !policy.strict;
    this.#tracker = this.#trackerOf(plan);
  }

  #trackerOf(plan: Plan): AcknowledgementTracker {
    const { w } = this.#policy;
    return new AcknowledgementTracker(plan, quorumOf(w, plan.replicas.length), quorumOf(w, plan.otherLength));
  }

  get acknowledgements(): number {
    return this.#tracker.acknowledgementsLeast;
  }

  get settled(): boolean {
    return this.#tracker.settled || this.id === 0;
  }

  /** @param learned the caller has just read a quorum, so the greatest stamp is known already. */
  start(learned: boolean): void {
    const context = this.#context;
    if (learned) this.#planAgain();
    const { plan } = this.#tracker;
    if (this.#isShort(reachableNodes(plan, this.#sloppy), reachableOthers(plan, this.#sloppy))) return;
    const learn = !learned && isLinearizable(this.#policy, context.n);
    if (!learn) {
      if (!learned || this.#isReached()) this.#send();
      return;
    }
    const heard: ReadFlightDone = (error, _row, stamp) => {
      if (error !== undefined) {
        this.#answer(new CodedError(error.code, 'fail', error.message));
      } else if (isTooFarAhead(context, stamp)) {
        const message = 'the newest row of this key is stamped by a clock too far ahead; nothing was written';
        this.#answer(new CodedError('clock-offset', 'fail', message));
      } else {
        context.identity.observe(stamp);
        this.#planAgain();
        if (this.#isReached()) this.#send();
      }
    };
    const request = {
      rowKey: this.#rowKey,
      plan,
      policy: this.#policy,
      deadline: this.deadline,
      stampOnly: true,
    };
    new ReadFlight(context, request, heard).start();
  }

  /** Time has passed since the plan was made, and nothing is sent yet: another epoch may be in force. */
  #planAgain(): void {
    if (this.#tracker.plan.epoch === this.#context.topology.epoch) return;
    this.#tracker = this.#trackerOf(this.#context.plans.of(rowKeySlot(this.#rowKey)));
  }

  /** Whether too few owners, or stand-ins for them, can be reached: then the write is answered. */
  #isShort(reachable: number, others: number): boolean {
    const { needed, neededOther } = this.#tracker;
    const outcome = this.#taken === undefined ? 'fail' : 'unknown';
    let error: CodedError;
    if (reachable < needed) error = quorumError(this.#context, 'write', reachable, needed, outcome);
    else if (others >= neededOther) return false;
    else error = quorumError(this.#context, 'write', others, neededOther, outcome);
    this.#answer(error);
    return true;
  }

  /** Replicas may have been lost since the plan was made: whether enough are there. If not, the write is answered. */
  #isReached(): boolean {
    const context = this.#context;
    const { plan } = this.#tracker;
    const standIns = this.#sloppy ? plan.standIns : noStandIns;
    const reachable = reachableIn(context, plan.replicas, standIns);
    const others = plan.otherMask === 0 ? 0 : reachableIn(context, secondListOf(plan), standIns);
    return !this.#isShort(reachable, others);
  }

  #send(): void {
    const context = this.#context;
    const { plan } = this.#tracker;
    const row = this.#compose();
    if (row === undefined) return;
    this.#row = row;
    context.flights.add(this);
    if (this.#seen !== undefined && plan.selfIsReplica) {
      this.#localWaiting = true;
      this.#isHeldBack = true;
      context.replica.merge(this.#rowKey, row, this, 'request', this.#over);
      return;
    }
    if (plan.selfIsTarget) this.#localWaiting = true;
    if (this.#taken !== undefined) {
      context.peerRecords.acknowledged(this.#taken.by, rowTime(row), rowLogical(row));
      this.#tracker.storedBy(this.#taken.by);
    }
    this.#sendToOthers(row);
    if (plan.selfIsTarget) context.replica.merge(this.#rowKey, row, this, 'request', this.#over);
    this.#advance(this.#tracker.state);
  }

  /** The row of this write; undefined if there can be none: it is then answered. */
  #compose(): Row | undefined {
    const context = this.#context;
    if (this.#made !== undefined) return this.#made;
    try {
      const stamp = nextStamp(context, 'takes no writes', 'written');
      if (this.#seen === undefined) return encodeRow(this.#rowKey, this.#body, stamp);
      const { replicas } = this.#tracker.plan;
      const prune = vectorPruner(context);
      return context.siblings.compose(context, this.#rowKey, this.#body, this.#seen, stamp, replicas, prune);
    } catch (error) {
      if (!(error instanceof CodedError)) throw error;
      this.#answer(error.outcome === 'fail' ? error : new CodedError(error.code, 'fail', error.message));
      return undefined;
    }
  }

  #sendToOthers(row: Row): void {
    const { self } = this.#context;
    for (const peer of this.#tracker.plan.targets) if (peer !== self) this.#sendTo(peer, row);
  }

  #sendTo(peer: NodeId, row: Row): void {
    const { links } = this.#context;
    if (this.#taken !== undefined && this.#tracker.holds(peer)) return;
    const writer = links.isLive(peer) ? links.writerTo(peer) : undefined;
    if (writer !== undefined) {
      this.#tracker.sent(peer);
      if (this.#over === undefined) writeWrite(writer, this.id, this.#rowKey, row);
      else writeOver(writer, this.id, this.#rowKey, row, this.#over);
      return;
    }
    // Who is gone for good will never fetch a hint: one is kept only where W cannot be reached without.
    const isGone = !this.#context.topology.has(peer);
    const bit = this.#tracker.bitOf(peer);
    if (isGone && this.#tracker.canSpare(bit)) this.#tracker.lose(bit);
    else this.#missed(peer);
  }

  // Stand-ins.

  /** A replica does not get the row, or may not: somebody stands in for it, or it is noted. */
  #missed(target: NodeId): void {
    const tracker = this.#tracker;
    if (this.#standIn(target)) return;
    tracker.lacking ??= [];
    tracker.lacking.push(target);
    tracker.lose(tracker.bitOf(target));
  }

  /** Hands the row to the next stand-in, to be kept for `target`. False when there is none, or no need. */
  #standIn(target: NodeId): boolean {
    const context = this.#context;
    const tracker = this.#tracker;
    const row = this.#row;
    // What is decided needs no further copy now; and what is late would come too late.
    if (!this.#sloppy || this.#done === undefined || row === undefined) return false;
    for (let peer = tracker.nextStandIn(); peer !== undefined; peer = tracker.nextStandIn()) {
      const here = peer === context.self;
      const writer = here || !context.links.isLive(peer) ? undefined : context.links.writerTo(peer);
      if (!here && writer === undefined) continue;
      tracker.standsIn(peer, target);
      context.tally.standIns++;
      if (writer === undefined) {
        context.hints.accept(target, this.#rowKey, row, this.#waiterHere());
      } else {
        tracker.sent(peer);
        writeHint(writer, this.id, target, this.#rowKey, row);
      }
      return true;
    }
    return false;
  }

  /**
   * Whoever was asked will not acknowledge: the replica it is, or the one it stands in for, missed the row.
   * @param code why it refused; a straggler is refused for good, so that nobody keeps it for later.
   */
  #lose(peer: NodeId, code?: ErrorCode): void {
    const target = this.#tracker.targetOf(peer);
    if (code === 'straggler') this.#tracker.lose(this.#tracker.bitOf(target));
    else this.#missed(target);
    this.#advance(this.#tracker.state);
  }

  /**
   * The flight leaves the table. A replica notes for others what they missed, and it holds; if its own copy
   * becomes durable later still, then.
   */
  #end(): void {
    this.#context.flights.remove(this);
    const { lacking, plan } = this.#tracker;
    if (lacking === undefined || !this.#localHolds || !plan.selfIsReplica) return;
    this.#tracker.lacking = undefined;
    const { topology } = this.#context;
    for (const target of lacking) {
      if (topology.has(target)) hintMissedRow(this.#context, target, this.#rowKey, this.#row!);
    }
  }

  // Our own copy.

  /** Who is told that our own copy is durable. What was laid down under another plan is heard of no more. */
  #waiterHere(): StoredWaiter {
    const isFirst = !this.#localWaiting && !this.#localHolds && this.#localWaiter === undefined;
    this.#localWaiting = true;
    if (isFirst) return this;
    const waiter: StoredWaiter = {
      stored: (error) => {
        if (this.#localWaiter === waiter) this.#storedHere(error);
      },
    };
    this.#localWaiter = waiter;
    return waiter;
  }

  /** Our own copy is durable, or could not be made so. */
  stored(error: CodedError | undefined): void {
    if (error !== undefined) this.#taken?.missed?.();
    if (this.#localWaiter === undefined) this.#storedHere(error);
  }

  #storedHere(error: CodedError | undefined): void {
    const context = this.#context;
    if (!this.#localWaiting) return;
    this.#localWaiting = false;
    if (this.#isHeldBack) {
      this.#isHeldBack = false;
      if (error !== undefined) {
        // Nobody else was sent it; a disk that became full in the middle may hold it.
        context.flights.remove(this);
        const outcome = error.outcome === 'unknown' || this.#isBuiltUpon(error) ? 'unknown' : 'fail';
        this.#answer(new CodedError(error.code, outcome, error.message));
        return;
      }
      this.#sendToOthers(this.#row!);
    }
    const tracker = this.#tracker;
    if (error === undefined) {
      this.#localHolds = tracker.plan.selfIsTarget;
      this.#advance(
        this.#localHolds
          ? tracker.acknowledge(tracker.bitOf(context.self))
          : tracker.storedByStandIn(context.self),
      );
      return;
    }
    context.log.write('warn', 'write-not-stored', { code: error.code });
    this.#refusedFor(error.code);
    // A disk that became full in the middle of a batch may hold it all the same.
    if (error.outcome === 'unknown' || this.#isBuiltUpon(error)) this.#uncertain = true;
    // Of a node that is no owner any more it counts for nobody.
    if (tracker.plan.selfIsTarget || tracker.isStandIn(context.self)) this.#lose(context.self, error.code);
  }

  /** Whether a later change of the key may hold the value all the same. */
  #isBuiltUpon(error: CodedError): boolean {
    const { selfIsTarget } = this.#tracker.plan;
    return isBuiltUpon(this.#context, this.#rowKey, error, selfIsTarget, this.#seen !== undefined);
  }

  // The others' copies.

  override storedBy(peer: NodeId): void {
    if (!this.#tracker.heard(peer)) return;
    // Should it lose its disk, it is told how far it had come.
    const row = this.#row!;
    this.#context.peerRecords.acknowledged(peer, rowTime(row), rowLogical(row));
    this.#advance(this.#tracker.storedBy(peer));
  }

  override refusedBy(peer: NodeId, code: ErrorCode): void {
    if (!this.#tracker.heard(peer)) return;
    this.#refusedFor(code);
    this.#lose(peer, code);
  }

  override peerLost(peer: NodeId): void {
    // Who is no member any more: this flight is about to be planned anew.
    if (!this.#context.topology.has(peer) || !this.#tracker.heard(peer)) return;
    this.#uncertain = true;
    this.#lose(peer);
  }

  /**
   * The row goes out again to a member that acknowledged it and was started anew: it may have lost its disk, and be made
   * whole from replicas that do not hold the row yet (`docs/internals/lost-disks.md`).
   */
  override peerReborn(peer: NodeId): void {
    if (!this.#tracker.reborn(peer)) return;
    // It took the row once, whatever it says now.
    this.#uncertain = true;
    // Mostly it is heard before our own pipe to it is back.
    if (this.#context.links.isLive(peer)) this.peerBack(peer);
  }

  override peerBack(peer: NodeId): void {
    if (!this.#tracker.takeAgain(peer)) return;
    const writer = this.#context.links.writerTo(peer);
    if (writer === undefined) {
      this.peerLost(peer);
      return;
    }
    const target = this.#tracker.targetOf(peer);
    if (target === peer) writeWrite(writer, this.id, this.#rowKey, this.#row!);
    else writeHint(writer, this.id, target, this.#rowKey, this.#row!);
  }

  /** Another epoch is in force: what was acknowledged counts by its lists, and who came is sent the row. */
  override topologyChanged(): void {
    const context = this.#context;
    const plan = context.plans.of(rowKeySlot(this.#rowKey));
    const isSame = hasSameLists(plan, this.#tracker.plan);
    if (!isSame && this.#done !== undefined) {
      this.#replan(plan);
      return;
    }
    // An answered write waits for its last replicas, as far as they are still there.
    for (const peer of [...this.#tracker.waiting]) {
      if (context.topology.has(peer) || !this.#tracker.heard(peer)) continue;
      this.#uncertain = true;
      this.#lose(peer);
    }
  }

  #replan(plan: Plan): void {
    const { flights, replica, self } = this.#context;
    const before = this.#tracker;
    const tracker = this.#trackerOf(plan);
    this.#tracker = tracker;
    const row = this.#row;
    if (row === undefined || this.#isHeldBack) return;
    if (before.leavesBehind(plan) || (before.plan.selfIsTarget && !plan.selfIsTarget)) this.#uncertain = true;
    const isAnew = before.isConfusedBy(plan);
    if (isAnew) flights.renumber(this);
    const isKept = before.plan.selfIsTarget && plan.selfIsTarget;
    if (!isKept) this.#localHolds = false;
    const unknown = plan.targets.filter((id) => id !== self && !tracker.takeOver(id, before, isAnew));
    for (const target of unknown) this.#sendTo(target, row);
    if (isKept && this.#localHolds) tracker.acknowledge(tracker.bitOf(self));
    else if (isKept && !this.#localWaiting) tracker.lose(tracker.bitOf(self));
    else if (plan.selfIsTarget && !isKept) replica.merge(this.#rowKey, row, this.#waiterHere());
    this.#advance(tracker.state);
  }

  #refusedFor(code: ErrorCode): void {
    this.#refusal ??= code;
    if (!definite.has(code)) this.#uncertain = true;
  }

  #advance(state: WriteState): void {
    if (state === 'reached') this.#answer(undefined);
    else if (state === 'impossible') this.#answerImpossible();
    if (this.#tracker.settled) this.#end();
  }

  #answerImpossible(): void {
    if (this.#done === undefined) return;
    const { isNowhere, settled, shortfall } = this.#tracker;
    // Fails only if each replica that was sent the row said that it did not take it: hear them out.
    const nowhere = this.#refusal !== undefined && isNowhere && !this.#uncertain;
    if (nowhere && !settled) return;
    const outcome = nowhere ? 'fail' : 'unknown';
    const error = quorumError(this.#context, 'write', shortfall.have, shortfall.needed, outcome);
    const refusal = this.#refusal;
    if (refusal === undefined) this.#answer(error);
    else
      this.#answer(
        new CodedError(refusal, outcome, `a replica refused the row (${refusal}): ${error.message}`),
      );
  }

  override expire(): void {
    if (this.#done !== undefined) this.#answer(deadlineError(this.#context, 'write', 'unknown'));
    // What has not answered by now is not waited for.
    const tracker = this.#tracker;
    for (const peer of [...tracker.waiting]) if (tracker.heard(peer)) this.#missed(tracker.targetOf(peer));
    tracker.close();
    this.#end();
  }

  #answer(error: CodedError | undefined): void {
    const done = this.#done;
    if (done === undefined) return;
    this.#done = undefined;
    if (!this.#tracker.settled) this.#context.flights.noteAnswered(this);
    done(error, this);
  }
}

/**
 * The next stamp of this node.
 * @param doing what it would be for: `takes no writes`
 * @param done what was not done, for the error: `written`
 * @throws CodedError `clock-offset` if our clock contradicts most peers, or was set back and the timestamp offset has not been
 *   raised yet; and what the identity says when no counters are left for the moment
 */
export function nextStamp(context: NodeContext, doing: string, done: string): StampParts {
  const wall = context.wall();
  if (context.links.isClockDoubted(context.now(), wall)) throw clockDoubtedError(context, done);
  const now = wall + context.identity.offset.ms;
  const behindMs = clockSetBackMs(context, now);
  if (behindMs > 0) {
    const message = `the clock of this node went back by about ${behindMs} ms and it ${doing} until the cluster has adjusted its timestamps; nothing was ${done}; try again in a few seconds`;
    throw new CodedError('clock-offset', 'fail', message);
  }
  return context.identity.next(now, context.replica);
}

/** How many owners of a list a row can be sent to at this moment, with `standIns` for the others. */
export function reachableIn(
  context: NodeContext,
  list: readonly NodeId[],
  standIns: readonly NodeId[],
): number {
  const { links } = context;
  let reachable = 0;
  for (const peer of list) if (links.isLive(peer)) reachable++;
  if (reachable === list.length) return reachable;
  for (const peer of standIns) if (links.isLive(peer)) reachable++;
  return Math.min(list.length, reachable);
}

/**
 * Whether a later change of the key, which a batch that failed did not carry, may hold the value: siblings are made
 * of what is in the write batch, durable or not.
 * @param ofSiblings the row is made of what was held before
 */
export function isBuiltUpon(
  context: NodeContext,
  rowKey: RowKey,
  error: CodedError,
  selfHolds: boolean,
  ofSiblings: boolean,
): boolean {
  if (error.code !== 'storage-full') return false;
  const { replica } = context;
  if (!selfHolds) return ofSiblings;
  if (!replica.isPending(rowKey)) return false;
  if (ofSiblings) return true;
  try {
    const held = replica.held(rowKey);
    return held !== undefined && isSiblingsRow(held);
  } catch (failure) {
    if (!(failure instanceof CodedError)) throw failure;
    return true;
  }
}
