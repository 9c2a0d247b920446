/**
 * Compares the policies of a backup with those of a cluster.
 *
 * A restore cannot edit a configuration, so it sets the policies that the source had configured at run time. It leaves one out if
 * the cluster's policy for that prefix is at least as strong.
 */

import { bytesOf } from '../../base/bytes.ts';
import { CodedError, caught } from '../../base/errors.ts';
import { quotedKey } from '../../base/quoted-key.ts';
import {
  isLinearizablePolicy,
  isLoggedPolicy,
  isSamePolicy,
  isSiblingsPolicy,
  type Policy,
} from '../../policy/policy.ts';
import { policyFromText } from '../../policy/policy-text.ts';
import type { ClusterMetadata, PolicyRecord, PolicyRule } from '../metadata.ts';
import type { MetadataItem, SectionPlan } from './metadata-item.ts';

/**
 * @param n the cluster's replication factor. Policies are compared by meaning, since their names depend on it.
 * @param isRequested true for `--policies`, which lets the backup's policies override the cluster's configuration
 */
export function planPolicies(
  metadata: Pick<ClusterMetadata, 'policies' | 'configuredPolicies'>,
  present: readonly PolicyRule[],
  n: number,
  isRequested: boolean,
): SectionPlan {
  const saved = [
    ...(metadata.configuredPolicies ?? []).map((record): PolicyRule => ({ ...record, origin: 'config' })),
    ...(metadata.policies ?? []).map((record): PolicyRule => ({ ...record, origin: 'run-time' })),
  ];
  const items: MetadataItem[] = [];
  const notes: string[] = [];
  for (const rule of saved) {
    const own = present.find((each) => isSamePrefix(each, rule));
    const target = compareRule(rule, own, n, isRequested);
    if (target === 'stronger') notes.push(`the ${labelOf(rule)} stays ${own?.policy}; it was ${rule.policy}`);
    // A configured policy that the cluster has too is nothing that a restore brings back.
    else if (target !== 'equal' || rule.origin === 'run-time') items.push(itemOf(rule, own, target, n));
  }
  const extras = present
    .filter((own) => !saved.some((rule) => isSamePrefix(own, rule)) && weakensKeys(own, saved, n))
    .map((own) => `${labelOf(own)} (${own.policy})`);
  return { items, hasOwn: present.some(({ origin }) => origin === 'run-time'), extras, notes };
}

/** Returns `stronger` if the cluster's rule stays in force, because it gives every guarantee of the backup's. */
function compareRule(
  saved: PolicyRule,
  own: PolicyRule | undefined,
  n: number,
  isRequested: boolean,
): MetadataItem['target'] | 'stronger' {
  if (own === undefined) return 'absent';
  const [wanted, current] = [resolved(saved, n), resolved(own, n)];
  if (wanted instanceof CodedError || current instanceof CodedError) return 'different';
  if (isSamePolicy(wanted, current) && wanted.evict === current.evict && wanted.home === current.home)
    return 'equal';
  const mayStay = saved.origin !== 'run-time' || (isClusterDefault(saved) && !isRequested);
  if (mayStay && !isWeaker(current, wanted, n)) return 'stronger';
  if (own.origin === 'run-time') return 'different';
  const isBuiltIn = isClusterDefault(own) && own.policy === 'PC/EC';
  if (isBuiltIn || isRequested) return 'absent';
  // The source may have had the same configuration, and made this prefix stricter at run time.
  return saved.origin === 'run-time' && !isWeaker(wanted, current, n) ? 'absent' : 'different';
}

function itemOf(
  rule: PolicyRule,
  own: PolicyRule | undefined,
  target: MetadataItem['target'],
  n: number,
): MetadataItem {
  const { database, prefix, policy, origin } = rule;
  const wanted = resolved(rule, n);
  const label = labelOf(rule);
  const change =
    wanted instanceof CodedError
      ? { problem: wanted.message }
      : { command: ['DURE.POLICY', 'SET', bytesOf(prefix), ...policy.split(' ')], database };
  const overridesSetting = origin !== 'run-time' || (own !== undefined && own.origin !== 'run-time');
  const note =
    `the ${label} is now ${policy}${own === undefined ? '' : ` instead of ${own.policy}`}. ` +
    'It is set at run time, which overrides the configuration';
  return { label, target, isProtective: true, change, note: overridesSetting ? note : undefined };
}

/** Returns true if a rule that the backup lacks gives its keys fewer guarantees than the backup's shorter prefixes did. */
function weakensKeys(own: PolicyRule, saved: readonly PolicyRule[], n: number): boolean {
  const covering = saved
    .filter(
      (rule) =>
        isClusterDefault(rule) || (rule.database === own.database && own.prefix.startsWith(rule.prefix)),
    )
    .sort((a, b) => b.prefix.length - a.prefix.length || b.database - a.database)
    .map((rule) => resolved(rule, n));
  const [before] = covering;
  const current = resolved(own, n);
  if (before === undefined) return false;
  if (before instanceof CodedError || current instanceof CodedError) return true;
  // A policy without EVICT or NOEVICT inherits it from the next shorter prefix.
  const evict = covering.flatMap((each) => (each instanceof CodedError ? [] : (each.evict ?? [])))[0] ?? true;
  return isWeaker({ evict, ...current }, { ...before, evict }, n);
}

/** Returns true if `policy` lacks a guarantee of `other`. Two policies can each be weaker than the other. */
function isWeaker(policy: Policy, other: Policy, n: number): boolean {
  const guarantees: readonly ((each: Policy) => boolean)[] = [
    (each) => each.strict,
    (each) => each.r + each.w > n,
    (each) => isLoggedPolicy(each, n),
    (each) => each.home !== undefined || isLinearizablePolicy(each, n),
    (each) => isSiblingsPolicy(each),
    (each) => each.evict === false,
  ];
  const lifetimeOf = ({ ttlMs }: Policy): number => ttlMs || Number.POSITIVE_INFINITY;
  return (
    policy.w < other.w ||
    lifetimeOf(policy) < lifetimeOf(other) ||
    guarantees.some((holds) => holds(other) && !holds(policy))
  );
}

/** Returns the error if the policy's R or W exceeds N. */
function resolved({ policy }: PolicyRecord, n: number): Policy | CodedError {
  return caught(() => policyFromText(policy, n));
}

function isSamePrefix(a: PolicyRecord, b: PolicyRecord): boolean {
  return a.database === b.database && a.prefix === b.prefix;
}

function isClusterDefault({ database, prefix }: PolicyRecord): boolean {
  return database === 0 && prefix === '';
}

function labelOf({ database, prefix }: PolicyRecord): string {
  const label = prefix === '' ? 'default policy' : `policy of ${quotedKey(prefix)}`;
  return database === 0 ? label : `${label} in database ${database}`;
}
