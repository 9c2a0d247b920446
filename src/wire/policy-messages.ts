/**
 * Messages about run-time policies (`src/node/cluster/policies/policy-handler.ts`). Nodes store rules in the same
 * encoding.
 *
 * A change is sent to all members (CHANGE). Members periodically compare digests of their rules (DIGEST), and
 * exchange the rules if they differ (RULES).
 *
 *   CHANGE    rules; answered by STORED once durable, or by REFUSED
 *   STORED    no body
 *   REFUSED   text error code
 *   DIGEST    u32 u32; answered by RULES with `wanted` if the receiver's differs
 *   RULES     u8 flags (1 last page, 2 wanted), u32 u32 sender's digest, rules
 *   SWITCH    u8 question, rules; answered by SWITCHED once it is true (`src/node/cluster/policies/policy-switch.ts`)
 *   SWITCHED  rules
 *   rules     u16 count, then each: text prefix, u48 time, u16 logical, text node, u8 flags,
 *             then for a policy: u8 R, u8 W, u48 TTL in milliseconds; for metadata: blob
 *   flags     1 set (else unset), 2 strict, 4 has `conflicts`, 8 siblings, 16 has `siblingsRead`,
 *             32 reads of siblings fail, 64 has a TTL, 128 cluster metadata instead of a policy
 *   R         plus 64 for EVICT or 128 for NOEVICT
 *   W         plus 64 for LEADERLESS, and 128 if the text of a HOME follows the TTL
 */

import type { ByteReader, ByteString, ByteWriter } from '../base/bytes.ts';
import { CodedError } from '../base/errors.ts';
import { FAMILY_POLICY, writeFamilyHeader } from './messages.ts';

export const POLICY_CHANGE: number = FAMILY_POLICY * 10;
export const POLICY_STORED: number = FAMILY_POLICY * 10 + 1;
export const POLICY_REFUSED: number = FAMILY_POLICY * 10 + 2;
export const POLICY_DIGEST: number = FAMILY_POLICY * 10 + 3;
export const POLICY_RULES: number = FAMILY_POLICY * 10 + 4;
export const POLICY_SWITCH: number = FAMILY_POLICY * 10 + 5;
export const POLICY_SWITCHED: number = FAMILY_POLICY * 10 + 6;

/**
 * What SWITCH asks about the receiver's earlier writes. The index is part of the protocol.
 *
 * - `answered`: those that its clients began under earlier rules have their replies.
 * - `replicated`: those that it has acknowledged or relayed wait for no replica.
 * - `repaired`: also, anti-entropy has brought its live peers the rows that they may have missed.
 */
const switchQuestions = ['answered', 'replicated', 'repaired'] as const;

export type SwitchQuestion = (typeof switchQuestions)[number];

/** The wire form of `Policy` (`src/policy/policy.ts`). */
export interface WirePolicy {
  readonly r: number;
  readonly w: number;
  readonly strict: boolean;
  readonly leaderless?: boolean;
  readonly conflicts?: 'last-write-wins' | 'siblings';
  readonly siblingsRead?: 'newest' | 'error';
  readonly ttlMs?: number;
  readonly evict?: boolean;
  readonly home?: string;
}

/** The wire form of a rule. A rule without a policy unsets its prefix. */
export interface WireRule {
  readonly prefix: ByteString;
  readonly policy: WirePolicy | undefined;
  /** The value, if the rule is a cluster metadata entry instead of a policy. */
  readonly metadata?: Uint8Array;
  /** The rule's version: a hybrid logical clock reading, and the node that made the change. */
  readonly time: number;
  readonly logical: number;
  readonly node: ByteString;
}

/** A digest of all of a node's rules. */
export interface PolicyDigest {
  readonly high: number;
  readonly low: number;
}

/** Maximum length of a rule's prefix, in bytes. */
export const POLICY_PREFIX_MAX = 256;

/** Maximum rules per RULES message. */
export const POLICY_PAGE_RULES = 64;

const flagSet = 1;
const flagStrict = 2;
const flagConflicts = 4;
const flagSiblings = 8;
const flagReads = 16;
const flagReadsFail = 32;
const flagTtl = 64;
const flagMetadata = 128;

const rEvict = 64;
const rNoEvict = 128;
const wLeaderless = 64;
const wHome = 128;

const pageLast = 1;
const pageWanted = 2;

function flagsOf(policy: WirePolicy | undefined): number {
  if (policy === undefined) return 0;
  const { strict, conflicts, siblingsRead, ttlMs } = policy;
  return (
    flagSet |
    (strict ? flagStrict : 0) |
    (conflicts === undefined ? 0 : flagConflicts) |
    (conflicts === 'siblings' ? flagSiblings : 0) |
    (siblingsRead === undefined ? 0 : flagReads) |
    (siblingsRead === 'error' ? flagReadsFail : 0) |
    (ttlMs === undefined ? 0 : flagTtl)
  );
}

