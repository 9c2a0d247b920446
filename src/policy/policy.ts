/**
 * Policies: the trade-off between availability, latency and consistency (PACELC, Abadi 2012) for a key
 * prefix. A policy consists of R, W, the kind of quorum and the conflict rule. Presets are names for common
 * combinations.
 */

import type { ByteString } from '../base/bytes.ts';
import { CodedError } from '../base/errors.ts';

/** How concurrent writes are resolved: the greatest timestamp wins, or all are kept as siblings. */
export type ConflictRule = 'last-write-wins' | 'siblings';

/** What a single-value read returns for a key with several siblings. */
export type SiblingsRead = 'newest' | 'error';

/** The quorums of a request, and the handling of concurrent writes. */
export interface Policy {
  /** The number of replies that a read waits for, from 1 to N. */
  readonly r: number;
  /** The number of durable acknowledgements that a write waits for, from 1 to N. */
  readonly w: number;
  /**
   * True for a strict quorum, in which only the key's replicas count; false for a sloppy quorum, in which
   * fallback nodes count too. See `hasStrictQuorumOverlap` and `isLinearizablePolicy` for what a strict quorum with R+W>N
   * guarantees.
   */
  readonly strict: boolean;
  /** True if requests use plain quorums although the replicated log could serve them. See `isLoggedPolicy`. */
  readonly leaderless?: boolean;
  /** Defaults to `last-write-wins`. */
  readonly conflicts?: ConflictRule;
  /** Defaults to `newest`. Ignored under `last-write-wins`. */
  readonly siblingsRead?: SiblingsRead;
  /** The TTL of values written without an expiry, in milliseconds. Absent or 0 means none. */
  readonly ttlMs?: number;
  /**
   * Whether the eviction policy applies to the keys. If absent, the next shorter prefix decides, and finally true.
   * It has no meaning for a request.
   */
  readonly evict?: boolean;
  /** The site that runs all requests for the keys. Like `evict`, it belongs to a prefix, not to a request. */
  readonly home?: string;
}

export type PolicyPreset = 'PA/EL' | 'PA/EC' | 'PC/EL' | 'PC/EC';

/**
 * The presets of docs/concepts/guarantees.md, for N = 3. `PC/EC` is the default.
 *
 * R and W state what a request is promised, not how it runs. If W is a majority, as in all presets but `PA/EL`, requests take the
 * replicated log while a majority is up (`isLoggedPolicy`), and plain quorums only as a fallback.
 */
export const POLICY_PRESETS: Readonly<Record<PolicyPreset, Policy>> = {
  'PA/EL': { r: 1, w: 1, strict: false },
  'PA/EC': { r: 2, w: 2, strict: false },
  'PC/EL': { r: 1, w: 2, strict: true },
  'PC/EC': { r: 2, w: 2, strict: true },
};

/** Returns a preset's policy for N replicas: each quorum of 2 in `POLICY_PRESETS` becomes a majority of N. */
export function policyFor(preset: PolicyPreset, n: number): Policy {
  const policy = POLICY_PRESETS[preset];
  const majority = Math.floor(n / 2) + 1;
  return { r: policy.r === 1 ? 1 : majority, w: policy.w === 1 ? 1 : majority, strict: policy.strict };
}

/** Returns true if two policies are equivalent for a request. */
export function isSamePolicy(a: Policy, b: Policy): boolean {
  if (a === b) return true;
  if (a.r !== b.r || a.w !== b.w || a.strict !== b.strict) return false;
  if ((a.leaderless === true) !== (b.leaderless === true)) return false;
  const isSiblings = a.conflicts === 'siblings';
  if (isSiblings !== (b.conflicts === 'siblings') || (a.ttlMs ?? 0) !== (b.ttlMs ?? 0)) return false;
  return !isSiblings || (a.siblingsRead === 'error') === (b.siblingsRead === 'error');
}

/** Throws `invalid` unless R and W are between 1 and N, and the options fit together. */
export function checkPolicy(policy: Policy, n: number): void {
  for (const [name, value] of [
    ['R', policy.r],
    ['W', policy.w],
  ] as const) {
    if (!Number.isInteger(value) || value < 1 || value > n) {
      throw new CodedError(
        'invalid',
        'none',
        `${name}=${value} is impossible with N=${n}: it must be from 1 to ${n}`,
      );
    }
  }
  if (policy.home !== undefined && isLinearizablePolicy(policy, n))
    throw new CodedError(
      'invalid',
      'none',
      'linearizable keys cannot have a HOME: all sites decide them together',
    );
}

/**
 * Caps R or W at the size of a replica set, which is below N in a small cluster. If R+W>N, the capped quorums
 * still intersect.
 */
export function quorumOf(count: number, listLength: number): number {
  return Math.min(count, listLength);
}

