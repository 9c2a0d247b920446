/**
 * Parses and formats policies. The configuration, `dure policy`, HTTP and Redis commands share one grammar.
 *
 * A policy names a preset (`PA/EC`), gives the numbers (`R=2 W=2 STRICT`), or modifies a preset
 * (`PA/EC SIBLINGS TTL=30s`). Parsing yields a `PolicySpec`, which is then resolved against the cluster's
 * replication factor N.
 *
 * ```
 * policy := [PA/EL | PA/EC | PC/EL | PC/EC] option…        needs a preset, or both R and W
 * option := R=n | W=n | STRICT | SLOPPY | LEADERLESS | SIBLINGS | LWW | SIBLINGS-READ=NEWEST|ERROR
 *         | TTL=30s | EVICT | NOEVICT | HOME=site
 * ```
 *
 * YAML and JSON also accept an object: `{policy: PA/EC, r: 2, w: 2, quorum: strict, leaderless: true, conflicts: siblings,
 * siblingsRead: newest, ttl: 30s, evict: false}`. Options are case-insensitive, and none may be repeated.
 */

import { CodedError } from '../base/errors.ts';
import { SITE_NAME_PATTERN, SITE_NAME_SYNTAX } from '../ring/sites.ts';
import type { ConflictRule, Policy, PolicyPreset, SiblingsRead } from './policy.ts';
import { checkPolicy, POLICY_PRESETS, policyFor } from './policy.ts';

/** A policy as written, before N is known. */
export interface PolicySpec {
  readonly preset?: PolicyPreset;
  readonly r?: number;
  readonly w?: number;
  readonly strict?: boolean;
  readonly leaderless?: true;
  readonly conflicts?: ConflictRule;
  readonly siblingsRead?: SiblingsRead;
  readonly ttlMs?: number;
  readonly evict?: boolean;
  readonly home?: string;
}

/** The JSON form of a policy, which `policyFromValue` accepts. */
export interface PolicyView {
  readonly r: number;
  readonly w: number;
  readonly quorum: 'strict' | 'sloppy';
  /** Absent unless the policy says `LEADERLESS`. */
  readonly leaderless?: true;
  readonly conflicts: ConflictRule;
  readonly siblingsRead: SiblingsRead;
  /** For example `30s`; `0` means no default expiry. */
  readonly ttl: string;
  /** Absent if the policy inherits it. */
  readonly evict?: boolean;
  readonly home?: string;
}

type Mutable<T> = { -readonly [K in keyof T]: T[K] };

/** The longest default TTL, in milliseconds: a hundred years. */
export const POLICY_TTL_MS_MAX: number = 36_500 * 86_400_000;

/** The longest policy text, in characters. */
export const POLICY_TEXT_MAX = 512;

const presets = Object.keys(POLICY_PRESETS) as PolicyPreset[];
const replicasMax = 15;

const modifiers =
  'R=, W=, STRICT or SLOPPY, LEADERLESS, SIBLINGS or LWW, SIBLINGS-READ=NEWEST or SIBLINGS-READ=ERROR, TTL=30s, EVICT or NOEVICT, HOME=site';

/** The text syntax, for error messages. */
const POLICY_SYNTAX: string = `${presets.join(', ')}, or R=1 W=3 STRICT, followed by modifiers: ${modifiers}`;

/** The text and object syntax, for error messages. */
export const POLICY_FIELDS: string = `${presets.join(', ')}, with modifiers as in PA/EC SIBLINGS TTL=30s, or {r: 1, w: 3, quorum: strict | sloppy, leaderless: true | false, conflicts: siblings | last-write-wins, siblingsRead: newest | error, ttl: 30s, evict: true | false, home: site}`;

function invalid(message: string): CodedError {
  return new CodedError('invalid', 'none', message);
}

/**
 * Reads a policy from text.
 * @throws CodedError `invalid`
 */
export function policyFromText(text: string, n: number): Policy {
  return resolvePolicy(policySpecFromText(text), n);
}

/**
 * Reads the policy of a request or connection from text. It inherits `LEADERLESS` from the key's prefix, unless it is
 * strict and says `LWW`: locks and imports ask for linearizability that way, whatever the prefix's policy is.
 * @throws CodedError `invalid`
 */
