/** The `keyspace` section of INFO: one line for each non-empty database. */

import { DATABASE_COUNT } from '../../ring/databases.ts';
import { type KeyFigures, type KeySources, sampleKeys } from './key-sample.ts';

/** How long INFO waits for a count from an unresponsive node. */
const patienceMs = 250;

/** A count of all databases that takes longer than this is cached. */
const slowLookMs = 10;
/** After a count, pause for this multiple of its duration, which limits counting to 5% of the time. */
const pauseFactor = 19;

/** Key statistics by database. */
export type Keyspace = ReadonlyMap<number, KeyFigures>;

type Told = (keyspace: Keyspace) => void;

/**
 * Caches the last count of all databases, if it was slow. Counting also scans tombstones, which a queue
 * leaves by the thousand, and clients send INFO on every connect (BullMQ twice).
 */
export class LastLook {
  slow: Keyspace | undefined = undefined;
  /** Monotonic milliseconds. */
  #dueAt = 0;
  #underWay = 0;
  #flushes = 0;

  isDue(now: number): boolean {
    return this.#underWay === 0 && now >= this.#dueAt;
  }

  /**
   * Marks the start of a count. Call the returned function with the result, or without one if the count
   * failed.
   */
  begin({ node }: KeySources): (keyspace?: Keyspace) => void {
    const [from, flushes] = [node.monotonic(), this.#flushes];
    this.#underWay++;
    return (keyspace) => {
      const now = node.monotonic();
      this.#underWay--;
      this.#dueAt = now + (now - from) * pauseFactor;
      if (now - from <= slowLookMs) this.slow = undefined;
      else if (keyspace !== undefined && flushes === this.#flushes) this.slow = keyspace;
    };
  }

  /** Drops the cached counts of a flushed database, or of all databases if it is undefined. */
  flushed(database: number | undefined): void {
    this.#flushes++;
    this.slow &&= new Map([...this.slow].filter(([other]) => database !== undefined && other !== database));
  }
}

/** Counts databases 1 to 15. Requests that arrive during a count share the next one. */
export class OtherDatabases {
  #isLooking = false;
  #late: Told[] = [];

  ask(sources: KeySources, told: Told): void {
    if (this.#isLooking) {
      this.#late.push(told);
      return;
    }
    this.#isLooking = true;
    look(sources, (keyspace) => {
      this.#isLooking = false;
      const late = this.#late;
      this.#late = [];
      told(keyspace);
      if (late.length === 0) return;
      this.ask(sources, (next) => {
        for (const each of late) each(next);
      });
    });
  }
}

/** Counts and samples databases 1 to 15, omitting any that cannot be counted in time. */
function look(sources: KeySources, done: Told): void {
  const { node } = sources;
  const found = new Map<number, KeyFigures>();
  let left = DATABASE_COUNT - 1;
  const end = (): void => {
    if (--left === 0) done(found);
  };
  for (let database = 1; database < DATABASE_COUNT; database++) {
    node.countDatabase(database, { timeoutMs: patienceMs }, (error, keys) => {
      if (error !== undefined || keys === 0) end();
      else {
        const sampled = (figures: KeyFigures): void => {
          found.set(database, figures);
          end();
        };
        sampleKeys(sources, keys, sampled, database);
      }
    });
  }
}

/**
 * Formats the section. Tools read the first three values by position. `subexpiry` is not counted and is
 * always 0.
 */
export function keyspaceFields(keyspace: Keyspace): readonly (readonly [string, string])[] {
  return [...keyspace]
    .filter(([, { keys }]) => keys > 0)
    .sort(([a], [b]) => a - b)
    .map(([database, { keys, expires, averageTtlMs }]) => [
      `db${database}`,
      `keys=${keys},expires=${expires},avg_ttl=${averageTtlMs},subexpiry=0`,
    ]);
}
