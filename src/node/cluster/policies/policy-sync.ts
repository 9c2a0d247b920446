/**
 * Merges the rules of peers into this node's document, and repairs the changes that either side has missed.
 *
 * Every few seconds each node sends the digest of its rules to the next live peer. If the digests differ, both exchange and
 * merge all their rules. No digests are sent periodically until something has been set at run time.
 */

import type { ByteReader } from '../../../base/bytes.ts';
import type { ErrorCode } from '../../../base/errors.ts';
import type { TimestampedRule } from '../../../policy/policy-document.ts';
import { compareRules, isDropped, isMultiValue, isScriptEntry } from '../../../policy/policy-document.ts';
import type { WireRule } from '../../../wire/policy-messages.ts';
import {
  POLICY_PAGE_RULES,
  readPolicyDigest,
  readPolicyRules,
  writePolicyDigest,
  writePolicyRefused,
  writePolicyRules,
  writePolicyStored,
} from '../../../wire/policy-messages.ts';
import { timestampNow } from '../identity/timestamps.ts';
import type { Link } from '../peers/links.ts';
import type { PoliciesContext } from './dependencies.ts';
import type { PolicyStore } from './policy-store.ts';

/** Interval between digest comparisons, each with one peer. */
const compareIntervalMs = 3000;
/** Minimum interval between warnings about a member's clock. */
const warnIntervalMs = 60_000;

export class PolicySync {
  readonly #context: PoliciesContext;
  readonly #store: PolicyStore;
  readonly #isOpen: () => boolean;
  #compareAt = 0;
  #compareNext = 0;
  #warnAt = 0;

  /** @param isOpen returns true while this node may begin comparisons */
  constructor(context: PoliciesContext, store: PolicyStore, isOpen: () => boolean) {
    this.#context = context;
    this.#store = store;
    this.#isOpen = isOpen;
  }

  // Receiving rules.

  /** Handles a peer's broadcast, and acknowledges it once it is durable here. */
  onChange(link: Link, id: number, rules: readonly WireRule[]): void {
    const plausible = this.#plausibleRules(link, rules);
    const { generation } = link;
    const answer = (code: string | undefined): void => {
      const writer = link.generation === generation ? this.#context.links.writer(link) : undefined;
      if (writer === undefined) return;
      if (code === undefined) writePolicyStored(writer, id);
      else writePolicyRefused(writer, id, code);
    };
    if (!this.#store.isStarted) answer('unavailable');
    else if (plausible.length < rules.length) answer('clock-offset');
    else {
      this.#store.adoptPolicies(plausible);
      this.#store.store(plausible, (error) => {
        const code = error?.code ?? this.#notInForce(plausible);
        // Send the later rule now, so that the sender need not wait for the next digest comparison.
        if (code === 'straggler' && link.generation === generation) this.#sendRules(link, false);
        answer(code);
      });
    }
  }

  /**
   * Returns why a received rule is not in force: a later one exists for its prefix, or the document is full.
   */
  #notInForce(rules: readonly TimestampedRule[]): ErrorCode | undefined {
    for (const rule of rules) {
      const known = this.#store.submitted.get(rule.prefix);
      if (known === undefined && (isDropped(rule) || isScriptEntry(rule))) continue;
      if (known === undefined) return 'overloaded';
      if (!isMultiValue(rule) && compareRules(known, rule) > 0) return 'straggler';
    }
    return undefined;
  }

  /** Handles one page of a peer's rules. After the last, sends this node's rules if the peer wants and lacks them. */
  onRules(link: Link, reader: ByteReader): void {
    const { isLast, wanted, digest, rules } = readPolicyRules(reader);
    if (!this.#store.isStarted) return;
    this.adopt(link, rules);
    if (isLast && wanted && !this.#store.submitted.hasDigest(digest)) this.#sendRules(link, false);
  }

  /** Merges the rules of a peer that expects no acknowledgement. */
  adopt(link: Link, rules: readonly WireRule[]): void {
    if (!this.#store.isStarted) return;
    const plausible = this.#plausibleRules(link, rules);
    this.#store.adoptPolicies(plausible);
    // If the disk hangs, do not submit the same document again every few seconds.
    if (this.#store.submitted.with(plausible) !== this.#store.submitted)
      this.#store.store(plausible, () => {});
  }

  /**
   * Drops rules whose timestamp is ahead by more than the maximum clock offset. The latest rule of a prefix wins, so one from
   * a node whose clock is years ahead would override every change made until then.
   */
  #plausibleRules(link: Link, rules: readonly WireRule[]): readonly WireRule[] {
    const { limits, log, now } = this.#context;
    const timeMax = timestampNow(this.#context) + limits.clockOffsetMaxMs;
    const plausible = rules.filter(({ time }) => time <= timeMax);
    if (plausible.length < rules.length && now() >= this.#warnAt) {
      this.#warnAt = now() + warnIntervalMs;
      log.write('warn', 'policy-from-the-future', { peer: link.member.id });
    }
    return plausible;
  }

  // Comparing digests.

  tick(now: number): void {
    if (now < this.#compareAt) return;
    this.#compareAt = now + compareIntervalMs;
    if (!this.#isOpen() || this.#store.durable.size === 0) return;
    const live = [...this.#context.links.all()].filter((link) => link.live);
    const link = live[this.#compareNext++ % live.length];
    if (link !== undefined) this.sendDigest(link);
  }

  /** Compares at once with a member that has become live. */
  memberLive(link: Link): void {
    if (this.#isOpen() && this.#store.durable.size > 0) this.sendDigest(link);
  }

  sendDigest(link: Link): void {
    const writer = this.#context.links.writer(link);
    if (writer !== undefined) writePolicyDigest(writer, this.#store.durable.digest);
  }

  onDigest(link: Link, reader: ByteReader): void {
    const digest = readPolicyDigest(reader);
    if (this.#store.isStarted && !this.#store.durable.hasDigest(digest)) this.#sendRules(link, true);
  }

  /**
   * Sends all local rules to a peer.
   *
   * @param wanted true to request the peer's rules in return
   */
  #sendRules(link: Link, wanted: boolean): void {
    const { digest } = this.#store.submitted;
    const rules = this.#store.submitted.rules();
    for (let at = 0; at === 0 || at < rules.length; at += POLICY_PAGE_RULES) {
      const writer = this.#context.links.writer(link);
      if (writer === undefined) return;
      const isLast = at + POLICY_PAGE_RULES >= rules.length;
      writePolicyRules(writer, { isLast, wanted, digest, rules: rules.slice(at, at + POLICY_PAGE_RULES) });
    }
  }
}
