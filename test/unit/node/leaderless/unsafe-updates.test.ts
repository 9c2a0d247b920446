/** Which updates on keys that are not linearizable are counted, and which also get advice. */

import assert from 'node:assert/strict';
import { it } from 'node:test';
import type { UpdateFamily } from '../../../../src/node/api/status.ts';
import { UnsafeUpdates } from '../../../../src/node/leaderless/conflicts/unsafe-updates.ts';
import type { Policy } from '../../../../src/policy/policy.ts';
import { policyFromText } from '../../../../src/policy/policy-text.ts';

const n = 3;
const policies: Readonly<Record<string, string>> = {
  available: 'PA/EC',
  strict: 'PC/EC',
  leaderless: 'PA/EC LEADERLESS',
  fast: 'PA/EL',
};

function policyOf(key: string): Policy {
  return policyFromText(policies[key.split(':')[0]!]!, n);
}

/** Returns the count and the prefix that are reported after one update of each key. */
function reportAfter(family: UpdateFamily, ...keys: readonly string[]): readonly unknown[] {
  const updates = new UnsafeUpdates(() => family);
  for (const key of keys) updates.record(key, policyOf(key), n, '', []);
  return updates.status(policyOf, n).flatMap(({ count, prefix }) => [count, prefix]);
}

it('a counter is counted under PA/EC, but gets advice only without a leader', () => {
  assert.deepEqual(reportAfter('counter', 'available:1', 'available:2'), [2, '']);
  assert.deepEqual(reportAfter('counter', 'leaderless:1'), [1, 'leaderless:']);
  assert.deepEqual(reportAfter('counter', 'available:1', 'fast:1', 'available:2'), [3, 'fast:']);
  assert.deepEqual(reportAfter('counter', 'strict:1'), []);
});

it('locks and WATCH get advice unless their key is linearizable', () => {
  for (const family of ['lock', 'watch'] as const) {
    assert.deepEqual(reportAfter(family, 'fast:1', 'available:1'), [2, 'available:']);
    assert.deepEqual(reportAfter(family, 'strict:1'), []);
  }
});
