/** Invalid messages from peers, liveness of peers that come and go, and work for a peer that has disconnected. */

import assert from 'node:assert/strict';
import { describe, test } from 'node:test';
import { compareTimestamps, encodeTimestamp, TIMESTAMP_NONE } from '../../../../src/rows/row.ts';
import {
  decodeMessages,
  type MessageHandler,
  writeCount,
  writeFlushedUpTo,
  writeForwardReplyHeader,
  writeReadFlushedUpTo,
  writeReadTimestamp,
  writeScan,
} from '../../../../src/wire/messages.ts';
import { SLOPPY_QUORUMS, STRICT_QUORUMS } from '../../../support/leaderless-policies.ts';
import { messageNames, PumpedCluster, textOf } from '../../../support/pumped-cluster.ts';

/** Returns the id of the first message with this name in a frame. */
function idOf(frame: Uint8Array, wanted: string): number {
  let found = 0;
  const handler = new Proxy({} as MessageHandler<undefined>, {
    get:
      (_target, name) =>
      (_peer: undefined, id: number | { id: number }): void => {
        if (name === wanted && found === 0) found = typeof id === 'number' ? id : id.id;
      },
  });
  decodeMessages(frame, undefined, handler);
  assert.notEqual(found, 0);
  return found;
}

function lastFrame(cluster: PumpedCluster, from: string, to: string): Uint8Array {
  return cluster.waiting(from, to).at(-1)!;
}

const farAhead = encodeTimestamp({ time: 2_000_000_000_000, logical: 0, actor: 9, counter: 9 });

describe('invalid messages from a peer', () => {
  test('a READ_FLUSHED_UP_TO far ahead of the local clock does not flush data', () => {
    const cluster = new PumpedCluster({ policy: SLOPPY_QUORUMS });
    const key = cluster.keyOf('n1', 'n2', 'n3');
    cluster.mustWrite('n1', key, 'v');
    const read = cluster.read('n1', key);
    cluster.endIteration('n1');
    const id = idOf(lastFrame(cluster, 'n1', 'n2'), 'read');
    cluster.node('n1').frame(
      'n2',
      cluster.forge('n2', 'n1', (writer) => writeReadFlushedUpTo(writer, id, farAhead)),
    );
    cluster.pump();
    assert.equal(read.isDone, true);
    cluster.mustWrite('n1', key, 'w');
    for (const each of cluster.ids) assert.equal(cluster.mustRead(each, key), 'w');
    cluster.finish();
  });

  test('a flush mark with the synthetic timestamp of a siblings row is rejected without a crash', () => {
    const cluster = new PumpedCluster({ policy: STRICT_QUORUMS });
    const key = cluster.keyOf('n1', 'n2', 'n3');
    cluster.mustWrite('n1', key, 'v');
    const { wallMs } = cluster.machine('n1').clock;
    const synthetic = encodeTimestamp({
      time: wallMs + 100,
      logical: 0,
      actor: 0x8000_0000_0009,
      counter: 9,
    });
    const read = cluster.read('n1', key);
    cluster.endIteration('n1');
    const id = idOf(lastFrame(cluster, 'n1', 'n2'), 'read');
    for (const write of [writeReadFlushedUpTo, writeFlushedUpTo]) {
      const frame = cluster.forge('n2', 'n1', (writer) => write(writer, id, synthetic));
      cluster.node('n1').frame('n2', frame);
    }
    cluster.pump();
    assert.equal(read.isDone, true);
    assert.ok(cluster.machine('n1').resets.length > 0, 'the connection is reset');
    cluster.advance(3000, 100);
    for (const each of cluster.ids) assert.equal(cluster.mustRead(each, key), 'v');
    cluster.finish();
  });

  test('a READ_TIMESTAMP above the requested timestamp is rejected, and not treated as a flush', () => {
    const cluster = new PumpedCluster({ policy: STRICT_QUORUMS });
    const key = cluster.keyOf('n1', 'n2', 'n3');
    cluster.mustWrite('n1', key, 'v');
    cluster.mustWrite('n1', 'another key', 'w');
    const timestamp = encodeTimestamp({
      time: cluster.machine('n1').clock.wallMs + 100,
      logical: 0,
      actor: 9,
      counter: 9,
    });
    const read = cluster.read('n1', key);
    cluster.endIteration('n1');
    const id = idOf(lastFrame(cluster, 'n1', 'n2'), 'read');
    const before = cluster.node('n1').stats().framesDamaged;
    cluster.node('n1').frame(
      'n2',
      cluster.forge('n2', 'n1', (writer) => writeReadTimestamp(writer, id, timestamp)),
    );
    cluster.pump();
    assert.equal(cluster.node('n1').stats().framesDamaged, before + 1);
    assert.equal(textOf(read.value), 'v', 'the read continued with the next replica');
    for (const each of cluster.ids) assert.equal(cluster.mustRead(each, 'another key'), 'w');
    cluster.finish();
  });

  test('a reply to a forwarded read that is too short for a row is rejected', () => {
    const cluster = new PumpedCluster({ policy: SLOPPY_QUORUMS, nodes: 5 });
    const key = cluster.keyNotAt('n1');
    cluster.mustWrite('n1', key, 'v');
    const read = cluster.read('n1', key);
    cluster.endIteration('n1');
    const target = cluster.ids.find((id) => id !== 'n1' && cluster.waiting('n1', id).length > 0)!;
    const id = idOf(lastFrame(cluster, 'n1', target), 'forward');
    const reply = cluster.forge(target, 'n1', (writer) => {
      const at = writeForwardReplyHeader(writer, id, 1);
      writer.blob(new Uint8Array(3));
      writer.blobEnd(at);
    });
    cluster.node('n1').frame(target, reply);
    cluster.pump();
    assert.equal(textOf(read.value), 'v', 'the next replica served the read');
    cluster.finish();
  });

  test('frames from unknown nodes and from the node itself are ignored', () => {
    const cluster = new PumpedCluster();
    const frame = cluster.forge('n2', 'n1', (writer) => writeReadFlushedUpTo(writer, 1, farAhead));
    cluster.node('n1').frame('nobody', frame);
    cluster.node('n1').frame('n1', new Uint8Array(3));
    cluster.node('n1').peerUp('nobody');
    cluster.node('n1').peerDown('nobody', 'x');
    assert.equal(cluster.node('n1').stats().framesDamaged, 0);
    cluster.finish();
  });

  test('scans and counts beyond the limit are refused at once, and the others end when their requester disconnects', () => {
    const cluster = new PumpedCluster({ policy: SLOPPY_QUORUMS });
    for (let i = 0; i < 2500; i++) cluster.write('n1', `key ${i}`, 'v');
    cluster.pump();
    cluster.hold('n1', 'n2');
    const flood = cluster.forge('n2', 'n1', (writer) => {
      for (let i = 1; i <= 2000; i++) {
        writeScan(writer, i, 1000, 0, 16384, 10_000);
        writeCount(writer, i, 1000, [0, 16384]);
      }
    });
    cluster.node('n1').frame('n2', flood);
    cluster.endIteration('n1');
    const refused = cluster
      .waiting('n1', 'n2')
      .flatMap(messageNames)
      .filter((name) => name === 'refused').length;
    assert.ok(refused >= 4000 - 256 && refused < 4000, `${refused} of 4000 were refused`);
    cluster.cut('n1', 'n2');
    cluster.heal('n1', 'n2');
    cluster.releaseAll();
    cluster.trace = [];
    cluster.pump();
    // The counts that were admitted exchange their barriers with n3.
    const toRequester = cluster.trace.filter((line) => line.includes('>n2'));
    assert.deepEqual(toRequester, [], 'no replies go to the disconnected requester');
    assert.equal(cluster.mustScan('n2', 10_000).length, 2500, 'scans are accepted again');
    cluster.finish();
  });
});

