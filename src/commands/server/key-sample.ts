/**
 * How many keys will expire, and when, from a sample of them: no node counts that. Of few keys all are looked
 * at, so that the answer is exact; of many so many that the share is right to a few percent.
 */

import type { ByteString } from '../../base/bytes.ts';
import { type NodeApi, REQUEST_DEFAULTS, type ScanDone } from '../../node/api/api.ts';
import { databaseSlot } from '../../ring/databases.ts';
import { SLOT_COUNT } from '../../ring/slots.ts';
import { rowExpireAt } from '../../rows/row.ts';
import type { ServerFacts } from '../core/server-context.ts';

/** What it takes of what a command can reach. */
export interface KeySources {
  readonly node: NodeApi;
  readonly facts: ServerFacts;
}

/** What the section `keyspace` of INFO tells. */
export interface KeyFigures {
  readonly keys: number;
  readonly expires: number;
  /** Mean time to live of the keys that expire, milliseconds; 0 without any. */
  readonly averageTtlMs: number;
}

/** So many keys are looked at one by one. */
const keysMax = 200;
/** Of more, so many places of the ring are looked at, and at each so many keys. */
const places = 8;
const keysAtPlace = 25;
const placesPerSlot = 2 ** 32;

/** @param keys how many there are in the database. What cannot be read is left out of the sample. */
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
