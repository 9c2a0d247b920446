/** The records of RDB files: their bytes, their agreement with DUMP, and the steps in which large values are encoded. */

import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { bytesOf } from '../../../src/base/bytes.ts';
import { runToEnd } from '../../../src/base/steps.ts';
import { emptySet } from '../../../src/causality/version-set.ts';
import { dumpOfCollection } from '../../../src/commands/dump/payload.ts';
import { COMMON_FORMAT, fileFormatOf } from '../../../src/rdb/export-encoder.ts';
import { BACKUP_TARGET, encodeRecord, fileHeader } from '../../../src/rdb/file-writer.ts';
import { RdbReader } from '../../../src/rdb/rdb.ts';
import type { Mismatch } from '../../../src/rdb/target.ts';
import { readValue } from '../../../src/rdb/values.ts';
import { Collection } from '../../../src/rows/collection.ts';
import { KIND_HASH, KIND_STREAM } from '../../../src/rows/names.ts';
import { versionsOfRow } from '../../../src/rows/siblings.ts';
import type { SnapshotKey } from '../../../src/rows/snapshot-key.ts';
import { ID_MIN, idOf, Stream } from '../../../src/rows/stream.ts';
import { ALL_VISIBLE } from '../../../src/rows/visibility.ts';
import { openFrom } from '../../support/parts.ts';

function collectionOf(kind: number): Collection {
  const collection = new Collection(emptySet(), ALL_VISIBLE);
  collection.kindNew = kind;
  collection.maySplit = true;
  collection.mark = () => ({ time: 1, logical: 0, actor: 1 });
  return collection;
}

function keyOf(content: SnapshotKey['content'], more: Partial<SnapshotKey> = {}): SnapshotKey {
  return { position: '', database: 0, key: 'k', expireAt: 0, content, ...more };
}

const backup = { target: BACKUP_TARGET, withSiblings: true };
const hex = (chunks: Iterable<Uint8Array>): string => Buffer.concat([...chunks]).toString('hex');

/** Reads the value of a record of the key `k` that has no expiry. */
function decode(chunks: Iterable<Uint8Array>): Collection {
  const record = Buffer.concat([...chunks]);
  const reader = new RdbReader(Buffer.concat([record.subarray(0, 1), record.subarray(3)]), 0);
  let collection: Collection | undefined;
  readValue(12, reader, (kind) => {
    collection = collectionOf(kind);
    return collection;
  });
  assert.ok(reader.isAtEnd);
  return collection!;
}

