/** A member's state in an epoch, as shown to operators. */

import type { Topology } from './topology.ts';

/**
 * - `owning`: it is in both tables, or in the only one.
 * - `joining`: it is only in the table after the change; in `enrol`, the change waits for it.
 * - `leaving`: it is only in the table before the change.
 * - `gone`: it is no longer a member and is not contacted, although a table may still list it.
 */
export type MemberState = 'owning' | 'joining' | 'leaving' | 'gone';

export function memberState(topology: Topology, id: string): MemberState {
  if (!topology.has(id)) return 'gone';
  if (topology.phase === 'enrol') return topology.read.has(id) ? 'owning' : 'joining';
  if (!topology.next.has(id)) return 'leaving';
  return (topology.old?.has(id) ?? true) ? 'owning' : 'joining';
}
