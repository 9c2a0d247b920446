import assert from 'node:assert/strict';
import { test } from 'node:test';
import { utf8Bytes } from '../../../src/base/bytes.ts';
import { Prng } from '../../../src/base/prng.ts';
import { ProcessContext, type ProcessContextOptions } from '../../../src/server/process-context.ts';
import { command, startServer } from '../../support/resp-server.ts';
import { delay, until } from '../../support/wait.ts';

const options: ProcessContextOptions = {
  version: '1.2.3',
  configFile: '/etc/dure.yaml',
  random: new Prng(1),
  storage: {
    engine: 'memory',
    durable: false,
    durability: 'interval',
  },
};

test('the context has the SHA-256 digest of the password', () => {
  const context = new ProcessContext({ ...options, password: 'pässword' });
  assert.equal(context.passwordDigest, context.sha256(utf8Bytes('pässword')));
  assert.equal(
    context.sha256(utf8Bytes('abc')),
    'ba7816bf8f01cfea414140de5dae2223b00361a396177a9cb410ff61f20015ad',
  );
  assert.equal(new ProcessContext(options).passwordDigest, undefined);
});

test('the run id has 40 hex digits, and differs between contexts', () => {
  const random = new Prng(2);
  const [one, two] = [new ProcessContext({ ...options, random }), new ProcessContext({ ...options, random })];
  assert.match(one.runId, /^[0-9a-f]{40}$/);
  assert.notEqual(one.runId, two.runId);
});

test('a check is polled in later iterations until it returns true, or the context is closed', async () => {
  const context = new ProcessContext(options);
  let first = 0;
  let second = 0;
  context.poll(() => ++first === 3);
  context.poll(() => {
    second++;
    if (second === 1) context.poll(() => ++second > 0);
    return true;
  });
  assert.equal(first + second, 0);
  await until(() => first === 3 && second === 2, 'all checks are done');
  await delay(30);
  assert.deepEqual([first, second], [3, 2]);
  context.poll(() => ++first < 0);
  context.close();
  await delay(20);
  assert.equal(first, 3);
});

test('statistics and sessions come from the process and the server', async () => {
  const context = new ProcessContext(options);
  assert.deepEqual([...context.sessions()], []);
  const fixture = await startServer({ limits: { clientsMax: 7 } });
  try {
    context.attach(fixture.server);
    const [one, two] = [await fixture.connect(), await fixture.connect()];
    for (const client of [one, two]) {
      client.send(command('ECHO', 'a'));
      await client.expect('$1\r\na\r\n');
    }
    assert.deepEqual(
      [...context.sessions()].map((session) => session.id),
      [1, 2],
    );
    const stats = context.stats();
    assert.equal(stats.processId, process.pid);
    assert.equal(stats.tcpPort, fixture.port);
    assert.equal(stats.clientsMax, 7);
    assert.equal(stats.connectionsReceived, 2);
    assert.equal(stats.outputBytes, 14);
    assert.ok(stats.memoryResidentBytes > 1e6 && stats.memoryResidentPeakBytes > 1e6);
    assert.ok(stats.cpuUserSeconds > 0);
    context.resetStats();
    assert.equal(context.stats().connectionsReceived, 0);
  } finally {
    await fixture.close();
  }
});
