/**
 * Micro benchmarks of hash trees: what a mark costs a write, and what hashing a row costs a comparison. One
 * iteration is one row. `repair-marks.ts` compares whole writes side by side.
 */

import { bytesOf } from '../../src/base/bytes.ts';
import { MerkleForest } from '../../src/merkle/merkle-forest.ts';
import { RowHash } from '../../src/merkle/row-hash.ts';
import { RepairMarks } from '../../src/node/repair/repair-marks.ts';
import { rowKeyOf } from '../../src/rows/key.ts';
import { encodeRow, KIND_STRING, type RowBody } from '../../src/rows/row.ts';
import type { MicroBenchmark } from './benchmark.ts';

const rows = 16_384;
const body: RowBody = { kind: KIND_STRING, value: bytesOf('x'.repeat(1024)), expireAt: 0 };
const rowKeys = Array.from({ length: rows }, (_, i) => rowKeyOf(`key:${String(i).padStart(12, '0')}`));

function hashRows(iterations: number): void {
  const hash = new RowHash();
  const forest = new MerkleForest();
  const row = encodeRow(rowKeys[0]!, body, { time: 1, logical: 0, actor: 7, counter: 1 });
  forest.begin(0, 0);
  for (let i = 0; i < iterations; i++) {
    hash.key(rowKeys[i % rows]!);
    hash.timestamp(row, 2);
    forest.add(hash.bucket, hash.a, hash.b);
  }
  forest.end();
}

function mark(iterations: number): void {
  const forest = new MerkleForest();
  const marks = new RepairMarks(forest);
  for (let i = 0; i < iterations; i++) marks.rowChanged(rowKeys[i % rows]!, undefined);
  if (!forest.isMarked(0)) throw new Error('nothing was marked');
}

export const benchmarks: readonly MicroBenchmark[] = [
  { name: 'repair: mark', run: mark },
  { name: 'repair: hash a row', run: hashRows },
];
