/**
 * The section `keyspace` of INFO: a line for each database that has keys.
 */

import { DATABASE_COUNT } from '../../ring/databases.ts';
import { type KeyFigures, type KeySources, sampleKeys } from './key-sample.ts';

/** INFO waits no longer for a count that somebody does not answer, milliseconds. */
const patienceMs = 250;

/** A look at all databases that takes longer is slow, milliseconds. */
const slowLookMs = 10;
/** The pause after a look is so many times as long as it took: looking takes a twentieth of the time. */
const pauseFactor = 19;

/** Figures by database. */
export type Keyspace = ReadonlyMap<number, KeyFigures>;

type Told = (keyspace: Keyspace) => void;

/**
 * The last look at all databases, if that was slow. A look walks over the tombstones of deleted keys too, which a queue leaves by the
 * thousand, and clients ask INFO at each connect, BullMQ twice.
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

  /** Call when a look begins, and what it gives when the look is over: with nothing if it failed. */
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

  /** @param database all if left out */
  flushed(database: number | undefined): void {
    this.#flushes++;
    this.slow &&= new Map([...this.slow].filter(([other]) => database !== undefined && other !== database));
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
