/** The cost that `dure site add` and `dure dev --sites` state is that of the policy's path. */

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { costWithSites } from '../../../src/main/config/site-policy.ts';
import { policyFromText } from '../../../src/policy/policy-text.ts';

for (const [policy, cost, alternative] of [
  ['PC/EC', /one round trip between sites/, 'PA/EC'],
  ['R=1 W=3 STRICT', /one round trip between sites/, 'PA/EC'],
  ['PA/EC', /two sites can grant the same lock/, 'PC/EC'],
  ['PC/EC SIBLINGS', /Each site serves alone/, 'PC/EC'],
  ['PA/EC HOME=eu', /Commands run in site eu/, 'PC/EC'],
] as const) {
  test(`the cost of ${policy} with sites`, () => {
    const lines = costWithSites(policyFromText(policy, 3), 3);
    assert.ok(lines[0]!.includes(policy), lines[0]);
    assert.match(lines.join(' '), cost);
    assert.ok(lines.at(-1)!.endsWith(`PREFIX ${alternative}`), lines.at(-1));
  });
}