export function requestPolicyFromText(text: string, n: number): Policy {
  const policy = policyFromText(text, n);
  if (policy.evict !== undefined || policy.home !== undefined)
    throw invalid(
      'EVICT, NOEVICT and HOME apply to a prefix, not to a request: set them with DURE.POLICY SET',
    );
  return policy.strict && policy.conflicts === 'last-write-wins' ? { leaderless: false, ...policy } : policy;
}

/**
 * Reads a policy from a JSON or YAML value: text, or an object.
 * @throws CodedError `invalid`
 */
export function policyFromValue(value: unknown, n: number): Policy {
  return resolvePolicy(policySpecFromValue(value), n);
}

/**
 * Resolves a specification for N replicas.
 * @throws CodedError `invalid` if R or W exceeds N
 */
export function resolvePolicy(spec: PolicySpec, n: number): Policy {
  const { preset, ...numbers } = spec;
  const base: Partial<Policy> = preset === undefined ? { strict: false } : policyFor(preset, n);
  const policy = { ...base, ...numbers } as Policy;
  checkPolicy(policy, n);
  return policy;
}

/** @throws CodedError `invalid` */
function policySpecFromText(text: string): PolicySpec {
  if (text.length > POLICY_TEXT_MAX) {
    throw invalid(`a policy has at most ${POLICY_TEXT_MAX} characters; found ${text.length}`);
  }
  const spec: Mutable<PolicySpec> = {};
  for (const token of text.split(/[\s,]+/)) {
    if (token === '') continue;
    parseToken(spec, token, token.toUpperCase());
  }
  return requireQuorums(spec, text);
}

function parseToken(spec: Mutable<PolicySpec>, token: string, upperCase: string): void {
  const preset = presets.find((each) => each === upperCase);
  const equals = upperCase.indexOf('=');
  const name = equals < 0 ? upperCase : upperCase.slice(0, equals);
  const given = equals < 0 ? undefined : upperCase.slice(equals + 1);
  if (preset !== undefined) {
    if (Object.keys(spec).length > 0) {
      throw invalid(`expected ${preset} before the modifiers, and only one preset`);
    }
    spec.preset = preset;
  } else if (given === undefined && (name === 'STRICT' || name === 'SLOPPY')) {
    rejectRepeat(spec, 'strict', token);
    spec.strict = name === 'STRICT';
  } else if (upperCase === 'LEADERLESS') {
    rejectRepeat(spec, 'leaderless', token);
    spec.leaderless = true;
  } else if (given === undefined && (name === 'SIBLINGS' || name === 'LWW')) {
    rejectRepeat(spec, 'conflicts', token);
    spec.conflicts = name === 'LWW' ? 'last-write-wins' : 'siblings';
  } else if (given === undefined && (name === 'EVICT' || name === 'NOEVICT')) {
    rejectRepeat(spec, 'evict', token);
    spec.evict = name === 'EVICT';
  } else if (given !== undefined && (name === 'R' || name === 'W')) {
    const key = name === 'R' ? 'r' : 'w';
    rejectRepeat(spec, key, token);
    spec[key] = replicasOf(name, /^\d{1,9}$/.test(given) ? Number(given) : undefined, token);
  } else if (name === 'SIBLINGS-READ') {
    rejectRepeat(spec, 'siblingsRead', token);
    if (given !== 'NEWEST' && given !== 'ERROR') {
      throw invalid(`expected SIBLINGS-READ=NEWEST or SIBLINGS-READ=ERROR; found ${quoted(token)}`);
    }
    spec.siblingsRead = given === 'NEWEST' ? 'newest' : 'error';
  } else if (name === 'HOME') {
    rejectRepeat(spec, 'home', token);
    spec.home = homeOf(given);
  } else if (name === 'TTL') {
    rejectRepeat(spec, 'ttlMs', token);
    spec.ttlMs = ttlOf(given, token);
  } else {
    throw invalid(`expected ${POLICY_SYNTAX}; found ${quoted(token)}`);
  }
}

