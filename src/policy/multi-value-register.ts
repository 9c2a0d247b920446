/**
 * A multi-value register (a CRDT) for cluster metadata in the policy document that must not lose concurrent
 * changes.
 *
 * Policies are last-write-wins. That is wrong for a user's permissions: a slightly later grant on the other
 * side of a network partition would undo a revocation. So a register keeps all concurrent versions, and the
 * reader combines them. A write replaces the versions that it has observed.
 *
 * A version is identified by its HLC time and node. The register also keeps a version vector: the latest
 * version it has ever held from each node. That shows whether a version missing from another copy is new to
 * that copy or was replaced there.
 *
 * ```
 * u16 count, then per writing node:    text node, u48 time, u16 logical of its latest version
 * u16 count, then per current version: text node, u48 time, u16 logical, blob
 * ```
 */

import { ByteReader, type ByteString, ByteWriter } from '../base/bytes.ts';

/** When and on which node a version was written. */
export interface VersionId {
  readonly time: number;
  readonly logical: number;
  readonly node: ByteString;
}

interface Version extends VersionId {
  readonly content: Uint8Array;
}

interface Register {
  readonly last: ReadonlyMap<ByteString, VersionId>;
  /** Oldest first. */
  readonly versions: readonly Version[];
}

const EMPTY: Register = { last: new Map(), versions: [] };

function compareTimestamps(a: VersionId, b: VersionId): number {
  return a.time - b.time || a.logical - b.logical || (a.node < b.node ? -1 : a.node > b.node ? 1 : 0);
}

function readTimestamp(reader: ByteReader): VersionId {
  return { node: reader.text(), time: reader.u48(), logical: reader.u16() };
}

function writeTimestamp(writer: ByteWriter, { node, time, logical }: VersionId): void {
  writer.text(node);
  writer.u48(time);
  writer.u16(logical);
}

/** @throws CodedError `protocol` */
function decode(encoded: Uint8Array | undefined): Register {
  if (encoded === undefined) return EMPTY;
  const reader = new ByteReader(encoded);
  const last = new Map<ByteString, VersionId>();
  for (let left = reader.u16(); left > 0; left--) {
    const timestamp = readTimestamp(reader);
    last.set(timestamp.node, timestamp);
  }
  const versions: Version[] = [];
  for (let left = reader.u16(); left > 0; left--) {
    versions.push({ ...readTimestamp(reader), content: reader.blob().slice() });
  }
  return { last, versions };
}

/** The encoding is canonical: equal registers yield equal bytes. */
function encode({ last, versions }: Register): Uint8Array {
  const writer = new ByteWriter(64);
  writer.u16(last.size);
  for (const timestamp of [...last.values()].sort((a, b) => (a.node < b.node ? -1 : 1)))
    writeTimestamp(writer, timestamp);
  writer.u16(versions.length);
  for (const version of [...versions].sort(compareTimestamps)) {
    writeTimestamp(writer, version);
    writer.blob(version.content);
  }
  return writer.take();
}

/**
 * Returns the current versions, oldest first.
 * @throws CodedError `protocol`
 */
export function versionsOf(encoded: Uint8Array | undefined): readonly Uint8Array[] {
  return decode(encoded).versions.map(({ content }) => content);
}

/**
 * Returns the register with all current versions replaced by `content`. The timestamp must exceed all earlier
 * ones of its node.
 */
export function writeRegister(
  encoded: Uint8Array | undefined,
  content: Uint8Array,
  { time, logical, node }: VersionId,
): Uint8Array {
  const timestamp = { time, logical, node };
  const last = new Map(decode(encoded).last);
  last.set(node, timestamp);
  return encode({ last, versions: [{ ...timestamp, content }] });
}

/** Merges two copies into their least upper bound. Commutative, associative and idempotent. */
export function mergeRegisters(a: Uint8Array, b: Uint8Array): Uint8Array {
  const one = decode(a);
  const two = decode(b);
  const last = new Map(one.last);
  for (const [node, timestamp] of two.last) {
    const known = last.get(node);
    if (known === undefined || compareTimestamps(timestamp, known) > 0) last.set(node, timestamp);
  }
  return encode({ last, versions: [...surviving(one, two), ...surviving(two, one, true)] });
}

/**
 * Returns the versions of `one` that `two` also holds or has never seen.
 * @param excludeShared omit the versions that both hold
 */
function surviving(one: Register, two: Register, excludeShared = false): readonly Version[] {
  return one.versions.filter((version) => {
    const known = two.last.get(version.node);
    if (known === undefined || compareTimestamps(version, known) > 0) return true;
    return !excludeShared && two.versions.some((other) => compareTimestamps(other, version) === 0);
  });
}