/** Encodes rules, for messages and for storage. */
export function writeRules(writer: ByteWriter, rules: readonly WireRule[]): void {
  writer.u16(rules.length);
  for (const { prefix, policy, metadata, time, logical, node } of rules) {
    writer.text(prefix);
    writer.u48(time);
    writer.u16(logical);
    writer.text(node);
    writer.u8(metadata === undefined ? flagsOf(policy) : flagMetadata);
    if (metadata !== undefined) writer.blob(metadata);
    if (policy === undefined) continue;
    writer.u8(policy.r | (policy.evict === undefined ? 0 : policy.evict ? rEvict : rNoEvict));
    writer.u8(policy.w | (policy.leaderless ? wLeaderless : 0) | (policy.home === undefined ? 0 : wHome));
    writer.u48(policy.ttlMs ?? 0);
    if (policy.home !== undefined) writer.text(policy.home);
  }
}

/** @throws CodedError `protocol` */
export function readRules(reader: ByteReader): WireRule[] {
  const rules: WireRule[] = [];
  for (let left = reader.u16(); left > 0; left--) {
    const prefix = reader.text();
    if (prefix.length > POLICY_PREFIX_MAX) {
      throw new CodedError('protocol', 'none', `a policy's prefix of ${prefix.length} bytes`);
    }
    const time = reader.u48();
    const logical = reader.u16();
    const node = reader.text();
    const flags = reader.u8();
    const timestamp = { time, logical, node };
    if ((flags & flagMetadata) !== 0) {
      rules.push({ prefix, policy: undefined, metadata: reader.blob().slice(), ...timestamp });
    } else rules.push({ prefix, policy: readPolicy(flags, reader), ...timestamp });
  }
  return rules;
}

function readPolicy(flags: number, reader: ByteReader): WirePolicy | undefined {
  if ((flags & flagSet) === 0) return undefined;
  const rByte = reader.u8();
  const r = rByte % rEvict;
  const wByte = reader.u8();
  const w = wByte % wLeaderless;
  const ttlMs = reader.u48();
  if (r < 1 || w < 1) throw new CodedError('protocol', 'none', `a policy with R=${r} and W=${w}`);
  return {
    r,
    w,
    strict: (flags & flagStrict) !== 0,
    ...((wByte & wLeaderless) === 0 ? {} : { leaderless: true }),
    ...((flags & flagConflicts) === 0
      ? {}
      : { conflicts: (flags & flagSiblings) === 0 ? 'last-write-wins' : 'siblings' }),
    ...((flags & flagReads) === 0
      ? {}
      : { siblingsRead: (flags & flagReadsFail) === 0 ? 'newest' : 'error' }),
    ...((flags & flagTtl) === 0 ? {} : { ttlMs }),
    ...(rByte === r ? {} : { evict: (rByte & rNoEvict) === 0 }),
    ...((wByte & wHome) === 0 ? {} : { home: reader.text() }),
  };
}

export function writePolicyChange(writer: ByteWriter, id: number, ...rules: readonly WireRule[]): void {
  writeFamilyHeader(writer, POLICY_CHANGE, id);
  writeRules(writer, rules);
}

export function writePolicyStored(writer: ByteWriter, id: number): void {
  writeFamilyHeader(writer, POLICY_STORED, id);
}

export function writePolicyRefused(writer: ByteWriter, id: number, code: string): void {
  writeFamilyHeader(writer, POLICY_REFUSED, id);
  writer.text(code);
}

export function writePolicyDigest(writer: ByteWriter, digest: PolicyDigest): void {
  writeFamilyHeader(writer, POLICY_DIGEST, 0);
  writeDigest(writer, digest);
}

function writeDigest(writer: ByteWriter, { high, low }: PolicyDigest): void {
  writer.u32(high);
  writer.u32(low);
}

export function readPolicyDigest(reader: ByteReader): PolicyDigest {
  return { high: reader.u32(), low: reader.u32() };
}

/** One page of a node's rules. */
export interface RulesPage {
  readonly isLast: boolean;
  /** True if the sender requests the receiver's rules in return. */
  readonly wanted: boolean;
  readonly digest: PolicyDigest;
  readonly rules: readonly WireRule[];
}

export function writePolicyRules(writer: ByteWriter, { isLast, wanted, digest, rules }: RulesPage): void {
  writeFamilyHeader(writer, POLICY_RULES, 0);
  writer.u8((isLast ? pageLast : 0) | (wanted ? pageWanted : 0));
  writeDigest(writer, digest);
  writeRules(writer, rules);
}

/** @throws CodedError `protocol` */
export function readPolicyRules(reader: ByteReader): RulesPage {
  const flags = reader.u8();
  const digest = readPolicyDigest(reader);
  const rules = readRules(reader);
  return { isLast: (flags & pageLast) !== 0, wanted: (flags & pageWanted) !== 0, digest, rules };
}

export function writePolicySwitch(
  writer: ByteWriter,
  id: number,
  question: SwitchQuestion,
  rules: readonly WireRule[],
): void {
  writeFamilyHeader(writer, POLICY_SWITCH, id);
  writer.u8(switchQuestions.indexOf(question));
  writeRules(writer, rules);
}

/** @throws CodedError `protocol` */
export function readPolicySwitch(reader: ByteReader): { question: SwitchQuestion; rules: WireRule[] } {
  const question = switchQuestions[reader.u8()];
  if (question === undefined) throw new CodedError('protocol', 'none', 'a SWITCH with an unknown question');
  return { question, rules: readRules(reader) };
}

export function writePolicySwitched(writer: ByteWriter, id: number, rules: readonly WireRule[]): void {
  writeFamilyHeader(writer, POLICY_SWITCHED, id);
  writeRules(writer, rules);
}
