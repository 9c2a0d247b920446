/** Policies survive their text, JSON and binary encodings. */

import assert from 'node:assert/strict';
import { describe, test } from 'node:test';
import * as fc from 'fast-check';
import { CodedError } from '../../src/base/errors.ts';
import type { Policy } from '../../src/policy/policy.ts';
import { decodeConfiguredPolicies, encodeConfiguredPolicies } from '../../src/policy/policy-entries.ts';
import {
  POLICY_TTL_MS_MAX,
  policyFromText,
  policyFromValue,
  policyText,
  policyView,
} from '../../src/policy/policy-text.ts';

const replicas = fc.integer({ min: 1, max: 9 });

function policies(n: number): fc.Arbitrary<Policy> {
  const numbers = {
    r: fc.integer({ min: 1, max: n }),
    w: fc.integer({ min: 1, max: n }),
    strict: fc.boolean(),
  };
  const rest = {
    leaderless: fc.constant(true),
    evict: fc.boolean(),
    conflicts: fc.constantFrom('siblings' as const, 'last-write-wins' as const),
    siblingsRead: fc.constantFrom('newest' as const, 'error' as const),
    ttlMs: fc.oneof(
      fc.integer({ min: 0, max: POLICY_TTL_MS_MAX }),
      fc.integer({ min: 0, max: 36_500 }).map((days) => days * 86_400_000),
    ),
  };
  const records = fc.record({ ...numbers, ...rest }, { requiredKeys: ['r', 'w', 'strict'] });
  return records.map((record) => ({ ...record }) as Policy);
}

const policyAndN = replicas.chain((n) => policies(n).map((policy) => ({ n, policy })));

describe('policies', () => {
  test('survive formatting and parsing as text, in upper or lower case', async () => {
    await fc.assert(
      fc.property(policyAndN, fc.boolean(), ({ n, policy }, isLowerCase) => {
        const text = policyText(policy, n);
        assert.deepEqual(policyFromText(isLowerCase ? text.toLowerCase() : text, n), policy);
      }),
    );
  });

  test('survive conversion to JSON and back', async () => {
    await fc.assert(
      fc.property(policyAndN, ({ n, policy }) => {
        const full = { conflicts: 'last-write-wins', siblingsRead: 'newest', ttlMs: 0, ...policy };
        assert.deepEqual(policyFromValue(JSON.parse(JSON.stringify(policyView(policy))), n), full);
      }),
    );
  });

  test('parse from arbitrary text with valid quorums, or are rejected as invalid', async () => {
    const words = fc.constantFrom(
      'PA/EC',
      'PC/EL',
      'R=1',
      'R=3',
      'W=2',
      'W=9',
      'STRICT',
      'LWW',
      'TTL=5s',
      'x',
    );
    const texts = fc.oneof(
      fc.string(),
      fc.array(words, { maxLength: 6 }).map((list) => list.join(' ')),
    );
    await fc.assert(
      fc.property(texts, replicas, (text, n) => {
        try {
          const { r, w } = policyFromText(text, n);
          assert.ok(r >= 1 && r <= n && w >= 1 && w <= n, text);
        } catch (error) {
          assert.ok(error instanceof CodedError && error.code === 'invalid', String(error));
        }
      }),
    );
  });
});

test('the entry of the configured policies keeps them, and does not depend on their order', async () => {
  const rules = fc.uniqueArray(fc.record({ prefix: fc.string(), policy: policies(9) }), {
    selector: ({ prefix }) => prefix,
  });
  await fc.assert(
    fc.property(fc.boolean(), policies(9), rules, (isNamed, defaultPolicy, given) => {
      const entry = encodeConfiguredPolicies({ isNamed, defaultPolicy, rules: given });
      const sorted = given
        .toSorted((a, b) => (a.prefix < b.prefix ? -1 : 1))
        .map((rule) => ({ ...rule, time: 0 }));
      assert.deepEqual(decodeConfiguredPolicies(entry), { isNamed, defaultPolicy, rules: sorted });
      assert.deepEqual(
        encodeConfiguredPolicies({ isNamed, defaultPolicy, rules: given.toReversed() }),
        entry,
      );
    }),
  );
});
