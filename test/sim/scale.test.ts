/** The traffic of a node and of a request does not grow with the cluster. */

import assert from 'node:assert/strict';
import { it, type TestContext } from 'node:test';
import { measureScale, type ScaleOptions, type ScaleResult, type Traffic } from '../../sim/studies/scale.ts';
import { oldPlacement } from '../../src/migrate/old-placement.ts';

function measure(test: TestContext, options: ScaleOptions): ScaleResult {
  const result = measureScale(options);
  const rounded = (_: string, value: unknown) =>
    typeof value === 'number' ? Number(value.toFixed(2)) : value;
  test.diagnostic(JSON.stringify({ ...options, ...result }, rounded));
  assert.deepEqual(result.findings, []);
  return result;
}

it('frames and log entries for each request level off from 3 to 100 nodes', (test) => {
  const workloads = ['INCR', 'routed INCR'];
  const [at3, at12, at30, at100] = [3, 12, 30, 100].map((nodes) => measure(test, { nodes, workloads }));
  const growth = (from: ScaleResult, to: ScaleResult, workload: string, count: keyof Traffic): number =>
    to.requests[workload]![count] / from.requests[workload]![count];
  for (const workload of workloads) assert.ok(growth(at12!, at100!, workload, 'entries') <= 1.2, workload);
  assert.ok(growth(at12!, at100!, 'routed INCR', 'frames') <= 1.2);
  // A pipeline is split among the leaders, so frames grow until each request and its reply have their own.
  assert.ok(growth(at30!, at100!, 'INCR', 'frames') <= 1.2);
  // Three nodes have one log, whose entries hold the requests of all three.
  assert.ok(growth(at3!, at100!, 'routed INCR', 'entries') <= 3.5);

  const scattered = measure(test, { nodes: 12, workloads, style: oldPlacement });
  for (const workload of workloads) assert.ok(growth(at12!, scattered, workload, 'entries') >= 3, workload);
});

it('three sites of twenty nodes send as many messages as smaller ones, idle and for each request', (test) => {
  const workloads = ['SET', 'GET', 'INCR', 'linearizable INCR'];
  const [small, medium, large] = [9, 30, 60].map((nodes) =>
    measure(test, { nodes, hasSites: true, workloads }),
  );
  assert.ok(
    large!.idle.messages <= 1.2 * small!.idle.messages && large!.idle.bytes <= 1.2 * small!.idle.bytes,
  );
  // The margin covers background work, and that more requests are forwarded in a larger site.
  for (const [name, { messages }] of Object.entries(large!.requests))
    assert.ok(messages <= 1.05 * medium!.requests[name]!.messages + 1.5, name);
});
