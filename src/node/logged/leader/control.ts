/**
 * Executes the `Control` requests that other groups and origins send to a leader. Each request is a generator that yields the
 * conditions it waits for. Only `Leader.run` resumes a generator, so each step runs at an established leader.
 *
 * After the last step, the leader holds the reply back until its entries so far are committed and its ballot is confirmed, so that
 * nobody acts on the reply of a deposed leader. `unconfirmedControls` in `leader.ts` lists the requests that skip this wait.
 */

import { assert } from '../../../base/assert.ts';
import { BYTES_EMPTY, ByteReader, bytesOf } from '../../../base/bytes.ts';
import { CodedError } from '../../../base/errors.ts';
import { compareReadings, type HlcReading } from '../../../causality/hlc.ts';
import type { NodeId } from '../../../ports/transport.ts';
import { type FlushMark, flushMark } from '../../../replica/flush-marks.ts';
import { encodeTimestamp } from '../../../rows/row.ts';
import type { UpdateReply } from '../../api/api.ts';
import { nextTimestamp, observeTime, observeTimestamp } from '../../cluster/identity/timestamps.ts';
import type { Condition } from '../../execution/batches/job.ts';
import type { ReturnReason } from '../../execution/remote/returned-request.ts';
import type { GroupsContext } from '../context.ts';
import {
  type Control,
  DECLINED,
  type Environment,
  isHandedOver,
  type LendReply,
  liveCountOf,
  type MovingKey,
  mayCommit,
  type ReleaseReply,
} from '../environment.ts';
import { answerChanges } from '../feed/feed-control.ts';
import { type LoanKey, laneOf, partitionOf } from '../loan-key.ts';
import { type Delivery, parseObject, readRows, timeOfMark, timeOfRow } from '../replica/entry.ts';
import type { GroupState } from '../replica/group-state.ts';
import { lookUpRows } from '../row-lookups.ts';
import type { Draft } from './draft.ts';
import type { Executor } from './executor.ts';
import type { LeaderBatch } from './job.ts';
import { RECALLED } from './wide/borrower.ts';
import { carriedFlushesOf } from './wide/carried-flushes.ts';
import { answerFetch } from './wide/owner-rows.ts';
import type { Transfers } from './wide/transfers.ts';

type ControlSteps<T = UpdateReply> = Generator<Condition, T, void>;

export interface ControlledLeader {
  readonly draft: Draft;
  readonly executor: Executor;
  readonly transfers: Transfers;
  readonly wake: () => void;
  passOnWaits(isLeaving: (loanKey: LoanKey) => boolean, reason: ReturnReason): MovingKey[];
}

/** The first peer protocol in which a partition's blocked clients are named to its next leader. */
const movingWaitsVersion = 11;

export function knowsMovingWaits({ self, links }: GroupsContext, id: NodeId | undefined): boolean {
  return id === self || (id !== undefined && (links.get(id)?.version ?? 0) >= movingWaitsVersion);
}

