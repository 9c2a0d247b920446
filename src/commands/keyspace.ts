/**
 * The section `keyspace` of INFO: a line for each database that has keys.
 */

import { DATABASE_COUNT } from '../ring/databases.ts';
import { type KeyFigures, type KeySources, sampleKeys } from './key-sample.ts';

/** INFO waits no longer for a count that somebody does not answer, milliseconds. */
const patienceMs = 250;

/** A look at all databases that took longer, milliseconds, is good for so many times as long as it took. */
const slowLookMs = 10;
const keptFactor = 20;

/** Figures by database. */
export type Keyspace = ReadonlyMap<number, KeyFigures>;

type Told = (keyspace: Keyspace) => void;

/**
 * The last look at all databases, while it is good. A look walks over the tombstones of deleted keys too, which a queue leaves by the
 * thousand, and clients ask INFO at each connect, BullMQ twice.
 */
export class LastLook {
  #kept: { readonly keyspace: Keyspace; until: number } | undefined;
  #flushes = 0;

  /** Undefined where the caller is to look; those after it are told the old one meanwhile. @param now monotonic milliseconds */
  take(now: number): Keyspace | undefined {
    const kept = this.#kept;
    if (kept === undefined || now < kept.until) return kept?.keyspace;
    kept.until = now + patienceMs;
    return undefined;
  }

  /** Call when a look begins, and what it gives when the look is over. */
  begin({ node }: KeySources): Told {
    const [from, flushes] = [node.monotonic(), this.#flushes];
    return (keyspace) => {
      const now = node.monotonic();
      const isKept = now - from > slowLookMs && flushes === this.#flushes;
      this.#kept = isKept ? { keyspace, until: now + (now - from) * keptFactor } : undefined;
    };
  }

  flushed(): void {
    this.#flushes++;
    this.#kept = undefined;
  }
}

/** Databases 1 to 15, looked at once for all who ask while the look before is under way. */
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

/** What cannot be counted in time is left out. */
function look(sources: KeySources, done: Told): void {
  const { node } = sources;
  const found = new Map<number, KeyFigures>();
  let left = node.takesDatabases ? DATABASE_COUNT - 1 : 0;
  if (left === 0) done(found);
  const end = (): void => {
    if (--left === 0) done(found);
  };
  for (let database = 1; left > 0 && database < DATABASE_COUNT; database++) {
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

/** Tools read the first three by their place. There are no fields of hashes that expire. */
export function keyspaceFields(keyspace: Keyspace): readonly (readonly [string, string])[] {
  return [...keyspace]
    .filter(([, { keys }]) => keys > 0)
    .sort(([a], [b]) => a - b)
    .map(([database, { keys, expires, averageTtlMs }]) => [
      `db${database}`,
      `keys=${keys},expires=${expires},avg_ttl=${averageTtlMs},subexpiry=0`,
    ]);
}
