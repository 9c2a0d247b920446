/** Blocks come back as they were, in the way that Node.js does not document and in the one that it does; and one that this Node.js cannot unpack is no damage. */

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { createZstdCompress, createZstdDecompress } from 'node:zlib';
import { blockCompression, blockCompressionWith } from '../../../src/adapters/storage/block-compression.ts';
import { CodedError } from '../../../src/base/errors.ts';
import { type Compression, decodeValueBlock } from '../../../src/engine/value-log-file.ts';

const blocks = [5000, 1, 16_384, 300_000].map((length) =>
  Uint8Array.from({ length }, (_, i) => (i % 100 < 50 ? 7 : (i * i) >>> 5)),
);
// One that cannot be packed.
blocks.push(Uint8Array.from({ length: 20_000 }, (_, i) => Math.imul(i + 1, 0x9e3779b1) >>> 13));

function comeBack(compression: Compression): void {
  for (const block of blocks) {
    const payload = compression.compress(block);
    assert.deepEqual(decodeValueBlock({ payload, number: block.length }, compression), block);
    const part = payload.subarray(0, payload.length >> 1);
    assert.equal(decodeValueBlock({ payload: part, number: block.length }, compression), undefined);
    for (const number of [block.length - 1, block.length + 1]) {
      if (number > 0) assert.equal(decodeValueBlock({ payload, number }, compression), undefined);
    }
    const other = payload.slice();
    other.fill(0x55, 1, 12);
    assert.equal(decodeValueBlock({ payload: other, number: block.length }, compression), undefined);
  }
}

test('blocks come back as they were, and damaged ones not at all, with one stream for all', () => {
  const streams = { pack: 0, unpack: 0 };
  const compression = blockCompressionWith(
    () => {
      streams.pack++;
      return createZstdCompress();
    },
    () => {
      streams.unpack++;
      return createZstdDecompress();
    },
  );
  const payload = compression.compress(blocks[0]!);
  assert.ok(payload.length < 3500);
  for (let i = 0; i < 10; i++) {
    assert.deepEqual(compression.compress(blocks[0]!), payload);
    assert.deepEqual(decodeValueBlock({ payload, number: 5000 }, compression), blocks[0]);
  }
  // One for the sample.
  assert.deepEqual(streams, { pack: 2, unpack: 2 });
  comeBack(compression);
});

test('the same if streams are not as we know them', () => {
  const strange = [{}, { _handle: { writeSync: () => {} }, _writeState: Uint32Array.of(1, 0) }];
  for (const stream of strange) {
    comeBack(
      blockCompressionWith(
        () => stream,
        () => stream,
      ),
    );
  }
});

test('a way of packing that is missing here is told, not taken for damage', () => {
  const decompress = (): never => {
    throw new CodedError('unsupported', 'none', 'start it with a later Node.js');
  };
  assert.throws(
    () => decodeValueBlock({ payload: blocks[0]!, number: 5000 }, { ...blockCompression, decompress }),
    {
      code: 'unsupported',
    },
  );
});
