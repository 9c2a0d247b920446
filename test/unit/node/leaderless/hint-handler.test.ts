/** Validation of HINT messages: invalid hints are refused, and malformed ones reset the connection. */

import assert from 'node:assert/strict';
import { describe, test } from 'node:test';
import { ByteReader, ByteWriter } from '../../../../src/base/bytes.ts';
import type { ErrorCode } from '../../../../src/base/errors.ts';
import { CodedError } from '../../../../src/base/errors.ts';
import { rowKeyOf } from '../../../../src/rows/key.ts';
import { encodeRow } from '../../../../src/rows/row.ts';
import { HINT, readHint, writeHint } from '../../../../src/wire/hint-messages.ts';
import { decodeMessages, type MessageHandler, writeFamilyHeader } from '../../../../src/wire/messages.ts';
import { PumpedCluster, textBody } from '../../../support/pumped-cluster.ts';

const rowKey = rowKeyOf('plum');

function rowAt(time: number): Uint8Array {
  return encodeRow(rowKey, textBody('blue'), { time, logical: 0, actor: 9, counter: 1 });
}

/** Returns n1's response to a HINT forged from n2: `stored`, an error code, or `reset`. */
function responseTo(cluster: PumpedCluster, write: (writer: ByteWriter) => void): string {
  const machine = cluster.machine('n1');
  cluster.hold('n1', 'n2');
  const resets = machine.resets.length;
  machine.node.frame('n2', cluster.forge('n2', 'n1', write));
  for (let i = 0; i < 5; i++) cluster.endIteration('n1');
  if (machine.resets.length > resets) return 'reset';
  let response = 'nothing';
  const handler = new Proxy({} as MessageHandler<undefined>, {
    get: (_target, name) => (_peer: unknown, id: number, code: ErrorCode) => {
      if (id === 77) response = name === 'refused' ? code : String(name);
    },
  });
  for (const frame of cluster.waiting('n1', 'n2')) decodeMessages(frame, undefined, handler);
  cluster.drop('n1', 'n2');
  return response;
}

describe('a HINT', () => {
  test('round-trips, and causes an error if it is truncated', () => {
    const writer = new ByteWriter();
    const row = rowAt(1000);
    writeHint(writer, 5, 'n3', rowKey, row);
    const bytes = writer.take();
    const reader = new ByteReader(bytes);
    assert.equal(reader.u8(), HINT);
    assert.equal(reader.u32(), 5);
    const read = readHint(reader);
    assert.deepEqual([read.target, read.rowKey, [...read.row]], ['n3', rowKey, [...row]]);
    assert.equal(reader.remaining, 0);
    for (let end = 5; end < bytes.length; end++) {
      assert.throws(() => readHint(new ByteReader(bytes, 5, end)), CodedError, `truncated at ${end}`);
    }
  });

  test('is stored only if its row is intact, its timestamp plausible and its target another member', () => {
    const cluster = new PumpedCluster({ nodes: 5 });
    const wall = cluster.machine('n1').clock.wallMs;
    const hint = (target: string, row: Uint8Array) =>
      responseTo(cluster, (writer) => writeHint(writer, 77, target, rowKey, row));
    assert.equal(hint('n3', rowAt(wall)), 'stored');
    assert.equal(hint('n1', rowAt(wall)), 'unsupported', 'the target is the receiver');
    assert.equal(hint('n9', rowAt(wall)), 'unsupported', 'the target is not a member');
    assert.equal(hint('n3', rowAt(wall + 10_000)), 'clock-offset');
    const damaged = rowAt(wall).slice();
    damaged[33]! ^= 1;
    assert.equal(hint('n3', damaged), 'corrupt');
    assert.equal(cluster.node('n1').stats().hints, 1);
    cluster.finish();
  });

  test('resets the connection if it is malformed', () => {
    const cluster = new PumpedCluster({ nodes: 5 });
    const row = rowAt(cluster.machine('n1').clock.wallMs);
    assert.equal(
      responseTo(cluster, (writer) => writeHint(writer, 77, 'n3', 'no row key', row)),
      'reset',
    );
    cluster.pump();
    assert.equal(
      responseTo(cluster, (writer) => writeHint(writer, 77, 'n3', rowKey, row.subarray(0, 20))),
      'reset',
    );
    cluster.pump();
    assert.equal(
      responseTo(cluster, (writer) => writeFamilyHeader(writer, HINT + 9, 77)),
      'reset',
    );
    assert.equal(cluster.node('n1').stats().hints, 0);
    cluster.finish();
  });
});
