/** Canonical JSON text against `JSON.parse`, and splices and merge patches against the same changes of a tree. */

import assert from 'node:assert/strict';
import { test } from 'node:test';
import * as fc from 'fast-check';
import { utf8Bytes, utf8Text } from '../../src/base/bytes.ts';
import { JsonError, numberText, stringText } from '../../src/json/canonical.ts';
import { mergePatched } from '../../src/json/merge-patch.ts';
import { type Child, childrenOf, type JsonText, rootOf, type Span } from '../../src/json/spans.ts';
import { addition, insertion, removal, replacement, type Splice, spliced } from '../../src/json/splices.ts';
import { json } from '../support/json-text.ts';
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

/** Changes a tree by a sequence of choices, and records the splices that make the same changes in its text. */
class Editor {
  readonly splices: Splice[] = [];
  readonly #text: JsonText;
  readonly #choices: Iterator<number>;
  readonly #value: Tree;

  constructor(text: JsonText, choices: readonly number[], value: Tree) {
    this.#text = text;
    this.#choices = choices.values();
    this.#value = value;
  }

  edit(tree: Tree, span: Span): Tree {
    if (typeof tree !== 'object' || tree === null) return tree;
    // A container either loses children or gains some.
    const grows = this.#choose(2) === 1;
    const children = [...childrenOf(this.#text, span)];
    const entries = Object.entries(tree).flatMap(([name, inner], at) =>
      this.#child(inner, children[at]!, !grows).map((edited): [string, Tree] => [name, edited]),
    );
    const value = this.#value;
    if (isObject(tree)) {
      if (grows) this.splices.push(addition(span, stringText('new'), textOf(value)));
      return Object.fromEntries(grows ? [...entries, ['new', value]] : entries);
    }
    const elements = entries.map(([, element]) => element);
    if (!grows) return elements;
    const at = this.#choose(elements.length + 1);
    this.splices.push(insertion(span, [textOf(value), textOf(at)], children[at]));
    return elements.toSpliced(at, 0, value, at);
  }

  #child(tree: Tree, child: Child, mayRemove: boolean): Tree[] {
    // The changes within a child are recorded also if the child is then replaced or removed.
    const edited = this.edit(tree, child);
    const choice = this.#choose(4);
    if (choice === 0 || (choice > 1 && !mayRemove)) return [edited];
    const splice = choice === 1 ? replacement(child, textOf(this.#value)) : removal(child);
    this.splices.push(...(choice === 3 ? [splice, splice] : [splice]));
    return choice === 1 ? [this.#value] : [];
  }

  #choose(count: number): number {
    return (this.#choices.next().value ?? 0) % count;
  }
}

test('splices in any order change the text as the same edits change a tree', async () => {
  await fc.assert(
    fc.property(trees, fc.array(fc.nat(59), { minLength: 40 }), trees, (tree, choices, value) => {
      const text = textOf(tree);
      const editor = new Editor(text, choices, value);
      const expected = JSON.stringify(editor.edit(tree, rootOf(text)));
      for (const splices of [editor.splices, editor.splices.toReversed()])
        assert.equal(utf8Text(spliced(text, splices)), expected);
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
    fc.property(trees, trees, (target, patch) => {
      assert.equal(
        utf8Text(mergePatched(textOf(target), textOf(patch))),
        JSON.stringify(merged(target, patch)),
      );
    }),
    { numRuns: 3000 },
  );
});
