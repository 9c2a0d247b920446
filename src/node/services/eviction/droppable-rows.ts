/** Decides whether a node may delete a row outright, without a tombstone or a horizon. See docs/internals/eviction.md. */

import type { RowKey } from '../../../rows/key.ts';
import { isSoleMember } from '../../cluster/topology/sole-member.ts';
import type { EvictionContext } from './dependencies.ts';

/** Returns true if neither this version of the key nor an older one can return once the row is gone. */
export function mayDropRow(context: EvictionContext, rowKey: RowKey): boolean {
  return (
    isSoleMember(context) && context.topology.phase === 'steady' && !context.groups.unapplied.includes(rowKey)
  );
}
