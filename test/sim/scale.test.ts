/** The traffic of three sites does not grow with their size. docs/operating/sizing.md has the figures. */

import assert from 'node:assert/strict';
import { it } from 'node:test';
import { measureScale } from '../../sim/scale.ts';

it('ninety nodes send as many messages as fewer do, idle and for each request', (test) => {
  const [small, medium, large] = [measureScale(3), measureScale(10), measureScale(30)];
  test.diagnostic(JSON.stringify({ small, medium, large }));
  assert.deepEqual([...small.findings, ...medium.findings, ...large.findings], []);
  assert.ok(large.idle.messages <= 1.2 * small.idle.messages && large.idle.bytes <= 1.2 * small.idle.bytes);
  // In a site of three nodes, no request is forwarded, and all share their replicas. The margin covers background work,
  // and that fewer requests share the messages of a log where there are more groups.
  for (const [name, { messages }] of Object.entries(large.requests))
    assert.ok(messages <= 1.05 * medium.requests[name]!.messages + 1.5, name);
});
