/** The canonical form of JSON text, and the errors of invalid text. */

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { bytesOf, utf8Text } from '../../../src/base/bytes.ts';
import { DEPTH_MAX, numberText, stringText } from '../../../src/json/canonical.ts';
import { JsonError } from '../../../src/json/error.ts';
import { canonical, json } from '../../support/json-text.ts';

function assertForms(forms: readonly (readonly [string, string])[]): void {
  for (const [input, canonical] of forms) assert.equal(utf8Text(json(input)), canonical, input);
}

test('integers keep 64 bits, and doubles stay doubles', () => {
  assertForms([
    ['[2, 2.0, 2e0, 2.50, 1E+2]', '[2,2.0,2.0,2.5,100.0]'],
    ['[0, -0, -0.0, 1e-999]', '[0,-0.0,-0.0,0.0]'],
    ['[9007199254740993, 18446744073709551615]', '[9007199254740993,18446744073709551615]'],
    ['18446744073709551616', '1.8446744073709552e19'],
    ['[-9223372036854775808, -9223372036854775809]', '[-9223372036854775808,-9.223372036854776e18]'],
    ['[1e15, 1e16, 1e-5, 1e-6]', '[1000000000000000.0,1e16,0.00001,1e-6]'],
  ]);
  assert.deepEqual([3n, 3, 2n ** 64n].map(numberText).map(utf8Text), ['3', '3.0', '1.8446744073709552e19']);
});

test('a string keeps only the escapes that it needs', () => {
  assertForms([
    [String.raw`"\u0041\/\u00e9\ud83d\ude00"`, '"A/é😀"'],
    [String.raw`"\u0022\u005C\u000A\u001F"`, String.raw`"\"\\\n\u001f"`],
    ['"\ufeff\u2028\\u007f"', '"\ufeff\u2028\x7f"'],
  ]);
  assert.throws(() => stringText('\ud800'), JsonError);
});

test('members keep their order, and a repeated name its first place and last value', () => {
  assertForms([
    [' {\t"b" : 1,\r\n"2": [ ], "1": { } } ', '{"b":1,"2":[],"1":{}}'],
    [String.raw`{"a":1,"é":2,"\u0061":{"x":1,"x":[2]}}`, '{"a":{"x":[2]},"é":2}'],
    ['{"__proto__":1,"__proto__":2}', '{"__proto__":2}'],
  ]);
});

test('an error names the fault and its position', () => {
  for (const [input, message] of [
    ['', 'expected value, but the text ends at line 1 column 1'],
    ['{\n  "a": tru\n}', 'expected value at line 2 column 8'],
    ['[1,]', 'expected value at line 1 column 4'],
    ['[1 2]', 'expected `,` or `]` at line 1 column 4'],
    ['{a:1}', 'expected a name in double quotes at line 1 column 2'],
    ['{"a" 1}', 'expected `:` at line 1 column 6'],
    ['{"a":1', 'expected `,` or `}`, but the text ends at line 1 column 7'],
    ['1 1', 'trailing characters at line 1 column 3'],
    ['01', 'invalid number at line 1 column 2'],
    ['1.e1', 'invalid number at line 1 column 3'],
    ['1e999', 'number out of range at line 1 column 6'],
    ['"a\\', 'expected the end of a string, but the text ends at line 1 column 4'],
    ['"a\tb"', 'control character in a string at line 1 column 3'],
    ['["\\x"]', 'invalid escape in the string at line 1 column 2'],
    ['"\\ud800"', 'unpaired surrogate in the string at line 1 column 1'],
    ['"\xff"', 'invalid UTF-8 in the string at line 1 column 1'],
  ] as const)
    assert.throws(() => canonical(bytesOf(input)), { message }, input);
});

test('nesting is limited to 128 levels', () => {
  const nested = (depth: number): string => '['.repeat(depth) + ']'.repeat(depth);
  assertForms([[nested(DEPTH_MAX), nested(128)]]);
  for (const input of [nested(129), '{"a":'.repeat(100_000)])
    assert.throws(() => json(input), /more than 128 levels of nesting at line 1/);
});

test('a repeated name is found among few members and among many', () => {
  for (const count of [2, 8, 9, 10, 5000]) {
    const members = Array.from({ length: count }, (_, at) => `"${at}":${at}`);
    const expected = members.with(0, '"0":{"a":2}').with(-1, `"${count - 1}":[]`);
    assertForms([[`{${members},"0":{"a":1,"a":2},"${count - 1}":0,"${count - 1}":[]}`, `{${expected}}`]]);
  }
});
