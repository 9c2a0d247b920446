/**
 * A digest of a key that does not depend on its encoding or on the order in which its elements are read: the sum of
 * the hashes of its elements. This file computes it from RDB pieces, and `digest-reader.ts` from a server's replies.
 */

import { hash } from 'node:crypto';
import { type ByteString, byteString, isTextAt } from '../../base/bytes.ts';
import { kindName } from '../../commands/keys/type-names.ts';
import type { KeyPiece } from '../../rdb/items.ts';
import { RdbReader } from '../../rdb/rdb.ts';
import type { StreamItem } from '../../rdb/streams.ts';
import type { ValueDecoder } from '../../rdb/values.ts';
import { scoreOfValue } from '../../rows/entry-index.ts';
import { KIND_HASH, KIND_JSON, KIND_LIST, KIND_SET } from '../../rows/names.ts';
import { EXPIRE_AT_MAX, KIND_STRING } from '../../rows/row.ts';
import { idText } from '../../rows/stream.ts';

export const TYPE_DOCUMENT: string = kindName(KIND_JSON);
/** Stands for the type of a value that cannot be decoded. */
export const TYPE_UNREADABLE = 'an unreadable value';

const sumModulus = 2 ** 52;
const decompressedBytesMax = 512 * 1024 * 1024;

export class KeyDigest {
  /** As TYPE replies; `none` for a missing key. */
  type: string;
  /** Unix milliseconds; 0 for never. */
  readonly expireAt: number;
  /** Bytes of a string or a document, or elements of a collection. */
  length = 0;
  /** Undefined if the elements were not read. */
  sum: number | undefined = 0;
  /** The earliest expiry of the key or of one of its fields. */
  changesAt: number;
  #listIndex = 0;

  constructor(type: string, expireAt: number) {
    this.type = type;
    this.expireAt = expireAt;
    this.changesAt = expireAt || Infinity;
  }

  addString(value: Uint8Array): void {
    this.length = value.length;
    // Bytes 8 to 15 of a HyperLogLog cache its cardinality, and PFCOUNT rewrites them.
    const isHyperLogLog = value.length > 16 && isTextAt(value, 0, 'HYLL');
    this.#addHashOf(isHyperLogLog ? value.subarray(16) : value);
  }

  /** @param text canonical, because servers differ in how they print a value */
  addDocument(text: Uint8Array): void {
    this.length = text.length;
    this.#addHashOf(text);
  }

  addListElement(value: ByteString): void {
    this.#add([String(this.#listIndex++), value]);
  }

  /** @param score of a sorted set's member */
  addMember(member: ByteString, score = 0): void {
    this.#add([member, String(score)]);
  }

  addField(field: ByteString, value: ByteString, expireAt: number): void {
    this.changesAt = Math.min(this.changesAt, expireAt || Infinity);
    this.#add([field, value, String(expireAt)]);
  }

  addStreamEntry(id: string, fields: readonly ByteString[]): void {
    this.#add(['entry', id, ...fields]);
  }

  addLastId(id: string): void {
    this.#add(['last', id]);
  }

  addConsumerGroup(group: ByteString, lastId: string): void {
    this.#add(['group', group, lastId]);
  }

  addPending(group: ByteString, id: string, consumer: ByteString, deliveries: number): void {
    this.#add(['pending', group, id, consumer, String(deliveries)]);
  }

  #add(parts: readonly ByteString[]): void {
    this.#addHashOf(parts.map((part) => `${part.length} ${part}`).join(''));
  }

  #addHashOf(data: string | Uint8Array): void {
    this.sum = ((this.sum ?? 0) + Number.parseInt(hash('sha256', data).slice(0, 13), 16)) % sumModulus;
  }
}

/**
 * Adds a piece to the digest of its key. Hash fields that have expired are omitted.
 * @param decoder the same for all pieces of the key
 * @throws RdbError
 */
export function addPiece(
  digest: KeyDigest,
  decoder: ValueDecoder,
  { version, payload, isLast }: KeyPiece,
): void {
  const reader = new RdbReader(payload, decompressedBytesMax);
  const { kind, elements, streamItems } = decoder.decode(version, reader, isLast);
  digest.type = kindName(kind);
  if (streamItems !== undefined) {
    for (const item of streamItems) addStreamItem(digest, item);
    return;
  }
  const now = Date.now();
  for (const { name, value, expireAt = 0 } of elements) {
    if (expireAt !== 0 && expireAt <= now) continue;
    digest.length++;
    if (kind === KIND_STRING) digest.addString(value);
    else if (kind === KIND_JSON) digest.addDocument(value);
    else if (kind === KIND_LIST) digest.addListElement(byteString(value));
    else if (kind === KIND_HASH) digest.addField(name, byteString(value), expireAt);
    else digest.addMember(name, kind === KIND_SET ? 0 : scoreOfValue({ value, expireAt }));
  }
  if (isLast && digest.length === 0 && kind !== KIND_STRING) digest.type = 'none';
}

function addStreamItem(digest: KeyDigest, item: StreamItem): void {
  if (item.type === 'entry') {
    digest.length++;
    digest.addStreamEntry(
      idText(item.id),
      item.pairs.map((field) => byteString(field)),
    );
  } else if (item.type === 'metadata') digest.addLastId(idText(item.metadata.lastId));
  else if (item.type === 'group') digest.addConsumerGroup(item.name, idText(item.group.lastId));
  else if (item.type === 'pending') {
    const { id, consumer, deliveries } = item.entry;
    digest.addPending(item.group, idText(id), consumer, deliveries);
  }
}

/** Describes how a key in Dure differs from the source's, or returns undefined. */
export function differenceOf(
  source: KeyDigest,
  dure: KeyDigest,
  expiryToleranceMs: number,
): string | undefined {
  if (source.type !== dure.type) {
    if (dure.type === 'none') return 'missing in Dure';
    return source.type === 'none' ? 'only in Dure' : `${source.type} in the source, ${dure.type} in Dure`;
  }
  if (source.type === 'none') return undefined;
  const unit = source.type === 'string' || source.type === TYPE_DOCUMENT ? 'bytes' : 'elements';
  if (source.length !== dure.length) return `${source.length} ${unit} in the source, ${dure.length} in Dure`;
  if (source.sum !== undefined && dure.sum !== undefined && source.sum !== dure.sum)
    return 'the values differ';
  const [sourceExpiry, dureExpiry] = [source, dure].map(({ expireAt }) =>
    Math.min(expireAt, EXPIRE_AT_MAX),
  ) as [number, number];
  if (Math.abs(sourceExpiry - dureExpiry) <= expiryToleranceMs) return undefined;
  const timeOf = (time: number): string => (time === 0 ? 'never' : new Date(time).toISOString());
  return `expires ${timeOf(sourceExpiry)} in the source, ${timeOf(dureExpiry)} in Dure`;
}
