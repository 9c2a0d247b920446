/**
 * Keeps a command that asks several nodes from mixing the answers of two clusters, which may share their name, their node
 * ids and even an address. The command means the cluster of most of its seeds.
 */

import type { ClusterId } from '../../ports/cluster-check.ts';

/** Returns the most frequent id, and of several the first. */
export function mostCommonId(ids: readonly (ClusterId | undefined)[]): ClusterId | undefined {
  const known = ids.filter((id) => id !== undefined);
  return [...Map.groupBy(known, (id) => id).values()].sort((a, b) => b.length - a.length)[0]?.[0];
}

/** A node without an id is not foreign: it is empty, or has yet to learn the id. */
export function isForeign(id: ClusterId | undefined, own: ClusterId | undefined): id is ClusterId {
  return id !== undefined && own !== undefined && id !== own;
}

export function foreignProblem(id: ClusterId): string {
  return `it belongs to another cluster, ${id}`;
}
