/**
 * What a node expects the others to remember of its disk, and what it means if they remember more.
 *
 * Expected records are stored for the members that were not heard yet (`peer-answers.ts`).
 */

import type { ByteString } from '../../base/bytes.ts';
import { ByteReader, ByteWriter } from '../../base/bytes.ts';
import { CodedError } from '../../base/errors.ts';
import { sealed, unsealedBody } from '../../base/sealed-note.ts';
import { durationWords } from '../../base/words.ts';
import type { Storage } from '../../ports/storage.ts';
import type { NodeId } from '../../ports/transport.ts';
import { storedNote } from '../../replica/stored-bytes.ts';
import { META_PREFIX } from '../../rows/key.ts';
import type { DiskRecord } from '../../wire/disk-record-messages.ts';
import { readDiskRecord, writeDiskRecord } from '../../wire/disk-record-messages.ts';
import { compareMarks } from '../shared/identity.ts';

export const expectedRecordsKey: ByteString = `${META_PREFIX}baselines`;

/** What a member that was not heard yet may remember of this node at most. */
export interface Expected {
  readonly id: NodeId;
  readonly expected: DiskRecord;
}

/** The note to keep; undefined when everybody was heard and it is to be removed. */
export function noteOfExpected(unheard: readonly Expected[]): Uint8Array | undefined {
  if (unheard.length === 0) return undefined;
  const writer = new ByteWriter(64 * unheard.length);
  for (const { id, expected } of unheard) {
    writer.text(id);
    writeDiskRecord(writer, expected);
  }
  return sealed(writer.view());
}

/** Reads the note back; undefined if it is damaged. */
export function readExpected(storage: Storage): ReadonlyMap<NodeId, DiskRecord> | undefined {
  const records = new Map<NodeId, DiskRecord>();
  const note = storedNote(storage, expectedRecordsKey);
  if (note === undefined) return records;
  const body = unsealedBody(note);
  if (body === undefined) return undefined;
  try {
    const reader = new ByteReader(body);
    while (reader.remaining > 0) records.set(reader.text(), readDiskRecord(reader));
    return records;
  } catch (error) {
    if (!(error instanceof CodedError)) throw error;
    return undefined;
  }
}

/** The disk is empty, and a member remembers this node. */
export function lossOfAll(peer: NodeId): string {
  return `the disk is empty, and ${peer} remembers what this node wrote and acknowledged before`;
}

/** What a disk lost with its last writes lies so close together, milliseconds. */
const lastWritesMs = 60_000;

/** Whether a member's memory shows that the disk is another one, or lacks more than its last writes. */
export function isOtherDisk(record: DiskRecord, expected: DiskRecord): boolean {
  const isLaterLife = record.generation > expected.generation || record.actor !== expected.actor;
  return (record.actor !== 0 && isLaterLife) || record.time - expected.time > lastWritesMs;
}

/** What a member's memory says is missing on the disk, in words; undefined if nothing is. */
export function lossOf(peer: NodeId, record: DiskRecord, expected: DiskRecord): string | undefined {
  // Without an actor: it acknowledged rows before it said where it stands.
  const isNameless = record.actor === 0;
  if (record.generation < expected.generation && !isNameless) return undefined;
  if (isNameless) {
    if (compareMarks(record, expected) <= 0) return undefined;
  } else if (record.generation > expected.generation || record.actor !== expected.actor) {
    return `${peer} remembers a later start of this node than the disk does: it is an older copy, or another one`;
  }
  if (record.reserved > expected.reserved || compareMarks(record, expected) > 0) {
    const missing = durationWords(record.time - expected.time);
    return `the disk ends ${missing} before what ${peer} knows to have been durable: it is an older copy, or lost its last writes`;
  }
  return undefined;
}
