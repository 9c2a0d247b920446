/** Counts and listings do not take their answer from a replica that lacks acknowledged writes. */

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { CodedError } from '../../../../src/base/errors.ts';
import { CommandCluster } from '../../../support/pumped-commands.ts';

const noSpace = new CodedError('storage-full', 'fail', 'no space');

function write(cluster: CommandCluster, id: string, from: number, to: number): void {
  const client = cluster.client(id);
  for (let at = from; at < to; at++) assert.equal(client.askAndWait(`SET key${at} v`), '+OK|');
}

/** Returns the number of keys according to DBSIZE, KEYS and INFO, or their errors. */
function countsAt(cluster: CommandCluster, id: string): string[] {
  const client = cluster.client(id);
  return ['DBSIZE', 'KEYS *', 'INFO keyspace'].map((line) => {
    const reply = client.askAndWait(line);
    return /(?:^[:*]|db0:keys=)(\d+)/.exec(reply)?.[1] ?? reply.split(' ')[0]!;
  });
}

for (const nodes of [3, 5]) {
  test(`all ${nodes} nodes count every key while the disk of one is full`, () => {
    const cluster = new CommandCluster({ nodes });
    write(cluster, 'n1', 0, 10);
    cluster.machine('n3').storage.writeError = noSpace;
    write(cluster, 'n1', 10, 60);
    for (const id of cluster.ids) assert.deepEqual(countsAt(cluster, id), ['60', '60', '60'], id);
  });
}

test('the count is right after all disks have filled up one after the other', () => {
  const cluster = new CommandCluster();
  write(cluster, 'n1', 0, 10);
  cluster.machine('n3').storage.writeError = noSpace;
  write(cluster, 'n1', 10, 60);
  cluster.advance(500, 50);
  for (const id of ['n1', 'n2']) cluster.machine(id).storage.writeError = noSpace;
  assert.match(cluster.client('n1').askAndWait('SET key0 w'), /^-/);
  cluster.advance(3000, 50);
  for (const id of cluster.ids) assert.equal(cluster.client(id).askAndWait('DBSIZE'), ':60|', id);
});

test('a replica that was cut off is not asked, although it cannot know that it is behind', () => {
  const cluster = new CommandCluster();
  write(cluster, 'n1', 0, 10);
  cluster.isolate('n3');
  write(cluster, 'n1', 10, 60);
  cluster.advance(500, 50);
  cluster.kill('n1');
  cluster.healAll();
  cluster.pump();
  for (const id of ['n3', 'n2']) assert.deepEqual(countsAt(cluster, id), ['60', '60', '60'], id);
});

test('a listing fails, as a read does, if the only replica that is up to date is down, and the other has lost its disk', () => {
  const cluster = new CommandCluster();
  write(cluster, 'n1', 0, 10);
  cluster.kill('n3');
  write(cluster, 'n1', 10, 60);
  for (const id of ['n1', 'n2']) cluster.kill(id);
  cluster.machine('n2').storage.entries.clear();
  for (const id of ['n2', 'n3']) cluster.restart(id);
  cluster.advance(8000, 50);
  assert.match(cluster.client('n3').askAndWait('DBSIZE'), /^-TRYAGAIN/);
  assert.match(cluster.client('n3').askAndWait('GET key20'), /^-TRYAGAIN/);
  assert.match(cluster.client('n3').askAndWait('KEYS *'), /^-TRYAGAIN/);
});

test('keys outside the logs are not counted on a full disk', () => {
  const cluster = new CommandCluster({ policy: { r: 2, w: 1, strict: false } }).settled(500, 50);
  cluster.machine('n3').storage.writeError = noSpace;
  write(cluster, 'n1', 0, 60);
  for (const id of cluster.ids) assert.deepEqual(countsAt(cluster, id), ['60', '60', '60'], id);
});

test('a listing of one replica avoids a full one', () => {
  const cluster = new CommandCluster({ policy: 'PA/EL' });
  cluster.machine('n3').storage.writeError = noSpace;
  write(cluster, 'n1', 0, 60);
  cluster.advance(500, 50);
  assert.deepEqual(countsAt(cluster, 'n3'), ['60', '60', '60']);
});

test('a replica whose disk fills up before it has stored acknowledged rows leaves the count to another', () => {
  for (const full of ['n1', 'n2', 'n3']) {
    for (const origin of ['n1', 'n2', 'n3']) {
      const cluster = new CommandCluster();
      write(cluster, 'n1', 0, 10);
      cluster.advance(200, 50);
      // Its rows wait for the next write batch, so the failure shows only after the survey.
      assert.equal(cluster.client('n1').ask('SET last v'), '+OK|');
      cluster.machine(full).storage.writeError = noSpace;
      assert.equal(cluster.client(origin).askAndWait('DBSIZE'), ':11|', `${full} is full, at ${origin}`);
    }
  }
});
