/**
 * The effective policies of this node: the configured rules, overridden by those set at run time.
 *
 * A `PolicyTable` is immutable, and a change replaces it atomically. A request keeps the policy that it
 * started with.
 */

import type { ByteString } from '../../../base/bytes.ts';
import { murmur3 } from '../../../base/murmur3.ts';
import { MovingKeys } from '../../../policy/moving-keys.ts';
import type { Policy, PolicyRule } from '../../../policy/policy.ts';
import { hasStrictQuorumOverlap, isLinearizablePolicy, PolicyTable } from '../../../policy/policy.ts';
import { isPolicyRule, PolicyDocument } from '../../../policy/policy-document.ts';
import { policyText } from '../../../policy/policy-text.ts';
import type { PolicyDigest } from '../../../wire/policy-messages.ts';
import type { PolicyEntry } from '../../api/api.ts';
import type { PoliciesStatus } from '../../api/status.ts';

export class Policies {
  /** The rules from the configuration. */
  readonly #configured: PolicyTable;
  /** The effective rules. */
  #table: PolicyTable;
  #document: PolicyDocument = PolicyDocument.EMPTY;
  /** The greatest W that a flush must satisfy, among the default policy and the prefixes with R+W>N. */
  flushW = 1;
  /**
   * The smallest W among the same policies: a write that must not survive a flush may be on this few
   * replicas.
   */
  flushWLeast = 1;
  /** Whether none, some or all of the policies in effect are linearizable. */
  linearizable: 'none' | 'some' | 'all' = 'none';
  /** True if some prefix is under NOEVICT. */
  hasProtectedPrefix = false;
  /** The keys whose old path may still be in use; see `src/node/cluster/policies/policy-switch.ts`. */
  moving: MovingKeys = MovingKeys.NONE;
  /** The rules with EVICT or NOEVICT. */
  #evictionTable: PolicyTable;
  /** Caches merged policies, by override and then by the key's own policy. */
  #overridden: WeakMap<Policy, WeakMap<Policy, Policy>> = new WeakMap();

  constructor(configured: PolicyTable) {
    this.#configured = configured;
    this.#table = this.#evictionTable = configured;
    this.#install(configured);
  }

  get table(): PolicyTable {
    return this.#table;
  }

  /** The policy for keys without a rule, and for requests without a key. */
  get defaultPolicy(): Policy {
    return this.#table.defaultPolicy;
  }

  get hasPrefixes(): boolean {
    return this.#table.rules.length > 0;
  }

  policyOf(key: ByteString): Policy {
    return this.#table.policyOf(key);
  }

  /** Returns the site that runs the requests for a key, if its prefix names one. */
  homeOf(key: ByteString): string | undefined {
    return this.#table.policyOf(key).home;
  }

  /** Returns false if the longest prefix that says EVICT or NOEVICT protects the key. */
  mayEvict(key: ByteString): boolean {
    return this.#evictionTable.policyOf(key).evict !== false;
  }

