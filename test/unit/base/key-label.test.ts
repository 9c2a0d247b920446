/** Key names stay text in a terminal and on the page. */

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { keyLabel, prefixLabel } from '../../../src/base/key-label.ts';

test('a readable key is shown as it is, in any script', () => {
  for (const key of ['user:{7}/cart', '장바구니:7', 'größe']) assert.equal(keyLabel(key), key);
  assert.deepEqual([prefixLabel('user:'), prefixLabel('')], ['user:*', '*']);
});

test('any other key is quoted as redis-cli does', () => {
  const cases = [
    ['', '""'],
    ['a b', '"a b"'],
    ['"a"', '"\\"a\\""'],
    ['a*', '"a*"'],
    ['\x1b[2J\r\n', '"\\x1b[2J\\x0d\\x0a"'],
    ['\u009b', '"\\xc2\\x9b"'],
    ['a\u202eb', '"a\\xe2\\x80\\xaeb"'],
    ['\u3164', '"\\xe3\\x85\\xa4"'],
    ['x'.repeat(101), `"${'x'.repeat(100)}"…`],
  ];
  for (const [key, label] of cases) assert.equal(keyLabel(key), label);
  assert.equal(prefixLabel(undefined, '/gA6'), '"\\xfe\\x00:"*');
});
