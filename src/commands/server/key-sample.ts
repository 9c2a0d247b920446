/**
 * Estimates the number of keys with an expiry and their mean TTL by sampling, since nodes do not track
 * either. A small key space is read in full, so the result is exact. For a large one, the proportion is
 * accurate to a few percent.
 */

import type { ByteString } from '../../base/bytes.ts';
import type { NodeApi, RequestOptions, ScanDone } from '../../node/api/api.ts';
import { POSITIONS_PER_SLOT, SLOT_COUNT } from '../../ring/slots.ts';
import { rowExpireAt } from '../../rows/row.ts';
import { withoutValue } from '../session/option-variants.ts';
import type { ServerContext } from './server-context.ts';

/** The parts of the command context that counting needs. */
export interface KeySources {
  readonly node: NodeApi;
  readonly server: ServerContext;
}

/** Returns the options of INFO's requests. Statistics need no majority, and must not wait for another site. */
export function statisticsOptions(node: NodeApi): RequestOptions {
  const { r, w } = node.policyOf('');
  return { policy: { r, w, strict: false } };
}

/** The values of one line of INFO keyspace. The last two are undefined if the sample failed before it had read a key. */
export interface KeyStats {
  readonly keys: number;
  readonly expires: number | undefined;
  /** The mean TTL of the keys that have one, or 0 if there are none. */
  readonly averageTtlMs: number | undefined;
}

/** Up to this many keys are read in full. */
const keysMax = 200;
/**
 * Otherwise the sample of database 0 is `keysPerPosition` keys from each of this many random slots. That of another database is its
 * first `keysMax` keys: they are in the order of their hashes, and each further position could cost a pass over the whole database.
 */
const samplePositions = 8;
const keysPerPosition = 25;
/** Clients wait for INFO when they connect, so a sample ends with the keys found in this time. A pass that it began serves the next. */
const sampleMsMax = 1000;

/** Samples a database, skipping keys that cannot be read. @param keys the number of keys in the database */
export function sampleKeys(
  sources: KeySources,
  keys: number,
  done: (stats: KeyStats) => void,
  database = 0,
): void {
  const { node, server } = sources;
  const isFromStart = keys <= keysMax || database > 0;
  const deadline = node.monotonic() + sampleMsMax;
  const found = new Set<ByteString>();
  let left = samplePositions;
  const scanFrom = (cursor: number): void => {
    const onPage: ScanDone = (error, page) => {
      for (const { key } of page?.entries ?? []) found.add(key);
      const isEnough = isFromStart ? page?.cursor === 0 || found.size >= keysMax : --left === 0;
      const isComplete = error === undefined && isEnough;
      if (error !== undefined || isEnough || node.monotonic() >= deadline)
        readAll(sources, keys, [...found], isComplete, done);
      else scanFrom(isFromStart ? page!.cursor : randomCursor());
    };
    const options = { ...statisticsOptions(node), timeoutMs: deadline - node.monotonic() };
    node.scan(cursor, isFromStart ? keysMax : keysPerPosition, options, onPage, database);
  };
  const randomCursor = (): number =>
    Math.floor((server.random.u32() / 2 ** 32) * SLOT_COUNT) * POSITIONS_PER_SLOT;
  if (keys === 0) readAll(sources, keys, [], true, done);
  else scanFrom(isFromStart ? 0 : randomCursor());
}

/** @param isComplete false if the scan for the sample failed or ran out of time */
function readAll(
  { node }: KeySources,
  keys: number,
  sample: readonly ByteString[],
  isComplete: boolean,
  done: (stats: KeyStats) => void,
): void {
  let left = sample.length;
  let seen = 0;
  let expiring = 0;
  let ttlMs = 0;
  let hasFailed = !isComplete;
  const end = (): void => {
    if (seen === 0 && hasFailed) done({ keys, expires: undefined, averageTtlMs: undefined });
    else {
      done({
        keys,
        expires: seen === 0 ? 0 : Math.round((keys * expiring) / seen),
        averageTtlMs: expiring === 0 ? 0 : Math.round(ttlMs / expiring),
      });
    }
  };
  if (left === 0) end();
  for (const key of sample) {
    node.read(key, withoutValue(statisticsOptions(node)), (error, row) => {
      if (error !== undefined) hasFailed = true;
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
