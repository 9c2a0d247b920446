/** An update is acknowledged before the followers have applied it. Reads that use only followers must still see it. */

import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { CodedError } from '../../../../src/base/errors.ts';
import type { CountDone, ScanPage } from '../../../../src/node/api/api.ts';
import { slotOf, WIDE_SLOT } from '../../../../src/ring/slots.ts';
import { rowKeyOf } from '../../../../src/rows/key.ts';
import { writeWrite } from '../../../../src/wire/messages.ts';
import { PumpedCluster, type PumpedOptions, textOf } from '../../../support/pumped-cluster.ts';
import { CommandCluster, PumpedClient } from '../../../support/pumped-commands.ts';
import {
  advanceUntil,
  deliverAll,
  deliverOne,
  holdAll,
  outcomeOf,
  replyOf,
} from '../../../support/pumped-faults.ts';
import { elect, electedKey, leaderOf } from '../../../support/pumped-logs.ts';
import type { Call } from '../../../support/watched-calls.ts';

/** Creates a key by an update at n1, whose commit index stays undelivered. */
function acknowledged(options: PumpedOptions = {}) {
  const cluster = new PumpedCluster(options);
  const key = electedKey(cluster, 'n1', 'n2');
  const followers = ['n2', 'n3'];
  for (const id of followers) cluster.hold('n1', id);
  const call = cluster.update('n1', key, 'incr');
  while (!call.isDone) {
    for (const id of followers) deliverAll(cluster, 'n1', id);
    cluster.pump();
  }
  assert.equal(call.reply, 1);
  for (const id of followers) assert.equal(cluster.stored(id, key), undefined);
  return { cluster, key };
}

const reads: Readonly<Record<string, (cluster: PumpedCluster, key: string) => () => void>> = {
  GET: (cluster, key) => expect(cluster, cluster.read('n2', key), textOf, '1'),
  SCAN: (cluster, key) =>
    expect(cluster, cluster.scan('n2', 0, 1000), (page) => (page as ScanPage).entries.map((one) => one.key), [
      key,
    ]),
  DBSIZE: (cluster) => expect(cluster, cluster.count('n2') as Call<never>, Number, 1),
};

/** Returns a function that waits for the reply and checks it. */
function expect<T>(
  cluster: PumpedCluster,
  call: Call<never>,
  shown: (value: unknown) => T,
  expected: T,
): () => void {
  return () => assert.deepEqual(shown(replyOf(cluster, call)), expected);
}

describe('an acknowledged write that the first replica has not received', () => {
  for (const lines of [['SET FIRST 1'], ['MSETNX FIRST 1 OTHER 1', 'DEL OTHER']]) {
    it(`is counted by DBSIZE: ${lines[0]}`, () => {
      const cluster = new CommandCluster();
      const [writer, , first] = cluster.table.preferenceList(WIDE_SLOT) as [string, string, string];
      const keys = { FIRST: cluster.keyOf(first), OTHER: cluster.keyOf(writer) };
      const named = (line: string) => line.replace(/FIRST|OTHER/g, (name) => keys[name as 'FIRST']);
      const client = new PumpedClient(cluster, writer);
      client.askAndWait(named('RENAME FIRST OTHER'));
      cluster.advance(50);
      cluster.hold(writer, first);
      assert.doesNotMatch(client.askAndWait(...lines.map(named)), /^-/);
      const count = cluster.call<CountDone>('count');
      cluster.node(first).count(slotOf(keys.FIRST), slotOf(keys.FIRST) + 1, {}, count.done);
      cluster.advance(20);
      cluster.releaseAll();
      assert.equal(replyOf(cluster, count as Call<never>), 1);
      cluster.finish();
    });
  }

  it('is seen by KEYS if it deletes a collection', () => {
    const cluster = new CommandCluster();
    const key = cluster.keyOf('n1', 'n3');
    const client = new PumpedClient(cluster, 'n1');
    client.askAndWait(`HSET ${key} field value`);
    cluster.advance(50);
    cluster.cut('n1', 'n2');
    assert.equal(client.askAndWait(`HDEL ${key} field`), ':1|');
    assert.equal(new PumpedClient(cluster, 'n2').askAndWait('KEYS *'), '*0|');
  });
});

