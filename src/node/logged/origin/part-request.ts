/**
 * The read of one key for a client's read of several groups (`double-collect.ts`). Most keys of such a read travel in shared
 * requests, and a key gets a part only if those cannot supply its row. A part has no place in the connection's order and counts
 * towards no limit, because the client's request does both.
 */

import { assert } from '../../../base/assert.ts';
import { isLinearizablePolicy } from '../../../policy/policy.ts';
import type { UpdateDone } from '../../api/api.ts';
import { MajorityDownError } from '../../api/majority-down.ts';
import { ERROR_LARGE_ROW } from '../../execution/admission/large-requests.ts';
import { type Operation, readOperation } from '../../execution/operation.ts';
import { type ReturnReason, returnedFor } from '../../execution/remote/returned-request.ts';
import { DoubleCollect, type ReadAlone } from './double-collect.ts';
import { type Exit, KeyedRequest } from './keyed-request.ts';
import { readLocally } from './local-reads.ts';
import type { Origin } from './origin.ts';
import type { SharedReads } from './shared-reads.ts';

class PartRequest extends KeyedRequest {
  readonly transaction: undefined;
  readonly #origin: Origin;

  constructor(origin: Origin, whole: KeyedRequest, operation: Operation, done: UpdateDone) {
    super(origin.table, whole.lane, operation, { isSmallOnly: true }, done, whole.deadline);
    this.#origin = origin;
  }

  dispatch(): void {
    const { choice, outages } = this.#origin;
    const now = this.table.environment.context.now();
    if (!this.isDue(now)) return;
    this.group = choice.groupOf(this);
    this.mode = this.readModeIn(this.group);
    if (this.returnReason === 'siblings') outages.runWithoutLeader(this, 'siblings');
    else if (this.group === undefined) outages.withoutGroup(this);
    else this.enterStream(this.group, now);
  }

  override onPosition(index: number): void {
    readLocally(this, index);
  }

  onLargeRow(): void {
    this.finish(ERROR_LARGE_ROW);
  }

  protected onReturned(reason: ReturnReason | undefined): void {
    this.#origin.choice.learn(this, this.#origin.choice.firstOwnerOf(this), reason);
    this.countReturn(reason);
    // A part does not borrow. Its loan could end before the next collect, which would then chase it again, and between sites
    // that outlasts the deadline. The wide leader borrows once for the whole read instead.
    if (this.mayBorrow) this.finish(returnedFor('wide'));
    else this.reroute();
  }

  /** A part never falls back to leaderless quorums, whose reads are not linearizable, and so could not form a snapshot. */
  get exit(): Exit {
    return isLinearizablePolicy(this.operation.policy, this.lane.n) ? 'none' : 'split';
  }

  checkOutage(now: number): void {
    this.#origin.outages.check(this, now);
  }

  expire(now: number): void {
    this.#origin.outages.expire(this, now);
  }
}

/** Answers a client's read of several groups at the origin. If that is not possible, dispatches it to the wide leader. */
export function collectParts(origin: Origin, whole: KeyedRequest, sharedReads: SharedReads): void {
  const { lane, transaction, options } = whole;
  assert(transaction !== undefined, 'a wide read knows its keys');
  const hasDefaultTimeout = options.timeoutMs === undefined;
  let needsLoan = false;
  const readAlone: ReadAlone = (key, done) => {
    const operation = readOperation(key, transaction.policyOf(key));
    const part = new PartRequest(origin, whole, operation, (...result) => {
      // The part's deadline may have been extended. The whole read gets that time too, since it may yet go to the wide leader.
      if (hasDefaultTimeout) whole.deadline = Math.max(whole.deadline, part.deadline);
      needsLoan ||= part.mayBorrow;
      done(...result);
    });
    part.dispatch();
  };
  whole.moveTo('collecting');
  whole.mayReadLocally = false;
  // A shared request has a timeout of its own, which could outlast one that the caller has chosen.
  const shared = hasDefaultTimeout ? sharedReads : undefined;
  new DoubleCollect(lane, transaction, shared, readAlone, (error, reply) => {
    if (error instanceof MajorityDownError) lane.node.counters.crossSlotWithoutMajority++;
    // Parts do not fetch large rows. The wide leader reads those, unless the caller has asked for the error instead.
    const isLarge = error?.code === 'pair-too-large' && options.isSmallOnly !== true;
    if (isLarge || needsLoan || (error === undefined && reply === undefined)) origin.table.retry(whole);
    else whole.finish(error, reply);
  }).collect();
}