  /**
   * Returns the smallest W under which the key may have been written. The configured policy counts too, since
   * it applied before one was set at run time and may apply again.
   */
  leastW(key: ByteString): number {
    return Math.min(this.#configured.policyOf(key).w, this.#table.policyOf(key).w);
  }

  /**
   * Returns the policy of a request. Fields that the override omits (conflicts, sibling reads, TTL) come from
   * the key's own policy, so that asking for another quorum does not accidentally overwrite siblings.
   */
  of(key: ByteString, override: Policy | undefined): Policy {
    const own = this.#table.policyOf(key);
    if (override === undefined) return own;
    const { conflicts, siblingsRead, ttlMs, leaderless } = own;
    if (
      leaderless === undefined &&
      conflicts === undefined &&
      siblingsRead === undefined &&
      ttlMs === undefined
    )
      return override;
    let byOwn = this.#overridden.get(override);
    if (byOwn === undefined) {
      byOwn = new WeakMap();
      this.#overridden.set(override, byOwn);
    }
    let policy = byOwn.get(own);
    if (policy === undefined) {
      policy = { ...own, ...override };
      byOwn.set(own, policy);
    }
    return policy;
  }

  /** See `NodeApi.metadata`. */
  metadata: ReadonlyMap<ByteString, Uint8Array> = new Map();
  readonly #listeners: ((metadata: ReadonlyMap<ByteString, Uint8Array>) => void)[] = [];

  /** See `NodeApi.onMetadata`. */
  onMetadata(listener: (metadata: ReadonlyMap<ByteString, Uint8Array>) => void): void {
    this.#listeners.push(listener);
    listener(this.metadata);
  }

  /** Applies a policy document to all requests that start from now on. */
  use(document: PolicyDocument): void {
    this.#document = document;
    this.metadata = document.metadataEntries();
    for (const listener of this.#listeners) listener(this.metadata);
    const rules = new Map<ByteString, PolicyRule>();
    for (const rule of this.#configured.rules) rules.set(rule.prefix, rule);
    for (const { prefix, policy } of document.rules()) {
      if (policy !== undefined) rules.set(prefix, { prefix, policy: this.#capped(policy) });
    }
    this.#install(new PolicyTable(this.#configured.defaultPolicy, [...rules.values()], this.#configured.n));
  }

  #install(table: PolicyTable): void {
    this.#table = table;
    const { defaultPolicy, rules, n } = table;
    const evictionRules = rules.filter(({ policy }) => policy.evict !== undefined);
    this.#evictionTable = new PolicyTable(defaultPolicy, evictionRules, n);
    this.hasProtectedPrefix = [{ policy: defaultPolicy }, ...rules].some(
      ({ policy }) => policy.evict === false,
    );
    const all = [defaultPolicy, ...rules.map(({ policy }) => policy)];
    const { length } = all.filter((policy) => isLinearizablePolicy(policy, n));
    this.linearizable = length === 0 ? 'none' : length < all.length ? 'some' : 'all';
    this.flushW = flushWOf(defaultPolicy, n);
    this.flushWLeast = defaultPolicy.w;
    for (const { prefix, policy } of rules) {
      if (prefix === '' || policy.r + policy.w <= n) continue;
      this.flushW = Math.max(this.flushW, flushWOf(policy, n));
      this.flushWLeast = Math.min(this.flushWLeast, policy.w);
    }
  }

  /** Caps R and W at N, which may have shrunk since the policy was set. */
  #capped(policy: Policy): Policy {
    const { n } = this.#configured;
    if (policy.r <= n && policy.w <= n) return policy;
    return { ...policy, r: Math.min(policy.r, n), w: Math.min(policy.w, n) };
  }

  /** Returns all effective policies: the default first, then by prefix. */
  list(): readonly PolicyEntry[] {
    const entries = new Map<ByteString, PolicyEntry>();
    const { defaultPolicy, rules } = this.#configured;
    entries.set('', { prefix: '', policy: defaultPolicy, origin: 'default', time: 0 });
    for (const { prefix, policy } of rules) {
      entries.set(prefix, { prefix, policy, origin: 'config', time: 0 });
    }
    for (const { prefix, policy, time } of this.#document.rules()) {
      if (policy === undefined) continue;
      entries.set(prefix, { prefix, policy: this.#capped(policy), origin: 'run-time', time });
    }
    return [...entries.values()].sort((a, b) => (a.prefix < b.prefix ? -1 : 1));
  }

  /**
   * Returns fingerprints that reveal nodes with differing policies. For status reports only: it takes
   * microseconds per policy.
   */
  status(): PoliciesStatus {
    const rules = this.#document.rules().filter(isPolicyRule);
    const { n } = this.#configured;
    const lines = this.list().map(
      ({ prefix, policy }) => `${prefix.length} ${prefix}${policyText(policy, n)}`,
    );
    const text = lines.join('\n');
    return {
      atRunTime: rules.filter(({ policy }) => policy !== undefined).length,
      changedAt: rules.reduce((latest, { time }) => Math.max(latest, time), 0),
      fingerprint: hexOf(this.#document.digest),
      inForce: hexOf({ high: murmur3(text, 1), low: murmur3(text, 2) }),
    };
  }
}

/**
 * Returns the W that a flush must satisfy. Every quorum that commits a linearizable write, at least a
 * majority, must include a member that has the mark.
 */
export function flushWOf(policy: Policy, n: number): number {
  return hasStrictQuorumOverlap(policy, n) ? Math.max(policy.w, Math.floor(n / 2) + 1) : policy.w;
}

function hexOf({ high, low }: PolicyDigest): string {
  return [high, low].map((half) => half.toString(16).padStart(8, '0')).join('');
}
