/**
 * Paths against an implementation of RFC 9535, in the part that Redis's dialect shares with it. That leaves out indexes before the first
 * element, the order of booleans and containers, and comparisons of two missing values. It also leaves out `$` in a nested filter, which
 * the library takes for the current value.
 */

import assert from 'node:assert/strict';
import { test } from 'node:test';
import * as fc from 'fast-check';
import { query } from 'json-p3';
import { JsonError } from '../../src/json/error.ts';
import { json, matchesOf, selection } from '../support/json-text.ts';
import { names, scalars, trees } from '../support/json-trees.ts';

const joined = (...parts: (fc.Arbitrary<unknown> | string)[]): fc.Arbitrary<string> =>
  fc
    .tuple(...parts.map((part) => (typeof part === 'string' ? fc.constant(part) : part)))
    .map((all) => all.join(''));
const list = (
  item: fc.Arbitrary<unknown>,
  separator: string,
  minLength: number,
  maxLength: number,
): fc.Arbitrary<string> => fc.array(item, { minLength, maxLength }).map((items) => items.join(separator));

const quoted = names.map((name) => JSON.stringify(name));
const index = fc.integer({ min: -1, max: 3 });
const bound = fc.oneof(fc.constant(''), fc.integer({ min: -5, max: 5 }));
const definiteStep = fc.oneof(
  fc.constantFrom('.a', '.b', '.é', "['ab']"),
  joined('[', quoted, ']'),
  joined('[', index, ']'),
);
const singular = joined(fc.constantFrom('@', '@', '$'), list(definiteStep, '', 0, 2));
const literal = scalars.map((value) => JSON.stringify(value));
const comparison = fc.oneof(
  joined(singular, fc.constantFrom('==', ' != '), literal),
  joined(literal, '==', singular),
  joined(
    singular,
    fc.constantFrom('<', '<=', ' > ', '>='),
    literal.filter((text) => text !== 'true' && text !== 'false'),
  ),
  joined('@', fc.constantFrom('==', '!='), singular),
  joined('@', fc.oneof(definiteStep, fc.constantFrom('.*', '..a', '[?@>0]'))),
);
const alternatives = (part: fc.Arbitrary<string>): fc.Arbitrary<string> =>
  list(list(part, ' && ', 1, 2), '||', 1, 2);
const step = fc.oneof(
  definiteStep,
  fc.constantFrom('.*', '[*]'),
  joined('[', fc.oneof(list(quoted, ', ', 2, 3), list(index, ',', 2, 3)), ']'),
  joined('[', bound, ':', bound, fc.constantFrom('', ':', ':1', ':2'), ']'),
  joined('[?', alternatives(fc.oneof(comparison, joined('(', alternatives(comparison), ')'))), ']'),
);
const descending = step.map((text) => (text.startsWith('.') ? `.${text}` : `..${text}`));
const paths = joined('$', list(fc.oneof(step, descending), '', 1, 2));

test('a path selects the same values as in RFC 9535', async () => {
  let nonEmpty = 0;
  await fc.assert(
    fc.property(trees, paths, (tree, path) => {
      const [actual, expected] = [
        JSON.parse(selection(JSON.stringify(tree), path)),
        query(path, tree).values(),
      ];
      assert.equal(JSON.stringify(actual), JSON.stringify(expected));
      nonEmpty += Number(expected.length > 0);
    }),
    { numRuns: 3000 },
  );
  assert.ok(nonEmpty > 300, `only ${nonEmpty} paths selected something`);
});

test('a match has the name and the depth of its place in the document', async () => {
  await fc.assert(
    fc.property(trees, paths, (tree, path) => {
      const text = json(JSON.stringify(tree));
      const all = matchesOf(text, '$..*');
      for (const match of matchesOf(text, path)) {
        const around = all.filter(({ start, end }) => start < match.start && end > match.end);
        const { nameStart, start, end } = all.find((each) => each.start === match.start)!;
        assert.deepEqual(match, { nameStart, start, end, depth: around.length + 1 });
      }
    }),
    { numRuns: 500 },
  );
});

test('a damaged path either runs or is refused with a position', async () => {
  const damage = fc.string({ unit: fc.constantFrom(...'$@.[]()?*:,\'"\\=~<&|-0a é'), maxLength: 3 });
  await fc.assert(
    fc.property(trees, paths, fc.nat(), fc.nat(3), damage, (tree, path, place, removed, inserted) => {
      try {
        JSON.parse(
          selection(
            JSON.stringify(tree),
            [...path].toSpliced(place % path.length, removed, inserted).join(''),
          ),
        );
      } catch (error) {
        if (!(error instanceof JsonError && /at position \d+/.test(error.message))) throw error;
      }
    }),
    { numRuns: 2000 },
  );
});
