/** The reads and writes of HTTP clients share their requests to the leader, and keep their guarantees. */

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { bytesOf, utf8Text } from '../../../src/base/bytes.ts';
import { UNCONDITIONAL } from '../../../src/http/api/etag.ts';
import { putValue, readVersions } from '../../../src/http/api/operations.ts';
import { optionsOf } from '../../../src/http/api/request-options.ts';
import type { ConsistencyQuery } from '../../../src/http/api/schemas.ts';
import { UserNode } from '../../../src/http/api/user-node.ts';
import { sharedWriteCountOf } from '../../../src/node/execution/transactions/write-many.ts';
import { Stream } from '../../../src/node/logged/origin/stream.ts';
import { OWNER } from '../../../src/users/account.ts';
import { CommandCluster } from '../../support/pumped-commands.ts';
import { freeze } from '../../support/pumped-faults.ts';
import { leaderOf } from '../../support/pumped-logs.ts';

function begin() {
  const cluster = new CommandCluster();
  cluster.mustWrite(cluster.ids[0]!, 'text', 'old');
  const leader = leaderOf(cluster, 'text')!;
  const client = cluster.client(leader);
  client.askAndWait('HSET hash field old');
  cluster.advance(100);
  const origin = cluster.ids.find((id) => id !== leader)!;
  const user = new UserNode(cluster.node(origin), { account: OWNER, address: '' }, undefined);
  const get = async (key: string): Promise<string | undefined> => {
    const [newest] = (await readVersions(user, key, optionsOf(user, key, {}))).versions;
    return newest && utf8Text(newest.value);
  };
  const put = (key: string, query: ConsistencyQuery = {}): Promise<void> =>
    putValue(user, key, bytesOf(`value of ${key}`), 0, UNCONDITIONAL, optionsOf(user, key, query));
  return { cluster, leader, origin, client, get, put };
}

test('the reads of an iteration make one request, also for a collection', async (t) => {
  const { cluster, get } = begin();
  const { mock } = t.mock.method(Stream.prototype, 'add');
  const reads = ['text', 'hash', 'missing'].map(get);
  cluster.pump();
  assert.deepEqual(await Promise.all(reads), ['old', '{"field":"old"}', undefined]);
  assert.equal(mock.callCount(), 1);
});

test('a read at a replica that lags returns the acknowledged write', async () => {
  const { cluster, origin, client, get } = begin();
  const thaw = freeze(cluster, origin);
  client.askAndWait('SET text new');
  client.askAndWait('HSET hash field new');
  const reads = ['text', 'hash'].map(get);
  thaw();
  cluster.advance(100);
  assert.deepEqual(await Promise.all(reads), ['new', '{"field":"new"}']);
});

test('a read whose barrier fails waits for the next leader', async () => {
  const { cluster, leader, get } = begin();
  const read = get('text');
  cluster.kill(leader);
  cluster.advance(3000);
  assert.equal(await read, 'old');
});

test('the writes of an iteration make one request, except those with a policy or timeout of their own', async (t) => {
  const { cluster, leader, put } = begin();
  const { mock } = t.mock.method(Stream.prototype, 'add');
  const writes = [put('a'), put('b', { w: 3 }), put('c'), put('d', { timeout: '1s' }), put('e')];
  cluster.advance(200);
  await Promise.all(writes);
  const sent = mock.calls.map(({ arguments: [{ operation }] }) => operation);
  assert.deepEqual(
    sent.filter(({ kind }) => kind === 'write').map(({ key }) => key),
    ['b', 'd'],
  );
  assert.deepEqual(sent.filter(({ kind }) => kind === 'update').map(sharedWriteCountOf), [3]);
  for (const key of 'abcde') assert.equal(cluster.mustRead(leader, key), `value of ${key}`);
});
