/**
 * Encodes results as receipts, and decodes them at a new leader.
 *
 * A large result is split among continued entries, so that no frame or write batch holds all of it. Each fragment is itself a
 * result of that request, with the status `unkept` and the value `[count of fragments, bytes]`. A leader that lacks a
 * fragment therefore still knows that the request has run, and does not run it again.
 */

import { ByteReader, ByteWriter } from '../../../base/bytes.ts';
import { Slab } from '../../../base/slab.ts';
import { LARGE_BYTES } from '../../api/large-values.ts';
import { bytesOfReply } from '../../execution/remote/call-codec.ts';
import { type Result, readResult, writeResult } from '../messages.ts';
import type { Receipts } from '../replica/entry.ts';
import type { OriginSession } from './job.ts';

const resultWriter = new ByteWriter(16 * 1024);
const slab = new Slab();

/** Removes a session's unlogged results, and returns their receipts. */
export function takeReceipts(session: OriginSession): Receipts {
  const { origin, floor, served, unlogged } = session;
  const open = served.size === 0 ? session.open : [...session.open, ...served];
  let lowest = unlogged[0]?.number ?? 0;
  let highest = lowest;
  resultWriter.clear();
  for (const result of unlogged) {
    lowest = Math.min(lowest, result.number);
    highest = Math.max(highest, result.number);
    writeResult(resultWriter, result);
  }
  session.unlogged = [];
  // A large result takes the writer's buffer with it, because the shared writer would otherwise keep that memory for good.
  const results = resultWriter.length > LARGE_BYTES ? resultWriter.take() : slab.copy(resultWriter.view());
  return { origin, lowest, highest, floor, open, results };
}

/** Returns the receipts that together hold one large result. */
export function receiptFragmentsOf(origin: number, result: Result, fragmentBytes: number): Receipts[] {
  const { number } = result;
  const whole = new ByteWriter(bytesOfReply(result.value) + fragmentBytes);
  writeResult(whole, result);
  const count = Math.ceil(whole.length / fragmentBytes);
  return Array.from({ length: count }, (_, at) => {
    const bytes = whole.view().subarray(at * fragmentBytes, (at + 1) * fragmentBytes);
    const writer = new ByteWriter(bytes.length + 32);
    writeResult(writer, { number, status: 'unkept', value: [count, bytes] });
    // A floor of 0 acknowledges nothing, so the replicas keep the earlier fragments and receipts of the origin.
    return { origin, lowest: number, highest: number, floor: 0, open: [], results: writer.view() };
  });
}

/**
 * Returns the results in the receipts of one origin. A result with a missing fragment has the status `unkept` and no value. A
 * missing fragment fails no assertion, because the receipts come from peers and from a disk that may be damaged.
 */
export function resultsOf(receipts: readonly Receipts[]): Iterable<Result> {
  const found: Map<number, Result> = new Map();
  const fragments: Map<number, Uint8Array[]> = new Map();
  for (const { results } of receipts) {
    for (const reader = new ByteReader(results); reader.remaining > 0;) {
      const result = readResult(reader);
      const { number, status, value } = result;
      if (status !== 'unkept' || value === null) {
        found.set(number, result);
        continue;
      }
      const [count, bytes] = value as [number, Uint8Array];
      const parts = [...(fragments.get(number) ?? []), bytes];
      fragments.set(number, parts);
      found.set(number, parts.length === count ? joined(parts) : { number, status, value: null });
    }
  }
  return found.values();
}

function joined(parts: readonly Uint8Array[]): Result {
  const writer = new ByteWriter(parts.reduce((bytes, { length }) => bytes + length, 0));
  for (const part of parts) writer.raw(part);
  return readResult(new ByteReader(writer.view()));
}
