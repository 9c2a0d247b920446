/** The values on which Redis would refuse a whole exported file. */

import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { bytesOf } from '../../../src/base/bytes.ts';
import { emptySet } from '../../../src/causality/version-set.ts';
import { ExportEncoder, type FileFormat, fileFormatOf } from '../../../src/rdb/export-encoder.ts';
import { RdbParser } from '../../../src/rdb/file-parser.ts';
import { RdbReader } from '../../../src/rdb/rdb.ts';
import { ValueDecoder } from '../../../src/rdb/values.ts';
import { Collection } from '../../../src/rows/collection.ts';
import { setDocument } from '../../../src/rows/document.ts';
import { KIND_JSON, KIND_STREAM } from '../../../src/rows/names.ts';
import { ID_MIN, idOf, Stream } from '../../../src/rows/stream.ts';
import { ALL_VISIBLE } from '../../../src/rows/visibility.ts';

function collectionOf(kind: number): Collection {
  const collection = new Collection(emptySet(), ALL_VISIBLE);
  collection.kindNew = kind;
  collection.mark = () => ({ time: 1, logical: 0, actor: 1 });
  return collection;
}

function exported(content: Collection, format: FileFormat): { file: Buffer; mismatches: string[] } {
  const mismatches: string[] = [];
  const encoder = new ExportEncoder({ format, onMismatch: (mismatch) => mismatches.push(mismatch) }, 0, []);
  const chunks = [...encoder.encode([{ position: '', database: 0, key: 'k', expireAt: 0, content }])];
  return { file: Buffer.concat([...chunks, ...encoder.end()]), mismatches };
}

describe('an exported file', () => {
  it('suits Redis with a document of 127 levels, and only Valkey with one of 128', () => {
    const mismatchesOf = (depth: number, server: string): string[] => {
      const document = collectionOf(KIND_JSON);
      setDocument(document, bytesOf(`${'['.repeat(depth)}"[["${']'.repeat(depth)}`));
      return exported(document, fileFormatOf(server)!).mismatches;
    };
    assert.deepEqual(mismatchesOf(127, 'redis-8.8'), []);
    assert.deepEqual(mismatchesOf(128, 'redis-8.8'), ['document-depth']);
    assert.deepEqual(mismatchesOf(128, 'valkey-9.1'), []);
  });

  it('has no stream with, and no group that has read, more entries than were added', () => {
    const collection = collectionOf(KIND_STREAM);
    const stream = new Stream(collection);
    for (const time of [1n, 2n]) stream.add(idOf(time, 0n), [bytesOf('f'), bytesOf('v')], false);
    stream.metadata = { ...stream.metadata, entriesAdded: 1 };
    for (const entriesRead of [-1, 1, 3]) stream.setGroup(`g${entriesRead}`, { lastId: ID_MIN, entriesRead });
    const { file } = exported(collection, fileFormatOf('redis-8.12')!);
    const { version, payload } = new RdbParser().push(file).find((item) => item.type === 'key')!;
    const counters = [...new ValueDecoder().decode(version, new RdbReader(payload, 0)).streamItems!].flatMap(
      (item) =>
        item.type === 'group'
          ? item.group.entriesRead
          : item.type === 'metadata'
            ? item.metadata.entriesAdded
            : [],
    );
    assert.deepEqual(counters, [2, -1, 1, 2]);
  });
});