function homeOf(value: unknown): string {
  const name = typeof value === 'string' ? value.toLowerCase() : '';
  if (SITE_NAME_PATTERN.test(name)) return name;
  throw invalid(
    `expected the name of a site as the home (${SITE_NAME_SYNTAX}); found ${describeValue(value ?? '')}`,
  );
}

function rejectRepeat(spec: PolicySpec, key: keyof PolicySpec, token: string): void {
  if (spec[key] !== undefined) throw invalid(`${quoted(token)} repeats an earlier option`);
}

const fieldNames = [
  'policy',
  'r',
  'w',
  'quorum',
  'leaderless',
  'conflicts',
  'siblingsRead',
  'ttl',
  'evict',
  'home',
] as const;

/** @throws CodedError `invalid` */
export function policySpecFromValue(value: unknown): PolicySpec {
  if (typeof value === 'string') return policySpecFromText(value);
  if (typeof value !== 'object' || value === null || Array.isArray(value)) {
    throw invalid(`expected ${POLICY_FIELDS}; found ${describeValue(value)}`);
  }
  const fields = value as Readonly<Record<string, unknown>>;
  const unknown = Object.keys(fields).find((name) => !fieldNames.some((known) => known === name));
  if (unknown !== undefined) throw invalid(`unknown key ${quoted(unknown)}; expected ${POLICY_FIELDS}`);
  const { policy, r, w, quorum, leaderless, conflicts, siblingsRead, ttl, evict, home } = fields;
  const spec: Mutable<PolicySpec> = policy === undefined ? {} : { ...policySpecFromValue(policy) };
  if (r !== undefined) spec.r = replicasOf('r', r, describeValue(value));
  if (w !== undefined) spec.w = replicasOf('w', w, describeValue(value));
  if (quorum !== undefined) spec.strict = choice('quorum', quorum, ['strict', 'sloppy']) === 'strict';
  if (leaderless !== undefined) {
    if (booleanOf('leaderless', leaderless)) spec.leaderless = true;
    else delete spec.leaderless;
  }
  if (conflicts !== undefined) {
    spec.conflicts = choice('conflicts', conflicts, ['siblings', 'last-write-wins']);
  }
  if (siblingsRead !== undefined)
    spec.siblingsRead = choice('siblingsRead', siblingsRead, ['newest', 'error']);
  if (ttl !== undefined) spec.ttlMs = typeof ttl === 'number' ? ttlInRange(ttl, ttl) : ttlOf(ttl, ttl);
  if (evict !== undefined) spec.evict = booleanOf('evict', evict);
  if (home !== undefined) spec.home = homeOf(home);
  return requireQuorums(spec, value);
}

function booleanOf(name: string, value: unknown): boolean {
  return typeof value === 'boolean' ? value : choice(name, value, ['true', 'false']) === 'true';
}

function choice<T extends string>(name: string, value: unknown, tokens: readonly T[]): T {
  const found = tokens.find((token) => typeof value === 'string' && token === value.toLowerCase());
  if (found === undefined)
    throw invalid(`expected ${tokens.join(' or ')} for ${name}; found ${describeValue(value)}`);
  return found;
}

/** Requires a preset, or both R and W: quorum sizes must never be defaulted silently. */
function requireQuorums(spec: PolicySpec, from: unknown): PolicySpec {
  if (spec.preset !== undefined || (spec.r !== undefined && spec.w !== undefined)) return spec;
  if (Object.keys(spec).length === 0)
    throw invalid(`expected ${POLICY_SYNTAX}; found ${describeValue(from)}`);
  const isText = typeof from === 'string';
  throw invalid(
    isText
      ? `expected a preset (${presets.join(', ')}), or both R= and W=, which ${quoted(from)} does not specify`
      : `expected whole numbers from 1 for r and w, or a preset as policy; found ${describeValue(from)}`,
  );
}

function replicasOf(name: string, value: unknown, found: string): number {
  const isValid = typeof value === 'number' && Number.isInteger(value) && value >= 1 && value <= replicasMax;
  if (isValid) return value;
  if (name === name.toUpperCase()) {
    throw invalid(`expected a whole number from 1 to N for ${name}; found ${quoted(found)}`);
  }
  throw invalid(`expected whole numbers from 1 for r and w; found ${found}`);
}

