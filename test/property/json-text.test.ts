/** Canonical JSON text against `JSON.parse`, and drafts and merge patches against the same changes of a tree. */

import assert from 'node:assert/strict';
import { test } from 'node:test';
import * as fc from 'fast-check';
import { utf8Bytes, utf8Text } from '../../src/base/bytes.ts';
import { Prng } from '../../src/base/prng.ts';
import { WorkBudget } from '../../src/json/budget.ts';
import { numberText, stringText } from '../../src/json/canonical.ts';
import { Draft } from '../../src/json/draft.ts';
import { JsonError } from '../../src/json/error.ts';
import type { JsonText } from '../../src/json/spans.ts';
import { json, merged as mergedText } from '../support/json-text.ts';
import { isObject, type Tree, trees } from '../support/json-trees.ts';

const runs = { numRuns: 1000 };
const textOf = (tree: Tree): JsonText => utf8Bytes(JSON.stringify(tree));

test('the canonical text has the value of its source, and does not depend on spaces or escapes', async () => {
  await fc.assert(
    fc.property(fc.json({ stringUnit: 'binary' }), (source) => {
      const canonical = utf8Text(json(source));
      assert.deepEqual(JSON.parse(canonical), JSON.parse(source));
      assert.equal(utf8Text(json(canonical)), canonical);
      const escaped = JSON.stringify(JSON.parse(source), null, '\t\r ').replace(
        /[\x7f-\uffff]/g,
        (unit) => `\\u${unit.charCodeAt(0).toString(16).padStart(4, '0')}`,
      );
      assert.equal(utf8Text(json(escaped)), canonical);
    }),
    runs,
  );
});

test('every double and every integer of 64 bits survives', async () => {
  const numbers = fc.oneof(
    fc.double({ noNaN: true, noDefaultInfinity: true }),
    fc.bigInt(-(2n ** 63n), 2n ** 64n - 1n),
  );
  await fc.assert(
    fc.property(numbers, (value) => {
      const text = utf8Text(numberText(value));
      assert.equal(/[.e]/.test(text) ? Number(text) : BigInt(text), value);
      assert.equal(utf8Text(json(text)), text);
    }),
    runs,
  );
});

test('damaged text is accepted exactly if JSON.parse accepts it, and its numbers are finite', async () => {
  const refused = Symbol('refused');
  const parsed = (source: string): unknown => {
    try {
      return JSON.parse(source, (_, value) =>
        Math.abs(value) === Infinity && typeof value === 'number' ? assert.fail() : value,
      );
    } catch {
      return refused;
    }
  };
  const damage = fc.string({ unit: fc.constantFrom(...'[]{}",:\\-+.01eu \n\0'), maxLength: 2 });
  await fc.assert(
    fc.property(trees, fc.nat(), fc.nat(2), damage, (tree, place, removed, inserted) => {
      const characters = [...JSON.stringify(tree)];
      const source = characters.toSpliced(place % (characters.length + 1), removed, inserted).join('');
      if (parsed(source) === refused) assert.throws(() => json(source), JsonError);
      else assert.deepEqual(parsed(utf8Text(json(source))), parsed(source));
    }),
    { numRuns: 3000 },
  );
});

/** Makes one change in a draft, by a sequence of choices. Returns the tree with the same change. */
function edited(tree: Tree, draft: Draft, value: Tree, choose: (count: number) => number): Tree {
  const budget = new WorkBudget();
  const action = choose(8);
  if (typeof tree !== 'object' || tree === null || action === 0) {
    draft.replace(textOf(value), budget);
    return value;
  }
  const entries = Object.entries(tree);
  assert.equal(draft.length(budget), entries.length);
  const at = choose(entries.length + 1);
  const [name = `new${choose(3)}`, child = isObject(tree) ? tree[name] : undefined] = entries[at] ?? [];
  const key = isObject(tree) ? stringText(name) : at;
  if (child === undefined || (action === 1 && !isObject(tree))) {
    draft.add(key, textOf(value), budget);
    entries.splice(at, 0, [name, value]);
  } else {
    const [index, own] = [entries.findIndex(([each]) => each === name), draft.child(key, budget)!];
    if (action > 3) entries[index] = [name, edited(child, own, value, choose)];
    else {
      own.remove(budget);
      entries.splice(index, 1);
      if (isObject(tree)) assert.equal(draft.child(key, budget), undefined);
    }
  }
  return isObject(tree) ? Object.fromEntries(entries) : entries.map(([, element]) => element);
}

test('a sequence of changes of a draft has the same result as on a tree', async () => {
  await fc.assert(
    fc.property(trees, fc.array(trees, { maxLength: 20 }), fc.nat(), (first, values, choices) => {
      const random = new Prng(choices);
      const draft = new Draft(textOf(first));
      let tree = first;
      for (const value of values) {
        tree = edited(tree, draft, value, (count) => random.below(count));
        assert.equal(utf8Text(draft.text(new WorkBudget())), JSON.stringify(tree));
      }
    }),
    runs,
  );
});

/** The algorithm of RFC 7396, section 2. */
function merged(target: Tree | undefined, patch: Tree): Tree {
  if (!isObject(patch)) return patch;
  const members = new Map(isObject(target) ? Object.entries(target) : []);
  for (const [name, value] of Object.entries(patch))
    if (value === null) members.delete(name);
    else members.set(name, merged(members.get(name), value));
  return Object.fromEntries(members);
}

test('a merge patch changes the text as it changes a tree', async () => {
  await fc.assert(
    fc.property(trees, trees, fc.boolean(), (small, patch, isLarge) => {
      // A much larger object is changed member by member.
      const target = isLarge && isObject(small) ? { ...small, padding: 'x'.repeat(20_000) } : small;
      assert.equal(mergedText(textOf(target), textOf(patch)), JSON.stringify(merged(target, patch)));
    }),
    { numRuns: 3000 },
  );
});
