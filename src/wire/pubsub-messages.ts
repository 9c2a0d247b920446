/**
 * Publish/subscribe messages (`src/node/services/pubsub/pubsub-handler.ts`).
 *
 * Each node announces the names that its clients subscribe to, so that messages are sent only to nodes with
 * receivers. Peers acknowledge each change by its number.
 *
 *   INTEREST   id: the change's number, from 1. u8 flags (1: a full set that replaces the previous one; 2: with counts),
 *              then each change: u8 kind (+128 if removed), text name, and with counts, unless removed, u32 number
 *              of subscribers. Answered by KNOWN or RESEND
 *   KNOWN      the same id
 *   RESEND     the same id. Earlier changes may have been lost, so the full set is needed
 *   PUBLISH    u8 kind, text channel, blob payload. Answered by RECEIVED, except for node topics
 *   COUNT      u8 kind, text name. Answered by RECEIVED
 *   RECEIVED   u32 number of subscribers
 */

import type { ByteReader, ByteString, ByteWriter } from '../base/bytes.ts';
import { CodedError } from '../base/errors.ts';
import { FAMILY_PUBSUB, writeFamilyHeader } from './messages.ts';

export const PUBSUB_INTEREST: number = FAMILY_PUBSUB * 10;
export const PUBSUB_KNOWN: number = FAMILY_PUBSUB * 10 + 1;
export const PUBSUB_PUBLISH: number = FAMILY_PUBSUB * 10 + 2;
export const PUBSUB_COUNT: number = FAMILY_PUBSUB * 10 + 3;
export const PUBSUB_RECEIVED: number = FAMILY_PUBSUB * 10 + 4;
export const PUBSUB_RESEND: number = FAMILY_PUBSUB * 10 + 5;

/** The first protocol version with counts in INTEREST, and with RESEND. */
export const PROTOCOL_VERSION_SUBSCRIBER_COUNTS = 11;

/** The kind of a name: a channel, a pattern, or a shard channel, which patterns do not match. */
export type TopicKind = 0 | 1 | 2;
export const TOPIC_CHANNEL = 0;
export const TOPIC_PATTERN = 1;
export const TOPIC_SHARD = 2;

/** A `TopicKind`, or a node topic: an internal notification between nodes (`src/node/services/tracking/`). */
export type InterestKind = TopicKind | 3;
export const TOPIC_NODES = 3;

const flagSnapshot = 1;
const flagCounts = 2;
const flagRemoved = 128;

/** A name, and the sender's subscriptions to it. */
export interface TopicChange {
  readonly kind: InterestKind;
  readonly name: ByteString;
  /** Undefined if the sender no longer wants the name's messages. It wants them without a subscriber while one begins or ends. */
  readonly subscribers: number | undefined;
}

export function writeInterest(
  writer: ByteWriter,
  version: number,
  id: number,
  isSnapshot: boolean,
  changes: Iterable<TopicChange>,
): void {
  const hasCounts = version >= PROTOCOL_VERSION_SUBSCRIBER_COUNTS;
  writeFamilyHeader(writer, PUBSUB_INTEREST, id);
  writer.u8((isSnapshot ? flagSnapshot : 0) | (hasCounts ? flagCounts : 0));
  const at = writer.blobBegin();
  for (const { kind, name, subscribers } of changes) {
    writer.u8(subscribers === undefined ? kind | flagRemoved : kind);
    writer.text(name);
    if (hasCounts && subscribers !== undefined) writer.u32(subscribers);
  }
  writer.blobEnd(at);
}

/** Reads an INTEREST body, and passes each change to `onChange`. Without counts, a wanted name has one subscriber. */
export function readInterest(
  reader: ByteReader,
  begin: (isSnapshot: boolean) => void,
  onChange: (kind: InterestKind, name: ByteString, subscribers: number | undefined) => void,
): void {
  const flags = reader.u8();
  begin((flags & flagSnapshot) !== 0);
  const changes = reader.blobReader();
  while (changes.remaining > 0) {
    const byte = changes.u8();
    const kind = interestOf(byte & ~flagRemoved);
    const name = changes.text();
    if ((byte & flagRemoved) !== 0) onChange(kind, name, undefined);
    else onChange(kind, name, (flags & flagCounts) === 0 ? 1 : changes.u32());
  }
}

export function writeResend(writer: ByteWriter, id: number): void {
  writeFamilyHeader(writer, PUBSUB_RESEND, id);
}

export function writeKnown(writer: ByteWriter, id: number): void {
  writeFamilyHeader(writer, PUBSUB_KNOWN, id);
}

export function writePublish(
  writer: ByteWriter,
  id: number,
  kind: InterestKind,
  channel: ByteString,
  payload: Uint8Array,
): void {
  writeFamilyHeader(writer, PUBSUB_PUBLISH, id);
  writer.u8(kind);
  writer.text(channel);
  writer.blob(payload);
}

export function writeCountSubscribers(
  writer: ByteWriter,
  id: number,
  kind: TopicKind,
  name: ByteString,
): void {
  writeFamilyHeader(writer, PUBSUB_COUNT, id);
  writer.u8(kind);
  writer.text(name);
}

/** Reads the kind at the start of a COUNT. @throws CodedError `protocol` */
export function readTopicKind(reader: ByteReader): TopicKind {
  return kindOf(reader.u8());
}

/** Reads the kind at the start of a PUBLISH. @throws CodedError `protocol` */
export function readInterestKind(reader: ByteReader): InterestKind {
  return interestOf(reader.u8());
}

export function writeReceived(writer: ByteWriter, id: number, count: number): void {
  writeFamilyHeader(writer, PUBSUB_RECEIVED, id);
  writer.u32(count);
}

function interestOf(byte: number): InterestKind {
  return byte === TOPIC_NODES ? byte : kindOf(byte);
}

function kindOf(byte: number): TopicKind {
  if (byte === TOPIC_CHANNEL || byte === TOPIC_PATTERN || byte === TOPIC_SHARD) return byte;
  throw new CodedError('protocol', 'none', `a subscription of unknown kind ${byte}`);
}