/** Returns the steps of one control request. They begin once the log has reached the request's epoch. @throws CodedError */
export function* runControl(
  leader: ControlledLeader,
  [json = BYTES_EMPTY, rows = BYTES_EMPTY]: readonly Uint8Array[],
  sender: NodeId | undefined,
): ControlSteps {
  const { draft } = leader;
  const {
    state,
    replica,
    environment: { context },
  } = draft;
  const control = parseObject<Control>(json);
  yield () => state.epoch === replica.epoch && state.epoch >= ('epoch' in control ? control.epoch : 0);
  assert(replica.log.isEstablished, 'only an established leader executes control requests');
  switch (control.type) {
    case 'settle':
      return yield* settle(draft, control);
    case 'lend':
      return yield* lend(leader, control, rows, sender);
    case 'recall': {
      const used = leader.executor.lockedLoanKeys();
      const answers = control.loans.map((report) =>
        leader.executor.ownership.ensureBorrower().recall(report, used.has(report[0])),
      );
      const returned = new Set(
        control.loans.filter((_, at) => answers[at] === 'returned').map(([loanKey]) => loanKey),
      );
      // A loan from this group itself moves nothing.
      const isMove = returned.size > 0 && control.owner !== replica.group.id;
      const moving = isMove ? leader.passOnWaits((loanKey) => returned.has(loanKey), 'moved') : [];
      // The owner serves a returned partition as soon as it has this reply, so it must have all rows of the loan by then.
      if (answers.includes('returned')) yield* delivered(draft, draft.index, control.owner);
      const codes = answers.map((answer) => RECALLED.indexOf(answer));
      return moving.length > 0 && knowsMovingWaits(context, sender) ? [...codes, moving] : codes;
    }
    case 'deliver': {
      const received = readRows(new ByteReader(rows));
      for (const { row } of received) observe(context, timeOfRow(row));
      if (control.time !== undefined) {
        observe(context, control.time);
        state.advanceTo(control.time);
      }
      for (const mark of control.flushes ?? []) if (state.flushes.lacks(mark)) logFlush(leader, mark);
      draft.write(received, control.isCopy ? 'copied' : 'delivered');
      const returned = leader.executor.ownership.lender.loanKeysReturnedBy(control.returned ?? []);
      if (returned.length > 0) draft.change({ type: 'reclaim', units: returned });
      draft.moving.takeOver((loanKey) => returned.includes(loanKey));
      // The sender forgets the rows once it has this reply. If a power loss then took this group's entry, no log would have them.
      return yield* durable(leader, draft.index);
    }
    case 'fetch':
      return answerFetch(draft, control, new ByteReader(rows));
    case 'release': {
      // This group may have passed over the requested epoch and be in a later one, in which it serves the partitions again. A
      // reply would then let the other group serve them too.
      requireEpoch(state, control.epoch);
      // Group `to` serves the partitions as soon as it has the reply. So the loans of earlier epochs must have ended, or the wide
      // leader could still write those keys, and `to` must have confirmed all copies, or it would serve outdated rows.
      yield () =>
        state.pauses.size === 0 && [...state.loans.values()].every(({ epoch }) => epoch >= control.epoch);
      draft.coverLocalRows();
      yield* delivered(draft, draft.index, control.to);
      const isLeaving = (loanKey: LoanKey): boolean =>
        isHandedOver(draft.environment, loanKey, replica.group.id, control.to);
      const moving = leader.passOnWaits(isLeaving, 'moved');
      if (moving.length === 0 || !knowsMovingWaits(context, sender)) return carriedFlushesOf(state);
      return [null, carriedFlushesOf(state), moving] satisfies ReleaseReply;
    }
    case 'look-up':
      return lookUpRows(draft.environment, replica, rows, (loanKey) =>
        leader.executor.ownership.requests.add(loanKey),
      );
    case 'changes':
    case 'feed-end':
      return yield* answerChanges(draft, control, (index) => durable(leader, index), leader.wake);
    case 'await-resume':
      yield () => state.pauses.size === 0;
      return null;
    case 'pause':
      // The origin of the flush chooses its mark above the log's time, so that time must cover all rows of this node.
      draft.coverLocalRows();
      draft.change({ ...control, time: state.time });
      return null;
    case 'resume': {
      const pause = state.pauses.get(control.id);
      draft.change({ type: 'resume', id: control.id });
      if (control.mark === undefined) return 0;
      const time = logFlush(leader, flushMark(bytesOf(control.mark), control.database));
      // The flush is ordered only if the pause has lasted until now, and the mark is above all that the group wrote before.
      return Number(pause !== undefined && compareReadings(time, pause.time) > 0);
    }
    case 'flush': {
      observeTimestamp(context, bytesOf(control.above));
      const mark = encodeTimestamp(nextTimestamp(context, 'flushed'));
      logFlush(leader, flushMark(mark, control.database));
      return mark;
    }
    default:
      throw new CodedError('unsupported', 'fail', 'this node does not know a request of a later release');
  }
}

