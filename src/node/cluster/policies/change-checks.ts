/** Validates a change of a policy or of the cluster metadata against the document that it would extend, and its limits. */

import type { ByteString } from '../../../base/bytes.ts';
import type { ErrorCode } from '../../../base/errors.ts';
import { CodedError } from '../../../base/errors.ts';
import type { Policy } from '../../../policy/policy.ts';
import { checkPolicy } from '../../../policy/policy.ts';
import {
  isMultiValue,
  isScriptEntry,
  METADATA_ENTRY_PREFIX,
  MULTI_VALUE_ENTRIES_MAX,
  POLICY_RULES_MAX,
  type PolicyDocument,
} from '../../../policy/policy-document.ts';
import type { Topology } from '../../../topology/topology.ts';
import { POLICY_PREFIX_MAX } from '../../../wire/policy-messages.ts';

/** Maximum total size of all cluster metadata entries, except scripts. */
const metadataBytesMax = 4 * 1024 * 1024;

/** Returns the error for a change that was rejected before anything was stored. */
export function notChanged(code: ErrorCode, message: string): CodedError {
  return new CodedError(code, 'fail', `${message}; nothing was changed`);
}

/** Returns the error for entries that would exceed a limit, if any. An undefined value deletes its entry. */
export function checkMetadataChange(
  document: PolicyDocument,
  entries: ReadonlyMap<ByteString, Uint8Array | undefined>,
): CodedError | undefined {
  // The document itself enforces the limits of scripts.
  const isCounted = (name: ByteString): boolean => !isScriptEntry({ prefix: METADATA_ENTRY_PREFIX + name });
  if (![...entries.keys()].some(isCounted)) return undefined;
  const all = new Map([...document.metadataEntries(), ...entries]);
  let bytes = 0;
  for (const [name, value] of all) if (isCounted(name)) bytes += value?.length ?? 0;
  if (bytes > metadataBytesMax) {
    return notChanged(
      'invalid',
      `the cluster metadata would take ${bytes} bytes, and the limit is ${metadataBytesMax}`,
    );
  }
  const added = [...entries.keys()]
    .map((name) => ({ prefix: METADATA_ENTRY_PREFIX + name }))
    .filter(({ prefix }) => document.get(prefix) === undefined);
  if (added.length === 0) return undefined;
  const { ruleCount, multiValueCount } = document;
  if (added.some(isMultiValue)) {
    if (multiValueCount + added.length <= MULTI_VALUE_ENTRIES_MAX) return undefined;
    return notChanged(
      'invalid',
      `the limit is ${MULTI_VALUE_ENTRIES_MAX} users, including some deleted ones`,
    );
  }
  if (ruleCount + added.length <= POLICY_RULES_MAX) return undefined;
  return notChanged(
    'invalid',
    `the limit is ${POLICY_RULES_MAX} cluster metadata entries, policies included`,
  );
}

/** Returns the error for an invalid change, if any. An undefined policy unsets that of the prefix. */
export function checkPolicyChange(
  document: PolicyDocument,
  topology: Topology,
  prefix: ByteString,
  policy: Policy | undefined,
): CodedError | undefined {
  if (prefix.startsWith(METADATA_ENTRY_PREFIX)) return notChanged('invalid', 'this prefix is reserved');
  if (prefix.length > POLICY_PREFIX_MAX) {
    const { length } = prefix;
    return notChanged('invalid', `the prefix is ${length} bytes and the limit is ${POLICY_PREFIX_MAX}`);
  }
  const known = document.get(prefix);
  if (policy === undefined) {
    if (known?.policy !== undefined) return undefined;
    const why = 'only run-time policies can be unset; DURE.POLICY LIST or dure policy list shows them';
    return notChanged('invalid', `no policy was set at run time for this prefix: ${why}`);
  }
  const sites = topology.read.sites.map(({ name }) => name);
  if (policy.home !== undefined && !sites.includes(policy.home))
    return notChanged(
      'invalid',
      `there is no site ${policy.home}: the cluster has ${sites.join(', ') || 'no sites'}`,
    );
  try {
    checkPolicy(policy, topology.read.replicaCount);
  } catch (error) {
    if (!(error instanceof CodedError)) throw error;
    return notChanged('invalid', error.message);
  }
  if (known !== undefined || document.ruleCount < POLICY_RULES_MAX) return undefined;
  return notChanged(
    'invalid',
    `policies of ${POLICY_RULES_MAX} prefixes were set at run time (including those unset since), which is the limit`,
  );
}
