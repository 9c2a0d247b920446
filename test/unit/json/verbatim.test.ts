/** The check for JSON, against `JSON.parse`. */

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { utf8Bytes, utf8Text } from '../../../src/base/bytes.ts';
import { Prng } from '../../../src/base/prng.ts';
import { JSON_DEPTH_MAX, jsonTextOf, withoutWhitespace } from '../../../src/json/verbatim.ts';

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

/** Returns the compact text, or the fault. */
function compacted(text: string): string {
  const result = withoutWhitespace(utf8Bytes(text));
  return typeof result === 'string' ? result : utf8Text(result);
}

test('it says what is wrong', () => {
  const nested = (depth: number): string => '['.repeat(depth) + ']'.repeat(depth);
  assert.equal(compacted(nested(JSON_DEPTH_MAX)), nested(JSON_DEPTH_MAX));
  assert.match(compacted(nested(JSON_DEPTH_MAX + 1)), /^it is nested more than 10000 levels deep/);
  assert.equal(compacted('[1,]'), 'expected value at line 1 column 4');
  assert.equal(compacted('{"a":'), 'expected value, but the text ends at line 1 column 6');
});

test('only whitespace outside strings is removed', () => {
  const texts = ['{"a b":" "}', '{"a\\" ": 1.50}', '1\n', '\t1'];
  assert.deepEqual(texts.map(compacted), ['{"a b":" "}', '{"a\\" ":1.50}', '1', '1']);
});