function requireEpoch(state: GroupState, epoch: number): void {
  if (state.epoch !== epoch)
    throw new CodedError('unavailable', 'fail', 'the request is of an earlier epoch');
}

function observe(context: GroupsContext, time: HlcReading): void {
  if (!observeTime(context, time))
    throw new CodedError('clock-offset', 'fail', 'a timestamp is too far ahead of the clock of a leader');
}

function logFlush({ draft, executor }: ControlledLeader, flush: FlushMark): HlcReading {
  const time = timeOfMark(bytesOf(flush.mark));
  observe(draft.environment.context, time);
  draft.flush(flush);
  executor.invalidate();
  return time;
}

/** Waits until a majority has stored the rows up to an entry, which may be the draft. Returns the last index that it awaited. */
function* stable({ replica: { log } }: Draft, index: number): ControlSteps<number> {
  const isSealed = index <= log.entries.last.index;
  yield () => index <= log.entries.last.index;
  // The draft may have become several continued entries, which take effect only with the last.
  const end = isSealed ? index : log.entries.last.index;
  log.expedite();
  yield () => log.stable >= end;
  return end;
}

/**
 * Like `stable`, but under the durability `interval` it also waits until this leader has fsynced the entries. They then survive a
 * power loss of all members (`log-sync.ts`).
 */
function* durable({ draft, transfers }: ControlledLeader, index: number): ControlSteps<number> {
  const end = yield* stable(draft, index);
  yield () => transfers.sync.covers(end);
  return end;
}

/** Waits until group `to` has confirmed all deliveries that were logged up to an entry. */
function* delivered({ state }: Draft, index: number, to: number): ControlSteps<void> {
  yield () => state.deliveries.get(to)?.some((delivery) => delivery.index <= index) !== true;
}

/**
 * Waits until the owners have confirmed the borrowed rows that were logged up to an entry.
 * @param owners the groups to wait for. The default is all groups that can commit. One without a majority confirms nothing,
 *   and would hold up requests that do not concern it.
 */
function* deliveredToOwners(
  { state, environment }: Draft,
  index: number,
  owners: readonly number[] | undefined,
): ControlSteps<void> {
  const isAwaited = (id: number): boolean => {
    if (owners !== undefined) return owners.includes(id);
    const owner = environment.layout.groups.get(id);
    return owner === undefined || mayCommit(environment, owner);
  };
  const isPending = (delivery: Delivery): boolean => delivery.index <= index && !delivery.isCopy;
  yield () => ![...state.deliveries].some(([to, queue]) => queue.some(isPending) && isAwaited(to));
}

/** Returns true if a member is live and not slow. It may still be unable to store anything. */
function isResponsive(environment: Environment, id: NodeId): boolean {
  const { links } = environment.context;
  return links.isLive(id) && !links.isSlow(id);
}

/**
 * Waits until an entry is stable, the borrowed rows up to it are delivered, and `count` members (at most the live ones) have applied
 * it. Returns how many members have its rows, which may be fewer than `count`. Origins use it for WAIT and for write quorums above a
 * majority. Listings use it because they read stored rows, which lack the acknowledged writes that are only in the log.
 */
function* settle(draft: Draft, request: Extract<Control, { type: 'settle' }>): ControlSteps {
  const { index = Number.POSITIVE_INFINITY, count, owners, awaitsPromptMembers = false } = request;
  const { replica, environment } = draft;
  const { log, group } = replica;
  const canApplyPromptly = (id: NodeId): boolean =>
    isResponsive(environment, id) && environment.inabilityOf(id, group) === undefined;
  const end = yield* stable(draft, Math.min(index, draft.index));
  if (awaitsPromptMembers) {
    for (const owner of environment.layout.groups.values())
      if (mayCommit(environment, owner)) yield* delivered(draft, end, owner.id);
    yield () => log.appliedBy(Math.max(1, group.candidates.filter(canApplyPromptly).length)) >= end;
  } else yield* deliveredToOwners(draft, end, owners);
  yield () => log.appliedBy(Math.min(count, liveCountOf(environment.context, replica.group))) >= end;
  return log.holdersOf(end);
}

