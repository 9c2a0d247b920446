import assert from 'node:assert/strict';
import { it } from 'node:test';
import * as fc from 'fast-check';
import { SortedKeys } from '../../../src/engine/ordered-keys.ts';

it('SortedKeys counts like a linear search, also with short keys and equal prefixes', async () => {
  const key = fc.string({ unit: fc.constantFrom('\x00', 'a', '\xff'), maxLength: 4 });
  await fc.assert(
    fc.property(fc.uniqueArray(key), key, (keys, sought) => {
      const expected = keys.filter((each) => each <= sought).length;
      assert.equal(new SortedKeys(keys.toSorted()).countUpTo(sought), expected);
    }),
    { numRuns: 1000 },
  );
});
