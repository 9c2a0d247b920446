/** Redis's dialect of paths, its errors and its limits. `test/property/json-path.test.ts` covers what it shares with RFC 9535. */

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { RE2Set } from 're2js';
import { bytesOf, utf8Bytes, utf8Text } from '../../../src/base/bytes.ts';
import { Prng } from '../../../src/base/prng.ts';
import { runToEnd } from '../../../src/base/steps.ts';
import { WorkBudget } from '../../../src/json/budget.ts';
import { Outline } from '../../../src/json/outline.ts';
import { PATH_BYTES_MAX, PATH_NESTING_MAX, parsePath } from '../../../src/json/path-parser.ts';
import { MATCHES_MAX } from '../../../src/json/path-selection.ts';
import { json, matchesOf, selection } from '../../support/json-text.ts';

const tooMuchWork = /needs too much work.*; nothing was changed/;
const pathOf = (source: string) => parsePath(utf8Bytes(source), new WorkBudget());

function assertSelections(source: string, expected: Readonly<Record<string, string>>): void {
  for (const [path, matches] of Object.entries(expected))
    assert.equal(selection(source, path), matches, path);
}

function arrayOf(length: number, element: (index: number) => unknown): string {
  return JSON.stringify(Array.from({ length }, (_, index) => element(index)));
}

function matching(pattern: string): string {
  return `$[?@=~${JSON.stringify(pattern)}]`;
}

test('a legacy path needs neither `$` nor its first dot', () => {
  assertSelections('{"a":{"b":[1,2]},"$a":3,"$":4}', {
    'a.b[1]': '[2]',
    '.a["b"].[0]': '[1]',
    "['a'].b.*": '[1,2]',
    '..b': '[[1,2]]',
    $a: '[3]',
    '.$': '[4]',
  });
});

test('a path reports its form', () => {
  const formOf = (source: string): string => {
    const { isLegacy, isRoot, isDefinite, creates } = pathOf(source);
    const parts = [
      isLegacy && 'legacy',
      isRoot && 'root',
      isDefinite && 'definite',
      creates && utf8Text(creates.name),
    ];
    return parts.filter(Boolean).join(' ');
  };
  for (const [path, form] of Object.entries({
    $: 'root definite',
    '.': 'legacy root definite',
    'a[-1]': 'legacy definite',
    "$[0]['b\"']": String.raw`definite "b\""`,
    '$.*.a': '"a"',
    '$["a","b"]': '',
    '$[0,1]': '',
    '$[0:1]': '',
    '$[?@]': '',
  }))
    assert.equal(formOf(path), form, path);
  const { parent } = pathOf('$.a[1].new').creates!;
  assert.deepEqual(runToEnd(parent.select(new Outline(json('{"a":[0,{}]}')), new WorkBudget())), [
    { nameStart: 8, start: 8, end: 10, depth: 2 },
  ]);
  assert.equal(pathOf('$..a').creates?.parent.isDefinite, false);
});

test('names may have punctuation, escapes and any script', () => {
  assertSelections(String.raw`{"a-b:/#":1,"0":2,"가":3,"it's \"\\":4,"\n":5,"":6," a.b":7}`, {
    '$.a-b:/#': '[1]',
    '$.0': '[2]',
    '$[0]': '[]',
    '$.가': '[3]',
    '$["\\uac00"]': '[3]',
    "$['it\\'s \"\\\\']": '[4]',
    '$["\n", "\\n"]': '[5,5]',
    "$[ '' , ' a.b' ]": '[6,7]',
  });
});

test('an index before the first element selects the first element', () => {
  assertSelections('[[1,2,3],[]]', {
    '$[*][-4]': '[1]',
    '$[*][3]': '[]',
    '$[0][-9,9,-1]': '[1,3]',
    [`$[0][${'9'.repeat(400)}]`]: '[]',
  });
});

test('numbers are compared by value, and integers exactly', () => {
  assertSelections('[2,2.0,"2",9007199254740992,9007199254740993,-0.0]', {
    '$[?(@==2)]': '[2,2.0]',
    '$[?(@>9007199254740992)]': '[9007199254740993]',
    '$[?(@==0)]': '[-0.0]',
  });
  assertSelections('[[{"x":1,"y":[2]},{"y":[2.0],"x":1}],[{"x":1},{"x":1,"y":1}],[[1,2],[1]]]', {
    '$[?@[0]==@[1]][0]': '[{"x":1,"y":[2]}]',
    '$[?@[0]<=@[0]]': '[]',
  });
});

