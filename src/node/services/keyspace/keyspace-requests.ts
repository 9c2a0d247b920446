/**
 * Requests on the whole key space: scan, count and flush. They involve replicas of every partition, or every
 * member, and are subject to the same admission control as key requests (`src/node/requests/requests.ts`).
 */

import type { ByteString } from '../../../base/bytes.ts';
import { CodedError } from '../../../base/errors.ts';
import { type Policy, policyFor } from '../../../policy/policy.ts';
import { POSITIONS_PER_SLOT, SLOT_COUNT } from '../../../ring/slots.ts';
import { makeRowKey, rowKeySlot } from '../../../rows/key.ts';
import { isRowLive } from '../../../rows/row.ts';
import { visibleKind } from '../../../rows/siblings.ts';
import type { CountDone, RequestOptions, ScanDone } from '../../api/api.ts';
import type { Reads } from '../../requests/reads.ts';
import type { Requests } from '../../requests/requests.ts';
import { backgroundConcurrency } from '../../runtime/in-flight-requests.ts';
import { ClusterCount } from './cluster-count.ts';
import { type ClusterPage, ClusterScan, RUNS_IN_FLIGHT_MAX } from './cluster-scan.ts';
import type { KeyspaceLane } from './dependencies.ts';
import { FlushRequests } from './flush-requests.ts';
import type { LocalScans } from './local-scans.ts';

/** The default timeout of a scan or count, in milliseconds. */
const scanTimeoutMs = 30_000;
const readsInFlightMax = 128;

export class KeyspaceRequests {
  readonly flushes: FlushRequests;
  readonly #lane: KeyspaceLane;
  readonly #reads: Reads;
  readonly #scans: LocalScans;
  /** The number of pages that `scan` is reading. */
  #pageCount = 0;

  constructor(lane: KeyspaceLane, { reads, updates }: Requests, scans: LocalScans) {
    this.flushes = new FlushRequests(lane, updates, () => this.#refusal());
    this.#lane = lane;
    this.#reads = reads;
    this.#scans = scans;
  }

  /** See `NodeApi.scan`. A page may have to read all keys of a slot, which may be an entire database. */
  scan(cursor: number, count: number, options: RequestOptions, done: ScanDone, database?: number): void {
    const refusal = this.#listingRefusal(options);
    if (refusal !== undefined) {
      done(refusal, undefined);
      return;
    }
    if (!(cursor >= 0 && cursor < SLOT_COUNT * POSITIONS_PER_SLOT)) {
      done(undefined, { cursor: 0, entries: [] });
      return;
    }
    const policy = this.#lane.node.policies.of('', options.policy);
    const { r, w } = policy;
    const bounded = Math.max(1, Math.min(10_000, count));
    const deadline = this.#deadline({ timeoutMs: scanTimeoutMs, ...options });
    // Concurrent pages share the limit, so that reading ahead does not multiply their memory or exhaust the replicas' scans.
    const runsMax = Math.ceil(RUNS_IN_FLIGHT_MAX / ++this.#pageCount);
    const request = { cursor, count: bounded, runsMax, policy, database, deadline };
    new ClusterScan(this.#lane, this.#scans, request, (page) => {
      this.#pageCount--;
      if (page instanceof CodedError) {
        done(page, undefined);
        return;
      }
      this.#findDead([...page.disputed], { r, w, strict: false }, (dead) => {
        const entries = dead.size === 0 ? page.entries : page.entries.filter(({ key }) => !dead.has(key));
        done(undefined, { cursor: page.cursor, entries });
      });
    }).start();
  }

  /**
   * Like `scan`, for a leader that has locked the database. It lists the keys whose rows are live when those of a majority are
   * merged. It sends no request through a log, where that would wait for the lock.
   * @param wall keys expire as of this time, whatever the replicas' clocks say
   */
  scanMajority(
    cursor: number,
    count: number,
    options: RequestOptions,
    done: ScanDone,
    database: number | undefined,
    wall: number,
  ): void {
    const deadline = this.#deadline(options);
    const policy = policyFor('PC/EC', this.#lane.n);
    const request = {
      cursor,
      count,
      runsMax: RUNS_IN_FLIGHT_MAX,
      policy,
      database,
      deadline,
      lockedAt: wall,
    };
    new ClusterScan(this.#lane, this.#scans, request, (page) => {
      if (page instanceof CodedError) done(page, undefined);
      else this.#mergeRows(page, policy, wall, deadline, done);
    }).start();
  }

  /** Replaces a page's entries for its diverged keys by what a majority read finds. */
  #mergeRows(page: ClusterPage, policy: Policy, wall: number, deadline: number, done: ScanDone): void {
    const lane = this.#lane;
    const { cursor, diverged } = page;
    const keys = [...diverged];
    const entries = page.entries.filter(({ key }) => !diverged.has(key));
    let failure: CodedError | undefined;
    const readNext = (): void => {
      const next = failure === undefined ? keys.splice(0, readsInFlightMax) : [];
      let left = next.length;
      if (left === 0) done(failure, failure === undefined ? { cursor, entries } : undefined);
      for (const key of next) {
        const rowKey = makeRowKey(key);
        const plan = lane.plans.of(rowKeySlot(rowKey));
        lane.quorums.readRow({ rowKey, plan, policy, deadline }, (error, row) => {
          failure ??= error;
          if (isRowLive(row, wall)) entries.push({ key, kind: visibleKind(row) });
          if (--left === 0) readNext();
        });
      }
    };
    readNext();
  }

  /** Reads the keys, which also repairs them. After a failure, the keys that are left count as live. */
  #findDead(keys: ByteString[], policy: Policy, done: (dead: ReadonlySet<ByteString>) => void): void {
    const dead: Set<ByteString> = new Set();
    const concurrency = backgroundConcurrency(readsInFlightMax, this.#lane.node.limits.requestsMax);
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
    const refusal = this.#listingRefusal(options);
    if (refusal !== undefined) {
      done(refusal, 0);
      return;
    }
    const deadline = this.#deadline({ timeoutMs: scanTimeoutMs, ...options });
    const ranges = [slotFrom, slotTo];
    const policy = this.#lane.node.policies.of('', options.policy);
    new ClusterCount(this.#lane, this.#scans, ranges, policy, [], deadline, done).start();
  }

  #deadline(options: RequestOptions): number {
    return this.#lane.node.now() + (options.timeoutMs ?? this.#lane.node.limits.requestTimeoutMs);
  }

  #listingRefusal({ policy }: RequestOptions): CodedError | undefined {
    const { node, groups } = this.#lane;
    return (
      this.#refusal() ??
      (node.policies.of('', policy).strict ? groups.lostMajorities.refusal('none') : undefined)
    );
  }

  #refusal(): CodedError | undefined {
    const { open, refusalReason } = this.#lane.admission;
    if (!open) return new CodedError('unavailable', 'none', `${refusalReason}; nothing was done`);
    if (!this.#lane.admission.isFull) return this.#lane.node.replica.failure;
    this.#lane.node.counters.failuresOverload++;
    return new CodedError(
      'overloaded',
      'none',
      'too many requests are in progress at this node; nothing was done',
    );
  }
}
