/**
 * The fast path of loading: writes many keys that do not exist yet. An update batch covers one slot, and keys in random
 * order would need one each. Here all keys with the same live replicas share one conditional write.
 *
 * This node and the replica that takes the write form the read quorum that validates absence, and the slots' update
 * batches wait meanwhile. Every other case is declined, and left to a transaction.
 */

import { CodedError } from '../../../base/errors.ts';
import { reachableNodes } from '../../../coordinator/plan.ts';
import { type Policy, quorumOf } from '../../../coordinator/policy.ts';
import type { NodeId } from '../../../ports/transport.ts';
import { type RowKey, rowKeyOf, rowKeySlot } from '../../../rows/key.ts';
import { compareRowTimestamp, encodeRow, type Row, type RowBody, type Timestamp } from '../../../rows/row.ts';
import type { InsertDone, NewKey, RequestOptions } from '../../api/api.ts';
import { isWarmingUp, type NodeContext } from '../../shared/context.ts';
import type { RequestDependencies } from '../admission.ts';
import { nextTimestamp, QuorumWrite } from '../quorum/quorum-write.ts';
import { isHomeElsewhere } from '../routing.ts';
import { pairError } from '../size-limit.ts';
import { isSiblingsPolicy } from '../visible-value.ts';
import { ConditionalWrite } from './conditional-write.ts';

/** Bounds the size of a conditional write. For larger values, the cost of a transaction hardly matters. */
const valueBytesMax = 16 * 1024;

interface Insert {
  /** The position among the caller's keys. */
  readonly at: number;
  readonly rowKey: RowKey;
  readonly body: RowBody;
  readonly policy: Policy;
  /** The flush mark, which stands for the timestamp of an absent row. */
  readonly base: Timestamp;
  readonly row: Row;
}

export class Inserts {
  readonly #context: NodeContext;
  readonly #dependencies: RequestDependencies;

  constructor(dependencies: RequestDependencies) {
    this.#context = dependencies.context;
    this.#dependencies = dependencies;
  }

  /** See `NodeApi.insert`. */
  insert(keys: readonly NewKey[], options: RequestOptions, done: InsertDone): void {
    const context = this.#context;
    const { admission, batches } = this.#dependencies;
    const deadline = admission.deadline(options);
    const groups: { readonly remotes: readonly NodeId[]; readonly inserts: Insert[] }[] = [];
    for (const [at, key] of keys.entries()) {
      const insert = this.#prepare(at, key, options);
      if (insert === undefined) {
        done(at, 'declined', undefined);
        continue;
      }
      const { replicas, remotesLive: remotes } = context.plans.of(rowKeySlot(insert.rowKey));
      if (quorumOf(insert.policy.r, replicas.length) === 1) {
        this.#write(insert, undefined, deadline, done);
        continue;
      }
      // Hold it now: the caller may start a batch of this slot for the next key that is declined.
      batches.hold(rowKeySlot(insert.rowKey));
      const group = groups.find((each) => isSameOrder(each.remotes, remotes));
      if (group === undefined) groups.push({ remotes, inserts: [insert] });
      else group.inserts.push(insert);
    }
    for (const { inserts } of groups) {
      const plan = context.plans.of(rowKeySlot(inserts[0]!.rowKey));
      new ConditionalWrite(context, plan, inserts, deadline, (outcome) => {
        for (const insert of inserts) {
          if (outcome === 'retry') done(insert.at, 'declined', undefined);
          else if (outcome instanceof CodedError) done(insert.at, outcome, undefined);
          else this.#write(insert, outcome.by, deadline, done);
          batches.release(rowKeySlot(insert.rowKey));
        }
      }).start();
    }
  }

  /** Builds the row, if the fast path applies and this node has no row of the key. */
  #prepare(at: number, { key, body }: NewKey, options: RequestOptions): Insert | undefined {
    const context = this.#context;
    const { replica, limits } = context;
    const { admission, policies, large } = this.#dependencies;
    if (body.value.length > valueBytesMax || pairError(key, body, limits.pairBytesMax) !== undefined)
      return undefined;
    if (admission.refusal(key, true) !== undefined || large.holdsWriteOf(key)) return undefined;
    const rowKey = rowKeyOf(key);
    const policy = policies.of(key, options.policy);
    if (!this.#mayInsert(rowKeySlot(rowKey), policy) || replica.hasUnpersistedChange(rowKey))
      return undefined;
    if (context.records.hasUnappliedWrite(rowKey) || isHomeElsewhere(context, key, policy)) return undefined;
    try {
      if (replica.peek(rowKey) !== undefined) return undefined;
      const base = replica.flushes.of(rowKey);
      const row = encodeRow(rowKey, body, nextTimestamp(context, 'rejects writes', 'written'));
      if (compareRowTimestamp(row, base) <= 0) return undefined;
      const { capacity, plans } = context;
      const refusal = capacity.admit(plans.of(rowKeySlot(rowKey)), replica.size.bytesOf(rowKey, row.length));
      return refusal === undefined ? { at, rowKey, body, policy, base, row } : undefined;
    } catch (error) {
      if (!(error instanceof CodedError)) throw error;
      return undefined;
    }
  }

  /** Returns true if this node coordinates the slot's updates, has none in progress, and could run one in one round trip. */
  #mayInsert(slot: number, policy: Policy): boolean {
    const { plans, readiness, self } = this.#context;
    const { batches } = this.#dependencies;
    const plan = plans.of(slot);
    const n = plan.replicas.length;
    if (policy.strict || isSiblingsPolicy(policy) || isWarmingUp(this.#context, self, slot)) return false;
    if (plan.primary !== self || plan.otherLength > 0 || batches.isBusy(slot)) return false;
    if (!readiness.servesAllReads && !readiness.mayServeRead(slot, false)) return false;
    const readQuorum = quorumOf(policy.r, n);
    if (readQuorum > Math.min(2, 1 + plan.remotesLive.length)) return false;
    return reachableNodes(plan, true) >= quorumOf(policy.w, n);
  }

  /** @param by the replica that has already stored the row */
  #write(
    { at, rowKey, body, policy, row }: Insert,
    by: NodeId | undefined,
    deadline: number,
    done: InsertDone,
  ): void {
    const context = this.#context;
    const plan = context.plans.of(rowKeySlot(rowKey));
    const accepted = by === undefined ? undefined : { row, by };
    const request = { rowKey, body, plan, policy, deadline, seen: undefined, row, accepted };
    context.counters.writes++;
    new QuorumWrite(context, request, (error, progress) => done(at, error, progress)).start(true);
  }
}

function isSameOrder(one: readonly NodeId[], other: readonly NodeId[]): boolean {
  return one.length === other.length && one.every((id, at) => id === other[at]);
}