test('strings are ordered by code point, and false precedes true', () => {
  assertSelections(String.raw`["\n","A","a","a!","\uffff","😀",false,true]`, {
    '$[?@<"A"]': String.raw`["\n"]`,
    '$[?@>"\\uffff"]': '["😀"]',
    '$[?@>"a"&&@<"b"]': '["a!"]',
    '$[?@>false]': '[true]',
  });
});

test('a comparison holds if any match satisfies it, and `!=` if none is equal', () => {
  assertSelections('[{"n":1,"v":[1,2]},{"n":2,"v":[3]},{"n":3,"f":false}]', {
    '$[?(@.v[*]==2)].n': '[1]',
    '$[?(@.v[*]!=2)].n': '[2,3]',
    '$[?(@n>=$[*].v[-1])].n': '[2,3]',
    '$[?(@.x==@.y)].n': '[]',
    '$[?(@.f)].n': '[3]',
    '$[*].n[?(@>0)]': '[]',
  });
});

test('`$` is the document also in a nested filter', () => {
  assertSelections('{"a":1,"x":{"a":2},"y":[1]}', { '$[?@[?@==$.a]]': '[[1]]' });
});

test('`=~` searches strings, with a pattern from the path or the document', () => {
  assertSelections('["Foo1","afoo",1,"가"]', {
    [matching('foo')]: '["afoo"]',
    [matching('(?i)^foo')]: '["Foo1"]',
    [matching('\\d$')]: '["Foo1"]',
    [matching('^\\p{Hangul}$')]: '["가"]',
    '$[?@=~1]': '[]',
  });
  assertSelections('[{"s":"ab","p":"b$"},{"s":"cd","p":"b$"},{"s":"(","p":"("},{"s":"ef","p":"e"}]', {
    '$[?(@.s =~ @.p)].s': '["ab","ef"]',
  });
  assert.throws(() => selection('["a"]', matching('a(?=b)')), /invalid regular expression at position 7/);
});

test('an invalid path is refused with its position', () => {
  for (const [path, position] of Object.entries({
    '': 1,
    '$.': 3,
    '$..': 4,
    '$...a': 4,
    '$.a b': 5,
    '$.\xff': 3,
    '$[': 3,
    '$[-]': 4,
    '$[01]': 3,
    '$[1,"a"]': 5,
    '$["a",1]': 7,
    '$[::0]': 5,
    '$[::-1]': 5,
    '$["a': 5,
    '$["\\d"]': 3,
    '$["\\ud800"]': 3,
    '$[?(@.a]': 8,
    '$[?@.a=1]': 7,
    '$[?@==1.]': 7,
    '$[?@&&]': 7,
    'a[0': 4,
  }))
    assert.throws(
      () => parsePath(bytesOf(path), new WorkBudget()),
      new RegExp(`invalid JSON path at position ${position}:`),
      path,
    );
});

test('the length and nesting of a path are limited', () => {
  const nested = (depth: number): string => `$[?${'('.repeat(depth - 1)}@${')'.repeat(depth - 1)}]`;
  assertSelections('[1]', { [nested(PATH_NESTING_MAX)]: '[1]', ['a'.repeat(PATH_BYTES_MAX)]: '[]' });
  assert.throws(() => selection('[1]', nested(PATH_NESTING_MAX + 1)), /more than 32 levels/);
  assert.throws(() => selection('[1]', `$${'[?@'.repeat(5000)}`), /more than 32 levels/);
  assert.throws(() => selection('[1]', 'a'.repeat(PATH_BYTES_MAX + 1)), /the limit is 16384/);
});

test('a definite path scans only up to the end of its match', () => {
  const budget = new WorkBudget();
  const text = json(`{"a":{"b":[0,1,2,"${'x'.repeat(100_000)}"]}}`);
  assert.equal(matchesOf(text, '$.a.b[2]', budget).length, 1);
  assert.ok(budget.spent < 1000);
});

