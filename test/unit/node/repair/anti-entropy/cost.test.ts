/** Upper bounds on the traffic of anti-entropy. */

import assert from 'node:assert/strict';
import { it } from 'node:test';
import { measureRepairCost } from './cost.ts';

it('100 differences in 100,000 rows: metadata, row bytes and equal partitions stay within their bounds', () => {
  const cost = measureRepairCost(100_000, 100, 100);
  assert.equal(cost.found, 100);
  assert.equal(cost.exchanged, 100);
  assert.ok(
    cost.metadataBytesPerRow <= 270,
    `${cost.metadataBytesPerRow} bytes of metadata per differing row`,
  );
  assert.ok(cost.rowShare >= 1 && cost.rowShare <= 1.1, `${cost.rowShare} times the minimum of row bytes`);
  assert.ok(cost.equalBytesPerPartition <= 64, `${cost.equalBytesPerPartition} bytes per equal partition`);
});
