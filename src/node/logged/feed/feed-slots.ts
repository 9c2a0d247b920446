/** The slots that may hold rows of the change feed: the first one of each partition. */

import type { Group, GroupLayout } from '../layout.ts';

const cache: WeakMap<GroupLayout, ReadonlyMap<Group, readonly number[]>> = new WeakMap();

/** Returns them by the group that owns their linearizable keys. The feed is the merge of the rows of these groups. */
export function feedSlotsOf(layout: GroupLayout): ReadonlyMap<Group, readonly number[]> {
  return cache.getOrInsertComputed(layout, () => {
    const { read } = layout.topology;
    const slots = Array.from({ length: read.partitionCount }, (_, partition) => read.firstSlotOf(partition));
    return Map.groupBy(slots, (slot) => layout.groupOf(read.preferenceList(slot))!);
  });
}
