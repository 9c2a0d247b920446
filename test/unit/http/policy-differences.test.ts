/** The cause that `dure status` names when nodes have different policies in force. */

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { differencesOf } from '../../../src/http/client/policy-differences.ts';

function causeOf(...nodes: readonly (readonly [version: string, inForce: string])[]): string {
  const reports = nodes.map(([version, inForce], at) => ({
    node: `n${at + 1}`,
    version,
    known: { atRunTime: 0, changedAt: 0, fingerprint: '00', inForce },
  }));
  return differencesOf(reports)[0]?.what ?? 'none';
}

test('policies that differ only between releases are blamed on the upgrade', () => {
  assert.match(
    causeOf(['0.5.0', 'aa'], ['0.6.0', 'bb'], ['0.6.0', 'bb']),
    /releases with different defaults/,
  );
  assert.match(
    causeOf(['0.5.0', 'aa'], ['0.6.0', 'bb'], ['0.6.0', 'cc']),
    /^n3 and n2 use different policies/,
  );
  assert.equal(causeOf(['0.5.0', 'aa'], ['0.6.0', 'aa']), 'none');
});
