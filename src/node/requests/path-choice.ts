/**
 * Chooses between the two ways to run a request: the log of its replica set (`logged/`), and Dynamo's quorums
 * (`leaderless/`). The policy of the key chooses first. Afterwards, a request changes its path in two cases only:
 *
 * - It *falls back* from the log to the quorums if its group has no majority (`decideFallback`), or if its leader finds
 *   that it accesses a key with siblings.
 * - A leaderless update moves to the log if it turns out to access a key that only a leader may change.
 */

import type { ByteString } from '../../base/bytes.ts';
import { CodedError } from '../../base/errors.ts';
import type { CausalContext } from '../../causality/version-set.ts';
import { isLoggedPolicy, isSiblingsPolicy, type Policy, readsThroughLog } from '../../policy/policy.ts';
import { rowKeyOf } from '../../rows/key.ts';
import type { RequestOptions, UpdateDone, WriteDone } from '../api/api.ts';
import type { ReadOptions } from '../api/large-values.ts';
import type { Operation, WriteOperation } from '../execution/operation.ts';
import { ReturnedRequest } from '../execution/remote/returned-request.ts';
import { policyOfRead } from '../execution/transactions/no-replica.ts';
import type { Path } from '../execution/transactions/transaction.ts';
import type { LeaderlessPath } from '../leaderless/leaderless-path.ts';
import type { Decision, Evidence, Fallback, RequestClass } from '../logged/fallback.ts';
import { withOutcome } from '../runtime/request-errors.ts';
import type { RequestLane } from './dependencies.ts';

const errorNeedsMajority = new CodedError(
  'quorum-unreachable',
  'fail',
  'this transaction needs a majority of the replicas of its keys; nothing was written',
);

export class PathChoice implements Fallback {
  readonly decide: Fallback['decide'] = decideFallback;
  readonly #lane: RequestLane;
  readonly #leaderless: LeaderlessPath;

  constructor(lane: RequestLane, leaderless: LeaderlessPath) {
    this.#lane = lane;
    this.#leaderless = leaderless;
  }

  /** A read at R=1 needs no leader if the local replica is up to date. It then runs as a quorum of one. */
  readsThroughLog(key: ByteString, policy: Policy, options: RequestOptions): boolean {
    const lane = this.#lane;
    return readsThroughLog(policy, lane.n) && !lane.groups.bypass.mayRead(lane, key, policy, options);
  }

  writesThroughLog(policy: Policy): boolean {
    return isLoggedPolicy(policy, this.#lane.n);
  }

  /** Runs an admitted blind write. @param seen see `WriteRequest.seen` */
  write(
    operation: WriteOperation,
    seen: CausalContext | undefined,
    options: RequestOptions,
    done: WriteDone,
  ): void {
    const lane = this.#lane;
    const { key, policy, body } = operation;
    if (this.writesThroughLog(policy)) {
      lane.groups.router.submit(lane, operation, options, (error, _, progress) => done(error, progress));
      return;
    }
    const deadline = lane.admission.deadline(options, body.value.length);
    this.#leaderless.writes.route(
      { key, rowKey: rowKeyOf(key), body, policy, deadline, seen },
      options,
      done,
    );
  }

  /** Runs an admitted update. Only a leader can make one atomic across slots. */
  update(operation: Operation, options: RequestOptions, done: UpdateDone): void {
    const lane = this.#lane;
    const { policy, spansSlots } = operation;
    if (this.writesThroughLog(policy) || (spansSlots && !isSiblingsPolicy(policy))) {
      lane.groups.router.submit(lane, operation, options, done);
      return;
    }
    this.#leaderless.updates.submit(operation, options, done, (left, deadline, onDone) =>
      lane.groups.router.submit(lane, operation, left, onDone, deadline),
    );
  }

  /** The fallback. */
  run(operation: Operation, options: ReadOptions, deadline: number, path: Path, done: UpdateDone): void {
    const { reads, writes, updates } = this.#leaderless;
    const { kind, key, policy, body, isReadOnly } = operation;
    if (kind === 'update') {
      // The request has left the log, so it fails if it needs a leader after all.
      updates.route(operation, options, deadline, path, (error, reply, progress) => {
        if (error instanceof ReturnedRequest)
          done(withOutcome(errorNeedsMajority, isReadOnly, false), null, undefined);
        else done(error, reply, progress);
      });
    } else if (body === undefined) {
      const readPolicy = policyOfRead(this.#lane, key, policy, options);
      reads.route(key, readPolicy, deadline, options, (error, row) => done(error, row ?? null, undefined));
    } else {
      const write = { key, rowKey: rowKeyOf(key), body, policy, deadline, seen: undefined };
      writes.route(write, options, (error, progress) => done(error, null, progress));
    }
  }
}

/**
 * The one rule for leaving the log. It implements P6, P7 and P13 of docs/concepts/guarantees.md.
 *
 * A request that leaves the log runs on plain quorums, in another site, or split by slot. It is then not ordered with the
 * requests that stay, so an increment can be lost or half of a transaction seen. That is the price of availability when a
 * majority is gone, and is never paid for less. No timeout is among the inputs: slowness, overload, an election, a loan and
 * a long command all leave a majority reachable, and the request waits until its deadline.
 */
export function decideFallback(request: RequestClass, evidence: Evidence): Decision {
  const { reachesEnough, areTooManyDown, isCutOff, isSettled } = evidence;
  if (reachesEnough) return 'wait';
  if (request === 'plain') return 'leave';
  if (!isSettled) return 'wait';
  if (request === 'log-only' || isCutOff) return 'fail';
  return areTooManyDown ? 'leave' : 'wait';
}
