/**
 * The limits of a siblings row in values, bytes and actors: what is refused, what the error says, and how a client
 * recovers.
 */

import assert from 'node:assert/strict';
import { describe, test } from 'node:test';
import { byteString } from '../../../../src/base/bytes.ts';
import type { CodedError } from '../../../../src/base/errors.ts';
import type { CausalContext } from '../../../../src/causality/version-set.ts';
import type { Versions } from '../../../../src/node/api/api.ts';
import { NODE_LIMITS_DEFAULT } from '../../../../src/node/api/options.ts';
import type { Policy } from '../../../../src/policy/policy.ts';
import { encodeContext, VECTOR_ENTRIES_MAX } from '../../../../src/rows/causal-context.ts';
import { rowKeyOf } from '../../../../src/rows/key.ts';
import { KIND_STRING } from '../../../../src/rows/row.ts';
import { PumpedCluster } from '../../../support/pumped-cluster.ts';

const siblings: Policy = { r: 2, w: 2, strict: false, conflicts: 'siblings' };
const plain: Policy = { r: 2, w: 2, strict: false, conflicts: 'last-write-wins' };
const MiB = 1024 * 1024;

function versions(cluster: PumpedCluster, id: string, key: string): Versions {
  let read: Versions | undefined;
  cluster.node(id).readVersions(key, { policy: siblings }, (error, answer) => {
    assert.equal(error, undefined);
    read = answer;
  });
  cluster.pump();
  assert.ok(read, 'the read is answered');
  return read;
}

/** Writes a value of `bytes` bytes, all of them `letter`. */
function put(
  cluster: PumpedCluster,
  id: string,
  key: string,
  [letter, bytes]: readonly [string, number],
  { context, policy = siblings }: { context?: Uint8Array; policy?: Policy } = {},
): CodedError | undefined {
  let answer: [CodedError | undefined] | undefined;
  const value = new Uint8Array(bytes).fill(letter.charCodeAt(0));
  const options = context === undefined ? { policy } : { policy, context };
  cluster.node(id).write(key, { kind: KIND_STRING, value, expireAt: 0 }, options, (error) => {
    answer = [error];
  });
  cluster.pump();
  assert.ok(answer, 'the write is answered');
  return answer[0];
}

function letters(cluster: PumpedCluster, id: string, key: string): string {
  return versions(cluster, id, key)
    .versions.map(({ value }) => byteString(value.subarray(0, 1)))
    .sort()
    .join('');
}

/** Returns a context with one write of each of `actors` actors, as another cluster might have issued for the key. */
function foreignContext(cluster: PumpedCluster, key: string, actors: number, first = 1): Uint8Array {
  const time = cluster.node('n1').wall() - 1000;
  const vector = Array.from({ length: actors }, (_, i) => ({
    actor: first + i,
    counter: 7,
    time,
    logical: 0,
  }));
  const seen: CausalContext = { vector, register: undefined };
  return encodeContext(rowKeyOf(key), { vector: seen.vector, register: undefined, siblings: [] });
}

