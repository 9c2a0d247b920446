/** Fuzzed inputs for the request parser. `node test/fuzz/resp-fuzz.ts COUNT` runs more. */

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { fuzzRequests } from '../../fuzz/resp-fuzz.ts';
import { seed } from '../../support/seed.ts';

const count = 250_000;

test(`${count} inputs give the same commands and errors wherever they are split (seed ${seed})`, () => {
  const result = fuzzRequests(count, seed >>> 0);
  assert.equal(result.inputs, count);
  assert.ok(result.commands > count / 2, 'most inputs contain a command');
  assert.equal(result.errors.size, 11, `every error occurs: ${[...result.errors.keys()]}`);
  for (const [error, times] of result.errors) assert.ok(times > 100, `${error} occurred only ${times} times`);
});
