/**
 * The effective policies of this node: the cluster's configured rules, overridden by those set at run time.
 *
 * A `PolicyTable` is immutable, and a change replaces it atomically. A request keeps the policy that it
 * started with.
 */

import { BYTES_EMPTY, type ByteString, byteString } from '../../../base/bytes.ts';
import { murmur3 } from '../../../base/murmur3.ts';
import { MovingKeys } from '../../../policy/moving-keys.ts';
import type { Policy, PolicyRule } from '../../../policy/policy.ts';
import { hasStrictQuorumOverlap, isLinearizablePolicy, PolicyTable } from '../../../policy/policy.ts';
import {
  CONFIGURED_POLICIES_ENTRY,
  decodeConfiguredPolicies,
  decodeRunTimeRules,
  RUN_TIME_POLICIES_ENTRY,
  type RunTimeRule,
} from '../../../policy/policy-entries.ts';
import { policyText } from '../../../policy/policy-text.ts';
import type { PolicyEntry } from '../../api/api.ts';
import type { PoliciesStatus } from '../../api/status.ts';
import { type Entries, isSameValue } from '../state/cluster-state.ts';
import { ANNOUNCEMENT_ENTRY, announcementIn, type PolicyEdit } from './announcement.ts';
import { FEED_ENTRY, FEED_NEVER_USED, type FeedSetting, feedSettingIn, isCovered } from './feed-setting.ts';

export class Policies {
  /** The rules from the cluster's configuration. */
  #configured: PolicyTable;
  #runTime: readonly RunTimeRule[] = [];
  /** The effective rules. */
  #table: PolicyTable;
  /** The rules that an announced change is about to put in force. */
  announced: PolicyTable | undefined = undefined;
  /** See `NodeApi.builtInPolicy`. */
  builtInPolicy: Policy | undefined = undefined;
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
  /** The keys whose old path may still be in use; see `src/node/cluster/policies/policy-changes.ts`. */
  moving: MovingKeys = MovingKeys.NONE;
  /** It is replaced whenever it changes. */
  feed: FeedSetting = FEED_NEVER_USED;
  /** The rules with EVICT or NOEVICT. */
  #evictionTable: PolicyTable;
  /** Caches merged policies, by override and then by the key's own policy. */
  #overridden: WeakMap<Policy, WeakMap<Policy, Policy>> = new WeakMap();

  /** @param configured this node's own configuration, which applies until `use` */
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

  /** Returns true if the change feed must have every write of the key. */
  isInFeed(key: ByteString): boolean {
    return isCovered(this.feed, this.#table, key);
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
    return this.#overriding(this.#table.policyOf(key), override);
  }

  /**
   * Like `of`, for planning a request that has yet to start. If its key is moving, the request will be held, and then run under the
   * announced policy, unless that change fails.
   */
  expectedOf(key: ByteString, override: Policy | undefined): Policy {
    const table = this.announced !== undefined && this.moving.has(key) ? this.announced : this.#table;
    return this.#overriding(table.policyOf(key), override);
  }

  #overriding(own: Policy, override: Policy | undefined): Policy {
    if (override === undefined) return own;
    const { conflicts, siblingsRead, ttlMs, leaderless } = own;
    if (
      leaderless === undefined &&
      conflicts === undefined &&
      siblingsRead === undefined &&
      ttlMs === undefined
    )
      return override;
    const byOwn = this.#overridden.getOrInsertComputed(override, () => new WeakMap());
    return byOwn.getOrInsertComputed(own, () => ({ ...own, ...override }));
  }

  /** See `NodeApi.metadata`. */
  metadata: ReadonlyMap<ByteString, Uint8Array> = new Map();
  readonly #listeners: ((metadata: ReadonlyMap<ByteString, Uint8Array>) => void)[] = [];

  /** See `NodeApi.onMetadata`. */
  onMetadata(listener: (metadata: ReadonlyMap<ByteString, Uint8Array>) => void): void {
    this.#listeners.push(listener);
    listener(this.metadata);
  }

  /** Applies the entries of the cluster state to all requests that start from now on. */
  use(entries: Entries): void {
    const hasChanged = (name: ByteString): boolean =>
      !isSameValue(this.metadata.get(name), entries.get(name));
    if (hasChanged(CONFIGURED_POLICIES_ENTRY) || hasChanged(RUN_TIME_POLICIES_ENTRY)) {
      const { isNamed, defaultPolicy, rules } = decodeConfiguredPolicies(
        entries.get(CONFIGURED_POLICIES_ENTRY)!,
      );
      this.#configured = this.#tableWith(defaultPolicy, rules);
      this.#runTime = decodeRunTimeRules(entries.get(RUN_TIME_POLICIES_ENTRY));
      this.builtInPolicy = isNamed ? undefined : this.#configured.defaultPolicy;
      this.#install(this.#tableWith(this.#configured.defaultPolicy, [...rules, ...this.#runTime]));
    }
    if (hasChanged(ANNOUNCEMENT_ENTRY)) {
      const announcement = announcementIn(entries);
      this.announced = announcement && this.tableOf(entries, announcement);
    }
    if (hasChanged(FEED_ENTRY)) this.feed = feedSettingIn(entries);
    this.metadata = entries;
    for (const listener of this.#listeners) listener(entries);
  }

  /** Returns the effective rules of a state, or those after an edit of it. */
  tableOf(entries: Entries, edit?: PolicyEdit): PolicyTable {
    const entryOf = (name: ByteString): Uint8Array | undefined =>
      edit?.entry === name ? edit.value : entries.get(name);
    const { defaultPolicy, rules } = decodeConfiguredPolicies(entryOf(CONFIGURED_POLICIES_ENTRY)!);
    return this.#tableWith(defaultPolicy, [
      ...rules,
      ...decodeRunTimeRules(entryOf(RUN_TIME_POLICIES_ENTRY)),
    ]);
  }

  /** Of two rules for a prefix, the later one counts. */
  #tableWith(defaultPolicy: Policy, rules: readonly PolicyRule[]): PolicyTable {
    const byPrefix = new Map(
      rules.map(({ prefix, policy }) => [prefix, { prefix, policy: this.#capped(policy) }]),
    );
    return new PolicyTable(this.#capped(defaultPolicy), [...byPrefix.values()], this.#configured.n);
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
    for (const { prefix, policy, time } of this.#runTime) {
      entries.set(prefix, { prefix, policy: this.#capped(policy), origin: 'run-time', time });
    }
    return [...entries.values()].sort((a, b) => (a.prefix < b.prefix ? -1 : 1));
  }

  /** For status reports only: it takes microseconds per policy. */
  status(): PoliciesStatus {
    const { n } = this.#configured;
    const text = this.list()
      .map(({ prefix, policy }) => `${prefix.length} ${prefix}${policyText(policy, n)}`)
      .join('\n');
    return {
      atRunTime: this.#runTime.length,
      changedAt: Math.max(0, ...this.#runTime.map(({ time }) => time)),
      fingerprint: hashOf(byteString(this.metadata.get(RUN_TIME_POLICIES_ENTRY) ?? BYTES_EMPTY)),
      inForce: hashOf(text),
    };
  }
}

function hashOf(text: ByteString): string {
  return [1, 2].map((seed) => murmur3(text, seed).toString(16).padStart(8, '0')).join('');
}

/**
 * Returns the W that a flush must satisfy. Every quorum that commits a linearizable write, at least a
 * majority, must include a member that has the mark.
 */
export function flushWOf(policy: Policy, n: number): number {
  return hasStrictQuorumOverlap(policy, n) ? Math.max(policy.w, Math.floor(n / 2) + 1) : policy.w;
}
