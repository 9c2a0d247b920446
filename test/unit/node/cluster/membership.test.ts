/** Membership within a node: incarnations across restarts and lost disks, member views, and indirect probes. */

import assert from 'node:assert/strict';
import { describe, test } from 'node:test';
import { type ByteReader, ByteWriter, readU48 } from '../../../../src/base/bytes.ts';
import { CodedError } from '../../../../src/base/errors.ts';
import { bootNumberOfStart } from '../../../../src/membership/entry.ts';
import type { MemberView } from '../../../../src/node/api/api.ts';
import { bootNumberKey, raiseBootNumber } from '../../../../src/node/cluster/identity/boot-number.ts';
import type { Replica } from '../../../../src/replica/replica.ts';
import { openFrame, sealFrame } from '../../../../src/wire/frame.ts';
import {
  GOSSIP_HEARD,
  GOSSIP_PROBE,
  readGossipTarget,
  writeGossipHeard,
  writeGossipProbe,
} from '../../../../src/wire/gossip-messages.ts';
import { decodeMessages, type MessageHandler } from '../../../../src/wire/messages.ts';
import { PumpedCluster } from '../../../support/pumped-cluster.ts';

function view(cluster: PumpedCluster, observer: string, peer: string): MemberView {
  const found = cluster
    .node(observer)
    .members()
    .find((member) => member.id === peer);
  assert.ok(found !== undefined);
  return found;
}

describe('incarnations', () => {
  test('each start stores a higher incarnation, which the peers adopt', () => {
    const cluster = new PumpedCluster({ policy: 'PA/EC' }).settled(1000);
    const stored = (): number => readU48(cluster.machine('n1').storage.entries.get(bootNumberKey)!, 0);
    const first = view(cluster, 'n1', 'n1').incarnation;
    assert.equal(stored(), first);
    assert.equal(view(cluster, 'n2', 'n1').incarnation, first);
    cluster.kill('n1');
    cluster.advance(300);
    cluster.restart('n1');
    cluster.advance(1000);
    const second = view(cluster, 'n1', 'n1').incarnation;
    assert.ok(second >= bootNumberOfStart(first), `${second} after ${first}`);
    assert.equal(stored(), bootNumberOfStart(first));
    for (const peer of ['n2', 'n3']) assert.equal(view(cluster, peer, 'n1').incarnation, second);
    cluster.finish();
  });

  test('a node that stops is marked as left, not as down', () => {
    const cluster = new PumpedCluster({ policy: 'PA/EC' }).settled(1000);
    cluster.node('n1').stop();
    cluster.advance(100);
    for (const peer of ['n2', 'n3']) assert.equal(view(cluster, peer, 'n1').status, 'left');
    cluster.kill('n1');
    cluster.restart('n1');
    cluster.advance(1000);
    for (const peer of ['n2', 'n3']) assert.equal(view(cluster, peer, 'n1').status, 'alive');
    cluster.finish();
  });

  test('a node that lost its boot number refutes its former incarnation with a higher one', () => {
    const cluster = new PumpedCluster({ policy: 'PA/EC' }).settled(500);
    for (let restart = 0; restart < 3; restart++) {
      cluster.kill('n1');
      cluster.restart('n1');
      cluster.advance(500);
    }
    const before = view(cluster, 'n2', 'n1').incarnation;
    cluster.kill('n1');
    cluster.machine('n1').storage.entries.delete(bootNumberKey);
    cluster.restart('n1');
    cluster.advance(1500);
    const after = view(cluster, 'n1', 'n1').incarnation;
    assert.ok(after > before, `${after} after ${before}`);
    assert.ok(cluster.machine('n1').events.includes('gossip-refuted'));
    for (const peer of ['n2', 'n3']) {
      assert.equal(view(cluster, peer, 'n1').incarnation, after);
      assert.equal(view(cluster, peer, 'n1').status, 'alive');
    }
    cluster.finish();
  });

  test('the start fails if the boot number cannot be stored', () => {
    const refusal = new CodedError('storage-failed', 'fail', 'no');
    const results: (CodedError | undefined)[] = [];
    const replica = {
      writeMetadata: (_key: string, _record: Uint8Array, waiter: { stored(error: CodedError): void }) =>
        waiter.stored(refusal),
    };
    const storage = { get: () => undefined };
    raiseBootNumber(
      storage as unknown as Parameters<typeof raiseBootNumber>[0],
      replica as unknown as Replica,
      (error) => results.push(error),
    );
    assert.deepEqual(results, [refusal]);
  });
});