describe('liveness', () => {
  test('the connection to a silent peer is reset, and the peer is live again once it replies', () => {
    const cluster = new PumpedCluster({ policy: 'PA/EC' });
    cluster.disableDetours();
    cluster.hold('n2', 'n1');
    const machine = cluster.machine('n1');
    const live = (): boolean => machine.node.members()[1]!.live;
    cluster.advance(990);
    assert.equal(live(), true);
    for (let i = 0; i < 20; i++) {
      machine.clock.monotonicMs += 5;
      machine.node.tick();
    }
    assert.ok(machine.events.includes('peer-lost'));
    assert.deepEqual(machine.resets, ['silent']);
    cluster.pump();
    cluster.release('n2', 'n1');
    cluster.pump();
    assert.equal(live(), true);
    cluster.mustWrite('n1', 'plum', 'v');
    cluster.finish();
  });

  test('a node that was paused does not treat its peers as dead', () => {
    const cluster = new PumpedCluster().settled(50);
    const machine = cluster.machine('n1');
    for (const { clock } of cluster.machines.values()) {
      clock.monotonicMs += 5000;
      clock.wallMs += 5000;
    }
    machine.node.tick();
    assert.deepEqual(machine.resets, []);
    assert.ok(machine.node.members().every((member) => member.live));
    cluster.mustWrite('n1', 'plum', 'v');
    cluster.finish();
  });

  test('requests fail if their connection breaks and returns within one event-loop iteration', () => {
    const cluster = new PumpedCluster({ policy: { r: 3, w: 3, strict: false, leaderless: true } });
    const write = cluster.write('n1', 'plum', 'v');
    const read = cluster.read('n1', 'pear');
    cluster.cut('n1', 'n2');
    cluster.heal('n1', 'n2');
    cluster.pump();
    assert.equal(write.error?.outcome, 'unknown');
    assert.equal(read.error?.outcome, 'none');
    cluster.mustWrite('n1', 'plum', 'w');
    cluster.finish();
  });

  test('each request gets exactly one reply while connections flap', () => {
    const cluster = new PumpedCluster({ nodes: 5 });
    for (let round = 0; round < 60; round++) {
      const id = cluster.ids[round % 5]!;
      cluster.write(id, `key ${round % 7}`, `v${round}`);
      cluster.read(cluster.ids[(round + 1) % 5]!, `key ${round % 7}`);
      cluster.update(cluster.ids[(round + 2) % 5]!, 'counter', 'incr');
      const from = cluster.ids[(round * 3) % 5]!;
      const to = cluster.ids[(round * 3 + 1 + (round % 4)) % 5]!;
      if (from !== to) {
        cluster.cut(from, to);
        cluster.heal(from, to);
      }
      if (round % 3 === 0) cluster.endIterations();
      if (round % 5 === 0) cluster.advance(5);
    }
    cluster.finish();
  });

  test('heartbeats that carry no flush mark do not hide a row', () => {
    const cluster = new PumpedCluster().settled(500);
    cluster.mustWrite('n1', 'plum', 'v');
    cluster.advance(500);
    assert.equal(cluster.mustRead('n2', 'plum'), 'v');
    assert.ok(compareTimestamps(TIMESTAMP_NONE, farAhead) < 0);
    cluster.finish();
  });
});
