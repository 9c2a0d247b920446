/**
 * Keeps a cluster with sites on one default policy when it is upgraded from release 0.5.0 or earlier, whose built-in default was PA/EC
 * and not PC/EC. Without sites both use the same log. With sites, PA/EC uses the log of a site and PC/EC that of the cluster, and
 * neither log sees the other's writes.
 *
 * Once the cluster has an id, its members agree on the policy. Until then, the check applies unless the node has run with
 * this default, which `members.json` records:
 * - A node with data of an earlier release needs a default policy from its configuration or from `dure policy set`.
 * - Any node, also a new or emptied one, must agree with the members that it can ask over HTTP.
 */

import { httpAddresses } from '../../base/address.ts';
import type { PoliciesResponse } from '../../http/api/policies.ts';
import { callNode } from '../../http/client/api-call.ts';
import { storedFormerRules } from '../../node/cluster/former-rules/former-rules.ts';
import { identityKey } from '../../node/cluster/identity/identity.ts';
import { storedClusterId } from '../../node/cluster/state/state-store.ts';
import { isLinearizablePolicy } from '../../policy/policy.ts';
import { policyFromText, policyText } from '../../policy/policy-text.ts';
import type { Storage } from '../../ports/storage.ts';
import type { Topology } from '../../topology/topology.ts';
import { type NodeConfig, policyTableOf } from '../config/config.ts';
import { DEFAULT_POLICY_CHOICES } from '../config/site-policy.ts';
import { EXIT } from '../exit-codes.ts';
import { readIdentity, readMembersFile } from './identity-file.ts';
import { loginOf, type QueryConfig, queryMembers } from './member-query.ts';
import { StartError } from './start-error.ts';

/** The values of `IdentityFile.createdBy` of the releases whose default was PA/EC. */
const earlierCreators: readonly (string | undefined)[] = [undefined, '0.3.0', '0.4.0', '0.5.0'];

const unnamedProblem = 'this cluster has sites, and names no default policy.';

/** What a member with sites has reported about its default policy. */
interface MemberDefault {
  readonly node: string;
  readonly text: string;
  readonly isLinearizable: boolean;
  /** Such a policy overrides the configuration of every node. */
  readonly isSetAtRunTime: boolean;
}

/** Returns the kind of release that last ran on the directory, or undefined if none has. */
function lastRelease(config: NodeConfig): 'earlier' | 'present' | undefined {
  const saved = readMembersFile(config);
  if (saved !== undefined) return saved.writtenBy === undefined ? 'earlier' : 'present';
  const identity = readIdentity(config);
  return identity !== undefined && earlierCreators.includes(identity.createdBy) ? 'earlier' : undefined;
}

function hasStoredDefault(storage: Storage): boolean {
  return storedFormerRules(storage)?.some(({ name, policy }) => name === '' && policy !== undefined) === true;
}

/** Returns the defaults of the members that answer, if their cluster has sites and no id. */
async function askMembers(config: QueryConfig, addresses: readonly string[]): Promise<MemberDefault[]> {
  const ask = async (address: string): Promise<MemberDefault[]> => {
    // This also shows that the address belongs to a member, before the password is sent to it.
    const [answer] = (await queryMembers(config, [address])).answers;
    if (answer?.introduction.kind !== 'unnamed' || !answer.topology.hasSites) return [];
    const call = { path: '/v1/policies', method: 'GET' } as const;
    const reply = await callNode<PoliciesResponse>({ id: address, address }, call, loginOf(config));
    if (!('body' in reply)) return [];
    const { policy: text, origin } = reply.body.policies[0]!;
    const n = answer.topology.read.replicaCount;
    const isLinearizable = isLinearizablePolicy(policyFromText(text, n), n);
    return [{ node: reply.body.node, text, isLinearizable, isSetAtRunTime: origin === 'run-time' }];
  };
  return (await Promise.all([...new Set(addresses)].map(ask))).flat();
}

