/**
 * Decides which policies, function libraries and users a restore sets, before anything is written.
 *
 * | A section without a flag, in | is |
 * |---|---|
 * | the cluster that was backed up | left alone: its changes since the backup, such as a revocation, were deliberate |
 * | another cluster, with no keys and nothing of its own in that section | restored |
 * | any other cluster | accepted if it has all of the backup's already; otherwise the operator must choose |
 *
 * A backup without a cluster id is treated as one of another cluster.
 */

import { bytesOf } from '../../base/bytes.ts';
import { quotedKey } from '../../base/quoted-key.ts';
import { type Cluster, PermissionError } from '../cluster.ts';
import { TransferError } from '../errors.ts';
import {
  type ClusterMetadata,
  type LibraryRecord,
  readFunctions,
  readPolicies,
  readUsers,
} from '../metadata.ts';
import type { MetadataItem, SectionPlan } from './metadata-item.ts';
import { type RestoreOptions, SECTIONS, type Section } from './options.ts';
import { planPolicies } from './policy-plan.ts';
import type { TargetKind } from './target.ts';
import { isOpen, planUsers, userLabel } from './user-plan.ts';

export interface MetadataPlan {
  /** The sections to restore. */
  readonly sections: ReadonlyMap<Section, SectionPlan>;
  /** True if the cluster needs no login now, and will need one. */
  readonly closesCluster: boolean;
}

const namedMax = 5;

/** @throws TransferError that lists every choice that the operator must make */
export async function planMetadata(
  cluster: Cluster,
  metadata: ClusterMetadata,
  kind: TargetKind,
  options: RestoreOptions,
  warn: (message: string) => void,
): Promise<MetadataPlan> {
  const sections = new Map<Section, SectionPlan>();
  const obstacles: string[] = [];
  for (const section of SECTIONS) {
    const isRequested = options.sections[section] === true;
    if (!(options.sections[section] ?? (kind !== 'same' && options.selection !== undefined))) continue;
    if (metadata[section] === null) {
      const fault = `the backup has no ${section}, because the user who made it could not read them`;
      if (section === 'functions' && !isRequested) warn(fault);
      else obstacles.push(`${fault}. Set them up yourself, and use --no-${section}`);
      continue;
    }
    // A user who may not list functions can restore a backup that has none.
    if (section === 'functions' && metadata.functions?.length === 0 && !isRequested) continue;
    try {
      const plan = await planSection(cluster, section, metadata, isRequested);
      sections.set(section, plan);
      const obstacle = obstacleOf(section, plan, kind, options);
      if (obstacle !== undefined) obstacles.push(obstacle);
    } catch (error) {
      if (!(error instanceof PermissionError) || isRequested) throw error;
      obstacles.push(`cannot compare the ${section}: ${error.message}\n    Or use --no-${section}`);
    }
  }
  const lacksLogin = options.sections.users !== false && (await hasLostLogin(cluster, metadata));
  const closesCluster = lacksLogin && setsDefaultUser(sections.get('users'), options);
  if (lacksLogin && !closesCluster && options.selection !== undefined && obstacles.length === 0) {
    obstacles.push(
      'the keys needed a login when they were backed up, and this cluster needs none. Set a password, or use ' +
        '--users --replace to restore the users, or --no-users to leave the keys open',
    );
  }
  if (obstacles.length === 0) return { sections, closesCluster };
  const list = obstacles.map((obstacle) => `\n  - ${obstacle}`).join('');
  throw new TransferError(`this restore needs a decision on its policies, functions or users:${list}`);
}

/** @throws PermissionError */
async function planSection(
  cluster: Cluster,
  section: Section,
  metadata: ClusterMetadata,
  isRequested: boolean,
): Promise<SectionPlan> {
  switch (section) {
    case 'policies':
      return planPolicies(metadata, await readPolicies(cluster), cluster.replicas, isRequested);
    case 'functions':
      return planFunctions(metadata.functions ?? [], await readFunctions(cluster));
    case 'users':
      return planUsers(metadata.users ?? [], await readUsers(cluster));
  }
}

function planFunctions(saved: readonly LibraryRecord[], present: readonly LibraryRecord[]): SectionPlan {
  const sources = new Map(present.map(({ name, source }) => [name, source]));
  const items = saved.map(
    ({ name, source }): MetadataItem => ({
      label: `library ${quotedKey(name)}`,
      target: !sources.has(name) ? 'absent' : sources.get(name) === source ? 'equal' : 'different',
      isProtective: false,
      change: { command: ['FUNCTION', 'LOAD', 'REPLACE', bytesOf(source)] },
    }),
  );
  return { items, hasOwn: present.length > 0, extras: [], notes: [] };
}

/** Returns why a section cannot be restored as the options say, with the choices; or undefined if it can. */
export function obstacleOf(
  section: Section,
  { items, hasOwn, extras }: SectionPlan,
  kind: TargetKind,
  { sections, selection, existing, isResumed }: RestoreOptions,
): string | undefined {
  // Without keys, nothing is exposed, and the summary reports whatever was left out.
  if (selection === undefined) return undefined;
  const isRequested = sections[section] === true;
  const labelsOf = (target: MetadataItem['target']): string[] =>
    items
      .filter((item) => item.target === target && (item.isProtective || !isRequested))
      .map(({ label }) => label);
  // An interrupted restore may have set a part of the section.
  const isNew = kind === 'empty' && (!hasOwn || isResumed);
  const facts = [
    ...described('has its own', kind === 'same' ? [] : extras),
    ...described('has a different', labelsOf('different')),
    ...described("is in use, and lacks the backup's", isNew || isRequested ? [] : labelsOf('absent')),
  ];
  const hasChosen = isRequested && (existing === 'skip' || existing === 'replace');
  if (facts.length > 0 && !hasChosen) {
    return (
      `this cluster ${facts.join('; it ')}. Use one of:\n` +
      `      --${section} --skip-existing  to add the backup's ${section}, and keep all that the cluster has\n` +
      `      --${section} --replace        to also overwrite those that differ, and existing keys\n` +
      `      --no-${section}               to restore no ${section}`
    );
  }
  for (const item of items) {
    if (item.isProtective && isPending(item, existing) && 'problem' in item.change)
      return `the ${item.label} cannot be restored: ${item.change.problem}. Set up the ${section} yourself, and use --no-${section}`;
  }
  return undefined;
}

/** Returns true if the restore is to set this item. */
export function isPending({ target }: MetadataItem, existing: RestoreOptions['existing']): boolean {
  return target === 'absent' || (target === 'different' && existing === 'replace');
}

function described(verb: string, labels: readonly string[]): string[] {
  if (labels.length === 0) return [];
  const more = labels.length > namedMax ? ` and ${labels.length - namedMax} more` : '';
  return [`${verb} ${labels.slice(0, namedMax).join(', ')}${more}`];
}

/** Returns true if the backup's keys needed a login, and the cluster's need none. */
async function hasLostLogin(cluster: Cluster, { users }: ClusterMetadata): Promise<boolean> {
  return users !== null && !isOpen(users) && !(await cluster.needsLogin());
}

function setsDefaultUser(plan: SectionPlan | undefined, { existing }: RestoreOptions): boolean {
  return (
    plan?.items.some((item) => item.label === userLabel('default') && isPending(item, existing)) === true
  );
}