describe('an acknowledged update that the followers have not applied', () => {
  for (const [name, read] of Object.entries(reads)) {
    it(`is seen by ${name} when the commit index is late`, () => {
      const { cluster, key } = acknowledged();
      const check = read(cluster, key);
      cluster.advance(20);
      cluster.releaseAll();
      check();
      cluster.finish();
    });

    it(`is seen by ${name} when the leader has died`, () => {
      const { cluster, key } = acknowledged();
      cluster.kill('n1');
      read(cluster, key)();
      cluster.finish();
    });

    it(`is seen by ${name} when the leader has died and the followers have restarted`, () => {
      const { cluster, key } = acknowledged();
      for (const id of cluster.ids) cluster.kill(id);
      for (const id of ['n2', 'n3']) cluster.restart(id);
      advanceUntil(cluster, () => ['n2', 'n3'].every((id) => cluster.machine(id).started!.isDone));
      read(cluster, key)();
      cluster.finish();
    });
  }

  it('is seen by DBSIZE at a leader that has not stored the applied row', () => {
    const cluster = new PumpedCluster();
    const key = electedKey(cluster, 'n1');
    const { storage } = cluster.machine('n1');
    storage.automatic = false;
    assert.equal(replyOf(cluster, cluster.update('n1', key, 'incr')), 1);
    const check = reads.DBSIZE!(cluster, key);
    cluster.pump();
    storage.automatic = true;
    while (storage.pending.length > 0) storage.complete();
    check();
    cluster.finish();
  });

  it('is not missed under R=1 W=2 with two replicas', () => {
    const cluster = new PumpedCluster({ nodes: 2, policy: { r: 1, w: 2, strict: false } });
    cluster.mustWrite('n1', 'k', 'old');
    cluster.advance(50);
    const leader = leaderOf(cluster, 'k')!;
    const follower = cluster.ids.find((id) => id !== leader)!;
    cluster.hold(follower, leader);
    const write = cluster.write(leader, 'k', 'new');
    cluster.pump();
    // The follower does not learn that the entry is committed.
    cluster.hold(leader, follower);
    deliverAll(cluster, follower, leader);
    cluster.pump();
    assert.equal(outcomeOf(cluster, write), 'ok');
    const read = cluster.read(follower, 'k');
    cluster.releaseAll();
    cluster.advance(50);
    assert.equal(textOf(replyOf(cluster, read)), 'new');
  });

  it('does not exist under R=1 W=3, whose reads are local', () => {
    const cluster = new PumpedCluster({ policy: { r: 1, w: 3, strict: false } });
    const call = cluster.update('n1', 'key', 'incr');
    holdAll(cluster);
    while (!call.isDone) assert.ok(deliverOne(cluster));
    for (const id of cluster.ids) assert.equal(cluster.mustRead(id, 'key'), '1');
    cluster.finish();
  });

  it('is overwritten by a later SET at a follower with a slow clock', () => {
    const { cluster, key } = acknowledged();
    cluster.machine('n2').clock.wallMs -= 200;
    assert.equal(outcomeOf(cluster, cluster.write('n2', key, 'later')), 'ok');
    cluster.finish();
    assert.equal(cluster.mustRead('n1', key), 'later');
  });

  it('is seen if the leader has died, and only a follower that drains has the entry', () => {
    const cluster = new PumpedCluster();
    const key = cluster.keyOf('n1', 'n2');
    cluster.cut('n1', 'n3');
    elect(cluster, 'n1', key);
    cluster.hold('n1', 'n2');
    const call = cluster.update('n1', key, 'incr');
    while (!call.isDone) {
      deliverAll(cluster, 'n1', 'n2');
      deliverAll(cluster, 'n2', 'n1');
    }
    assert.deepEqual([call.reply, cluster.stored('n2', key)], [1, undefined]);
    cluster.node('n2').drain();
    cluster.kill('n1');
    assert.equal(textOf(replyOf(cluster, cluster.read('n3', key))), '1');
    cluster.finish();
  });

  it('does not block a read at a replica that has no majority', () => {
    const { cluster, key } = acknowledged();
    cluster.kill('n1');
    cluster.kill('n3');
    const read = cluster.read('n2', key, { policy: { r: 1, w: 3, strict: false } });
    cluster.pump();
    assert.deepEqual([read.isDone, read.error], [true, undefined]);
    cluster.finish();
  });
});

