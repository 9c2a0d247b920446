/** The queue of damaged rows is bounded. */

import assert from 'node:assert/strict';
import { it } from 'node:test';
import { RowRepairer } from '../../../../src/node/repair/recovery/row-repair.ts';
import { rowKeyOf } from '../../../../src/rows/key.ts';

type Dependencies = ConstructorParameters<typeof RowRepairer>;

it('queues 10,000 damaged rows, and a further one only if it is reported again when there is room', () => {
  // This node no longer replicates any row, so a tick empties the queue.
  const plans = { of: () => ({ selfIsTarget: false }) };
  const context = { n: 3, now: () => 0, limits: { requestsMax: 1000 }, plans };
  const repairer = new RowRepairer(...([context, {}] as unknown as Dependencies));
  const isQueued = (key: string): boolean => {
    repairer.damaged(rowKeyOf(key));
    return !repairer.damaged(rowKeyOf(key));
  };
  for (let at = 0; at < 10_000; at++) assert.ok(isQueued(`key${at}`));
  assert.equal(isQueued('further'), false);
  repairer.tick(0);
  assert.equal(isQueued('further'), true);
});
