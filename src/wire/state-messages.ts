/**
 * The messages that spread the cluster state (`src/node/cluster/state/state-sync.ts`). They exist from protocol 10 on. Each body
 * is one blob.
 *
 *   REPORT    u32 epoch and u32 revision of the sender's state, u32 revision that it has stored, u32 its topology epoch, u8 memory, u48 run
 *   GREETING  u8 1 if the receiver is to greet back, u48 actor, and twice entries: the sender's configuration
 *   ASK       empty; answered by SNAPSHOT
 *   SNAPSHOT  a state, and
 *   DECREE    a chosen decree, as encoded by `src/node/cluster/state/cluster-state.ts`
 *   entries   u32 count, then each: text name, u8 1 if a blob follows
 */

import type { ByteReader, ByteString, ByteWriter } from '../base/bytes.ts';
import { MEMORIES, type Memory } from '../paxos/quorum.ts';
import { FAMILY_STATE, writeFamilyHeader } from './messages.ts';
import { memoryOfIndex } from './topology-messages.ts';

export const STATE_REPORT: number = FAMILY_STATE * 10;
export const STATE_GREETING: number = FAMILY_STATE * 10 + 1;
export const STATE_ASK: number = FAMILY_STATE * 10 + 2;
export const STATE_SNAPSHOT: number = FAMILY_STATE * 10 + 3;
export const STATE_DECREE: number = FAMILY_STATE * 10 + 4;

/** Values by name. Undefined stands for an entry that is deleted. */
export type EntryChanges = ReadonlyMap<ByteString, Uint8Array | undefined>;

/** What a node has. It sends this to every live member after each change. */
export interface StateReport {
  readonly epoch: number;
  readonly revision: number;
  readonly storedRevision: number;
  readonly topologyEpoch: number;
  /** See `src/node/cluster/agreement/votes.ts`. */
  readonly memory: Memory;
  readonly run: number;
}

/** What a node tells a member when they connect. A report follows it. */
export interface Greeting {
  readonly wantsReply: boolean;
  readonly actor: number;
  /** See `src/node/cluster/state/configured-settings.ts`. */
  readonly settings: EntryChanges;
  readonly stated: EntryChanges;
}

export function writeEntries(writer: ByteWriter, entries: EntryChanges): void {
  writer.u32(entries.size);
  for (const [name, value] of entries) {
    writer.text(name);
    writer.u8(value === undefined ? 0 : 1);
    if (value !== undefined) writer.blob(value);
  }
}

/** Copies the values. @throws CodedError `protocol` */
export function readEntries(reader: ByteReader): EntryChanges {
  const entries = new Map<ByteString, Uint8Array | undefined>();
  for (let left = reader.u32(); left > 0; left--) {
    const name = reader.text();
    entries.set(name, reader.u8() === 0 ? undefined : new Uint8Array(reader.blob()));
  }
  return entries;
}

export function writeStateMessage(
  writer: ByteWriter,
  type: number,
  writeBody: (writer: ByteWriter) => void,
): void {
  writeFamilyHeader(writer, type, 0);
  const at = writer.blobBegin();
  writeBody(writer);
  writer.blobEnd(at);
}

export function writeReport(writer: ByteWriter, report: StateReport): void {
  writer.u32(report.epoch);
  writer.u32(report.revision);
  writer.u32(report.storedRevision);
  writer.u32(report.topologyEpoch);
  writer.u8(MEMORIES.indexOf(report.memory));
  writer.u48(report.run);
}

/** @throws CodedError `protocol` */
export function readReport(reader: ByteReader): StateReport {
  return {
    epoch: reader.u32(),
    revision: reader.u32(),
    storedRevision: reader.u32(),
    topologyEpoch: reader.u32(),
    memory: memoryOfIndex(reader.u8()),
    run: reader.u48(),
  };
}

export function writeGreeting(writer: ByteWriter, { wantsReply, actor, settings, stated }: Greeting): void {
  writer.u8(Number(wantsReply));
  writer.u48(actor);
  writeEntries(writer, settings);
  writeEntries(writer, stated);
}

/** @throws CodedError `protocol` */
export function readGreeting(reader: ByteReader): Greeting {
  return {
    wantsReply: reader.u8() === 1,
    actor: reader.u48(),
    settings: readEntries(reader),
    stated: readEntries(reader),
  };
}
