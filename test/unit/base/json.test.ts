/** The check for JSON, against `JSON.parse`. */

import assert from 'node:assert/strict';
import { isUtf8 } from 'node:buffer';
import { test } from 'node:test';
import { utf8Bytes } from '../../../src/base/bytes.ts';
import { JSON_DEPTH_MAX, jsonTextOf, scanJson, strictUtf8Text } from '../../../src/base/json.ts';
import { Prng } from '../../../src/base/prng.ts';

const documents = [
  '{"a":[1,-0.5e+3,true,false,null,{}],"b":{"c":[[],"\\u00e9\\n\\"é"]}}',
  ' [ 10 , { "k" : 0E0 } ] ',
  '"\\/"',
  '-1.0',
];
const letters = [...'[]{}",:\\/ \t\n\r\f\0-+.0159eEuatrfnlx'];

function parses(text: string): boolean {
  try {
    JSON.parse(text);
    return true;
  } catch {
    return false;
  }
}

test('it accepts exactly the edits of a document that JSON.parse accepts', () => {
  const random = new Prng(1);
  let validCount = 0;
  for (let run = 0; run < 30_000; run++) {
    const chars = [...random.pick(documents)];
    for (let edits = random.below(3); edits >= 0; edits--)
      chars.splice(
        random.below(chars.length + 1),
        random.below(3),
        ...(random.chance(0.7) ? [random.pick(letters)] : []),
      );
    const text = chars.join('');
    const isValid = parses(text);
    validCount += Number(isValid);
    assert.equal(jsonTextOf(utf8Bytes(text)), isValid ? text : undefined, JSON.stringify(text));
  }
  assert.ok(validCount > 1000);
});

test('it says what is wrong', () => {
  const errorOf = (text: string): string | undefined => scanJson(utf8Bytes(text)).error;
  const nested = (depth: number): string => '['.repeat(depth) + ']'.repeat(depth);
  assert.equal(errorOf(nested(JSON_DEPTH_MAX)), undefined);
  assert.equal(errorOf(nested(JSON_DEPTH_MAX + 1)), 'it is nested more than 10000 levels deep');
  assert.equal(errorOf('[1,]'), 'byte 3 is unexpected');
  assert.equal(errorOf('{"a":'), 'it ends too early');
});

test('only whitespace outside strings is reported', () => {
  const texts = ['{"a b":" "}', '{"a": 1}', '1\n', '\t1'];
  assert.deepEqual(
    texts.map((text) => scanJson(utf8Bytes(text)).hasWhitespace),
    [false, true, true, true],
  );
});

test('a replacement character is text, unlike the malformed bytes that it stands for', () => {
  for (const padding of ['', 'x'.repeat(2000)]) {
    const textOf = (...bytes: number[]) => strictUtf8Text(Uint8Array.of(...bytes, ...utf8Bytes(padding)));
    assert.equal(textOf(0xef, 0xbf, 0xbd), `\ufffd${padding}`);
    assert.equal(textOf(0xef, 0xbb, 0xbf), `\ufeff${padding}`);
    assert.equal(textOf(0xef, 0xbf), undefined);
    assert.equal(textOf(0xef, 0xbf, 0xbd, 0xff), undefined);
  }
});

test('short byte sequences are text exactly if they are UTF-8', () => {
  const bytes = [0x00, 0x41, 0x7f, 0x80, 0xa0, 0xbf, 0xc0, 0xc3, 0xe0, 0xed, 0xf0, 0xff];
  for (let number = 0; number < bytes.length ** 4; number++) {
    const sequence = Buffer.from(
      [0, 1, 2, 3].map((at) => bytes[Math.floor(number / bytes.length ** at) % bytes.length]!),
    );
    assert.equal(strictUtf8Text(sequence), isUtf8(sequence) ? sequence.toString() : undefined);
  }
});
