/** Random JSON values from few names and scalars, so that random paths and patches often meet them. */

import * as fc from 'fast-check';

export type Tree = null | boolean | number | string | Tree[] | { [name: string]: Tree };

/** None is an integer, because an object would move it to the front. */
export const names: fc.Arbitrary<string> = fc.constantFrom('a', 'b', 'ab', 'é', '"}\\');

export const scalars: fc.Arbitrary<Tree> = fc.constantFrom(
  null,
  true,
  false,
  0,
  1,
  -12,
  1.5,
  '',
  'a',
  'a b',
  'é',
  '\n',
  '],"{\\',
);

function treesOf(depth: number): fc.Arbitrary<Tree> {
  if (depth === 0) return scalars;
  const inner = fc.oneof(scalars, { arbitrary: treesOf(depth - 1), weight: 2 });
  return fc.oneof(
    fc.array(inner, { maxLength: 4 }),
    fc.dictionary(names, inner, { maxKeys: 4, noNullPrototype: true }),
  );
}

export const trees: fc.Arbitrary<Tree> = fc.oneof(scalars, { arbitrary: treesOf(3), weight: 15 });

export function isObject(tree: Tree | undefined): tree is { [name: string]: Tree } {
  return typeof tree === 'object' && tree !== null && !Array.isArray(tree);
}
