/** The cause that `dure status` names when nodes have different policies in force. */

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { differencesOf } from '../../../src/http/client/policy-differences.ts';

function causeOf(...nodes: readonly (readonly [inForce: string, changedAt: number])[]): string {
  const reports = nodes.map(([inForce, changedAt], at) => ({
    node: `n${at + 1}`,
    known: { atRunTime: 0, changedAt, fingerprint: '00', inForce },
  }));
  return differencesOf(reports)[0]?.what ?? 'none';
}

test('the node with the older change is named, if the reports show which it is', () => {
  assert.match(causeOf(['aa', 1000], ['bb', 5000]), /^n1 is missing policy changes/);
  assert.match(causeOf(['aa', 0], ['bb', 0]), /^n2 and n1 use different policies/);
  assert.deepEqual([causeOf(['aa', 0], ['aa', 0]), causeOf()], ['none', 'none']);
});
