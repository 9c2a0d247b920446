/** Jobs read consecutive blocks together, without changing which blocks count as damaged. */

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { CodedError } from '../../../src/base/errors.ts';
import { FRAME_KIND, frameBytes, frameOf } from '../../../src/engine/frame.ts';
import { ReadAhead } from '../../../src/engine/read-ahead.ts';
import type { DiskFile } from '../../../src/ports/disk.ts';

const salt = 7;
const blockCount = 200;
const bytes = frameBytes(4096);

/** Visits every `step`th block of a file, in which one block may be unreadable. */
function visit(step: number, unreadable = -1) {
  const contents = new Uint8Array(blockCount * bytes);
  for (let number = 0; number < blockCount; number++) {
    const at = number * bytes;
    contents.set(
      frameOf(new Uint8Array(4096).fill(number), { salt, at, kind: FRAME_KIND.block, number }),
      at,
    );
  }
  const result = { reads: 0, bytesRead: 0, damaged: [] as number[] };
  const read = (at: number, into: Uint8Array): number => {
    result.reads++;
    result.bytesRead += into.length;
    if (at <= unreadable * bytes && unreadable * bytes < at + into.length)
      throw new CodedError('corrupt', 'none', 'a sector cannot be read');
    into.set(contents.subarray(at, at + into.length));
    return into.length;
  };
  const file = { read } as DiskFile;
  const reader = new ReadAhead();
  for (let number = 0; number < blockCount; number += step) {
    const frame = reader.frame({ file, at: number * bytes, bytes }, salt, contents.length);
    if (frame === undefined) result.damaged.push(number);
    else assert.deepEqual(frame.payload, new Uint8Array(4096).fill(number));
  }
  return result;
}

test('consecutive blocks share a read', () => {
  const { reads, bytesRead, damaged } = visit(1);
  assert.ok(reads < blockCount / 10, `${reads} reads`);
  assert.ok(bytesRead < 1.1 * blockCount * bytes, `${bytesRead} bytes`);
  assert.deepEqual(damaged, []);
});

test('distant blocks are read alone', () => {
  assert.equal(visit(10).bytesRead, (blockCount / 10) * bytes);
});

test('an unreadable sector damages only its own block', () => {
  assert.deepEqual(visit(1, 100).damaged, [100]);
});
