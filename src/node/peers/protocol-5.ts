/**
 * What is owed to nodes that speak protocol 5 while a cluster is upgraded, one node after the other. When that protocol is no
 * longer served, this file goes, and whoever calls it gets simpler.
 */

import { CodedError } from '../../base/errors.ts';
import type { Plan } from '../../coordinator/plan.ts';
import type { PolicyDocument } from '../../coordinator/policy-document.ts';
import type { NodeId } from '../../ports/transport.ts';
import { databaseOf } from '../../ring/databases.ts';
import type { RowKey } from '../../rows/key.ts';
import type { Link } from './link.ts';

/** What it needs of a node: `NodeContext` has it. */
interface Peers {
  readonly self: NodeId;
  readonly links: { get(id: NodeId): Link | undefined; all(): Iterable<Link> };
}

// A member that was never reached is neither of these two.

function isNewer(link: Link | undefined): boolean {
  return link !== undefined && link.version > 5;
}

function isOlder(link: Link | undefined): boolean {
  return link !== undefined && link.version > 0 && link.version <= 5;
}

/** Whether a node carries out programs: one of protocol 5 knows the updates of single commands alone. */
export function knowsPrograms({ links, self }: Peers, id: NodeId | undefined): boolean {
  return id === undefined || id === self || isNewer(links.get(id));
}

/** Whether all whom a read may ask understand guarded writes. */
export function knowGuards({ links }: Peers, { remotesLive }: Plan): boolean {
  for (const id of remotesLive) if (!isNewer(links.get(id))) return false;
  return true;
}

/** Whether a node knows redo records. A member that was never reached counts as one that does: it is refused nothing that it could spoil. */
export function knowsRecords({ links }: Peers, id: NodeId): boolean {
  return !isOlder(links.get(id));
}

/** Whether a node keeps scripts. */
export function knowsScripts(link: Link): boolean {
  return isNewer(link);
}

/** Whether a node knows publish and subscribe: one of protocol 5 has no subscribers, and is told nothing. */
export function knowsPubSub(link: Link): boolean {
  return isNewer(link);
}

/** Whether a node tells of changed keys, and can be told of them. */
export function knowsTracking(link: Link): boolean {
  return isNewer(link);
}

/** Whether a node can be told of the flush of one database. */
export function knowsDatabases(link: Link): boolean {
  return isNewer(link);
}

/** What a member can read of the policies: one of protocol 5 knows no notes. */
export function policiesToldTo(link: Link, document: PolicyDocument): PolicyDocument {
  return isOlder(link) ? document.withoutNotes : document;
}

/** The database that a flush is said to be of, to a node that asked for a row of it: one of protocol 5 knows only one. */
export function databaseToldTo({ links }: Peers, id: NodeId, rowKey: RowKey): number | undefined {
  return isNewer(links.get(id)) ? databaseOf(rowKey, 2) : undefined;
}

/**
 * Whether no member speaks protocol 5. Only then can collections and databases other than 0 be used: for such a node there is one
 * database, which it would empty as a whole. Members that were never reached count as upgraded.
 */
export function areUpgraded({ links }: { readonly links: Pick<Peers['links'], 'all'> }): boolean {
  for (const link of links.all()) if (isOlder(link)) return false;
  return true;
}

export function databasesUnknown(): CodedError {
  const message =
    'databases other than 0 work when all nodes are upgraded; nothing was done; upgrade the others';
  return new CodedError('unsupported', 'fail', message);
}

/** Rows of collections are of a form that such a node takes for damage. */
export function collectionsUnknown(): CodedError {
  const message =
    'collections can be written when all nodes are upgraded; nothing was written; upgrade the others';
  return new CodedError('unsupported', 'fail', message);
}

/** For a program whose keys are coordinated by such a node. */
export function programUnknown(id: NodeId): CodedError {
  const message = `transactions and scripts work when all nodes are upgraded, and ${id} is of an older release; nothing was written; upgrade it`;
  return new CodedError('unsupported', 'fail', message);
}
