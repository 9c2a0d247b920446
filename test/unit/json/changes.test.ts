/** Spans, splices and merge patches. */

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { utf8Text } from '../../../src/base/bytes.ts';
import { WorkBudget } from '../../../src/json/budget.ts';
import { Outline } from '../../../src/json/outline.ts';
import { childrenOf, depthOf, numberAt, rootOf, stringAt, typeAt } from '../../../src/json/spans.ts';
import { checkDepth, DOCUMENT_BYTES_MAX, removal, replacement, spliced } from '../../../src/json/splices.ts';
import { json, matchesOf, merged } from '../../support/json-text.ts';

test('values are read in place', () => {
  const text = json(String.raw`[null,true,false,9007199254740993,2.0,1e30,"]\",[\\",[[]],{}]`);
  const children = [...childrenOf(text, rootOf(text))];
  assert.equal(
    children.map((child) => typeAt(text, child)).join(' '),
    'null boolean boolean integer number number string array object',
  );
  assert.deepEqual(
    children.slice(3, 6).map((child) => numberAt(text, child)),
    [9007199254740993n, 2, 1e30],
  );
  assert.equal(stringAt(text, children[6]!), ']",[\\');
  assert.deepEqual(
    children.slice(6).map((child) => depthOf(text, child)),
    [0, 2, 1],
  );
});

test('a member is found only by its whole name, and only in its own object', () => {
  const text = json(String.raw`{"ab":{"a":1},"a\"":"a","":2,"a":3}`);
  const member = (name: string): string | undefined => {
    const [outline, budget] = [new Outline(text), new WorkBudget()];
    const at = outline.find(0, json(name), budget);
    const start = outline.valueAt(0, at, budget);
    return at < 0 ? undefined : utf8Text(text.subarray(start, outline.endOf(start, budget)));
  };
  assert.deepEqual(['"a"', '""', '"a\\""', '"b"'].map(member), ['3', '2', '"a"', undefined]);
});

test('a removal takes one comma with it', () => {
  const text = json('{"a":[1,2,3],"b":[1],"c":0}');
  const without = (path: string): string => utf8Text(spliced(text, matchesOf(text, path).map(removal)));
  assert.equal(without('$.*[0,2]'), '{"a":[2],"b":[],"c":0}');
  assert.equal(without('$.a[1:]'), '{"a":[1],"b":[1],"c":0}');
  assert.equal(without('$.*'), '{}');
});

test('a change is refused if the document would be too large or too deep', () => {
  const text = json('[0]');
  const withString = (bytes: number): Uint8Array =>
    spliced(text, [replacement({ start: 1, end: 2 }, json(`"${'x'.repeat(bytes - 4)}"`))]);
  assert.equal(withString(DOCUMENT_BYTES_MAX).length, DOCUMENT_BYTES_MAX);
  assert.throws(() => withString(DOCUMENT_BYTES_MAX + 1), /8388609 bytes.*nothing was written/);
  checkDepth(126, json('[{"a":"[["}]'));
  assert.throws(() => checkDepth(127, json('[{}]')), /more than 128 levels/);
});

test('merge patches give the results of RFC 7396, appendix A', () => {
  for (const [target, patch, result] of [
    ['{"a":"b"}', '{"a":"c"}', '{"a":"c"}'],
    ['{"a":"b"}', '{"b":"c"}', '{"a":"b","b":"c"}'],
    ['{"a":"b"}', '{"a":null}', '{}'],
    ['{"a":"b","b":"c"}', '{"a":null}', '{"b":"c"}'],
    ['{"a":["b"]}', '{"a":"c"}', '{"a":"c"}'],
    ['{"a":"c"}', '{"a":["b"]}', '{"a":["b"]}'],
    ['{"a":{"b":"c"}}', '{"a":{"b":"d","c":null}}', '{"a":{"b":"d"}}'],
    ['{"a":[{"b":"c"}]}', '{"a":[1]}', '{"a":[1]}'],
    ['["a","b"]', '["c","d"]', '["c","d"]'],
    ['{"a":"b"}', '["c"]', '["c"]'],
    ['{"a":"foo"}', 'null', 'null'],
    ['{"a":"foo"}', '"bar"', '"bar"'],
    ['{"e":null}', '{"a":1}', '{"e":null,"a":1}'],
    ['[1,2]', '{"a":"b","c":null}', '{"a":"b"}'],
    ['{}', '{"a":{"bb":{"ccc":null}}}', '{"a":{"bb":{}}}'],
  ] as const)
    assert.equal(merged(json(target), json(patch)), result, `${target} ${patch}`);
  assert.equal(merged(json('0'), json('{"a":null,"b":2.0}')), '{"b":2.0}');
});
