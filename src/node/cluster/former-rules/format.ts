/**
 * The format in which releases up to 0.5.0 stored policies, users and other metadata, and its conversion to entries of the
 * cluster state. A node uses it until its cluster has an id (`former-rules.ts`).
 *
 * Each *rule* has a timestamp, and the later rule of a name wins. A name that begins with `+` has a register instead, which keeps
 * concurrent versions, so that a grant does not undo a revocation.
 *
 *   rules      u16 count, then each: text name · timestamp · u8 0 if it is deleted, 128 if a blob follows, or else a policy's flags
 *   timestamp  u48 time · u16 logical · text node
 *   register   u16 count and the latest event of each node · u16 count and the current versions, each: event · blob
 *   event      text node · u48 time · u16 logical
 */

import { ByteReader, type ByteString, ByteWriter, compareBytes, equalBytes } from '../../../base/bytes.ts';
import type { Policy } from '../../../policy/policy.ts';
import {
  encodeRunTimeRules,
  RUN_TIME_POLICIES_ENTRY,
  type RunTimeRule,
} from '../../../policy/policy-entries.ts';
import { readPolicy, writePolicy } from '../../../wire/policy-messages.ts';

interface Timestamp {
  readonly time: number;
  readonly logical: number;
  readonly node: ByteString;
}

export interface FormerRule extends Timestamp {
  /** The prefix of a policy, or `metadataPrefix` and the name of an entry. */
  readonly name: ByteString;
  readonly policy?: Policy;
  readonly value?: Uint8Array;
}

/** Rules by name. */
export type FormerDocument = ReadonlyMap<ByteString, FormerRule>;

const metadataPrefix: ByteString = '\xff{note}';
const registerPrefix: ByteString = `${metadataPrefix}+`;
const flagValue = 128;

/** The entries of loaded scripts, which are not part of the cluster state. */
export const FORMER_SCRIPT_PREFIX: ByteString = 'script ';

export function isPolicyRule({ name }: FormerRule): boolean {
  return !name.startsWith(metadataPrefix);
}

function compareTimestamps(a: Timestamp, b: Timestamp): number {
  return a.time - b.time || a.logical - b.logical || (a.node < b.node ? -1 : Number(a.node > b.node));
}

export function writeRules(writer: ByteWriter, rules: readonly FormerRule[]): void {
  writer.u16(rules.length);
  for (const { name, time, logical, node, policy, value } of rules) {
    writer.text(name);
    writer.u48(time);
    writer.u16(logical);
    writer.text(node);
    if (policy !== undefined) writePolicy(writer, policy);
    else writer.u8(value === undefined ? 0 : flagValue);
    if (value !== undefined) writer.blob(value);
  }
}

/** @throws CodedError `protocol` */
export function readRules(reader: ByteReader): FormerRule[] {
  return Array.from({ length: reader.u16() }, () => {
    const rule = { name: reader.text(), time: reader.u48(), logical: reader.u16(), node: reader.text() };
    const flags = reader.u8();
    if (flags === flagValue) return { ...rule, value: new Uint8Array(reader.blob()) };
    return flags === 0 ? rule : { ...rule, policy: readPolicy(reader, flags) };
  });
}

/** Merges two rules of one name. Returns `known` itself if the other adds nothing. */
export function mergeRules(known: FormerRule | undefined, rule: FormerRule): FormerRule {
  if (known === undefined) return rule;
  const later = compareTimestamps(rule, known) > 0 ? rule : known;
  if (!rule.name.startsWith(registerPrefix) || known.value === undefined || rule.value === undefined)
    return later;
  const value = mergeRegisters(decodeRegister(known.value), decodeRegister(rule.value));
  return later === known && equalBytes(value, known.value) ? known : { ...later, value };
}

/** Returns the entries that a document stands for, in the order in which they were written. They include its scripts. */
export function entriesOf(document: FormerDocument): Map<ByteString, Uint8Array> {
  const entries = new Map<ByteString, Uint8Array>();
  const policies: RunTimeRule[] = [];
  const flush = document.get(`${metadataPrefix}script-flush`);
  for (const rule of [...document.values()].sort(compareTimestamps)) {
    const { policy, value, time } = rule;
    if (policy !== undefined) policies.push({ prefix: rule.name, policy, time });
    if (value === undefined) continue;
    const name = rule.name.slice(metadataPrefix.length);
    if (name.startsWith(FORMER_SCRIPT_PREFIX) && flush !== undefined && compareTimestamps(rule, flush) < 0)
      continue;
    const converted = name.startsWith('+') ? valueOfRegister(name, value) : value;
    if (converted !== undefined) entries.set(name.replace(/^\+/, ''), converted);
  }
  if (policies.length > 0) entries.set(RUN_TIME_POLICIES_ENTRY, encodeRunTimeRules(policies));
  return entries;
}

/** Returns the one value that replaces the versions of a user or of the backup record, or undefined if it is deleted. */
function valueOfRegister(name: ByteString, register: Uint8Array): Uint8Array | undefined {
  const contents = decodeRegister(register).versions.map(({ content }) => content);
  if (contents.length === 0 || contents.some(({ length }) => length === 0)) return undefined;
  // A backup record begins with its time.
  if (name === '+backup') return contents.sort(compareBytes).at(-1);
  // A user's entry is a sequence of rule sets, and allows only what all of them allow.
  const writer = new ByteWriter(64);
  for (const content of contents) writer.raw(content);
  return writer.take();
}

interface Version extends Timestamp {
  readonly content: Uint8Array;
}

interface Register {
  /** The latest event that the register has ever held of each node. */
  readonly latest: readonly Timestamp[];
  readonly versions: readonly Version[];
}

function decodeRegister(encoded: Uint8Array): Register {
  const reader = new ByteReader(encoded);
  const readEvent = (): Timestamp => ({ node: reader.text(), time: reader.u48(), logical: reader.u16() });
  return {
    latest: Array.from({ length: reader.u16() }, readEvent),
    versions: Array.from({ length: reader.u16() }, () => ({ ...readEvent(), content: reader.blob() })),
  };
}

/** Keeps the versions that both registers hold, and those that one of them has never seen. */
function mergeRegisters(a: Register, b: Register): Uint8Array {
  const hasSeen = ({ latest }: Register, event: Timestamp): boolean =>
    latest.some((known) => known.node === event.node && compareTimestamps(known, event) >= 0);
  const isShared = (version: Version): boolean =>
    b.versions.some((other) => compareTimestamps(other, version) === 0);
  const versions = [
    ...a.versions.filter((version) => isShared(version) || !hasSeen(b, version)),
    ...b.versions.filter((version) => !hasSeen(a, version)),
  ].sort(compareTimestamps);
  const latest = new Map(
    [...a.latest, ...b.latest].sort(compareTimestamps).map((event) => [event.node, event]),
  );
  const writer = new ByteWriter(64);
  const writeEvent = ({ node, time, logical }: Timestamp): void => {
    writer.text(node);
    writer.u48(time);
    writer.u16(logical);
  };
  writer.u16(latest.size);
  for (const event of [...latest.values()].sort((one, other) => (one.node < other.node ? -1 : 1)))
    writeEvent(event);
  writer.u16(versions.length);
  for (const version of versions) {
    writeEvent(version);
    writer.blob(version.content);
  }
  return writer.take();
}
