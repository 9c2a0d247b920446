/**
 * Finds the elements of large collections whose part row a replica stored before a head row that knows of them. A DEL writes only the
 * head row, so such an element can be read and still survive it (docs/internals/known-limitations.md).
 */

import { byteString } from '../../src/base/bytes.ts';
import { covers } from '../../src/causality/version-set.ts';
import { isHeadKey, isRowKey, rowKeyElement } from '../../src/rows/key.ts';
import { isRowIntact } from '../../src/rows/row.ts';
import { isSiblingsRow, versionsOfRow } from '../../src/rows/siblings.ts';
import { isLinearizablePlan, type Plan } from '../plans/plan.ts';
import type { Cluster } from '../world/cluster.ts';

/** Returns a set that receives the ids of those elements. It stays empty where a log orders all writes. */
export function watchEarlyParts(cluster: Cluster, plan: Plan): ReadonlySet<number> {
  const ids = new Set<number>();
  if (plan.parts === undefined || isLinearizablePlan(plan)) return ids;
  cluster.writeListeners.push(({ disk }, batch) => {
    for (const { key, value } of batch) {
      if (value === undefined || !isRowKey(key) || isHeadKey(key) || !isSiblingsRow(value)) continue;
      const headKey = key.slice(0, -rowKeyElement(key).length);
      const head = batch.findLast((write) => write.key === headKey)?.value ?? disk.peek(headKey);
      const vector = head !== undefined && isRowIntact(headKey, head) ? versionsOfRow(head).vector : [];
      for (const { event, name = '', value: element } of versionsOfRow(value).siblings) {
        // The id is in the name or in the value, and an entry of a stream has its field before it.
        const id = /v(\d+)\./.exec(name + byteString(element.value))?.[1];
        if (id !== undefined && !covers(vector, event)) ids.add(Number(id));
      }
    }
  });
  return ids;
}
