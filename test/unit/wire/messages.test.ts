/** Frames and messages: the byte layout that other versions rely on, and the rejection of invalid input. */

import assert from 'node:assert/strict';
import { describe, test } from 'node:test';
import { ByteReader, ByteWriter } from '../../../src/base/bytes.ts';
import { CodedError, type ErrorCode } from '../../../src/base/errors.ts';
import { encodeDetourFrame } from '../../../src/wire/detour-frames.ts';
import {
  checkFrame,
  FRAME_HEADER_BYTES,
  FrameOrder,
  frameEpoch,
  openFrame,
  sealFrame,
} from '../../../src/wire/frame.ts';
import {
  decodeMessages,
  type MessageHandler,
  readError,
  writeError,
  writePongHeader,
  writeRead,
  writeStored,
} from '../../../src/wire/messages.ts';

function sealed(write: (writer: ByteWriter) => void): Uint8Array {
  const writer = new ByteWriter();
  openFrame(writer);
  write(writer);
  return sealFrame(writer, 0xabcdef01, 0x010203040506, 0x0a0b0c0d);
}

/** Returns a handler that records its calls. */
function recordingHandler(): { calls: unknown[][]; handler: MessageHandler<string> } {
  const calls: unknown[][] = [];
  const handler = new Proxy({} as MessageHandler<string>, {
    get:
      (_target, name) =>
      (...args: unknown[]) =>
        void calls.push([name, ...args]),
  });
  return { calls, handler };
}

const isCoded =
  (code: string) =>
  (error: unknown): boolean =>
    error instanceof CodedError && error.code === code;

describe('frames', () => {
  test('a sealed frame is valid, and the writer continues in a new buffer', () => {
    const writer = new ByteWriter();
    openFrame(writer);
    writeStored(writer, 7);
    const frame = sealFrame(writer, 1, 1);
    assert.equal(writer.length, 0);
    const copy = new Uint8Array(frame);
    openFrame(writer);
    writer.blobEnd(writePongHeader(writer, 1, 2));
    assert.deepEqual(frame, copy, 'a sealed frame is never overwritten');
    checkFrame(frame);
    checkFrame(sealFrame(writer, 1, 2));
  });

  test('the header has the byte layout that other nodes rely on', () => {
    const frame = sealed((writer) => writeStored(writer, 0x01020304));
    assert.equal(FRAME_HEADER_BYTES, 23);
    assert.deepEqual([...frame.subarray(0, 4)], [0, 0, 0, 28], 'total length');
    assert.deepEqual([...frame.subarray(8, 13)], [11, 0xab, 0xcd, 0xef, 0x01], 'version, boot id');
    assert.deepEqual([...frame.subarray(13, 19)], [1, 2, 3, 4, 5, 6], 'sequence number');
    assert.deepEqual([...frame.subarray(19, 23)], [10, 11, 12, 13], 'epoch');
    assert.deepEqual([...frame.subarray(23)], [7, 1, 2, 3, 4], 'type, id');
    assert.equal(frameEpoch(frame), 0x0a0b0c0d);
  });

  test('a wrong length, a wrong checksum and another version are rejected', () => {
    const frame = sealed((writer) => writeStored(writer, 1));
    assert.throws(() => checkFrame(frame.subarray(0, frame.length - 1)), isCoded('protocol'));
    assert.throws(() => checkFrame(frame.subarray(0, 5)), isCoded('protocol'));
    assert.throws(() => checkFrame(new Uint8Array(0)), isCoded('protocol'));
    const flipped = new Uint8Array(frame);
    flipped[20]! ^= 1;
    assert.throws(() => checkFrame(flipped), isCoded('corrupt'));
    for (const version of [0, 1, 4, 6, 7, 8, 9, 12, 255]) {
      const writer = new ByteWriter();
      openFrame(writer, version);
      assert.throws(() => checkFrame(sealFrame(writer, 1, 1)), isCoded('protocol'), `version ${version}`);
    }
  });

  test('a frame of a detour has the version byte 9, which release 0.6.0 sends and accepts', () => {
    const probe = { type: 'probe', source: 'a', target: 'b', number: 1, body: new Uint8Array() } as const;
    const frame = encodeDetourFrame(probe, 1);
    assert.equal(frame[8], 9);
    checkFrame(frame);
  });

  test('a frame without messages is valid', () => {
    const { calls, handler } = recordingHandler();
    const frame = sealed(() => {});
    checkFrame(frame);
    decodeMessages(frame, 'n2', handler);
    assert.deepEqual(calls, []);
  });
});

/**
 * Classifies frames, given as boot id and sequence number: `first`, `restarted`, `next`, `gap`, or `late` if rejected.
 */