describe('an unapplied entry of a key under `siblings`', () => {
  it('is applied after its leader has died', () => {
    const cluster = new PumpedCluster({ policy: { r: 2, w: 2, strict: false, conflicts: 'siblings' } });
    const options = { policy: { r: 2, w: 2, strict: false, conflicts: 'last-write-wins' } } as const;
    const key = electedKey(cluster, 'n1', 'n2');
    for (const id of ['n2', 'n3']) cluster.hold('n1', id);
    const call = cluster.update('n1', key, 'incr', [], options);
    for (let step = 0; step < 10 && !call.isDone; step++) {
      deliverAll(cluster, 'n1', 'n2');
      cluster.pump();
    }
    assert.deepEqual([call.reply, cluster.stored('n2', key)], [1, undefined]);
    for (const id of ['n2', 'n3']) cluster.drop('n1', id);
    cluster.kill('n1');
    cluster.advance(5000, 50);
    for (const id of ['n2', 'n3']) assert.equal(textOf(cluster.stored(id, key)), '1');
  });
});

describe('a row that arrives ahead of its entry', () => {
  it('is applied from the log if the write batch that holds it fails', () => {
    const cluster = new PumpedCluster();
    elect(cluster, 'n1', 'key');
    cluster.mustWrite('n1', 'key', 'old');
    cluster.advance(50);
    cluster.hold('n1', 'n2');
    cluster.mustWrite('n1', 'key', 'new');
    cluster.advance(50);
    const { node, storage } = cluster.machine('n2');
    storage.automatic = false;
    const row = cluster.stored('n3', 'key')!;
    node.frame(
      'n3',
      cluster.forge('n3', 'n2', (writer) => writeWrite(writer, 0, rowKeyOf('key'), row)),
    );
    cluster.pump();
    cluster.releaseAll();
    cluster.pump();
    storage.automatic = true;
    storage.complete(new CodedError('storage-full', 'fail', 'the disk is full'));
    cluster.advance(50);
    assert.equal(cluster.mustRead('n2', 'key'), 'new');
    cluster.finish();
  });
});

describe('an entry whose row cannot be merged, because the stored one is unreadable', () => {
  for (const code of ['unavailable', 'storage-failed'] as const)
    it(`does not count as applied after the error ${code}`, () => {
      const cluster = new CommandCluster();
      elect(cluster, 'n1', 'key');
      const [writer, reader] = [new PumpedClient(cluster, 'n1'), new PumpedClient(cluster, 'n2')];
      writer.askAndWait('HSET key a 1');
      cluster.advance(50);
      const { storage } = cluster.machine('n2');
      storage.getError = new CodedError(code, 'none', 'a read has failed');
      writer.askAndWait('HSET key b 2');
      cluster.advance(50);
      storage.getError = undefined;
      const reply = reader.askAndWait('HGET key b');
      if (code === 'unavailable') assert.equal(reply, '$1|2|');
      else {
        assert.match(reply, /the storage of this node failed/);
        cluster.kill('n2');
        cluster.restart('n2');
      }
      cluster.advance(300);
      assert.deepEqual(cluster.stored('n2', 'key'), cluster.stored('n1', 'key'));
    });
});
