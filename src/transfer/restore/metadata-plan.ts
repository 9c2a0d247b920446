/**
 * Restores policies, function libraries and users. The backup is first compared with the cluster, so that a missing permission to read
 * them fails before anything is written, and a repeated restore changes nothing.
 */

import { type ByteString, bytesOf } from '../../base/bytes.ts';
import { CodedError } from '../../base/errors.ts';
import { quotedKey } from '../../base/quoted-key.ts';
import { isSamePolicy } from '../../policy/policy.ts';
import { policyFromText } from '../../policy/policy-text.ts';
import { ErrorReply } from '../../resp/value.ts';
import type { Cluster } from '../cluster.ts';
import {
  type ClusterMetadata,
  type LibraryRecord,
  type PolicyRecord,
  readFunctions,
  readPolicies,
  readUsers,
  type UserRecord,
} from '../metadata.ts';
import type { Argument } from '../resp-connection.ts';
import type { Section } from './options.ts';

/** A policy, library or user of the backup. */
export interface MetadataItem {
  /** For messages, such as `user "shop"`. */
  readonly label: string;
  /** Its counterpart in the cluster. */
  readonly target: 'absent' | 'equal' | 'different';
  /** Sets it, or says why that is impossible. */
  readonly change:
    | { readonly command: readonly Argument[]; readonly database?: number }
    | { readonly problem: string };
}

export interface SectionResult {
  /** Set now, or equal already. */
  restored: number;
  /** Those that differ in the cluster, and were not replaced. */
  readonly kept: string[];
  /** Those that could not be set, each with the reason. */
  readonly failed: string[];
}

/** Returns the items of a section in the order in which to apply them. @throws PermissionError */
export async function planSection(
  cluster: Cluster,
  section: Section,
  metadata: ClusterMetadata,
  warn: (message: string) => void,
): Promise<MetadataItem[]> {
  switch (section) {
    case 'policies': {
      const { runTime, configured } = await readPolicies(cluster);
      for (const each of metadata.configuredPolicies ?? []) {
        if (comparePolicy(each, [...runTime, ...configured], cluster.replicas) === 'equal') continue;
        warn(
          `the ${policyLabel(each)} was ${each.policy} by configuration, which is not restored. ` +
            'Add it to the configuration of this cluster, or use "dure policy set"',
        );
      }
      return (metadata.policies ?? []).map((each) => policyItem(each, runTime, cluster.replicas));
    }
    case 'functions': {
      const present = new Map((await readFunctions(cluster)).map(({ name, source }) => [name, source]));
      return (metadata.functions ?? []).map((each) => libraryItem(each, present.get(each.name)));
    }
    default:
      return planUsers(metadata.users ?? [], await readUsers(cluster), cluster.user);
  }
}

/** @throws PermissionError */
export async function applySection(
  cluster: Cluster,
  items: readonly MetadataItem[],
  replace: boolean,
): Promise<SectionResult> {
  const result: SectionResult = { restored: 0, kept: [], failed: [] };
  for (const { label, target, change } of items) {
    if (target === 'equal') result.restored++;
    else if (target === 'different' && !replace) result.kept.push(label);
    else if ('problem' in change) result.failed.push(`${label}: ${change.problem}`);
    else {
      const [reply] = await cluster.pipeline([change.command], change.database);
      if (reply instanceof ErrorReply) result.failed.push(`${label}: ${reply.text}`);
      else result.restored++;
    }
  }
  return result;
}

function compare(wanted: string, present: string | undefined): MetadataItem['target'] {
  if (present === undefined) return 'absent';
  return present === wanted ? 'equal' : 'different';
}

/** Compares by meaning, since a policy's name depends on the replication factor. */
function comparePolicy(
  wanted: PolicyRecord,
  policies: readonly PolicyRecord[],
  replicas: number,
): MetadataItem['target'] {
  const present = policies.find(
    ({ database, prefix }) => database === wanted.database && prefix === wanted.prefix,
  );
  if (present === undefined) return 'absent';
  try {
    const one = policyFromText(wanted.policy, replicas);
    const other = policyFromText(present.policy, replicas);
    return isSamePolicy(one, other) && one.evict === other.evict ? 'equal' : 'different';
  } catch (error) {
    // Its R or W exceeds this cluster's N.
    if (error instanceof CodedError) return 'different';
    throw error;
  }
}

function policyLabel({ database, prefix }: PolicyRecord): string {
  const label = prefix === '' ? 'default policy' : `policy of ${quotedKey(prefix)}`;
  return database === 0 ? label : `${label} in database ${database}`;
}

function policyItem(record: PolicyRecord, present: readonly PolicyRecord[], replicas: number): MetadataItem {
  const { database, prefix, policy } = record;
  return {
    label: policyLabel(record),
    target: comparePolicy(record, present, replicas),
    change: { command: ['DURE.POLICY', 'SET', bytesOf(prefix), ...policy.split(' ')], database },
  };
}

function libraryItem({ name, source }: LibraryRecord, present: ByteString | undefined): MetadataItem {
  return {
    label: `library ${quotedKey(name)}`,
    target: compare(source, present),
    change: { command: ['FUNCTION', 'LOAD', 'REPLACE', bytesOf(source)] },
  };
}

/** @param ownUser comes last, since its restored rules may not permit further changes */
export function planUsers(
  users: readonly UserRecord[],
  present: readonly UserRecord[],
  ownUser: string,
): MetadataItem[] {
  const byName = new Map(present.map(({ name, rules }) => [name, rules]));
  const ownName = Buffer.from(ownUser).toString('latin1');
  return users
    .toSorted((a, b) => Number(a.name === ownName) - Number(b.name === ownName))
    .map((user) => userItem(user, byName.get(user.name)));
}

const isPasswordRule = (rule: ByteString): boolean => rule === 'nopass' || rule.startsWith('#');

/** Resets everything except the passwords. */
const resetPermissions = ['clearselectors', 'resetkeys', 'resetchannels', '-@all'];

/**
 * The default user keeps its passwords, and gets those of the backup only if it needs none. ACL LIST does not distinguish the
 * configured password from others, so replacing them would lock out joining nodes, or remove the cluster's password.
 */
function userItem({ name, rules }: UserRecord, present: readonly ByteString[] | undefined): MetadataItem {
  const label = `user ${quotedKey(name)}`;
  let wanted = rules.join(' ').split(' ');
  let current = present?.join(' ').split(' ');
  const keepsPasswords = name === 'default' && (wanted.includes('nopass') || !current?.includes('nopass'));
  if (keepsPasswords) {
    wanted = wanted.filter((rule) => !isPasswordRule(rule));
    current = current?.filter((rule) => !isPasswordRule(rule));
  }
  const target = compare(wanted.join(' '), current?.join(' '));
  if (rules.length > 1) {
    const problem = 'it had conflicting rules after concurrent changes; set it with ACL SETUSER';
    return { label, target, change: { problem } };
  }
  const reset = keepsPasswords ? resetPermissions : ['reset'];
  return {
    label,
    target,
    change: { command: ['ACL', 'SETUSER', ...[name, ...reset, ...wanted].map(bytesOf)] },
  };
}
