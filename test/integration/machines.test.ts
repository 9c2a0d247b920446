/** Machines with several processes, each started by one `dure start`. The tests share a cluster, and run in order. */

import assert from 'node:assert/strict';
import { existsSync, mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { after, before, test } from 'node:test';
import { createCa, peerFilePathsOf } from '../../src/adapters/pki/peer-files.ts';
import { lockOwner } from '../../src/adapters/storage/directory-lock.ts';
import { utf8Text } from '../../src/base/bytes.ts';
import type { TopologyResponse } from '../../src/http/api/topology-json.ts';
import { httpCall, readBodyText } from '../../src/http/client/http-call.ts';
import type { RespValue } from '../../src/resp/value.ts';
import { LONG_TIMEOUT_FLAGS } from '../support/cluster.ts';
import { ExactLoad } from '../support/exact-load.ts';
import { freePortBase } from '../support/ports.ts';
import { DURE, run, TestProcess } from '../support/process.ts';
import { RedisClient } from '../support/redis-client.ts';
import { until } from '../support/wait.ts';

const directory = mkdtempSync(join(tmpdir(), 'dure-test-'));
const authority = peerFilePathsOf({ dataDir: directory, peers: undefined });
const running: Map<number, TestProcess> = new Map();
const load = new ExactLoad(['a', 'b', 'c', 'd'].map((prefix) => ({ database: 0, prefix })));
const keys = Array.from({ length: 300 }, (_, at) => `key${at}`);
const waitMs = 180_000;
let base = 0;

const portOf = (machine: number): number => base + machine - 1;
const httpOf = (machine: number): string => `127.0.0.1:${portOf(machine) + 2000}`;
const dataOf = (machine: number, process = 1): string =>
  join(directory, `n${machine}`, process === 1 ? '' : `process-${process}`);

/** Peers use TLS, with a certificate for each machine. */
function start(machine: number, processes: number): TestProcess {
  const members = [1, 2, 3].map((each) => {
    const respPort = portOf(each);
    return { id: `n${each}`, respPort, peerPort: respPort + 1000, httpPort: respPort + 2000 };
  });
  const started = new TestProcess([
    ...[...DURE, 'start', '--node-id', `n${machine}`, '--data-dir', dataOf(machine), ...LONG_TIMEOUT_FLAGS],
    ...['--members', JSON.stringify(members), '--partitions', '32', '--processes', `${processes}`],
    ...['--peers-authority-file', authority.authorityFile],
    ...['--peers-authority-key-file', authority.authorityKeyFile],
    ...['--limits-memory-budget-bytes', '2GiB', '--storage-memory-bytes-max', '100MiB'],
  ]);
  running.set(machine, started);
  return started;
}

async function get(machine: number, path: string): Promise<{ status: number; text: string }> {
  const response = await httpCall(httpOf(machine), path, { timeoutMs: 20_000 });
  return { status: response.status, text: await readBodyText(response) };
}

/** Waits until no change is in progress, and these are the members, all of them live. */
async function steady(members: string): Promise<void> {
  let seen = '';
  const isSteady = async (): Promise<boolean> => {
    const answer = await get(1, '/v1/topology').catch(() => undefined);
    const topology = JSON.parse(answer?.text ?? '{}') as Partial<TopologyResponse>;
    seen = `${topology.phase} ${topology.members?.map(({ id, live }) => (live ? id : `(${id})`)).join(' ')}`;
    return seen === `steady ${members}`;
  };
  const logs = (): string =>
    [...running.values()].map((each) => each.stdout.slice(-4000) + each.stderr).join('\n');
  await until(isSteady, () => `${members}, not ${seen}:\n${logs()}`, waitMs);
}

async function ask(port: number, ...words: string[]): Promise<RespValue> {
  const client = new RedisClient(port);
  try {
    return await client.ask(words);
  } finally {
    client.end();
  }
}

async function texts(port: number, ...words: string[]): Promise<string[]> {
  return ((await ask(port, ...words)) as Uint8Array[]).map(utf8Text);
}

const memberAt = async (port: number): Promise<string> =>
  (await texts(port, 'CONFIG', 'GET', 'dure-node-id'))[1]!;

before(async () => {
  base = await freePortBase(23);
  await createCa(authority, 'dure');
  await Promise.all([start(1, 2), start(2, 2), start(3, 1)].map((each) => each.waitForOutput(/node-ready/)));
  await steady('n1 n1~2 n2 n2~2 n3');
  await ask(portOf(1), 'MSET', ...keys.flatMap((key) => [key, key]));
});

after(async () => {
  await load.detachAll();
  await Promise.all([...running.values()].map((each) => each.end()));
  rmSync(directory, { recursive: true, force: true, maxRetries: 3 });
});

test('raising the number of processes is an online change', async () => {
  load.attach(portOf(1));
  load.attach(portOf(2));
  assert.equal((await running.get(3)!.end()).code, 0);
  await start(3, 2).waitForOutput(/machine-ready/);
  await steady('n1 n1~2 n2 n2~2 n3 n3~2');
  await load.progress();
  assert.deepEqual(await texts(portOf(3) + 20, 'MGET', ...keys), keys);
});

test('the processes share the Redis port, the limits and the HTTP port of their machine', async () => {
  const port = portOf(3);
  assert.deepEqual([await memberAt(port), await memberAt(port)].sort(), ['n3', 'n3~2']);
  assert.deepEqual([await memberAt(port + 10), await memberAt(port + 20)], ['n3', 'n3~2']);
  const slots = (await ask(port, 'CLUSTER', 'SLOTS')) as RespValue[][][];
  const named = new Set(slots.flatMap(([, , ...nodes]) => nodes.map((node) => (node[1] as number) - base)));
  assert.deepEqual([...named].sort(), [10, 11, 12, 20, 21, 22]);
  const [, master] = await texts(port, 'SENTINEL', 'GET-MASTER-ADDR-BY-NAME', 'dure');
  assert.ok([portOf(1), portOf(2)].includes(Number(master)), `the master is at ${master}`);
  assert.deepEqual(await texts(port, 'CONFIG', 'GET', 'maxmemory'), ['maxmemory', `${100 * 2 ** 20}`]);
  assert.match(running.get(3)!.stdout, /"memoryBudgetBytes":1073741824/);
  const { text } = await get(1, '/metrics');
  const share = 50 * 2 ** 20;
  assert.deepEqual(text.match(/^(# TYPE )?dure_data_bytes_max\b.*/gm), [
    '# TYPE dure_data_bytes_max gauge',
    `dure_data_bytes_max{process="1"} ${share}`,
    `dure_data_bytes_max{process="2"} ${share}`,
  ]);
});

test('a crashed process is restarted, and its machine is not ready until then', async () => {
  process.kill(lockOwner(dataOf(3, 2))!, 'SIGKILL');
  await running.get(3)!.waitForOutput(/n3~2 was killed by SIGKILL/);
  const { status, text } = await get(3, '/health/ready');
  assert.equal(status, 503);
  assert.match(text, /n3~2: /);
  assert.deepEqual([await memberAt(portOf(3)), await memberAt(portOf(3))], ['n3', 'n3']);
  await until(async () => (await get(3, '/health/ready')).status === 200, 'n3 is ready', waitMs);
  await load.progress();
});

test('killing a machine loses nothing, and gives the clients of the others no error', async () => {
  const pids = [running.get(3)!.pid, lockOwner(dataOf(3))!, lockOwner(dataOf(3, 2))!];
  for (const pid of pids) process.kill(pid, 'SIGKILL');
  await load.progress();
  assert.deepEqual(await texts(portOf(1), 'MGET', ...keys), keys);
  const { stdout } = await run([...DURE, 'status', '--node', httpOf(1)]);
  assert.match(stdout, /3 nodes with 6 processes/);
  // Only the table of groups names processes, since they are its members.
  const paragraphs = stdout.split('\n\n').filter((each) => !each.startsWith('GROUP'));
  assert.doesNotMatch(paragraphs.join('\n'), /n3~2|Critical/);
  const backup = await run([...DURE, 'backup', join(directory, 'backup'), '--node', httpOf(1)]);
  assert.equal(backup.code, 0, backup.stdout + backup.stderr);
});

test('lowering the number is an online change too, and deletes the data that was handed over', async () => {
  await start(3, 1).waitForOutput(/process-ended/);
  await steady('n1 n1~2 n2 n2~2 n3');
  assert.ok(!existsSync(dataOf(3, 2)));
  await load.progress();
  assert.deepEqual(await texts(portOf(3), 'MGET', ...keys), keys);
});

test('a machine is decommissioned with all its processes', async () => {
  await load.detach(portOf(2));
  const { code, stdout, stderr } = await run([...DURE, 'node', 'leave', 'n2', '--node', httpOf(1)]);
  assert.equal(code, 0, stdout + stderr);
  assert.equal((await running.get(2)!.finished()).code, 0);
  await steady('n1 n1~2 n3');
  await load.progress();
  await load.detachAll();
  await load.verify(portOf(3));
  assert.deepEqual(await texts(portOf(3), 'MGET', ...keys), keys);
});

test('a machine drains all its processes together, and no process outlives its supervisor', async () => {
  await readBodyText(await httpCall(httpOf(1), '/v1/nodes/n1/drain', { method: 'POST' }));
  assert.match((await get(1, '/health/ready')).text, /n1~2: the node is draining/);
  // The processes hold its output open, so this also waits for them.
  await running.get(1)!.end('SIGKILL');
  assert.deepEqual([lockOwner(dataOf(1)), lockOwner(dataOf(1, 2))], [undefined, undefined]);
});
