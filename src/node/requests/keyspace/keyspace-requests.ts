/**
 * Requests on the whole key space: scan, count and flush. They involve replicas of every partition, or every
 * member, and are subject to the same admission control as key requests (`src/node/requests/requests.ts`).
 */

import { CodedError } from '../../../base/errors.ts';
import { SLOT_COUNT } from '../../../ring/slots.ts';
import type { CountDone, FlushDone, RequestOptions, ScanDone } from '../../api/api.ts';
import type { NodeContext } from '../../shared/context.ts';
import type { Admission } from '../admission.ts';
import { flushWOf, type Policies } from '../policies.ts';
import { ClusterFlush } from './cluster-flush.ts';
import { ClusterCount, ClusterScan } from './cluster-scan.ts';
import type { LocalScans } from './local-scans.ts';

const hashSpan = 0x1_0000_0000;

/** The default timeout of a scan or count, in milliseconds. */
const scanTimeoutMs = 30_000;

export class KeyspaceRequests {
  readonly #context: NodeContext;
  readonly #policies: Policies;
  readonly #admission: Admission;
  readonly #scans: LocalScans;

  constructor(context: NodeContext, policies: Policies, admission: Admission, scans: LocalScans) {
    this.#context = context;
    this.#policies = policies;
    this.#admission = admission;
    this.#scans = scans;
  }

  /** See `NodeApi.scan`. A page examines all keys of a slot, which may be an entire database. */
  scan(cursor: number, count: number, options: RequestOptions, done: ScanDone, database?: number): void {
    const refusal = this.#refusal();
    if (refusal !== undefined) {
      done(refusal, undefined);
      return;
    }
    if (!(cursor >= 0 && cursor < SLOT_COUNT * hashSpan)) {
      done(undefined, { cursor: 0, entries: [] });
      return;
    }
    const { r } = options.policy ?? this.#policies.defaultPolicy;
    const bounded = Math.max(1, Math.min(10_000, count));
    const deadline = this.#deadline({ timeoutMs: scanTimeoutMs, ...options });
    new ClusterScan(this.#context, this.#scans, cursor, bounded, r, deadline, done, database).start();
  }

  /** See `NodeApi.countDatabase`. */
  countDatabase(database: number, options: RequestOptions, done: CountDone): void {
    if (database === 0) this.count(0, SLOT_COUNT, options, done);
    else this.count(SLOT_COUNT + database, SLOT_COUNT + database + 1, options, done);
  }

  /** See `NodeApi.count`. */
  count(slotFrom: number, slotTo: number, options: RequestOptions, done: CountDone): void {
    const refusal = this.#refusal();
    if (refusal !== undefined) {
      done(refusal, 0);
      return;
    }
    const deadline = this.#deadline({ timeoutMs: scanTimeoutMs, ...options });
    const ranges = [slotFrom, slotTo];
    new ClusterCount(this.#context, this.#scans, ranges, [], deadline, done).start();
  }

  /** See `NodeApi.flush`. */
  flush(options: RequestOptions, done: FlushDone, database?: number): void {
    const refusal = this.#refusal();
    if (refusal !== undefined) {
      done(new CodedError(refusal.code, 'fail', refusal.message));
      return;
    }
    const { flushW, flushWLeast } = this.#policies;
    const { policy } = options;
    const [most, least] =
      policy === undefined ? [flushW, flushWLeast] : [flushWOf(policy, this.#context.n), policy.w];
    new ClusterFlush(this.#context, database, most, least, this.#deadline(options), done).start();
  }

  #deadline(options: RequestOptions): number {
    return this.#context.now() + (options.timeoutMs ?? this.#context.limits.requestTimeoutMs);
  }

  #refusal(): CodedError | undefined {
    const { open, refusalReason } = this.#admission;
    if (!open) return new CodedError('unavailable', 'none', `${refusalReason}; nothing was done`);
    if (!this.#admission.isFull) return this.#context.replica.failure;
    this.#context.counters.failuresOverload++;
    return new CodedError('overloaded', 'none', 'too many requests are in progress at this node; try again');
  }
}
