/**
 * Block compression through the undocumented stream internals of Node.js, and through its documented API. A codec that
 * this Node.js lacks is not reported as corruption.
 */

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { createZstdCompress, createZstdDecompress } from 'node:zlib';
import { blockCompressionWith } from '../../../src/adapters/storage/block-compression.ts';
import { type Compression, decodeValueBlock } from '../../../src/engine/value-log-file.ts';

const blocks = [5000, 1, 16_384, 300_000].map((length) =>
  Uint8Array.from({ length }, (_, i) => (i % 100 < 50 ? 7 : (i * i) >>> 5)),
);
// An incompressible block.
blocks.push(Uint8Array.from({ length: 20_000 }, (_, i) => Math.imul(i + 1, 0x9e3779b1) >>> 13));

function assertRoundTrips(compression: Compression): void {
  for (const block of blocks) {
    const payload = compression.compress(block);
    assert.deepEqual(decodeValueBlock({ payload, number: block.length }, compression), block);
    const truncated = payload.subarray(0, payload.length >> 1);
    assert.equal(decodeValueBlock({ payload: truncated, number: block.length }, compression), undefined);
    for (const number of [block.length - 1, block.length + 1]) {
      if (number > 0) assert.equal(decodeValueBlock({ payload, number }, compression), undefined);
    }
    const corrupted = payload.slice();
    corrupted.fill(0x55, 1, 12);
    assert.equal(decodeValueBlock({ payload: corrupted, number: block.length }, compression), undefined);
  }
}

test('blocks round-trip through reused streams, and corrupted blocks are rejected', () => {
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
  // One stream of each kind is for the self-test.
  assert.deepEqual(streams, { pack: 2, unpack: 2 });
  assertRoundTrips(compression);
});

test('blocks round-trip if the internals of the streams are not as expected', () => {
  const unknownStreams = [{}, { _handle: { writeSync: () => {} }, _writeState: Uint32Array.of(1, 0) }];
  for (const stream of unknownStreams) {
    assertRoundTrips(
      blockCompressionWith(
        () => stream,
        () => stream,
      ),
    );
  }
});