test('a usual document of 1 MB can be searched', () => {
  const product = (id: number): unknown => ({
    id,
    name: `Product ${id}`,
    tags: ['a', 'b'],
    stock: { here: id },
    text: 'x'.repeat(100),
  });
  const text = json(`{"limit":9,"products":${arrayOf(6000, product)},"last":9}`);
  assert.ok(text.length > 2 ** 20);
  assert.equal(matchesOf(text, '$..*').length, 3 + 6000 * 9);
  assert.equal(matchesOf(text, '$..[?(@.stock.here < $.last)]').length, 9);
  assert.equal(matchesOf(text, '$.products[?(@.name =~ "(?i)^product 1.$")]').length, 10);
});

test('the number of matches is limited, also in filters', () => {
  assert.equal(matchesOf(json(arrayOf(MATCHES_MAX, () => 0)), '$[*]').length, MATCHES_MAX);
  assert.throws(
    () =>
      selection(
        arrayOf(MATCHES_MAX + 1, () => 0),
        '$[*]',
      ),
    /more than 250000 values/,
  );
  const lists = (count: number): string => `$[?${Array(count).fill('$[0][*]').join('&&')}]`;
  const text = json(`[${arrayOf(MATCHES_MAX, () => 0)}]`);
  assert.equal(matchesOf(text, lists(2)).length, 1);
  assert.throws(() => matchesOf(text, lists(4)), /more than 250000 values/);
});

test('paths whose work multiplies are refused', () => {
  const chain = '['.repeat(128) + ']'.repeat(128);
  assert.throws(() => selection(chain, `$${'..*'.repeat(10)}`), /nothing was changed/);
  assert.throws(() => selection(chain, `$${'..[?@'.repeat(20)}${']'.repeat(20)}`), tooMuchWork);
  assert.throws(
    () =>
      selection(
        arrayOf(1000, () => 0),
        '$[?$[*]<$[*]]',
      ),
    tooMuchWork,
  );
});

test('a regular expression is charged for the work that it does', () => {
  const texts = json(
    arrayOf(
      20_000,
      (at) => `Item ${at}: a ${at === 7 ? 'Mechanical' : 'compact'} keyboard that connects by USB`,
    ),
  );
  const budget = new WorkBudget();
  assert.equal(matchesOf(texts, matching('(?i)mechanical keyboard'), budget).length, 1);
  assert.ok(budget.spent < 16 * texts.length, `${budget.spent / texts.length} units for each byte`);
  // Each character of this text leads to a new state.
  const random = new Prng(1);
  const noise = JSON.stringify([Array.from({ length: 300_000 }, () => 'ab'[random.u32() & 1]).join('')]);
  assert.throws(() => selection(noise, matching('a[ab]{30}c')), tooMuchWork);
  const subject = `["${'a'.repeat(10_000)}!"]`;
  assert.equal(selection(subject, matching('^(a+)+$')), '[]');
  assert.throws(() => selection(subject, matching('a[ab]{900}c')), tooMuchWork);
  assert.throws(() => selection('["a"]', matching('(?:a?){1000}'.repeat(40))), tooMuchWork);
  assert.throws(() => selection('["a"]', matching(`(?i)${'[B-\\x{1E942}]'.repeat(30)}`)), tooMuchWork);
  assert.throws(() => selection('["a"]', matching('a'.repeat(513))), /more than 512 bytes/);
});

test('anchored patterns with many optional parts are compiled quickly', () => {
  const optional = Array.from({ length: 100 }, (_, index) => `${String.fromCharCode(0x100 + index)}?`).join(
    '',
  );
  const text = json(arrayOf(200, (index) => ({ s: 'x', p: `^${optional}${index}$` })));
  const before = process.threadCpuUsage();
  assert.deepEqual(matchesOf(text, '$[?@.s=~@.p]'), []);
  assert.ok(process.threadCpuUsage(before).user < 1_000_000, 'less than a second of CPU time');
});

test('a path keeps few large patterns compiled', (t) => {
  const compile = t.mock.method(RE2Set.prototype, 'compile');
  const compilationsFor = (repeats: number): number => {
    const patterns = ['a', 'b', 'c'].map((letter) => `@=~"(?:${letter.repeat(30)}){${repeats}}"`);
    compile.mock.resetCalls();
    matchesOf(json(`["x","y",["${'z'.repeat(1_000_000)}"]]`), `$[?${patterns.join('||')}]`);
    return compile.mock.callCount();
  };
  assert.deepEqual([compilationsFor(10), compilationsFor(1000)], [3, 6]);
});
