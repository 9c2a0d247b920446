/** The `keyspace` section of INFO: one line for each non-empty database. */

import { DATABASE_COUNT } from '../../ring/databases.ts';
import { type KeySources, type KeyStats, sampleKeys, statisticsOptions } from './key-sample.ts';

/** How long INFO waits for a count from an unresponsive node. */
const countTimeoutMs = 250;

/** A count of all databases that takes longer than this is cached. */
const slowCountMs = 10;
/** After a count, pause for this multiple of its duration, which limits counting to 5% of the time. */
const pauseFactor = 19;

/** Key statistics by database. */
export type Keyspace = ReadonlyMap<number, KeyStats>;

type KeyspaceCallback = (keyspace: Keyspace) => void;

/**
 * Caches the last count of all databases, if it was slow. Counting also scans tombstones, which a queue
 * leaves by the thousand, and clients send INFO on every connect (BullMQ twice).
 */
export class KeyspaceCache {
  cached: Keyspace | undefined = undefined;
  /** Monotonic milliseconds. */
  #dueAt = 0;
  #inFlight = 0;
  #flushes = 0;

  isDue(now: number): boolean {
    return this.#inFlight === 0 && now >= this.#dueAt;
  }

  /**
   * Marks the start of a count. Call the returned function with the result, or without one if the count
   * failed.
   */
  begin({ node }: KeySources): (keyspace?: Keyspace) => void {
    const from = node.monotonic();
    const flushes = this.#flushes;
    this.#inFlight++;
    return (keyspace) => {
      const now = node.monotonic();
      this.#inFlight--;
      this.#dueAt = now + (now - from) * pauseFactor;
      if (now - from <= slowCountMs) this.cached = undefined;
      else if (keyspace !== undefined && flushes === this.#flushes) this.cached = keyspace;
    };
  }

  /** Drops the cached counts of a flushed database, or of all databases if it is undefined. */
  flushed(database: number | undefined): void {
    this.#flushes++;
    this.cached &&= new Map(
      [...this.cached].filter(([other]) => database !== undefined && other !== database),
    );
  }
}

/** Counts databases 1 to 15. Requests that arrive during a count share the next one. */
export class OtherDatabases {
  #isCounting = false;
  #queued: KeyspaceCallback[] = [];

  count(sources: KeySources, callback: KeyspaceCallback): void {
    if (this.#isCounting) {
      this.#queued.push(callback);
      return;
    }
    this.#isCounting = true;
    countDatabases(sources, (keyspace) => {
      this.#isCounting = false;
      const queued = this.#queued;
      this.#queued = [];
      callback(keyspace);
      if (queued.length === 0) return;
      this.count(sources, (next) => {
        for (const each of queued) each(next);
      });
    });
  }
}

/**
 * Counts and samples databases 1 to 15, omitting any that cannot be counted in time. The counts together may exceed a low
 * `limits.requestsMax`. A count that the node refuses for that reason starts again when another has ended.
 */
function countDatabases(sources: KeySources, done: KeyspaceCallback): void {
  const { node } = sources;
  const found = new Map<number, KeyStats>();
  const refused: number[] = [];
  let running = 0;
  let left = DATABASE_COUNT - 1;
  const end = (): void => {
    running--;
    const next = refused.shift();
    if (--left === 0) done(found);
    else if (next !== undefined) count(next);
  };
  const count = (database: number): void => {
    running++;
    node.countDatabase(database, { ...statisticsOptions(node), timeoutMs: countTimeoutMs }, (error, keys) => {
      if (error?.code === 'overloaded' && running > 1) {
        running--;
        refused.push(database);
      } else if (error !== undefined || keys === 0) end();
      else {
        const sampled = (stats: KeyStats): void => {
          found.set(database, stats);
          end();
        };
        sampleKeys(sources, keys, sampled, database);
      }
    });
  };
  for (let database = 1; database < DATABASE_COUNT; database++) count(database);
}

/**
 * Formats the section. Tools read the first three values by position, so an unknown one is -1 instead of missing.
 * `subexpiry` is not counted and is always 0.
 */
export function keyspaceFields(keyspace: Keyspace): readonly (readonly [string, string])[] {
  return [...keyspace]
    .filter(([, { keys }]) => keys > 0)
    .sort(([a], [b]) => a - b)
    .map(([database, { keys, expires = -1, averageTtlMs = -1 }]) => [
      `db${database}`,
      `keys=${keys},expires=${expires},avg_ttl=${averageTtlMs},subexpiry=0`,
    ]);
}
