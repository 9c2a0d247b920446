/** Admits blind single-key writes, such as SET, and applies the default expiry of their policy. */

import type { ByteString } from '../../base/bytes.ts';
import { CodedError } from '../../base/errors.ts';
import type { CausalContext } from '../../causality/version-set.ts';
import { isSiblingsPolicy } from '../../policy/policy.ts';
import { rowKeyOf, rowKeySlot } from '../../rows/key.ts';
import { ROW_HEADER_BYTES, type RowBody } from '../../rows/row.ts';
import type { RequestOptions, WriteDone, WriteProgress } from '../api/api.ts';
import { LARGE_BYTES } from '../api/large-values.ts';
import { pairError } from '../execution/admission/size-limit.ts';
import { writeOperation } from '../execution/operation.ts';
import { withDefaultExpiry } from '../execution/transactions/visible-value.ts';
import type { ForwardedOptions } from '../leaderless/forwarding/forwarded-options.ts';
import type { LeaderlessWrites } from '../leaderless/writes.ts';
import type { RequestLane } from './dependencies.ts';
import type { PathChoice } from './path-choice.ts';

export class Writes {
  readonly #lane: RequestLane;
  readonly #paths: PathChoice;
  readonly #leaderless: LeaderlessWrites;

  constructor(lane: RequestLane, paths: PathChoice, leaderless: LeaderlessWrites) {
    this.#lane = lane;
    this.#paths = paths;
    this.#leaderless = leaderless;
  }

  /** See `NodeApi.writeNow`. */
  writeNow(key: ByteString, given: RowBody, options: RequestOptions): WriteProgress | undefined {
    const lane = this.#lane;
    if (!lane.groups.bypass.mayWrite || options.context !== undefined || this.#lane.large.holdsWriteOf(key))
      return undefined;
    if (this.#lane.admission.refusal(key, true) !== undefined || lane.node.policies.isInFeed(key))
      return undefined;
    if (pairError(key, given, lane.node.limits.pairBytesMax) !== undefined) return undefined;
    const rowKey = rowKeyOf(key);
    const policy = this.#lane.node.policies.of(key, options.policy);
    const body = policy.ttlMs === undefined ? given : withDefaultExpiry(given, policy, lane.node.wall());
    const { capacity, replica } = lane.node;
    const bytes = replica.size.bytesOf(rowKey, ROW_HEADER_BYTES + body.value.length);
    if (capacity.fullReason(bytes) !== undefined) return undefined;
    const progress = this.#leaderless.tryWriteLocal(rowKey, body, lane.plans.of(rowKeySlot(rowKey)), policy);
    if (progress === undefined) return undefined;
    lane.node.counters.writes++;
    lane.node.accesses.written(rowKey);
    return progress;
  }

  write(
    key: ByteString,
    body: RowBody,
    options: ForwardedOptions,
    forwarded: boolean,
    done: WriteDone,
  ): void {
    const bytes = body.value.length;
    const tooLarge = pairError(key, body, this.#lane.node.limits.pairBytesMax);
    if (tooLarge !== undefined) done(this.#lane.admission.refusal(key, true) ?? tooLarge, undefined);
    // A forwarded write has waited at its sender. Waiting again could make two nodes wait for each other.
    // The log has its own place for flow control, which keeps the order of a connection.
    else if (
      forwarded ||
      (bytes <= LARGE_BYTES && !this.#lane.large.holdsWriteOf(key)) ||
      this.#paths.writesThroughLog(this.#lane.node.policies.of(key, options.policy))
    ) {
      this.#write(key, body, options, forwarded, done);
    } else this.#submitLarge(key, body, options, done);
  }

  #submitLarge(key: ByteString, body: RowBody, options: RequestOptions, done: WriteDone): void {
    this.#lane.large.submit({
      key,
      bytes: body.value.length,
      isWrite: true,
      options,
      start: (left, release) =>
        this.#write(key, body, left, false, (error, progress) => {
          release();
          done(error, progress);
        }),
      fail: (error) => done(error, undefined),
    });
  }

  #write(
    key: ByteString,
    given: RowBody,
    options: ForwardedOptions,
    forwarded: boolean,
    done: WriteDone,
  ): void {
    const lane = this.#lane;
    const refusal = this.#lane.admission.refusal(key, true);
    if (refusal !== undefined) {
      done(refusal, undefined);
      return;
    }
    lane.node.counters.writes++;
    const policy = this.#lane.admission.policyOf(key, options, forwarded);
    const body = policy.ttlMs === undefined ? given : withDefaultExpiry(given, policy, lane.node.wall());
    let seen: CausalContext | undefined;
    if (options.context !== undefined || isSiblingsPolicy(policy)) {
      try {
        seen = lane.node.siblings.seen(lane.node, rowKeyOf(key), options.context);
      } catch (error) {
        if (!(error instanceof CodedError)) throw error;
        done(error, undefined);
        return;
      }
      if (!isSiblingsPolicy(policy)) seen = undefined;
    }
    if (forwarded) {
      const deadline = lane.admission.deadline(options, body.value.length);
      this.#leaderless.coordinate({ key, rowKey: rowKeyOf(key), body, policy, deadline, seen }, done);
    } else this.#paths.write(writeOperation(key, policy, body), seen, options, done);
  }
}
