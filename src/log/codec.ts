/**
 * Encodes the messages of the replicated log. The caller frames each message, so a later release can add fields at the end of
 * one, and a reader can skip a type that it does not know.
 */

import type { ByteReader, ByteWriter } from '../base/bytes.ts';
import {
  AWAITED,
  DISK_STATES,
  type DiskState,
  type Entry,
  type Message,
  type Position,
  type Status,
} from './messages.ts';

/** The message types, indexed by their number on the wire. New types must be added at the end. */
const types = ['append', 'appended', 'poll', 'status', 'campaign', 'request-vote', 'vote'] as const;

/**
 * Marks the optional byte of a status that holds the state of the disk. It precedes the host's optional byte, whose values are lower.
 * A node of 0.6.0 takes it for that byte, and so for an unknown cause of a leader change, which affects only a log line.
 */
const diskTag = 128;

export type EntryDecoder<E> = (position: Position, isContinued: boolean, payload: Uint8Array) => E;

export function writePosition(writer: ByteWriter, { index, ballot }: Position): void {
  writer.u48(index);
  writer.f64(ballot);
}

export function readPosition(reader: ByteReader): Position {
  return { index: reader.u48(), ballot: reader.f64() };
}

export function writeEntry(writer: ByteWriter, { ballot, isContinued, payload }: Entry): void {
  writer.f64(ballot);
  writer.u8(Number(isContinued));
  writer.blob(payload);
}

export function readEntry<E>(reader: ByteReader, index: number, decode: EntryDecoder<E>): E {
  return decode({ index, ballot: reader.f64() }, reader.u8() === 1, reader.blob());
}

export function writeMessage(writer: ByteWriter, message: Message<Entry>): void {
  writer.u8(types.indexOf(message.type));
  switch (message.type) {
    case 'append':
      writer.f64(message.ballot);
      writer.u48(message.round);
      writePosition(writer, message.previous);
      writer.u32(message.entries.length);
      for (const entry of message.entries) writeEntry(writer, entry);
      writer.u48(message.commit);
      writer.u48(message.stable);
      writer.u48(message.common);
      writer.u8(Number(message.isUrgent));
      writer.u8(Number(message.checkpoint !== undefined));
      if (message.checkpoint !== undefined) writer.blob(message.checkpoint);
      writer.u8(AWAITED.indexOf(message.awaited));
      return;
    case 'appended':
      writer.f64(message.ballot);
      writer.u48(message.round);
      writer.u48(message.match);
      writer.u48(message.applied);
      writer.u48(message.stable);
      writer.u48(message.common);
      writer.u8(message.health);
      writer.u8(Number(message.resumeAfter !== undefined));
      if (message.resumeAfter !== undefined) writePosition(writer, message.resumeAfter);
      writer.u48(message.skipped);
      return;
    case 'poll':
      writer.u48(message.round);
      writer.u8(Number(message.hasLostData));
      return;
    case 'status':
      writeStatus(writer, message);
      return;
    default:
      writer.f64(message.ballot);
      if (message.type === 'request-vote') writePosition(writer, message.last);
      else if (message.type === 'vote') writer.u8(Number(message.isGranted));
  }
}

function writeStatus(writer: ByteWriter, status: Status): void {
  writer.u48(status.round);
  writer.f64(status.promised);
  writePosition(writer, status.last);
  writePosition(writer, status.required);
  writer.u8(Number(status.isVoter));
  writer.u8(Number(status.hasLeader));
  if (status.disk !== 'intact') writer.u8(diskTag + DISK_STATES.indexOf(status.disk));
}

function readStatus(reader: ByteReader): Status {
  return {
    type: 'status',
    round: reader.u48(),
    promised: reader.f64(),
    last: readPosition(reader),
    required: readPosition(reader),
    isVoter: reader.u8() === 1,
    hasLeader: reader.u8() === 1,
    disk: readDiskState(reader),
  };
}

function readDiskState(reader: ByteReader): DiskState {
  if (reader.remaining === 0 || reader.bytes[reader.offset]! < diskTag) return 'intact';
  return DISK_STATES[reader.u8() - diskTag] ?? 'unchecked';
}

/** Returns undefined for a type of a later release. @throws CodedError `protocol` if the message is malformed */
export function readMessage<E extends Entry>(
  reader: ByteReader,
  decode: EntryDecoder<E>,
): Message<E> | undefined {
  const type = types[reader.u8()];
  switch (type) {
    case 'append': {
      const ballot = reader.f64();
      const round = reader.u48();
      const previous = readPosition(reader);
      const entries: E[] = [];
      for (let left = reader.u32(); left > 0; left--)
        entries.push(readEntry(reader, previous.index + 1 + entries.length, decode));
      const commit = reader.u48();
      const stable = reader.u48();
      const common = reader.u48();
      const isUrgent = reader.u8() === 1;
      const checkpoint = reader.u8() === 1 ? reader.blob() : undefined;
      const awaited = AWAITED[reader.u8()] ?? 'rows';
      return {
        type,
        ballot,
        round,
        previous,
        entries,
        commit,
        stable,
        common,
        isUrgent,
        awaited,
        checkpoint,
      };
    }
    case 'appended':
      return {
        type,
        ballot: reader.f64(),
        round: reader.u48(),
        match: reader.u48(),
        applied: reader.u48(),
        stable: reader.u48(),
        common: reader.u48(),
        health: reader.u8(),
        resumeAfter: reader.u8() === 1 ? readPosition(reader) : undefined,
        // A sender that omits this field has skipped no entries.
        skipped: reader.remaining > 0 ? reader.u48() : 0,
      };
    case 'poll':
      return { type, round: reader.u48(), hasLostData: reader.u8() === 1 };
    case 'status':
      return readStatus(reader);
    case 'campaign':
      return { type, ballot: reader.f64() };
    case 'request-vote':
      return { type, ballot: reader.f64(), last: readPosition(reader) };
    case 'vote':
      return { type, ballot: reader.f64(), isGranted: reader.u8() === 1 };
    default:
      return undefined;
  }
}
