/**
 * Messages between the sites of a cluster (`src/node/leaderless/relay/`).
 *
 *   RELAY   u16 count, then each: text row key, blob row; answered by STORED or REFUSED
 *   MISSED  text site, u16 count, then each: u16 partition, u48 time of the oldest row that was not relayed; no reply
 */

import type { ByteReader, ByteString, ByteWriter } from '../base/bytes.ts';
import { FAMILY_SITES, writeFamilyHeader } from './messages.ts';

export const RELAY: number = FAMILY_SITES * 10;
export const MISSED: number = FAMILY_SITES * 10 + 1;

export interface RelayedRow {
  readonly rowKey: ByteString;
  readonly row: Uint8Array;
}

export function writeRelay(writer: ByteWriter, id: number, rows: readonly RelayedRow[]): void {
  writeFamilyHeader(writer, RELAY, id);
  writer.u16(rows.length);
  for (const { rowKey, row } of rows) {
    writer.text(rowKey);
    writer.blob(row);
  }
}

export function readRelay(reader: ByteReader): RelayedRow[] {
  return Array.from({ length: reader.u16() }, () => ({ rowKey: reader.text(), row: reader.blob() }));
}

/** @param times by partition */
export function writeMissed(writer: ByteWriter, site: string, times: ReadonlyMap<number, number>): void {
  writeFamilyHeader(writer, MISSED, 0);
  writer.text(site);
  writer.u16(times.size);
  for (const [partition, time] of times) {
    writer.u16(partition);
    writer.u48(time);
  }
}

export function readMissed(reader: ByteReader): { site: string; times: Map<number, number> } {
  const site = reader.text();
  return { site, times: new Map(Array.from({ length: reader.u16() }, () => [reader.u16(), reader.u48()])) };
}