/** Returns the lines that describe a member whose default takes another path than the configured one, if there is one. */
function disagreement(config: NodeConfig, members: readonly MemberDefault[]): string[] | undefined {
  if (members.some(({ isSetAtRunTime }) => isSetAtRunTime)) return undefined;
  const own = policyTableOf(config, config.replicas).defaultPolicy;
  const isLinearizable = isLinearizablePolicy(own, config.replicas);
  const other = members.find((member) => member.isLinearizable !== isLinearizable);
  if (other === undefined) return undefined;
  return [
    `this cluster has sites, and the default policy is ${other.text} on ${other.node} but ${policyText(own, config.replicas)} here.`,
    'The two order the writes of a key in different logs, so nodes that mix them would lose updates.',
    `Set "policy: ${other.text}" in this node's configuration. To change the default of the whole cluster, run this while`,
    `all its nodes are up, with 0.5.0 or later: dure policy set "" "${policyText(own, config.replicas)}"`,
  ];
}

export interface DefaultPolicyCheck {
  readonly config: QueryConfig;
  readonly storage: Storage;
  readonly hasDirectory: boolean;
  /** Undefined for the bootstrap topology of the configuration. */
  readonly topology: Topology | undefined;
  /** The HTTP addresses of the members to ask. */
  readonly addresses: readonly string[];
}

/**
 * Call it before the node joins, and before it writes anything that the earlier release would not read.
 *
 * @throws StartError if the node might run the default policy on another path than its peers
 */
export async function checkDefaultPolicy(check: DefaultPolicyCheck): Promise<void> {
  const { config, storage, hasDirectory, topology, addresses } = check;
  if (!(topology?.hasSites ?? config.sites.length > 0)) return;
  const last = hasDirectory ? lastRelease(config) : undefined;
  if (last === 'present' || storedClusterId(storage) !== undefined || hasStoredDefault(storage)) return;
  // Without a database, as with the memory engine, only the members know of a policy that was set at run time.
  const isUnnamed = last === 'earlier' && !config.isPolicyNamed && storage.get(identityKey) !== undefined;
  const problem = isUnnamed
    ? [unnamedProblem, ...DEFAULT_POLICY_CHOICES]
    : disagreement(config, await askMembers(config, addresses));
  if (problem === undefined) return;
  const outcome = 'The node was not started, and its data is unchanged: the earlier release still opens it.';
  throw new StartError(EXIT.config, [...problem, outcome].join('\n'));
}

/**
 * Predicts `checkDefaultPolicy` for `dure config check`. The earlier release may still run and hold the database, so the
 * members are asked instead.
 *
 * @returns why the node would not start, or a note that applies only if the cluster is being upgraded
 */
export async function previewDefaultPolicy(
  config: NodeConfig,
): Promise<{ readonly problem?: string; readonly note?: string }> {
  const last = lastRelease(config);
  if (last === 'present') return {};
  // A configuration without a data directory may describe another machine, so its members are not contacted.
  const saved = readMembersFile(config)?.members.map(({ http }) => http) ?? httpAddresses(config.members);
  const addresses = last === undefined ? [] : saved.filter((address) => address !== '');
  // `queryMembers` skips this node's own address, at which the earlier release may answer.
  const members = await askMembers({ ...config, self: { ...config.self, httpPort: 0 } }, addresses);
  if (members.some(({ isSetAtRunTime }) => isSetAtRunTime)) return {};
  if (config.isPolicyNamed) {
    const lines = disagreement(config, members);
    return lines === undefined ? {} : { problem: lines.join('\n') };
  }
  if (members.length === 0 && config.sites.length === 0) return {};
  if (last === 'earlier') return { problem: [unnamedProblem, ...DEFAULT_POLICY_CHOICES].join('\n') };
  const lead =
    'A new cluster needs no default policy. One with sites that is upgraded from 0.5.0 or earlier must name it.';
  return { note: [lead, ...DEFAULT_POLICY_CHOICES].join('\n') };
}
