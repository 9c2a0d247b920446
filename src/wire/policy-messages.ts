/**
 * The encoding of a policy, and the messages of a policy switch (`src/node/cluster/policies/policy-switch.ts`). The other types of
 * this family carry the rules of release 0.5.0 (`src/node/cluster/former-rules/`).
 *
 *   SWITCH    u8 question, former rules; answered by SWITCHED once it is true
 *   SWITCHED  former rules
 *   policy    u8 flags, u8 R, u8 W, u48 TTL in milliseconds
 *   flags     1 always, 2 strict, 4 has `conflicts`, 8 siblings, 16 has `siblingsRead`, 32 reads of siblings fail, 64 has a TTL
 *   R         plus 64 for EVICT or 128 for NOEVICT
 *   W         plus 64 for LEADERLESS, and 128 if the text of a HOME follows the TTL
 */

import type { ByteReader, ByteWriter } from '../base/bytes.ts';
import { CodedError } from '../base/errors.ts';
import { FAMILY_POLICY, writeFamilyHeader } from './messages.ts';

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

const flagPolicy = 1;
const flagStrict = 2;
const flagConflicts = 4;
const flagSiblings = 8;
const flagReads = 16;
const flagReadsFail = 32;
const flagTtl = 64;

const rEvict = 64;
const rNoEvict = 128;
const wLeaderless = 64;
const wHome = 128;

function flagsOf({ strict, conflicts, siblingsRead, ttlMs }: WirePolicy): number {
  return (
    flagPolicy |
    (strict ? flagStrict : 0) |
    (conflicts === undefined ? 0 : flagConflicts) |
    (conflicts === 'siblings' ? flagSiblings : 0) |
    (siblingsRead === undefined ? 0 : flagReads) |
    (siblingsRead === 'error' ? flagReadsFail : 0) |
    (ttlMs === undefined ? 0 : flagTtl)
  );
}

export function writePolicy(writer: ByteWriter, policy: WirePolicy): void {
  writer.u8(flagsOf(policy));
  writer.u8(policy.r | (policy.evict === undefined ? 0 : policy.evict ? rEvict : rNoEvict));
  writer.u8(policy.w | (policy.leaderless ? wLeaderless : 0) | (policy.home === undefined ? 0 : wHome));
  writer.u48(policy.ttlMs ?? 0);
  if (policy.home !== undefined) writer.text(policy.home);
}

/**
 * @param flags the first byte, if the caller has read it
 * @throws CodedError `protocol`
 */
export function readPolicy(reader: ByteReader, flags: number = reader.u8()): WirePolicy {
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

/** The caller appends the former rules. */
export function writePolicySwitch(writer: ByteWriter, id: number, question: SwitchQuestion): void {
  writeFamilyHeader(writer, POLICY_SWITCH, id);
  writer.u8(switchQuestions.indexOf(question));
}

/** @throws CodedError `protocol` */
export function readSwitchQuestion(reader: ByteReader): SwitchQuestion {
  const question = switchQuestions[reader.u8()];
  if (question === undefined) throw new CodedError('protocol', 'none', 'a SWITCH with an unknown question');
  return question;
}

/** The caller appends the former rules. */
export function writePolicySwitched(writer: ByteWriter, id: number): void {
  writeFamilyHeader(writer, POLICY_SWITCHED, id);
}