describe('member views', () => {
  test('two nodes that are partitioned from each other stay alive through the third', () => {
    const cluster = new PumpedCluster({ policy: 'PA/EC' });
    cluster.disableDetours();
    cluster.advance(500);
    cluster.cut('n1', 'n2');
    cluster.cut('n2', 'n1');
    cluster.advance(6000);
    for (const [one, other] of [
      ['n1', 'n2'],
      ['n2', 'n1'],
    ] as const) {
      const { status, live, seenThrough } = view(cluster, one, other);
      assert.deepEqual({ status, live, seenThrough }, { status: 'alive', live: false, seenThrough: 'n3' });
      assert.ok(view(cluster, 'n3', one).live);
    }
    assert.ok(!cluster.machine('n1').events.includes('member-suspect'));
    cluster.healAll();
    cluster.advance(1000);
    assert.ok(view(cluster, 'n1', 'n2').live && view(cluster, 'n2', 'n1').live);
    assert.equal(view(cluster, 'n1', 'n2').seenThrough, undefined);
    cluster.finish();
  });

  test('a dead node becomes suspect, then down, and alive again after its restart', () => {
    const cluster = new PumpedCluster({ policy: 'PA/EC' }).settled(1000);
    cluster.kill('n3');
    assert.equal(view(cluster, 'n1', 'n3').live, false);
    const seen = new Set<string>();
    for (let step = 0; step < 50; step++) {
      cluster.advance(100);
      seen.add(view(cluster, 'n1', 'n3').status);
    }
    assert.deepEqual([...seen], ['alive', 'suspect', 'down']);
    const dead = view(cluster, 'n1', 'n3');
    assert.ok(dead.phi > 8 && !dead.reachable && dead.seenThrough === undefined);
    cluster.restart('n3');
    cluster.advance(1000);
    const back = view(cluster, 'n1', 'n3');
    assert.equal(back.status, 'alive');
    assert.ok(back.live && back.reachable && back.phi < 8 && back.incarnation > dead.incarnation);
    cluster.finish();
  });

  test('a node reports itself as alive', () => {
    const cluster = new PumpedCluster({ policy: 'PA/EC' });
    const { status, live, phi, reachable, seenThrough, incarnation } = view(cluster, 'n1', 'n1');
    assert.deepEqual(
      { status, live, phi, reachable, seenThrough },
      { status: 'alive', live: true, phi: 0, reachable: true, seenThrough: undefined },
    );
    assert.ok(incarnation > 0);
  });
});

describe('gossip messages', () => {
  test('a probe and its reply round-trip', () => {
    const writer = new ByteWriter();
    openFrame(writer);
    writeGossipProbe(writer, 'node-17');
    writeGossipHeard(writer, 'a');
    const calls: [number, string][] = [];
    const handler = {
      family: (_peer: string, type: number, _id: number, reader: ByteReader) =>
        void calls.push([type, readGossipTarget(reader)]),
    };
    decodeMessages(sealFrame(writer, 1, 1), 'n2', handler as unknown as MessageHandler<string>);
    assert.deepEqual(calls, [
      [GOSSIP_PROBE, 'node-17'],
      [GOSSIP_HEARD, 'a'],
    ]);
  });

  test("an unknown target is ignored, and an unknown type only resets the sender's connection", () => {
    const cluster = new PumpedCluster({ policy: 'PA/EC' }).settled(300);
    const before = view(cluster, 'n1', 'n3');
    const sendForged = (write: (writer: ByteWriter) => void): void => {
      cluster.node('n1').frame('n2', cluster.forge('n2', 'n1', write));
      cluster.pump();
    };
    sendForged((writer) => {
      writeGossipProbe(writer, 'nobody of this name');
      writeGossipHeard(writer, 'n1');
    });
    assert.deepEqual(cluster.machine('n1').resets, []);
    sendForged((writer) => {
      writer.u8(29);
      writer.u32(0);
      writer.text('n3');
    });
    assert.equal(cluster.machine('n1').resets.length, 1);
    cluster.advance(500);
    assert.equal(view(cluster, 'n1', 'n3').incarnation, before.incarnation);
    assert.ok(view(cluster, 'n1', 'n2').live);
    cluster.finish();
  });
});
