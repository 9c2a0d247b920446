/** The traffic of three sites at 90 nodes stays within the figures of docs/operating/sizing.md. */

import assert from 'node:assert/strict';
import { it } from 'node:test';
import { measureScale } from '../../sim/scale.ts';

/** The measured frames of a request, with a margin. An announcement to all members exceeds it. */
const framesMax = { SET: 24, GET: 8, INCR: 31, 'linearizable INCR': 66 };

it('ninety nodes stay within the measured traffic, idle and for each request', (test) => {
  const [small, large] = [measureScale(3), measureScale(30)];
  test.diagnostic(JSON.stringify({ small, large }));
  assert.deepEqual([...small.findings, ...large.findings], []);
  assert.ok(large.idle.frames <= 1.3 * small.idle.frames && large.idle.bytes <= 1.3 * small.idle.bytes);
  for (const [name, limit] of Object.entries(framesMax))
    assert.ok(large.requests[name]!.frames <= limit, name);
});
