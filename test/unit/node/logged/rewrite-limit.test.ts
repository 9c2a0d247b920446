/** The limit on the bytes of collections that one command rewrites. */

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { checkRewrittenBytes } from '../../../../src/node/logged/leader/rewrite-limit.ts';

const MiB = 1024 * 1024;

for (const [name, indexBytesMax, limit] of [
  ['with enough memory', 256 * MiB, 64 * MiB],
  ['with little memory', 256 * MiB - 1, 32 * MiB],
] as const) {
  test(`${name}, a command may rewrite ${limit / MiB} MiB`, () => {
    const context = { limits: { parts: { indexBytesMax } } } as never;
    checkRewrittenBytes(context, limit);
    assert.throws(() => checkRewrittenBytes(context, limit + 1), {
      outcome: 'fail',
      message: new RegExp(`more than ${limit} bytes.*nothing was written`),
    });
  });
}
