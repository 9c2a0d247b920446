/** Validates the change of a prefix's policy at run time, and computes the entry that results from it. */

import type { ByteString } from '../../../base/bytes.ts';
import { CodedError, caught } from '../../../base/errors.ts';
import { checkPolicy, type Policy } from '../../../policy/policy.ts';
import {
  CONFIGURED_POLICIES_ENTRY,
  decodeConfiguredPolicies,
  decodeRunTimeRules,
  encodeRunTimeRules,
  RUN_TIME_POLICIES_ENTRY,
} from '../../../policy/policy-entries.ts';
import type { Topology } from '../../../topology/topology.ts';
import type { Entries } from '../state/cluster-state.ts';
import { notChanged } from '../state/state-changes.ts';
import type { PolicyEdit } from './announcement.ts';

/** The most policies that can be set at run time. */
export const POLICY_RULES_MAX = 1000;
/** Maximum length of their prefixes, in bytes. */
export const POLICY_PREFIX_MAX = 256;

/** Returns the error for a change that is invalid in any state, if it is. An undefined policy unsets that of the prefix. */
export function checkPolicyChange(
  topology: Topology,
  prefix: ByteString,
  policy: Policy | undefined,
): CodedError | undefined {
  if (prefix.length > POLICY_PREFIX_MAX)
    return notChanged(
      'invalid',
      `the prefix is ${prefix.length} bytes and the limit is ${POLICY_PREFIX_MAX}`,
    );
  if (policy === undefined) return undefined;
  const sites = topology.read.sites.map(({ name }) => name);
  if (policy.home !== undefined && !sites.includes(policy.home))
    return notChanged(
      'invalid',
      `there is no site ${policy.home}: the cluster has ${sites.join(', ') || 'no sites'}`,
    );
  const error = caught(() => checkPolicy(policy, topology.read.replicaCount));
  return error instanceof CodedError ? notChanged('invalid', error.message) : undefined;
}

/**
 * @param time the present, in Unix milliseconds
 * @throws CodedError `invalid`
 */
export function editRunTimePolicy(
  entries: Entries,
  prefix: ByteString,
  given: Policy | undefined,
  time: number,
): PolicyEdit {
  const rules = decodeRunTimeRules(entries.get(RUN_TIME_POLICIES_ENTRY));
  const others = rules.filter((rule) => rule.prefix !== prefix);
  if (given === undefined && others.length === rules.length) {
    const why = 'only run-time policies can be unset; DURE.POLICY LIST or dure policy list shows them';
    throw notChanged('invalid', `no policy was set at run time for this prefix: ${why}`);
  }
  if (given === undefined) return { entry: RUN_TIME_POLICIES_ENTRY, value: encodeRunTimeRules(others) };
  if (others.length >= POLICY_RULES_MAX)
    throw notChanged(
      'invalid',
      `policies of ${POLICY_RULES_MAX} prefixes were set at run time, which is the limit`,
    );
  // A prefix under NOEVICT stays protected, unless the new policy says EVICT.
  const configured = decodeConfiguredPolicies(entries.get(CONFIGURED_POLICIES_ENTRY)!);
  const present = [...rules, ...configured.rules, { prefix: '', policy: configured.defaultPolicy }].find(
    (rule) => rule.prefix === prefix,
  );
  const policy = present?.policy.evict === false ? { evict: false, ...given } : given;
  return { entry: RUN_TIME_POLICIES_ENTRY, value: encodeRunTimeRules([...others, { prefix, policy, time }]) };
}