/**
 * Grants loans as the owner. It first waits until the partitions have been handed over to this group, their loans to any other group
 * have ended, and no long command uses them. Other batches that use them start again, and then find the partitions lent. If the group
 * lends to itself, its batches go on, because the same leader keeps executing the requests.
 */
function* lend(
  leader: ControlledLeader,
  { id, flushes = [], ahead = 0, ...loan }: Extract<Control, { type: 'lend' }>,
  keys: Uint8Array,
  sender: NodeId | undefined,
): ControlSteps {
  const { draft, executor } = leader;
  const { state, replica, environment } = draft;
  const { context } = environment;
  const isAwaited = (loanKey: LoanKey): boolean => {
    const earlier = state.loans.get(loanKey);
    if (earlier !== undefined && earlier.to !== loan.to) return true;
    const slot = context.topology.read.firstSlotOf(partitionOf(loanKey));
    const access = state.accessTo(environment.lane(laneOf(loanKey)), slot, replica.group, environment.layout);
    return access === 'awaited' && earlier === undefined;
  };
  const usersOf = (loanKeys: readonly LoanKey[]): LeaderBatch[] =>
    loan.to === replica.group.id
      ? []
      : [...executor.running].filter((batch) => {
          const used = executor.loanKeysUsedBy([batch]);
          return loanKeys.some((loanKey) => used.has(loanKey));
        });
  const needed = loan.units.slice(0, loan.units.length - ahead);
  yield () =>
    state.epoch !== loan.epoch ||
    !(needed.some(isAwaited) || usersOf(needed).some(({ mode }) => mode === 'long'));
  requireEpoch(state, loan.epoch);
  const inLongUse = executor.loanKeysUsedBy([...executor.running].filter(({ mode }) => mode === 'long'));
  const requests = loan.units.map((loanKey, at) =>
    at >= needed.length && (isAwaited(loanKey) || inLongUse.has(loanKey))
      ? DECLINED
      : executor.ownership.lender.grant(loanKey, id),
  );
  const units = loan.units.filter((_, at) => requests[at] !== DECLINED);
  for (const batch of usersOf(units)) batch.invalidate();
  const { lender } = executor.ownership;
  // If a partition was lent already, its clients are at the wide leader, and this leader's records of them are outdated.
  const leaving = new Set(units.filter((loanKey) => lender.isLentBy(loanKey, id)));
  const moving = leader.passOnWaits((loanKey) => leaving.has(loanKey), 'lent');
  // Only a recall brings blocked clients back, so requests do not wait for the end of such a loan.
  for (const [loanKey] of moving) lender.kept(loanKey);
  draft.coverLocalRows();
  draft.change({ ...loan, units });
  // The borrower reads the lent keys from this group's replicas, so a majority must have stored all earlier rows. The loan
  // must also survive a power loss, or this group would serve the keys again while the borrower's new rows are undelivered.
  const end = yield* durable(leader, draft.index);
  // A replica that has not applied the loan may still coordinate updates of leaderless keys, and those would race with the
  // borrower's. So the reply waits for all responsive replicas, but only for a bounded time.
  const until = context.now() + replica.retryMs;
  const responsiveCount = (): number =>
    replica.group.candidates.filter((id) => isResponsive(environment, id)).length;
  yield () => context.now() >= until || replica.log.appliedBy(responsiveCount()) >= end;
  if (id === undefined) return end;
  const rows = answerFetch(draft, { index: end, epoch: loan.epoch, flushes }, new ByteReader(keys));
  const reply = [end, requests, rows, carriedFlushesOf(state)] as const satisfies LendReply;
  return knowsMovingWaits(context, sender) ? [...reply, [[...leaving], moving]] : reply;
}
