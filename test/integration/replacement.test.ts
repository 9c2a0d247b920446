/** Real nodes replace a dead member without a command, and take it back when it returns. */

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { HandStartedNodes } from '../support/hand-started.ts';
import { LightLoad, withRedis } from '../support/light-load.ts';
import { DURE, run } from '../support/process.ts';

const limits = { requestTimeoutMs: '20s', replaceAfterMs: '3s', horizonIntervalMs: '1s' };
const keys = Array.from({ length: 200 }, (_, at) => `key:${at}`);
const [deleted, kept] = [keys.slice(0, 100), keys.slice(100)];

const valuesAt = (port: number, names: readonly string[]): Promise<(string | null)[]> =>
  withRedis(port, (client) => Promise.all(names.map((name) => client.get(name))));

test('five nodes under load survive two deaths, and the first node returns with its old disk', async (context) => {
  const nodes = await HandStartedNodes.open(5);
  context.after(() => nodes.close());
  const settings = { members: nodes.members(0, 1, 2, 3, 4), limits };
  const started = [1, 2, 3, 4, 5].map((at) => nodes.start(`n${at}`, settings));
  await nodes.steady(0, 1, 2, 3, 4);
  await withRedis(nodes.respPort(0), (client) => Promise.all(keys.map((key) => client.set(key, key))));
  const load = new LightLoad([0, 1, 2].map((place) => nodes.respPort(place)));
  context.after(() => load.end());
  const maintenance = (length: string) =>
    run([...DURE, 'node', 'maintenance', length, '--node', nodes.http(0)]);
  const hasMembers = async (...ids: string[]): Promise<boolean> => {
    const { phase, members } = await nodes.topology(0);
    return phase === 'steady' && `${members.map(({ id }) => id)}` === `${ids}`;
  };

  await started[4]!.end('SIGKILL');
  await nodes.until(() => hasMembers('n1', 'n2', 'n3', 'n4'), 'n5 is replaced');
  const { members, partitions } = await nodes.topology(0);
  assert.equal(
    members.reduce((sum, { replicas }) => sum + replicas, 0),
    3 * partitions,
  );
  await withRedis(nodes.respPort(0), (client) => Promise.all(deleted.map((key) => client.del(key))));

  assert.match((await maintenance('1h')).stdout, /No member is replaced for the next 1h/);
  await started[3]!.end('SIGKILL');
  const status = async (): Promise<string> => (await nodes.status(0)).stdout.replaceAll(/\s+/g, ' ');
  await nodes.until(
    async () => /take over the replicas of n4 in 5\dm/.test(await status()),
    'n4 is announced',
  );
  assert.match(await status(), /n5 was replaced .* ago, and joins again by itself/);
  assert.deepEqual(await valuesAt(nodes.respPort(1), kept), kept);

  nodes.start('n5', settings);
  assert.equal((await maintenance('off')).code, 0);
  await nodes.until(() => hasMembers('n1', 'n2', 'n3', 'n5'), 'n4 is replaced, and n5 is back');
  await nodes.steady(0, 1, 2, 4);
  await load.end();
  assert.deepEqual(load.failures, []);
  assert.ok((await nodes.topology(0)).members.every(({ replicas }) => replicas >= partitions / 2));
  assert.deepEqual(await valuesAt(nodes.respPort(4), keys), [...deleted.map(() => null), ...kept]);
  assert.deepEqual(await valuesAt(nodes.respPort(4), [...load.acknowledged.keys()]), [
    ...load.acknowledged.values(),
  ]);
  assert.equal(await nodes.ask(4, 'DBSIZE'), kept.length + load.acknowledged.size);

  const removal = await run([...DURE, 'node', 'remove', 'n4', '--yes', '--node', nodes.http(0)]);
  assert.match(removal.stdout, /had replaced n4 already/);
  assert.equal((await nodes.start('n4', settings).finished()).code, 5);
});

test('a node that was frozen for too long rejoins within its process, with its former weight', async (context) => {
  const nodes = await HandStartedNodes.open(4);
  context.after(() => nodes.close());
  const settings = { members: nodes.members(0, 1, 2, 3), limits };
  const [, , , frozen] = [1, 2, 3, 4].map((at) => nodes.start(`n${at}`, settings));
  await nodes.steady(0, 1, 2, 3);
  assert.equal((await run([...DURE, 'node', 'weight', 'n4', '0.5', '--node', nodes.http(0)])).code, 0);
  await nodes.ask(0, 'SET', 'key', 'old');
  process.kill(frozen!.pid, 'SIGSTOP');
  await nodes.until(async () => (await nodes.topology(0)).replaced?.[0] === 'n4', 'n4 is replaced');
  await nodes.ask(0, 'SET', 'key', 'new');
  process.kill(frozen!.pid, 'SIGCONT');
  await frozen!.waitForOutput(/node-rejoining/);
  await nodes.steady(0, 1, 2, 3);
  assert.equal(frozen!.ended, false);
  await frozen!.waitForOutput(/old-store-deleted/);
  assert.equal((await nodes.topology(0)).members[3]!.weight, 0.5);
  assert.deepEqual(await valuesAt(nodes.respPort(3), ['key']), ['new']);
});

test('a node that began alone founds no second cluster when it returns with an empty disk', async (context) => {
  const nodes = await HandStartedNodes.open(4);
  context.after(() => nodes.close());
  const alone = { ...nodes.at(0), limits, standalone: false };
  const first = nodes.startFirst('n1', alone);
  await nodes.steady(0);
  for (const at of [1, 2, 3]) nodes.start(`n${at + 1}`, { ...nodes.at(at, 0), limits });
  await nodes.steady(0, 1, 2, 3);
  await nodes.ask(0, 'SET', 'key', 'value');
  await first.end('SIGKILL');
  nodes.loseDisk('n1');
  await nodes.until(async () => (await nodes.topology(1)).replaced?.[0] === 'n1', 'n1 is replaced');
  await nodes.steady(1, 2, 3);
  nodes.start('n1', alone);
  await nodes.steady(0, 1, 2, 3);
  assert.deepEqual(await valuesAt(nodes.respPort(0), ['key']), ['value']);
});
