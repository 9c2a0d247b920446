/**
 * Estimates the number of keys with an expiry and their mean TTL by sampling, since nodes do not track
 * either. A small key space is read in full, so the result is exact. For a large one, the proportion is
 * accurate to a few percent.
 */

import type { ByteString } from '../../base/bytes.ts';
import { type NodeApi, REQUEST_DEFAULTS, type ScanDone } from '../../node/api/api.ts';
import { databaseSlot } from '../../ring/databases.ts';
import { SLOT_COUNT } from '../../ring/slots.ts';
import { rowExpireAt } from '../../rows/row.ts';
import type { ServerFacts } from '../core/server-context.ts';

/** The parts of the command context that counting needs. */
export interface KeySources {
  readonly node: NodeApi;
  readonly facts: ServerFacts;
}

/** The values of one line of INFO keyspace. */
export interface KeyFigures {
  readonly keys: number;
  readonly expires: number;
  /** The mean TTL of the keys that have one, or 0 if there are none. */
  readonly averageTtlMs: number;
}

/** Up to this many keys are read in full. */
const keysMax = 200;
/** Otherwise the sample is `keysPerPosition` keys from each of this many random ring positions. */
const places = 8;
const keysAtPlace = 25;
const placesPerSlot = 2 ** 32;

/** Samples a database, skipping keys that cannot be read. @param keys the number of keys in the database */
export function sampleKeys(
  sources: KeySources,
  keys: number,
  done: (figures: KeyFigures) => void,
  database = 0,
): void {
  const { node, facts } = sources;
  const isWhole = keys <= keysMax;
  const found = new Set<ByteString>();
  let left = places;
  const look = (cursor: number): void => {
    const met: ScanDone = (error, page) => {
      for (const { key } of page?.entries ?? []) found.add(key);
      const isEnough = isWhole ? page?.cursor === 0 || found.size > keysMax : --left === 0;
      if (error !== undefined || isEnough) readAll(sources, keys, [...found], done);
      else look(isWhole ? page!.cursor : somewhere());
    };
    node.scan(cursor, isWhole ? keysMax : keysAtPlace, REQUEST_DEFAULTS, met, database);
  };
  const somewhere = (): number => {
    const part = facts.random.u32();
    if (database > 0) return databaseSlot(database) * placesPerSlot + part;
    return Math.floor((part / 2 ** 32) * SLOT_COUNT) * placesPerSlot;
  };
  if (keys === 0) readAll(sources, keys, [], done);
  else look(isWhole ? 0 : somewhere());
}

function readAll(
  { node }: KeySources,
  keys: number,
  sample: readonly ByteString[],
  done: (figures: KeyFigures) => void,
): void {
  let [left, seen, expiring, ttlMs] = [sample.length, 0, 0, 0];
  const end = (): void =>
    done({
      keys,
      expires: seen === 0 ? 0 : Math.round((keys * expiring) / seen),
      averageTtlMs: expiring === 0 ? 0 : Math.round(ttlMs / expiring),
    });
  if (left === 0) end();
  for (const key of sample) {
    node.read(key, REQUEST_DEFAULTS, (_, row) => {
      if (row !== undefined) {
        const expireAt = rowExpireAt(row);
        seen++;
        if (expireAt > 0) {
          expiring++;
          ttlMs += Math.max(0, expireAt - node.wall());
        }
      }
      if (--left === 0) end();
    });
  }
}
