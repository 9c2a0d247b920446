/** Explains to an operator what a default policy means in a cluster with sites. See docs/operating/sites.md. */

import { isLinearizablePolicy, type Policy } from '../../policy/policy.ts';
import { policyText } from '../../policy/policy-text.ts';

const linearizableCost = [
  'All sites decide together, so commands wait for another site: a write takes one round trip between sites from the',
  'primary site, and two from the others. Without a majority of all replicas they fail, so two sites need a witness.',
];

const siteLocalCost = [
  'Each site serves alone, with no round trip to another, and replicates later. So two sites can grant the same lock or',
  'pop the same element, a read can miss the write of another site, and a lost site takes its last writes with it.',
];

function homeCost(home: string): readonly string[] {
  return [
    `Commands run in site ${home}, which costs the other sites one round trip. They receive its writes later, so a read`,
    `can miss a write while ${home} is cut off, and the loss of ${home} loses its last writes.`,
  ];
}

function indented(lines: readonly string[], indent: string): string[] {
  return lines.map((line) => indent + line);
}

/** Returns lines that name the default policy, what it costs with several sites, and the alternative. */
export function costWithSites(policy: Policy, n: number): string[] {
  const isLinearizable = isLinearizablePolicy(policy, n);
  const localCost = policy.home === undefined ? siteLocalCost : homeCost(policy.home);
  const alternative = isLinearizable
    ? 'For keys that may differ between sites for a while: dure policy set PREFIX PA/EC'
    : 'For locks, ids and other keys that need one order: dure policy set PREFIX PC/EC';
  return [
    `The default policy is ${policyText(policy, n)}. With several sites:`,
    ...indented([...(isLinearizable ? linearizableCost : localCost), alternative], '  '),
  ];
}

/** Why and how a cluster with sites that an earlier release created names its default policy. */
export const DEFAULT_POLICY_CHOICES: readonly string[] = [
  'The default was PA/EC up to release 0.5.0, and is now PC/EC. With sites, the two order the writes of a key in different',
  'logs, so nodes that mix them would lose updates. Choose one for the whole cluster:',
  '  - To keep PA/EC, add "policy: PA/EC" to the configuration of every node.',
  ...indented(siteLocalCost, '    '),
  '  - To adopt PC/EC, run this while all nodes are up, with 0.5.0 or later: dure policy set "" PC/EC',
  '    It switches all nodes together; a setting that they get one by one does not.',
  ...indented(linearizableCost, '    '),
];
