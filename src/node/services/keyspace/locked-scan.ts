/**
 * Reads one page of a locked database from a majority of each replica set.
 *
 * Once a node has joined, most partitions are each a run of their own (`cluster-scan.ts`). Requests wait for the lock, so
 * hundreds of round trips in a row would stall them even if the database is empty. The scan therefore asks for several runs at once.
 * It begins with one and doubles their number, so that little is read in vain when the page fills up.
 */

import { assert } from '../../../base/assert.ts';
import type { ByteString } from '../../../base/bytes.ts';
import { CodedError } from '../../../base/errors.ts';
import { policyFor } from '../../../policy/policy.ts';
import type { ScanEntry, ScanPage } from '../../api/api.ts';
import { ClusterScan, PAGE_KEY_BYTES_MAX, rangeOfScan, runEndOf } from './cluster-scan.ts';
import type { KeyspaceLane } from './dependencies.ts';
import type { LocalScans } from './local-scans.ts';
import { HASH_SPAN } from './slot-order.ts';

const runsInFlightMax = 16;

export interface LockedScanRequest {
  readonly cursor: number;
  readonly count: number;
  readonly database: number | undefined;
  /** The wall-clock time as of which keys expire. */
  readonly wall: number;
  readonly deadline: number;
}

/** @param diverged see `ClusterScan.diverged` */
type LockedScanDone = (result: ScanPage | CodedError, diverged: ByteString[]) => void;

interface Run {
  readonly scan: ClusterScan;
  /** The exclusive end position. */
  readonly end: number;
  result: ScanPage | CodedError | undefined;
}

export class LockedScan {
  readonly #lane: KeyspaceLane;
  readonly #local: LocalScans;
  readonly #request: LockedScanRequest;
  readonly #done: LockedScanDone;
  readonly #end: number;
  #cursor: number;
  readonly #entries: ScanEntry[] = [];
  readonly #diverged: ByteString[] = [];
  #keyBytes = 0;

  constructor(lane: KeyspaceLane, local: LocalScans, request: LockedScanRequest, done: LockedScanDone) {
    this.#lane = lane;
    this.#local = local;
    this.#request = request;
    this.#done = done;
    [this.#cursor, this.#end] = rangeOfScan(request.cursor, request.database);
  }

  start(): void {
    if (this.#cursor < this.#end) this.#ask(1);
    else this.#finish();
  }

  #ask(runCount: number): void {
    const lane = this.#lane;
    const { count, database, wall, deadline } = this.#request;
    const policy = policyFor('PC/EC', lane.n);
    const left = count - this.#entries.length;
    const runs: Run[] = [];
    for (let from = this.#cursor; from < this.#end && runs.length < runCount; from = runs.at(-1)!.end) {
      const end = Math.min(this.#end, runEndOf(lane.topology.read, Math.floor(from / HASH_SPAN)) * HASH_SPAN);
      const scanned = (error: CodedError | undefined, page: ScanPage | undefined): void => {
        run.result = error ?? page;
        if (runs.every(({ result }) => result !== undefined)) this.#collect(runs);
      };
      const scan = new ClusterScan(lane, this.#local, from, left, policy, deadline, scanned, database, {
        wall,
        end,
      });
      const run: Run = { scan, end, result: undefined };
      runs.push(run);
    }
    for (const { scan } of runs) scan.start();
  }

  /** Adds the runs to the page in order. Those behind a run that has ended early, or that has filled the page, are discarded. */
  #collect(runs: readonly Run[]): void {
    for (const { scan, end, result } of runs) {
      assert(result !== undefined, 'all runs have ended');
      if (result instanceof CodedError) {
        this.#done(result, []);
        return;
      }
      for (const entry of result.entries) {
        this.#entries.push(entry);
        this.#keyBytes += entry.key.length;
      }
      for (const key of scan.diverged) this.#diverged.push(key);
      this.#cursor = result.cursor === 0 ? end : result.cursor;
      const isFull = this.#entries.length >= this.#request.count || this.#keyBytes >= PAGE_KEY_BYTES_MAX;
      if (isFull || this.#cursor < end || this.#cursor === this.#end) {
        this.#finish();
        return;
      }
    }
    this.#ask(Math.min(2 * runs.length, runsInFlightMax));
  }

  #finish(): void {
    const cursor = this.#cursor < this.#end ? this.#cursor : 0;
    this.#done({ cursor, entries: this.#entries }, this.#diverged);
  }
}