describe('limits of siblings', () => {
  test('a write that would exceed 4 MiB per row is refused, unless its context replaces the siblings', () => {
    const cluster = new PumpedCluster({ limits: { ...NODE_LIMITS_DEFAULT, pairBytesMax: 2 * MiB } });
    for (const letter of ['a', 'b', 'c'])
      assert.equal(put(cluster, 'n1', 'k', [letter, 1.2 * MiB]), undefined);
    const refused = put(cluster, 'n2', 'k', ['d', 1.2 * MiB]);
    assert.equal(refused?.code, 'siblings-full');
    assert.equal(refused.outcome, 'fail');
    assert.match(refused.message, new RegExp(`limit is ${4 * MiB}; nothing was written`));
    assert.equal(letters(cluster, 'n3', 'k'), 'abc');
    const { context } = versions(cluster, 'n2', 'k');
    assert.equal(put(cluster, 'n2', 'k', ['e', 1.2 * MiB], { context }), undefined);
    assert.equal(letters(cluster, 'n3', 'k'), 'e');
    const status = cluster.node('n2').status().siblings!;
    assert.equal(status.refused, 1);
    assert.equal(status.refusedPrefix, 'k');
    cluster.finish();
  });

  test('a single value that is too large for a siblings row is refused as pair-too-large', () => {
    const cluster = new PumpedCluster({ limits: { ...NODE_LIMITS_DEFAULT, pairBytesMax: 20 * MiB } });
    const refused = put(cluster, 'n1', 'k', ['a', 19 * MiB]);
    assert.equal(refused?.code, 'pair-too-large');
    assert.match(refused.message, /nothing was written/);
    assert.equal(
      put(cluster, 'n1', 'k', ['a', 19 * MiB], { policy: plain }),
      undefined,
      'it fits without siblings',
    );
    cluster.advance(20);
    // No sibling fits beside such a value, but a smaller value can replace it.
    assert.equal(put(cluster, 'n2', 'k', ['b', 10])?.code, 'siblings-full');
    const { context } = versions(cluster, 'n2', 'k');
    assert.equal(put(cluster, 'n2', 'k', ['b', 10], { context }), undefined);
    assert.equal(letters(cluster, 'n3', 'k'), 'b');
    cluster.finish();
  });

  test('a key may exceed the limit of values after a network partition, and accepts writes that reduce them', () => {
    const cluster = new PumpedCluster({ limits: { ...NODE_LIMITS_DEFAULT, siblingsMax: 2 } });
    const one: Policy = { ...siblings, r: 1, w: 1 };
    cluster.isolate('n1');
    cluster.pump();
    for (const letter of ['a', 'b']) put(cluster, 'n1', 'k', [letter, 1], { policy: one });
    for (const letter of ['c', 'd']) put(cluster, 'n2', 'k', [letter, 1], { policy: one });
    const { context } = versions(cluster, 'n2', 'k');
    cluster.healAll();
    cluster.advance(2000);
    assert.equal(letters(cluster, 'n1', 'k'), 'abcd', 'no value is dropped');
    assert.equal(put(cluster, 'n1', 'k', ['e', 1])?.code, 'siblings-full');
    assert.equal(
      put(cluster, 'n1', 'k', ['f', 1], { context }),
      undefined,
      'the write reduces four values to three',
    );
    assert.equal(letters(cluster, 'n3', 'k'), 'abf');
    cluster.finish();
  });

  test('a context from another cluster replaces no value', () => {
    const cluster = new PumpedCluster({});
    put(cluster, 'n1', 'k', ['a', 1]);
    assert.equal(put(cluster, 'n2', 'k', ['b', 1], { context: foreignContext(cluster, 'k', 3) }), undefined);
    assert.equal(letters(cluster, 'n3', 'k'), 'ab');
    cluster.finish();
  });

  test('a key with too many actors refuses writes, and the remedy in the error works', () => {
    const cluster = new PumpedCluster({});
    put(cluster, 'n1', 'k', ['a', 1]);
    const context = foreignContext(cluster, 'k', VECTOR_ENTRIES_MAX);
    const refused = put(cluster, 'n1', 'k', ['b', 1], { context });
    assert.equal(refused?.code, 'siblings-full');
    assert.match(refused.message, /more than 128 actors; nothing was written;.*DURE\.WITH PA\/EC LWW DO SET/);
    // One actor fewer fits, because the coordinator's own entry already exists.
    assert.equal(
      put(cluster, 'n1', 'k', ['b', 1], { context: foreignContext(cluster, 'k', VECTOR_ENTRIES_MAX - 1) }),
      undefined,
    );
    // Another coordinator would be one actor too many, except for a last-write-wins write.
    const seen = versions(cluster, 'n2', 'k').context;
    assert.equal(put(cluster, 'n2', 'k', ['c', 1], { context: seen })?.code, 'siblings-full');
    assert.equal(put(cluster, 'n2', 'k', ['d', 1], { policy: plain }), undefined);
    assert.equal(put(cluster, 'n2', 'k', ['e', 1]), undefined, 'the vector has been reset');
    assert.equal(letters(cluster, 'n3', 'k'), 'de');
    cluster.finish();
  });
});
