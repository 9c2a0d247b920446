/**
 * The control request `look-up`, with which an origin reads many keys of a group that it does not belong to.
 *
 *   request, for each key: u8 flags | text row key
 *   reply, for each key:   u8 status | blob row, if it was found
 */

import { ByteReader, type ByteWriter, transientWriter } from '../../base/bytes.ts';
import { CodedError } from '../../base/errors.ts';
import type { RowKey } from '../../rows/key.ts';
import { isRowKey, rowKeySlot } from '../../rows/key.ts';
import type { Row } from '../../rows/row.ts';
import { ROW_HEADER_BYTES } from '../../rows/row.ts';
import { readRowReply } from '../execution/remote/call-codec.ts';
import { committedHeaderOf, committedRowOf } from './committed-rows.ts';
import type { LoggedLane } from './dependencies.ts';
import type { Environment } from './environment.ts';
import { unitOf } from './layout.ts';
import type { GroupReplica } from './replica/group-replica.ts';

/** The first protocol version whose leaders know the request. */
export const LOOK_UP_VERSION = 9;

/** Once a reply has so many bytes, its remaining keys are unknown. */
const replyBytesMax = 1024 * 1024;

const flag = { headerOnly: 1, siteLane: 2 } as const;
const status = { unknown: 0, absent: 1, found: 2 } as const;

export function writeLookup(
  writer: ByteWriter,
  { scope }: LoggedLane,
  rowKey: RowKey,
  isHeaderEnough: boolean,
): void {
  writer.u8((isHeaderEnough ? flag.headerOnly : 0) | (scope === 'site' ? flag.siteLane : 0));
  writer.text(rowKey);
}

/** Returns the next row of a reply, as `committedRowOf` does. @throws CodedError `protocol` */
export function readLookup(reader: ByteReader): Row | null | undefined {
  const found = reader.u8();
  if (found === status.found) return readRowReply(reader);
  return found === status.absent ? null : undefined;
}

/**
 * Answers the request at a leader, from its committed rows. The reply is sent only once the leader's ballot is confirmed, so
 * the rows were the latest when they were read.
 * @param onRead called with the unit of each key whose value is read
 * @throws CodedError `protocol`
 */
export function lookUpRows(
  environment: Environment,
  replica: GroupReplica,
  request: Uint8Array,
  onRead: (unit: number) => void,
): Uint8Array {
  const writer = transientWriter(4096);
  for (const reader = new ByteReader(request); reader.remaining > 0; ) {
    const flags = reader.u8();
    const rowKey = reader.text();
    if (!isRowKey(rowKey)) throw new CodedError('protocol', 'none', 'a lookup of an invalid row key');
    const lane = environment.lane((flags & flag.siteLane) === 0 ? 'cluster' : 'site');
    const isHeaderEnough = (flags & flag.headerOnly) !== 0;
    const read = isHeaderEnough ? committedHeaderOf : committedRowOf;
    const row = writer.length < replyBytesMax ? read(lane, replica, rowKey) : undefined;
    if (row === undefined || row === null) writer.u8(row === null ? status.absent : status.unknown);
    else {
      writer.u8(status.found);
      writer.blob(isHeaderEnough ? row.subarray(0, ROW_HEADER_BYTES) : row);
    }
    if (row !== undefined && !isHeaderEnough) onRead(unitOf(lane, rowKeySlot(rowKey)));
  }
  return writer.view();
}
