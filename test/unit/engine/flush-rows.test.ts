/** The worker orders a memtable's rows from their locations alone. */

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { FlushRows, restoreWalRows } from '../../../src/engine/flush-rows.ts';
import type { Task } from '../../../src/engine/task.ts';
import type { WalRow } from '../../../src/engine/worker-port.ts';

test('rows come in key order, and a large bucket is sorted in short steps', () => {
  const keys = ['', '\0', '\0\0', '\0\0\0', 'a', '\xff\xff', '\xff\xff\xff'];
  for (let i = 0; i < 3000; i++) {
    keys.push(`ab${(i * 7) % 3000}`);
    keys.push(String.fromCharCode(1 + (i % 50), i % 7) + i);
  }
  let end = 0;
  const written = keys.map((key, i): WalRow => {
    const value = i % 5 === 0 ? undefined : new Uint8Array(i % 300).fill(i);
    const at = end + 8 + key.length;
    end = at + (value?.length ?? 0);
    return { key, keyEnd: at, value, at };
  });
  const memory = new Uint8Array(end);
  restoreWalRows(written, memory);
  let steps = 0;
  const run = <Result>(job: Task<Result>): Result => {
    for (let step = job.next(); ; step = job.next(), steps++) if (step.done) return step.value;
  };
  const rows = run(
    FlushRows.of(memory, {
      offsets: Uint32Array.from(written, ({ at }) => at),
      keyEnds: Uint32Array.from(written, ({ keyEnd }) => keyEnd),
      keyLengths: Uint32Array.from(written, ({ key }) => key.length),
      valueLengths: Int32Array.from(written, ({ value }) => value?.length ?? -1),
    }),
  );
  steps = 0;
  const found: Omit<WalRow, 'keyEnd'>[] = [];
  for (let slice = run(rows.nextSlice()); slice.length > 0; slice = run(rows.nextSlice()))
    for (const row of slice)
      found.push({ key: rows.keyOf(row), value: rows.valueOf(row), at: rows.walOffsetOf(row) });
  assert.deepEqual(
    found,
    written.map(({ key, value, at }) => ({ key, value, at })).toSorted((a, b) => (a.key < b.key ? -1 : 1)),
  );
  assert.ok(steps >= 10, `${steps} steps`);
});
