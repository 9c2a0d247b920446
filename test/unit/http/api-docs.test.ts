/** docs/reference/http.md matches the code, where the two can be compared. */

import assert from 'node:assert/strict';
import { readFileSync } from 'node:fs';
import { test } from 'node:test';
import { PROBLEM_KINDS } from '../../../src/http/api/problem.ts';
import { BATCH_OPERATIONS_MAX, LIST_LIMIT_MAX, QUERIES } from '../../../src/http/api/schemas.ts';

const page = readFileSync(new URL('../../../docs/reference/http.md', import.meta.url), 'utf8');

test('the table of errors in docs/reference/http.md matches the code', () => {
  const rows = [...page.matchAll(/^\| ([45]\d\d) \| (.*) \|$/gm)];
  const documented = rows.flatMap(([, status, codes]) =>
    codes!.split(', ').map((code) => `${status} ${code}`),
  );
  const known = Object.entries(PROBLEM_KINDS).map(([code, { status }]) => `${status} \`${code}\``);
  assert.deepEqual(documented.toSorted(), known.toSorted());
});

test('the rule for retryable errors in docs/reference/http.md matches the code', () => {
  assert.match(page, /It is true for 408, and for every 5xx code but `internal`\./);
  for (const [code, { status, retryable = false }] of Object.entries(PROBLEM_KINDS))
    assert.equal(retryable, status === 408 || (status >= 500 && code !== 'internal'), code);
});

test('docs/reference/http.md names every parameter and the current limits', () => {
  const names = Object.values(QUERIES).flatMap((schema) => {
    return Object.keys((schema as unknown as { readonly shape?: object }).shape ?? {});
  });
  assert.ok(names.includes('siblings') && names.includes('cursor'));
  for (const name of names) assert.match(page, new RegExp(`[\`?&]${name}\\b`), name);
  assert.match(page, new RegExp(`operations in a batch or transaction \\| ${BATCH_OPERATIONS_MAX} `));
  assert.match(page, new RegExp(`about ${LIST_LIMIT_MAX} `));
});
