/** The oracle of stamps: which writes must be stamped above one that was acknowledged before they were sent. */

import assert from 'node:assert/strict';
import { it } from 'node:test';
import { DiskMonitor } from '../../../sim/history.ts';
import type { RunRecord } from '../../../sim/oracles/oracle.ts';
import { checkOrder } from '../../../sim/oracles/order.ts';
import { encodeTimestamp } from '../../../src/rows/row.ts';

/** Findings where the second of two writes has the lower stamp. @param isMerged it was seen among rows, and not only in a redo record */
function findings(outcome: string, isMerged: boolean): number {
  const diskMonitor = new DiskMonitor();
  const history = ['ok', outcome].map((each, at) => {
    const id = at + 1;
    diskMonitor.timestamps.set(id, encodeTimestamp({ time: 1000 - at, logical: 0, actor: 7, counter: id }));
    if (at === 0 || isMerged) diskMonitor.merged.add(id);
    return {
      id,
      kind: 'write',
      key: 0,
      node: 0,
      invokedAt: 0,
      invokeOrder: 2 * at,
      returnOrder: 2 * at + 1,
      outcome: each,
    };
  });
  const plan = { strict: true, n: 3, r: 2, w: 2, nodes: 3, faults: [] };
  return checkOrder({ plan, history, diskMonitor } as unknown as RunRecord).length;
}

it('a lower stamp is found of a write that was acknowledged or took effect, and not of a record that came to nothing', () => {
  assert.deepEqual([findings('ok', false), findings('unknown', true), findings('unknown', false)], [1, 1, 0]);
});
