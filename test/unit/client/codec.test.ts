/** The default codec keeps the digits of integers, and the numbers that a program has stored. */

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { jsonCodec, textCodec } from '../../../client/index.ts';

const decode = (text: string): unknown => jsonCodec().decode(textCodec.encode(text));
const encode = (value: unknown): string => textCodec.decode(jsonCodec().encode(value));

test('an integer that a number would change is a bigint, at any depth', () => {
  for (const integer of [2n ** 53n + 1n, -(2n ** 53n) - 1n, 2n ** 60n, 10n ** 21n, 10n ** 400n]) {
    assert.equal(decode(String(integer)), integer);
    const [text, value] = [`[null,{"a":[],"b":{"c":${integer}}}]`, [null, { a: [], b: { c: integer } }]];
    assert.deepEqual(decode(text), value);
    assert.equal(encode(value), text);
  }
});

test('a stored number returns as that number', () => {
  const numbers = [2 ** 53 - 1, 2 ** 53, 2 ** 60, -(2 ** 60), 1e20, 1e21, Number.MAX_VALUE, 0.1 + 0.2];
  assert.equal(encode(numbers), JSON.stringify(numbers));
  assert.deepEqual(decode(JSON.stringify(numbers)), numbers);
  assert.deepEqual(decode('[1e20,10000000000000000.0,"a 12345678901234567"]'), [
    1e20,
    1e16,
    'a 12345678901234567',
  ]);
});

test('NaN and infinities become null, and other values without JSON are rejected', () => {
  assert.equal(encode([Number.NaN, Number.POSITIVE_INFINITY]), '[null,null]');
  assert.equal(encode([Number.NaN, 1n]), '[null,1]');
  const cycle: unknown[] = [1n];
  cycle.push(cycle);
  for (const value of [undefined, cycle]) assert.throws(() => encode(value), TypeError);
});
