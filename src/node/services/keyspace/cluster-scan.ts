/**
 * One page of a cluster-wide scan (SCAN).
 *
 * A scan cursor is a position on the ring: slot * 2^32 + Murmur3 of the key. It is a plain number and needs
 * no state on any node, and a key that exists throughout a scan is returned regardless of other changes.
 *
 * A page consists of consecutive runs, which are ranges of slots with the same replicas (`run-scan.ts`). Once a node has joined,
 * most partitions are each a run of their own, and a page of a small database spans hundreds of them. So a page is read in rounds.
 * The first reads one run. Each further round reads as many runs at once as the page is expected to need, judging by the density
 * of the keys in the run before.
 */

import { CodedError } from '../../../base/errors.ts';
import { databaseSlot } from '../../../ring/databases.ts';
import { POSITIONS_PER_SLOT, SLOT_COUNT } from '../../../ring/slots.ts';
import type { KeyspaceLane } from './dependencies.ts';
import type { LocalScans } from './local-scans.ts';
import { type FoundKeys, type RunKeys, RunScan, runEndOf, type ScanScope } from './run-scan.ts';

/** The most runs that one round reads. */
export const RUNS_IN_FLIGHT_MAX = 16;
/** A page ends after this many rounds, or this many bytes of keys. */
const roundsMax = 64;
const keyBytesMax = 4 * 1024 * 1024;

export interface ClusterScanRequest extends ScanScope {
  readonly cursor: number;
  readonly count: number;
  /** The most runs to read at once. */
  readonly runsMax: number;
}

export interface ClusterPage extends FoundKeys {
  /** The position of the next page, or 0 after the last one. */
  readonly cursor: number;
}

type ClusterScanDone = (result: ClusterPage | CodedError) => void;

/** Returns the first position of a scan, and the one behind its last. A database other than 0 lies in one slot. */
function rangeOf({ cursor, database }: ClusterScanRequest): [from: number, end: number] {
  if (database === undefined || database === 0) return [cursor, SLOT_COUNT * POSITIONS_PER_SLOT];
  const slot = databaseSlot(database);
  return [Math.max(cursor, slot * POSITIONS_PER_SLOT), (slot + 1) * POSITIONS_PER_SLOT];
}

export class ClusterScan {
  readonly #lane: KeyspaceLane;
  readonly #local: LocalScans;
  readonly #request: ClusterScanRequest;
  readonly #done: ClusterScanDone;
  /** The exclusive end position. */
  readonly #end: number;
  /** The page is complete up to this position. */
  #cursor: number;
  readonly #found: FoundKeys = { entries: [], disputed: new Set(), diverged: new Set() };
  #keyBytes = 0;
  #rounds = 0;
  /** The runs of the current round that are not in the page yet, in order. The first begins at the cursor. */
  #runs: RunScan[] = [];

  constructor(lane: KeyspaceLane, local: LocalScans, request: ClusterScanRequest, done: ClusterScanDone) {
    this.#lane = lane;
    this.#local = local;
    this.#request = request;
    this.#done = done;
    [this.#cursor, this.#end] = rangeOf(request);
  }

  start(): void {
    if (this.#cursor < this.#end) this.#startRound(1);
    else this.#finish();
  }

  get #keysLeft(): number {
    return this.#request.count - this.#found.entries.length;
  }

  /** Reads the runs that contain the next `span` positions. */
  #startRound(span: number): void {
    const lane = this.#lane;
    const until = Math.min(this.#end, this.#cursor + span);
    const runs: RunScan[] = [];
    let from = this.#cursor;
    do {
      const end = Math.min(this.#end, runEndOf(lane.topology.read, from));
      const range = { from, end, count: this.#keysLeft };
      runs.push(new RunScan(lane, this.#local, this.#request, range, () => this.#collect()));
      from = end;
    } while (from < until && runs.length < this.#request.runsMax);
    this.#rounds++;
    // A run may end at once, which removes it from `#runs`.
    this.#runs = [...runs];
    for (const run of runs) run.start(run !== this.#runs[0]);
  }

  /** Adds the runs that have ended to the page, in order. A run's error thus counts only if the page needs that run. */
  #collect(): void {
    for (let run = this.#runs[0]; run?.result !== undefined; run = this.#runs[0]) {
      const { result } = run;
      this.#runs.shift();
      if (result instanceof CodedError) {
        this.#cancelRuns();
        this.#done(result);
        return;
      }
      const positionsPerKey = (result.reach - this.#cursor) / (result.examined + 1);
      this.#add(result);
      const isComplete = this.#cursor === this.#end || this.#keysLeft <= 0 || this.#keyBytes >= keyBytesMax;
      // If a run was not read to its end, the following ones would leave a gap in the page.
      if (isComplete || this.#cursor < run.end) this.#cancelRuns();
      if (this.#runs.length > 0) continue;
      if (isComplete || this.#rounds === roundsMax) this.#finish();
      else this.#startRound(this.#keysLeft * positionsPerKey);
      return;
    }
  }

  #add({ entries, disputed, diverged, reach }: RunKeys): void {
    const found = this.#found;
    for (const entry of entries) {
      found.entries.push(entry);
      this.#keyBytes += entry.key.length;
    }
    for (const key of disputed) found.disputed.add(key);
    for (const key of diverged) found.diverged.add(key);
    this.#cursor = reach;
  }

  #cancelRuns(): void {
    for (const run of this.#runs.splice(0)) run.cancel();
  }

  #finish(): void {
    this.#done({ cursor: this.#cursor < this.#end ? this.#cursor : 0, ...this.#found });
  }
}
