/** The traffic of three sites does not follow their size. */

import assert from 'node:assert/strict';
import { it } from 'node:test';
import { measureScale } from '../../sim/scale.ts';

/** The messages of a request with nine replicas, when it is forwarded and no two share a frame, plus a few pings. */
const framesMax = { SET: 24, GET: 8, INCR: 31, 'linearizable INCR': 66 };

it('ninety nodes exchange no more messages than the replicas of a request need', (test) => {
  const [small, large] = [measureScale(3), measureScale(30)];
  test.diagnostic(JSON.stringify({ small, large }));
  assert.deepEqual([...small.findings, ...large.findings], []);
  assert.ok(large.idle.frames <= 1.3 * small.idle.frames && large.idle.bytes <= 1.3 * small.idle.bytes);
  for (const [name, limit] of Object.entries(framesMax))
    assert.ok(large.requests[name]!.frames <= limit, name);
});