const ttlUnits: readonly (readonly [name: string, ms: number])[] = [
  ['d', 86_400_000],
  ['h', 3_600_000],
  ['m', 60_000],
  ['s', 1000],
  ['ms', 1],
];

/** Parses an integer with a unit, such as `30s`, into milliseconds. Returns undefined for any other text. */
export function timeMs(text: string): number | undefined {
  const match = /^(\d{1,15})(ms|[smhd])$/.exec(text);
  return match === null ? undefined : Number(match[1]) * ttlUnits.find(([name]) => name === match[2])![1];
}

/** Parses a duration with its unit, or 0. */
function ttlOf(value: unknown, found: unknown): number {
  const text = typeof value === 'string' ? value.toLowerCase() : '';
  const ttlMs = /^0{1,15}$/.test(text) ? 0 : timeMs(text);
  if (ttlMs === undefined) {
    throw invalid(
      `expected a time with its unit, such as 500ms, 30s, 15m, 12h or 7d, or 0; found ${describeValue(found)}`,
    );
  }
  return ttlInRange(ttlMs, found);
}

function ttlInRange(ttlMs: number, found: unknown): number {
  if (Number.isInteger(ttlMs) && ttlMs >= 0 && ttlMs <= POLICY_TTL_MS_MAX) return ttlMs;
  throw invalid(`expected a time of at most 36500d, in whole milliseconds; found ${describeValue(found)}`);
}

function formatTtl(ttlMs: number): string {
  if (ttlMs === 0) return '0';
  const [name, ms] = ttlUnits.find(([, each]) => ttlMs % each === 0)!;
  return `${ttlMs / ms}${name}`;
}

const quotedLengthMax = 60;

function quoted(text: string): string {
  return `"${text.length > quotedLengthMax ? `${text.slice(0, quotedLengthMax)}…` : text}"`;
}

function describeValue(value: unknown): string {
  if (value === undefined || value === null || value === '') return 'nothing';
  if (typeof value === 'string') return quoted(value);
  const text = JSON.stringify(value) ?? String(value);
  return text.length > quotedLengthMax ? `${text.slice(0, quotedLengthMax)}…` : text;
}

/**
 * Formats a policy, using a preset's name if one matches for N replicas. `policyFromText` with the same N is
 * the inverse.
 */
export function policyText(policy: Policy, n: number): string {
  const { r, w, strict, conflicts, siblingsRead, ttlMs, evict, home } = policy;
  const preset = presets.find((name) => {
    const named = policyFor(name, n);
    return named.r === r && named.w === w && named.strict === strict;
  });
  const tokens: string[] = [preset ?? `R=${r} W=${w} ${strict ? 'STRICT' : 'SLOPPY'}`];
  if (policy.leaderless === true) tokens.push('LEADERLESS');
  if (conflicts !== undefined) tokens.push(conflicts === 'siblings' ? 'SIBLINGS' : 'LWW');
  if (siblingsRead !== undefined) tokens.push(`SIBLINGS-READ=${siblingsRead.toUpperCase()}`);
  if (ttlMs !== undefined) tokens.push(`TTL=${formatTtl(ttlMs)}`);
  if (evict !== undefined) tokens.push(evict ? 'EVICT' : 'NOEVICT');
  if (home !== undefined) tokens.push(`HOME=${home}`);
  return tokens.join(' ');
}

/** Returns the JSON form of a policy, with all defaults filled in. */
export function policyView(policy: Policy): PolicyView {
  return {
    r: policy.r,
    w: policy.w,
    quorum: policy.strict ? 'strict' : 'sloppy',
    ...(policy.leaderless === true ? { leaderless: true } : {}),
    conflicts: policy.conflicts ?? 'last-write-wins',
    siblingsRead: policy.siblingsRead ?? 'newest',
    ttl: formatTtl(policy.ttlMs ?? 0),
    ...(policy.evict === undefined ? {} : { evict: policy.evict }),
    ...(policy.home === undefined ? {} : { home: policy.home }),
  };
}