function order(frames: readonly (readonly [number, number])[]): string[] {
  const order = new FrameOrder();
  return frames.map(([bootId, sequence]) => {
    const writer = new ByteWriter();
    openFrame(writer);
    if (!order.accept(sealFrame(writer, bootId, sequence))) return 'late';
    if (order.isFirst) return order.hasRestarted ? 'restarted' : 'first';
    return order.hasGap ? 'gap' : 'next';
  });
}

describe('the order of frames', () => {
  test('sequence numbers may have gaps, but duplicate and late frames are rejected', () => {
    const sent = [
      [7, 1],
      [7, 2],
      [7, 2],
      [7, 9],
      [7, 3],
      [7, 9],
      [7, 2 ** 40],
      [7, 10],
    ] as const;
    assert.deepEqual(order(sent), ['first', 'next', 'late', 'gap', 'late', 'late', 'gap', 'late']);
  });

  test('a restarted process may begin at any sequence number, with any boot id', () => {
    const sent = [
      [7, 500],
      [8, 3],
      [8, 3],
      [8, 4],
      [2, 0],
      [2, 0],
    ] as const;
    assert.deepEqual(order(sent), ['first', 'restarted', 'late', 'next', 'restarted', 'late']);
  });
});

describe('messages', () => {
  test('a truncated frame yields a protocol error or fewer messages', () => {
    const frame = sealed((writer) => {
      writeRead(writer, 9, 100, false, 'some row key', new Uint8Array(20));
      writeStored(writer, 3);
      writer.blobEnd(writePongHeader(writer, 4, 5));
    });
    for (let length = FRAME_HEADER_BYTES; length < frame.length; length++) {
      const { calls, handler } = recordingHandler();
      try {
        decodeMessages(frame.subarray(0, length), 'n2', handler);
      } catch (error) {
        assert.ok(isCoded('protocol')(error));
      }
      assert.ok(calls.length < 3);
    }
  });

  test('an unknown type is refused, after the messages before it', () => {
    const frame = sealed((writer) => {
      writeStored(writer, 3);
      writer.u8(19);
      writer.u32(1);
    });
    const { calls, handler } = recordingHandler();
    assert.throws(() => decodeMessages(frame, 'n2', handler), isCoded('protocol'));
    assert.equal(calls.length, 1);
  });

  test('a list that declares four billion rows is rejected as a protocol error', () => {
    const frame = sealed((writer) => {
      writer.u8(15);
      writer.u32(1);
      writer.u48(0);
      writer.u32(0xffff_ffff);
    });
    assert.throws(() => decodeMessages(frame, 'n2', recordingHandler().handler), isCoded('protocol'));
  });

  test('timeouts are rounded up and clamped to their field, and are never zero', () => {
    for (const [given, decoded] of [
      [-5, 1],
      [0.2, 1],
      [17.2, 18],
      [1e9, 0xffff],
      [Number.POSITIVE_INFINITY, 0xffff],
    ] as const) {
      const { calls, handler } = recordingHandler();
      const frame = sealed((writer) => writeRead(writer, 1, given, true, 'k', new Uint8Array(20)));
      decodeMessages(frame, 'n2', handler);
      assert.equal(calls[0]![3], decoded);
    }
  });
});

describe('errors', () => {
  // A record, so that the compiler requires an entry for each new code, which needs a number on the wire.
  const known: Readonly<Record<ErrorCode, true>> = {
    'quorum-unreachable': true,
    'deadline-exceeded': true,
    overloaded: true,
    unavailable: true,
    'pair-too-large': true,
    'clock-offset': true,
    'storage-failed': true,
    'storage-full': true,
    corrupt: true,
    protocol: true,
    straggler: true,
    unsupported: true,
    siblings: true,
    'siblings-full': true,
    invalid: true,
    internal: true,
  };
  const codes = Object.keys(known) as ErrorCode[];

  test('every code and outcome round-trips', () => {
    for (const code of codes) {
      for (const outcome of ['fail', 'unknown', 'none'] as const) {
        const writer = new ByteWriter();
        writeError(writer, new CodedError(code, outcome, `what happened: ${code}`));
        const read = readError(new ByteReader(writer.view()));
        assert.deepEqual([read.code, read.outcome, read.message], [code, outcome, `what happened: ${code}`]);
      }
    }
  });

  test('a long message is truncated, its control characters are escaped, and unknown codes decode as a protocol error', () => {
    const writer = new ByteWriter();
    writeError(writer, new CodedError('invalid', 'none', `두레\n${'x'.repeat(70_000)}`));
    const read = readError(new ByteReader(writer.view()));
    assert.equal(read.message.length, 1000);
    assert.ok(read.message.startsWith('두레\\u000ax'));
    const odd = readError(new ByteReader(new Uint8Array([250, 250, 0, 0])));
    assert.deepEqual([odd.code, odd.outcome], ['protocol', 'unknown']);
  });
});
