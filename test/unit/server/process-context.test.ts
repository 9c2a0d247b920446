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

test('of the password its SHA-256 is known', () => {
  const facts = new ProcessContext({ ...options, password: 'pässword' });
  assert.equal(facts.passwordDigest, facts.sha256(utf8Bytes('pässword')));
  assert.equal(
    facts.sha256(utf8Bytes('abc')),
    'ba7816bf8f01cfea414140de5dae2223b00361a396177a9cb410ff61f20015ad',
  );
  assert.equal(new ProcessContext(options).passwordDigest, undefined);
});

test('the run id is 40 hex digits and differs', () => {
  const random = new Prng(2);
  const [one, two] = [new ProcessContext({ ...options, random }), new ProcessContext({ ...options, random })];
  assert.match(one.runId, /^[0-9a-f]{40}$/);
  assert.notEqual(one.runId, two.runId);
});

test('a check is polled on later turns until it is true, then no more', async () => {
  const facts = new ProcessContext(options);
  let first = 0;
  let second = 0;
  facts.poll(() => ++first === 3);
  facts.poll(() => {
    second++;
    if (second === 1) facts.poll(() => ++second > 0);
    return true;
  });
  assert.equal(first + second, 0);
  await until(() => first === 3 && second === 2, 'all checks are done');
  await delay(30);
  assert.deepEqual([first, second], [3, 2]);
  facts.poll(() => ++first < 0);
  facts.close();
  await delay(20);
  assert.equal(first, 3);
});

test('figures and sessions come from the process and the server', async () => {
  const facts = new ProcessContext(options);
  assert.deepEqual([...facts.sessions()], []);
  const fixture = await startServer({ limits: { clientsMax: 7 } });
  try {
    facts.attach(fixture.server);
    const [one, two] = [await fixture.connect(), await fixture.connect()];
    for (const client of [one, two]) {
      client.send(command('ECHO', 'a'));
      await client.expect('$1\r\na\r\n');
    }
    assert.deepEqual(
      [...facts.sessions()].map((session) => session.id),
      [1, 2],
    );
    const figures = facts.stats();
    assert.equal(figures.processId, process.pid);
    assert.equal(figures.tcpPort, fixture.port);
    assert.equal(figures.clientsMax, 7);
    assert.equal(figures.connectionsReceived, 2);
    assert.equal(figures.outputBytes, 14);
    assert.ok(figures.memoryResidentBytes > 1e6 && figures.memoryResidentPeakBytes > 1e6);
    assert.ok(figures.cpuUserSeconds > 0);
    facts.resetStats();
    assert.equal(facts.stats().connectionsReceived, 0);
  } finally {
    await fixture.close();
  }
});
