/**
 * Messages that relay a snapshot request to another member (`src/node/services/snapshots/snapshot-handler.ts`).
 *
 *   REQUEST  blob request; answered by REPLY or FAILED
 *   REPLY    blob reply
 *   FAILED   blob message, in UTF-8
 */

import type { ByteWriter } from '../base/bytes.ts';
import { FAMILY_SNAPSHOTS, writeFamilyHeader } from './messages.ts';

export const SNAPSHOT_REQUEST: number = FAMILY_SNAPSHOTS * 10;
export const SNAPSHOT_REPLY: number = FAMILY_SNAPSHOTS * 10 + 1;
export const SNAPSHOT_FAILED: number = FAMILY_SNAPSHOTS * 10 + 2;

export function writeSnapshotMessage(writer: ByteWriter, type: number, id: number, body: Uint8Array): void {
  writeFamilyHeader(writer, type, id);
  writer.blob(body);
}
