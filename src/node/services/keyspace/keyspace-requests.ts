/**
 * Requests on the whole key space: scan, count and flush. They involve replicas of every partition, or every
 * member, and are subject to the same admission control as key requests (`src/node/requests/requests.ts`).
 */

import type { ByteString } from '../../../base/bytes.ts';
import { CodedError } from '../../../base/errors.ts';
import type { Policy } from '../../../policy/policy.ts';
import { SLOT_COUNT } from '../../../ring/slots.ts';
import type { CountDone, FlushDone, RequestOptions, ScanDone } from '../../api/api.ts';
import { flushWOf } from '../../cluster/policies/policies.ts';
import type { Reads } from '../../requests/reads.ts';
import { backgroundConcurrency } from '../../runtime/in-flight-requests.ts';
import { ClusterFlush } from './cluster-flush.ts';
import { ClusterCount, ClusterScan } from './cluster-scan.ts';
import type { KeyspaceLane } from './dependencies.ts';
import type { LocalScans } from './local-scans.ts';
import { HASH_SPAN } from './slot-order.ts';

/** The default timeout of a scan or count, in milliseconds. */
const scanTimeoutMs = 30_000;
const readsInFlightMax = 128;

export class KeyspaceRequests {
  readonly #lane: KeyspaceLane;
  readonly #reads: Reads;
  readonly #scans: LocalScans;

  constructor(lane: KeyspaceLane, reads: Reads, scans: LocalScans) {
    this.#lane = lane;
    this.#reads = reads;
    this.#scans = scans;
  }

  /** See `NodeApi.scan`. A page examines all keys of a slot, which may be an entire database. */
  scan(cursor: number, count: number, options: RequestOptions, done: ScanDone, database?: number): void {
    const refusal = this.#refusal();
    if (refusal !== undefined) {
      done(refusal, undefined);
      return;
    }
    if (!(cursor >= 0 && cursor < SLOT_COUNT * HASH_SPAN)) {
      done(undefined, { cursor: 0, entries: [] });
      return;
    }
    const { r, w } = options.policy ?? this.#lane.policies.defaultPolicy;
    const bounded = Math.max(1, Math.min(10_000, count));
    const deadline = this.#deadline({ timeoutMs: scanTimeoutMs, ...options });
    const scanned: ScanDone = (error, page) => {
      if (page === undefined || scan.disputed.size === 0) done(error, page);
      else {
        this.#findDead([...scan.disputed], { r, w, strict: false }, (dead) =>
          done(undefined, { ...page, entries: page.entries.filter(({ key }) => !dead.has(key)) }),
        );
      }
    };
    const scan = new ClusterScan(this.#lane, this.#scans, cursor, bounded, r, deadline, scanned, database);
    scan.start();
  }

  /** Reads the keys, which also repairs them. After a failure, the keys that are left count as live. */
  #findDead(keys: ByteString[], policy: Policy, done: (dead: ReadonlySet<ByteString>) => void): void {
    const dead: Set<ByteString> = new Set();
    const concurrency = backgroundConcurrency(readsInFlightMax, this.#lane.limits.requestsMax);
    const readNext = (): void => {
      const next = keys.splice(0, concurrency);
      let left = next.length;
      if (left === 0) done(dead);
      for (const key of next) {
        this.#reads.read(key, { policy }, false, (error, row) => {
          if (error === undefined && row === undefined) dead.add(key);
          else if (error !== undefined && error.code !== 'siblings') keys.length = 0;
          if (--left === 0) readNext();
        });
      }
    };
    readNext();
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
    new ClusterCount(this.#lane, this.#scans, ranges, [], deadline, done).start();
  }

  /** See `NodeApi.flush`. */
  flush(options: RequestOptions, done: FlushDone, database?: number): void {
    const refusal = this.#refusal();
    if (refusal !== undefined) {
      done(new CodedError(refusal.code, 'fail', refusal.message));
      return;
    }
    const { flushW, flushWLeast } = this.#lane.policies;
    const { policy } = options;
    const [most, least] =
      policy === undefined ? [flushW, flushWLeast] : [flushWOf(policy, this.#lane.n), policy.w];
    new ClusterFlush(this.#lane, database, most, least, this.#deadline(options), done).start();
  }

  #deadline(options: RequestOptions): number {
    return this.#lane.now() + (options.timeoutMs ?? this.#lane.limits.requestTimeoutMs);
  }

  #refusal(): CodedError | undefined {
    const { open, refusalReason } = this.#lane.admission;
    if (!open) return new CodedError('unavailable', 'none', `${refusalReason}; nothing was done`);
    if (!this.#lane.admission.isFull) return this.#lane.replica.failure;
    this.#lane.counters.failuresOverload++;
    return new CodedError('overloaded', 'none', 'too many requests are in progress at this node; try again');
  }
}
