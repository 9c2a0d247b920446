/**
 * The timestamp oracle: a write must have a higher timestamp than any write that was acknowledged before it was sent.
 */

import assert from 'node:assert/strict';
import { it } from 'node:test';
import { DiskMonitor } from '../../../sim/monitors/history.ts';
import type { RunRecord } from '../../../sim/oracles/oracle.ts';
import { checkOrder } from '../../../sim/oracles/order.ts';
import { encodeTimestamp } from '../../../src/rows/row.ts';

/**
 * Counts the findings when the second of two writes has the lower timestamp. `isMerged` is true if that write was seen
 * among the rows, and not only in a redo record.
 */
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

it('a lower timestamp is a violation if its write was acknowledged or took effect, but not if it was only logged', () => {
  assert.deepEqual([findings('ok', false), findings('unknown', true), findings('unknown', false)], [1, 1, 0]);
});