describe('an RDB record', () => {
  it('has the siblings, the expiry, the type, the key and the value, in this order', () => {
    const siblings = [{ value: bytesOf('old'), expireAt: 258 }];
    const key = keyOf(bytesOf('new'), { key: '\xff', expireAt: 0x01_02_03_04_05_06, siblings });
    const newest = 'fc0605040302010000' + '00' + '01ff' + '036e6577';
    const older = `fa0c${hex([bytesOf('dure-sibling')])}0b02010000000000006f6c64`;
    assert.equal(hex(encodeRecord(key, backup)), older + newest);
    assert.equal(hex(encodeRecord(key, { ...backup, withSiblings: false })), newest);
  });

  it('encodes the lengths of strings at the limits of each form', () => {
    for (const length of [0, 63, 64, 16_383, 16_384, 70_000]) {
      const text = 'x'.repeat(length);
      const chunks = [...encodeRecord(keyOf(bytesOf(text), { key: text }), backup)];
      assert.equal(chunks.length, 1);
      const reader = new RdbReader(chunks[0]!, 0);
      assert.deepEqual([reader.u8(), reader.string(), reader.string()], [0, bytesOf(text), bytesOf(text)]);
      assert.ok(reader.isAtEnd);
    }
  });

  it('yields a large hash in bounded chunks that add up to its dump', () => {
    const hash = collectionOf(KIND_HASH);
    for (let at = 0; at < 2500; at++) hash.set(`f${at}`, new Uint8Array(400).fill(at));
    // The only expiring field is in the last range.
    hash.set('z', bytesOf('last'), 5000);
    const chunks = [...encodeRecord(keyOf(hash), backup)];
    assert.ok(chunks.every(({ length }) => length < 257 * 1024));
    assert.ok(hex(decode(chunks).pairs().flat()) === hex(hash.pairs().flat()));
    assert.equal(decode(chunks).get('z')!.expireAt, 5000);
    assert.ok(
      Buffer.concat(chunks)
        .subarray(3)
        .equals(runToEnd(dumpOfCollection(hash, BACKUP_TARGET)).subarray(1, -10)),
    );
  });

  it('finds an expiring field in the head row or in a part, as written and as loaded', () => {
    for (const [fields, expireAt] of [
      [3, 5000],
      [300, 5000],
      [300, 0],
    ] as const) {
      const written = collectionOf(KIND_HASH);
      for (let at = 0; at < fields; at++) written.set(`f${at}`, new Uint8Array(50), at === 2 ? expireAt : 0);
      const event = { actor: 1, counter: 1, time: 1, logical: 0 };
      const rows = written.rowsOfChange('k', emptySet(), emptySet(), event);
      written.readParts((element) => rows.get(`k${element}`));
      const head = versionsOfRow(rows.get('k'));
      const loaded = openFrom(new Collection(head, ALL_VISIBLE), head, 'k', rows);
      for (const hash of [written, loaded]) {
        assert.deepEqual([hash.hasParts, hash.mayHaveExpiringValues], [fields > 3, expireAt > 0]);
        assert.equal(decode(encodeRecord(keyOf(hash), backup)).get('f2')!.expireAt, expireAt);
      }
    }
  });

  it('drops field expiry only after reporting it', () => {
    const hash = collectionOf(KIND_HASH);
    hash.set('f', bytesOf('v'), 5000);
    const options = { target: COMMON_FORMAT.target, withSiblings: false };
    assert.throws(() => [...encodeRecord(keyOf(hash), options)], /field-expiry/);
    const reported: Mismatch[] = [];
    const record = encodeRecord(keyOf(hash), {
      ...options,
      onMismatch: (mismatch) => reported.push(mismatch),
    });
    assert.equal(hex(record), '04016b0101660176');
    assert.deepEqual(reported, ['field-expiry']);
  });

  it('bounds the listpacks of a stream in bytes, and never starts two with the same id', () => {
    const collection = collectionOf(KIND_STREAM);
    const stream = new Stream(collection);
    for (let time = 0n; time < 12n; time++)
      for (const isOwn of [false, true])
        stream.add(idOf(time, 1n), [bytesOf('f'), new Uint8Array(70_000)], isOwn);
    const chunks = [...encodeRecord(keyOf(collection), backup)];
    assert.ok(chunks.every(({ length }) => length < 400 * 1024));
    const reader = new RdbReader(Buffer.concat(chunks).subarray(3), 0);
    const starts = Array.from({ length: reader.count() }, () =>
      hex([reader.string(), reader.string()].slice(0, 1)),
    );
    assert.deepEqual([starts.length, new Set(starts).size], [12, 12]);
    assert.equal(new Stream(decode(chunks)).length, 24);
  });

  it('keeps the pending entries and both times of every consumer', () => {
    const collection = collectionOf(KIND_STREAM);
    const stream = new Stream(collection);
    stream.setGroup('g', { lastId: ID_MIN, entriesRead: 0 });
    stream.setConsumer('g', 'idle', { seenAt: 9, activeAt: 0 });
    for (let time = 1n; time <= 300n; time++) {
      const [id, consumer] = [idOf(time, 0n), `c${time % 2n}`];
      stream.add(id, [bytesOf('f'), bytesOf('v')], false);
      stream.setConsumer('g', consumer, { seenAt: 9, activeAt: 7 });
      stream.setPending('g', { id, consumer, deliveredAt: 7, deliveries: 2 });
    }
    const copy = new Stream(decode(encodeRecord(keyOf(collection), backup)));
    assert.equal(copy.length, 300);
    assert.deepEqual([...copy.pendingFrom('g', ID_MIN)], [...stream.pendingFrom('g', ID_MIN)]);
    for (const name of ['idle', 'c0', 'c1'])
      assert.deepEqual(copy.consumer('g', name), stream.consumer('g', name));
  });
});

describe('the format of an export', () => {
  it('has the newest header that the named server loads', () => {
    const headerOf = (name: string): string | undefined => {
      const format = fileFormatOf(name);
      return format && Buffer.from(fileHeader(format.version)).toString();
    };
    const expected = {
      ...{
        'redis-7.0': 'REDIS0010',
        'redis-7.2.5': 'REDIS0011',
        'redis-7.4': 'REDIS0012',
        'redis-8.8': 'REDIS0012',
      },
      ...{ 'valkey-8.1': 'REDIS0011', 'Valkey-9.0': 'VALKEY080' },
      ...{ 'redis-6.2': undefined, 'redis-8': undefined, 'keydb-7.2': undefined },
    };
    for (const [name, header] of Object.entries(expected)) assert.equal(headerOf(name), header, name);
  });
});
