/** Encoding and decoding of the messages about disk records. */

import assert from 'node:assert/strict';
import { describe, test } from 'node:test';
import { ByteReader, ByteWriter } from '../../../src/base/bytes.ts';
import type { DiskRecord } from '../../../src/wire/disk-record-messages.ts';
import {
  DISK_RECORD_MARK,
  DISK_RECORD_REPLY,
  DISK_RECORD_REQUEST,
  readDiskRecord,
  readDiskRecordReply,
  writeDiskRecordMark,
  writeDiskRecordReply,
  writeDiskRecordRequest,
} from '../../../src/wire/disk-record-messages.ts';

const record: DiskRecord = {
  generation: 3,
  actor: 0xffff_ffff_fffe,
  reserved: 2 ** 40,
  time: 1_700_000_000_123,
  logical: 0xfffe,
};
const flushedUpTo = Uint8Array.from({ length: 20 }, (_, i) => i);

function read(write: (writer: ByteWriter) => void): {
  type: number;
  id: number;
  body: ByteReader;
  bytes: Uint8Array;
} {
  const writer = new ByteWriter();
  write(writer);
  const bytes = writer.take();
  const body = new ByteReader(bytes);
  return { type: body.u8(), id: body.u32(), body, bytes };
}

describe('messages about disk records', () => {
  test('round-trip, and leave no bytes unread', () => {
    const request = read((writer) => writeDiskRecordRequest(writer, 7));
    assert.deepEqual([request.type, request.id, request.body.remaining], [DISK_RECORD_REQUEST, 7, 0]);
    const known = read((writer) => writeDiskRecordReply(writer, 8, flushedUpTo, record));
    assert.deepEqual([known.type, known.id], [DISK_RECORD_REPLY, 8]);
    assert.deepEqual(readDiskRecordReply(known.body), { flushedUpTo, record });
    assert.equal(known.body.remaining, 0);
    const unknown = read((writer) => writeDiskRecordReply(writer, 9, flushedUpTo, undefined));
    assert.deepEqual(readDiskRecordReply(unknown.body), { flushedUpTo, record: undefined });
    assert.equal(unknown.body.remaining, 0);
    const mark = read((writer) => writeDiskRecordMark(writer, record));
    assert.equal(mark.type, DISK_RECORD_MARK);
    assert.deepEqual(readDiskRecord(mark.body), record);
    assert.equal(mark.body.remaining, 0);
  });

  test('cause a protocol error if they are truncated', () => {
    const { bytes } = read((writer) => writeDiskRecordReply(writer, 8, flushedUpTo, record));
    for (let end = 5; end < bytes.length; end++) {
      assert.throws(() => readDiskRecordReply(new ByteReader(bytes, 5, end)), { code: 'protocol' });
    }
  });
});