/**
 * Returns how many replicas must hold a row before a linearizable read may return it. All but R-1 ensures
 * that every later read sees it. At least W ensures that it survives as many disk losses as an acknowledged
 * write.
 */
export function holdersNeeded({ r, w }: Policy, listLength: number): number {
  return Math.max(listLength - quorumOf(r, listLength) + 1, quorumOf(w, listLength));
}

/**
 * Returns true for a strict quorum with R+W>N. Reads then write back before they reply (ABD: Attiya, Bar-Noy
 * and Dolev 1995). This includes `siblings`, unlike `isLinearizablePolicy`.
 * @param n the size of the replica set, at most N
 */
export function hasStrictQuorumOverlap(policy: Policy, n: number): boolean {
  return policy.strict && policy.r + policy.w > n;
}

/**
 * Returns true if the policy totally orders all changes of a key under any fault, which takes consensus.
 * Siblings are concurrent by design.
 */
export function isLinearizablePolicy(policy: Policy, n: number): boolean {
  return hasStrictQuorumOverlap(policy, n) && policy.conflicts !== 'siblings' && policy.leaderless !== true;
}

export function isSiblingsPolicy(policy: Policy): boolean {
  return policy.conflicts === 'siblings';
}

/**
 * Returns true if writes go through the replicated log: those of linearizable keys, and those that need a majority anyway.
 * @param n the size of the replica set, at most N
 */
export function isLoggedPolicy(policy: Policy, n: number): boolean {
  if (policy.conflicts === 'siblings' || policy.leaderless === true) return false;
  return 2 * policy.w > n || hasStrictQuorumOverlap(policy, n);
}

/**
 * Returns how many replicas a read needs. For a linearizable key they must intersect every majority, whatever its W:
 * the log commits a write on a majority.
 */
export function readQuorumOf(policy: Policy, n: number): number {
  return isLinearizablePolicy(policy, n) ? Math.max(policy.r, Math.ceil(n / 2)) : policy.r;
}

/** Returns true if reads are ordered by the log too. With R+W≤N, the user has chosen the nearest rows instead. */
export function readsThroughLog(policy: Policy, n: number): boolean {
  return policy.r + policy.w > n && isLoggedPolicy(policy, n);
}

/** Returns true if a read must find every acknowledged write, and looks for it among the replicas' rows instead of the log. */
export function hasUnloggedQuorumReads(policy: Policy, n: number): boolean {
  return policy.r + policy.w > n && !isLoggedPolicy(policy, n);
}

/** A prefix and its policy. The empty prefix is the default. */
export interface PolicyRule {
  readonly prefix: ByteString;
  readonly policy: Policy;
}

/**
 * Above this many rules, a key is matched with one lookup per distinct prefix length instead of a linear
 * scan.
 */
const rulesScannedMax = 12;

/** Finds the policy of a key by its longest matching prefix. Immutable. */
export class PolicyTable {
  readonly defaultPolicy: Policy;
  /** The constructor's arguments, unchanged. */
  readonly rules: readonly PolicyRule[];
  readonly n: number;
  /** Longest first. */
  readonly #rules: readonly PolicyRule[];
  /** With many rules: the distinct prefix lengths, longest first, and the policies by prefix. */
  readonly #lengths: readonly number[];
  readonly #byPrefix: ReadonlyMap<ByteString, Policy>;

  /** @param rules in any order; a rule with the empty prefix replaces `defaultPolicy`. */
  constructor(defaultPolicy: Policy, rules: readonly PolicyRule[], n: number) {
    this.rules = rules;
    this.n = n;
    for (const rule of rules) checkPolicy(rule.policy, n);
    this.defaultPolicy = rules.find((rule) => rule.prefix === '')?.policy ?? defaultPolicy;
    checkPolicy(this.defaultPolicy, n);
    this.#rules = rules
      .filter((rule) => rule.prefix !== '')
      .sort((a, b) => b.prefix.length - a.prefix.length);
    const isMany = this.#rules.length > rulesScannedMax;
    this.#lengths = isMany ? [...new Set(this.#rules.map(({ prefix }) => prefix.length))] : [];
    this.#byPrefix = new Map(isMany ? this.#rules.map(({ prefix, policy }) => [prefix, policy]) : []);
  }

  policyOf(key: ByteString): Policy {
    const rules = this.#rules;
    if (rules.length === 0) return this.defaultPolicy;
    if (rules.length > rulesScannedMax) return this.#lookUp(key);
    for (const rule of rules) if (key.startsWith(rule.prefix)) return rule.policy;
    return this.defaultPolicy;
  }

  #lookUp(key: ByteString): Policy {
    for (const length of this.#lengths) {
      if (length > key.length) continue;
      const policy = this.#byPrefix.get(key.slice(0, length));
      if (policy !== undefined) return policy;
    }
    return this.defaultPolicy;
  }
}
