/** The header of a file of the archive says which keys a restore may change and delete. */

import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { zstdDecompressSync } from 'node:zlib';
import { utf8ByteString } from '../../../src/base/bytes.ts';
import { databasePrefix } from '../../../src/ring/databases.ts';
import { POSITION_MIN } from '../../../src/rows/feed-position.ts';
import type { Coverage } from '../../../src/transfer/archive/coverage.ts';
import { readSegment, segmentOf, writeSegment } from '../../../src/transfer/archive/segment.ts';
import { concatenated } from '../../../src/transfer/backup/store.ts';
import { MemoryStore } from '../../support/backups.ts';

async function written(coverage: Coverage) {
  const store = new MemoryStore();
  const range = {
    clusterId: 'a',
    generation: 1,
    after: POSITION_MIN,
    end: POSITION_MIN,
    until: 0,
    isFirst: true,
  };
  const { name } = await writeSegment(store, range, coverage, new Uint8Array());
  return { store, segment: segmentOf(name)! };
}

describe('a segment', () => {
  it('keeps the bytes of prefixes in any script and database', async () => {
    const coverage = {
      prefixes: [utf8ByteString('장바구니:'), String.fromCharCode(...Array(256).keys())],
      policies: [
        { prefix: '', isCovered: true },
        { prefix: utf8ByteString('캐시:'), isCovered: false },
        { prefix: `${databasePrefix(1)}cache:`, isCovered: false },
      ],
    };
    const { store, segment } = await written(coverage);
    assert.deepEqual((await readSegment(store, segment)).coverage, coverage);
  });

  it('encodes them as release 0.6.0 did', async () => {
    const { store, segment } = await written({ prefixes: ['\xff'], policies: [] });
    const content = zstdDecompressSync((await concatenated(store.read(segment.name), segment.bytes))!);
    assert.match(content.toString('latin1'), /"format":1,.*"prefixes":\["\xc3\x83\xc2\xbf"\]/);
  });
});
