/** The traffic, detection time and false positives of failure detection, on a virtual network of 3 to 100 nodes. */

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { loadMutant } from '../../../sim/mutants/load.ts';
import { detectionOf, falseDownsOf, trafficOf } from './virtual-network.ts';

test('gossip traffic per node is bounded, and does not grow from 5 to 100 nodes', () => {
  const [three, five, thirty, hundred] = [3, 5, 30, 100].map((size) => trafficOf(size, 1)) as [
    number,
    number,
    number,
    number,
  ];
  assert.ok(three <= five && five < 3300);
  assert.ok(thirty < five * 1.1 && hundred < five * 1.1, `${five} ${thirty} ${hundred} bytes`);
});

test('all members declare a dead node down within 5 s at p99, with and without packet loss', () => {
  for (const [size, kills] of [
    [3, 10],
    [10, 8],
    [100, 3],
  ] as const) {
    for (const loss of [0, 0.05]) {
      const { p50Ms, p99Ms, missed } = detectionOf(size, kills, loss, 3);
      assert.equal(missed, 0);
      assert.ok(p99Ms <= 5000, `${size} nodes: ${p99Ms} ms`);
      // Detection must be slow enough to tolerate a freeze of 2 s.
      assert.ok(p50Ms > 2500);
    }
  }
});

test('no live node is declared down, when idle or with 5 % loss and freezes of 2 s', () => {
  for (const size of [3, 10, 30]) {
    assert.equal(falseDownsOf(size, 1, 0, 0, 5).falseDowns, 0);
    const faulty = falseDownsOf(size, 1, 0.05, 60_000, 6);
    assert.equal(faulty.falseDowns, 0);
    assert.ok(faulty.freezes > 20 && faulty.suspicions > 20);
  }
});

test('the measurement detects false positives: mutant down-without-probe is found', async () => {
  const file = 'test/unit/membership/virtual-network.ts';
  const mutant = await loadMutant<typeof import('./virtual-network.ts')>('down-without-probe', file);
  assert.ok(mutant.falseDownsOf(5, 0.5, 0.05, 60_000, 6).falseDowns > 0);
});
