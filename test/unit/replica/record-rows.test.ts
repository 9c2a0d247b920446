/** The rows of a record behave like a Map, whether they are searched linearly or through an index. */

import assert from 'node:assert/strict';
import { it } from 'node:test';
import { overlaid, type RecordRow, rowIn } from '../../../src/replica/record-rows.ts';

const base = new Uint8Array(20);

function rowsOf(first: number, count: number): RecordRow[] {
  return Array.from({ length: count }, (_, at) => ({
    rowKey: `k${first + at}`,
    row: new Uint8Array(1),
    base,
  }));
}

for (const count of [1, 8, 9, 20_000]) {
  it(`finds each of ${count} rows, and no other key`, () => {
    const rows = rowsOf(0, count);
    for (const { rowKey, row } of rows) assert.equal(rowIn(rows, rowKey), row);
    assert.equal(rowIn(rows, `k${count}`), undefined);
  });

  it(`carries those of ${count} earlier rows that are not replaced, without their bases`, () => {
    const carried = Math.ceil(count / 2);
    const [earlier, later] = [rowsOf(0, count), rowsOf(carried, count)];
    const expected = [...earlier.slice(0, carried).map((each) => ({ ...each, base: undefined })), ...later];
    const rows = overlaid(earlier, later);
    assert.equal(rows.length, expected.length);
    for (const [at, { rowKey, row, base }] of rows.entries())
      assert.ok(rowKey === expected[at]!.rowKey && row === expected[at]!.row && base === expected[at]!.base);
  });
}
