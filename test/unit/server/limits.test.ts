/** Every row of the table of limits and bad input, for the RESP server. */

import assert from 'node:assert/strict';
import { test } from 'node:test';
import {
  command,
  type FixtureOptions,
  RawClient,
  type ServerFixture,
  startServer,
} from '../../support/resp-server.ts';
import { delay, until } from '../../support/wait.ts';

const KiB = 1024;
const MiB = 1024 * KiB;

async function withServer(
  options: FixtureOptions,
  run: (fixture: ServerFixture) => Promise<void>,
): Promise<void> {
  const fixture = await startServer(options);
  try {
    await run(fixture);
  } finally {
    await fixture.close();
  }
}

function events(fixture: ServerFixture): string[] {
  return fixture.log.map((entry) => entry.event);
}

/** Asserts that the server still serves another client. */
async function checkAlive(fixture: ServerFixture): Promise<void> {
  const client = await fixture.connect();
  client.send(command('ECHO', 'alive'));
  await client.expect('$5\r\nalive\r\n');
}

const broken: readonly (readonly [string, string, string])[] = [
  ['a negative bulk length', '*2\r\n$4\r\nECHO\r\n$-5\r\n', 'invalid bulk length'],
  ['an absurd bulk length', '*2\r\n$4\r\nECHO\r\n$99999999999999999999\r\n', 'invalid bulk length'],
  ['a bulk over 512 MiB', '*2\r\n$4\r\nECHO\r\n$536870913\r\n', 'invalid bulk length'],
  ['a command that announces too much', '*2\r\n$4\r\nECHO\r\n$536870912\r\n', 'too big command'],
  ['more than 1024^2 arguments', '*1048577\r\n', 'invalid multibulk length'],
  ['a count that is not a number', '*x\r\n', 'invalid multibulk length'],
  ['a nested array', '*1\r\n*1\r\n$4\r\nPING\r\n', "expected '$', got '*'"],
  ['an inline line over 64 KiB', 'x'.repeat(64 * KiB + 1), 'too big inline request'],
  ['unbalanced quotes', 'ECHO "a\r\n', 'unbalanced quotes in request'],
];

for (const [label, bytes, problem] of broken) {
  test(`${label} gets a protocol error after the pending replies, and the connection is closed`, () =>
    withServer({}, async (fixture) => {
      const client = await fixture.connect();
      client.send(command('ECHO', 'first') + bytes);
      await client.expect(`$5\r\nfirst\r\n-ERR Protocol error: ${problem}\r\n`);
      await client.expectClosed();
      assert.equal(client.received, '');
      assert.ok(events(fixture).includes('client-protocol-error'));
      assert.equal(fixture.server.statistics.protocolErrors, 1);
      await checkAlive(fixture);
    }));
}

test('a protocol error waits for the replies to earlier commands', () =>
  withServer({}, async ({ connect, executor }) => {
    const client = await connect();
    client.send(`${command('HOLD', 'a')}*x\r\n${command('ECHO', 'never')}`);
    await until(() => executor.held.length === 1, 'the command arrived');
    executor.release('a');
    await client.expect('+a\r\n-ERR Protocol error: invalid multibulk length\r\n');
    await client.expectClosed();
  }));

test('a declared length allocates nothing until its bytes arrive', () =>
  withServer({}, async (fixture) => {
    const clients = await Promise.all(Array.from({ length: 20 }, () => fixture.connect()));
    for (const client of clients) client.send('*2\r\n$4\r\nECHO\r\n$60000000\r\nabc');
    await until(() => fixture.server.bufferedBytes > 0, 'bytes arrived');
    await delay(30);
    assert.ok(fixture.server.bufferedBytes < 20 * 100, `${fixture.server.bufferedBytes} bytes are held`);
  }));

test('before authentication, a command with more than 10 arguments or a bulk over 16 KiB closes the connection', () =>
  withServer({ passwordRequired: true }, async (fixture) => {
    const ten = await fixture.connect();
    ten.send(command('ECHO', ...Array.from({ length: 9 }, () => 'x')));
    await ten.expect('-NOAUTH Authentication required.\r\n');
    ten.send(command('ECHO', 'x'.repeat(16 * KiB)));
    await ten.expect('-NOAUTH Authentication required.\r\n');
    ten.send(command('ECHO', 'x'.repeat(16 * KiB + 1)));
    await ten.expect('-ERR Protocol error: unauthenticated bulk length\r\n');
    await ten.expectClosed();
    const eleven = await fixture.connect();
    eleven.send(command('ECHO', ...Array.from({ length: 10 }, () => 'x')));
    await eleven.expect('-ERR Protocol error: unauthenticated multibulk length\r\n');
    await eleven.expectClosed();
  }));

test('authentication lifts the limits within the same pipeline', () =>
  withServer({ passwordRequired: true }, async (fixture) => {
    const client = await fixture.connect();
    const long = 'x'.repeat(100 * KiB);
    client.send(command('ECHO', 'no') + command('AUTH', 'secret') + command('ECHO', long));
    await client.expect(`-NOAUTH Authentication required.\r\n+OK\r\n$${long.length}\r\n${long}\r\n`);
  }));

test('before authentication, a client that leaves replies unread is closed', () =>
  withServer({ passwordRequired: true }, async (fixture) => {
    const client = await fixture.connect();
    client.socket.pause();
    const many = command('ECHO', 'x').repeat(2000);
    while (fixture.server.connectionCount > 0) {
      client.send(many);
      await delay(1);
      assert.ok(fixture.server.bufferedBytes < MiB, 'no output accumulates');
    }
    assert.ok(events(fixture).includes('client-output-unauthenticated'));
  }));

for (const line of ['POST / HTTP/1.1\r\n', 'post /x HTTP/1.1\r\n', 'Host: localhost:6371\r\n']) {
  test(`${JSON.stringify(line)} is closed without a reply and logged; nothing after it is run`, () =>
    withServer({}, async (fixture) => {
      const client = await fixture.connect();
      client.send(`${line}Content-Length: 20\r\n\r\n${command('ECHO', 'x')}`);
      await client.expectClosed();
      assert.equal(client.received, '');
      assert.deepEqual(fixture.executor.names, []);
      assert.ok(events(fixture).includes('client-speaks-http'));
      await checkAlive(fixture);
    }));
}

test('a client that completes no command in time is closed, even if it trickles bytes', () =>
  withServer({ limits: { idleTimeoutMs: 400 }, sweepIntervalMs: 10 }, async (fixture) => {
    const [silent, slow, busy] = await Promise.all([fixture.connect(), fixture.connect(), fixture.connect()]);
    const bytes = command('ECHO', 'x'.repeat(200));
    for (let i = 0; !(silent!.closed && slow!.closed) && i < bytes.length; i++) {
      if (!slow!.closed) slow!.send(bytes[i]!);
      busy!.send(command('ECHO', 'b'));
      await delay(10);
    }
    assert.ok(silent!.closed && slow!.closed);
    assert.ok(!busy!.closed, 'the active client stays connected');
    assert.equal(events(fixture).filter((event) => event === 'client-idle-timeout').length, 2);
  }));

test('a client with a command in flight is not idle', () =>
  withServer({ limits: { idleTimeoutMs: 50 }, sweepIntervalMs: 10 }, async ({ connect, executor }) => {
    const client = await connect();
    client.send(command('HOLD', 'a'));
    await delay(150);
    executor.release('a');
    await client.expect('+a\r\n');
  }));

test('a client that does not authenticate in time is closed', () =>
  withServer(
    { passwordRequired: true, limits: { handshakeTimeoutMs: 100 }, sweepIntervalMs: 10 },
    async (fixture) => {
      const [anonymous, authenticated] = await Promise.all([fixture.connect(), fixture.connect()]);
      authenticated!.send(command('AUTH', 'secret'));
      await authenticated!.expect('+OK\r\n');
      for (let i = 0; i < 100 && !anonymous!.closed; i++) {
        anonymous!.send(command('AUTH', 'guess'));
        await delay(10);
      }
      assert.ok(anonymous!.closed);
      assert.ok(!authenticated!.closed);
      assert.ok(events(fixture).includes('client-handshake-timeout'));
    },
  ));

test('output over the hard limit closes the connection at once', () =>
  withServer({ limits: { outputBytesHard: MiB } }, async (fixture) => {
    const client = await fixture.connect();
    client.socket.pause();
    client.send(command('BIG', `${32 * MiB}`));
    await until(() => fixture.server.connectionCount === 0, 'the connection is closed');
    assert.ok(events(fixture).includes('client-output-over-hard-limit'));
    await until(() => fixture.server.bufferedBytes === 0, 'its buffers are freed');
  }));

test('a reply of many gigabytes closes the connection before it is fully encoded', () =>
  withServer({ limits: { outputBytesHard: MiB } }, async (fixture) => {
    const client = await fixture.connect();
    client.send(command('HOLD', 'a'));
    await until(() => fixture.executor.held.length === 1, 'the command arrived');
    fixture.executor.held[0]!.complete(new Array(1_000_000).fill(new Uint8Array(MiB)));
    await client.expectClosed();
    const entry = fixture.log.find(({ event }) => event === 'client-output-over-hard-limit');
    assert.ok(Number(entry?.fields.outputBytes) < 8 * MiB);
    await checkAlive(fixture);
  }));

test('output over the soft limit closes the connection only if the client reads none of it', () =>
  withServer(
    { limits: { outputBytesSoft: 4 * MiB, outputSoftMs: 1500 }, sweepIntervalMs: 10 },
    async (fixture) => {
      const [stuck, slow] = await Promise.all([fixture.connect(), fixture.connect()]);
      stuck!.socket.pause();
      slow!.socket.pause();
      stuck!.send(command('BIG', `${12 * MiB}`));
      slow!.send(command('BIG', `${12 * MiB}`));
      await until(() => fixture.server.bufferedBytes > 8 * MiB, 'output accumulates');
      await delay(40);
      let length = 0;
      slow!.socket.removeAllListeners('data');
      slow!.socket.on('data', (chunk) => {
        length += chunk.length;
      });
      slow!.socket.resume();
      await until(() => length > 12 * MiB, 'the slow client has read everything');
      await until(
        () => events(fixture).includes('client-output-over-soft-limit'),
        'the stuck client is closed',
      );
      assert.ok(!slow!.closed);
      assert.equal(fixture.server.connectionCount, 1);
    },
  ));

/** Reads and counts the received bytes without keeping them. */
function countBytes(client: RawClient): () => number {
  let length = 0;
  client.socket.removeAllListeners('data');
  client.socket.on('data', (chunk) => {
    length += chunk.length;
  });
  client.socket.resume();
  return () => length;
}

function replyLength(bytes: number): number {
  return `$${bytes}\r\n\r\n`.length + bytes;
}

test('a client that reads slowly is not read from meanwhile, and eventually gets all replies', () =>
  withServer({ limits: { outputStallMs: 3_600_000 } }, async (fixture) => {
    const client = await fixture.connect();
    client.socket.pause();
    const count = 1000;
    client.send(command('BIG', `${100 * KiB}`).repeat(count));
    let bufferedPeak = 0;
    for (let i = 0; i < 30; i++) {
      await delay(5);
      bufferedPeak = Math.max(bufferedPeak, fixture.server.bufferedBytes);
    }
    assert.ok(fixture.executor.names.length < count, 'commands wait unexecuted');
    assert.ok(bufferedPeak < 3 * MiB, `${bufferedPeak} bytes were buffered`);
    assert.ok(bufferedPeak > 0);
    const length = countBytes(client);
    await until(() => length() === count * replyLength(100 * KiB), 'all replies arrived');
    assert.equal(fixture.executor.names.length, count);
  }));

test('a client that writes a whole pipeline before it reads gets its replies', () =>
  withServer({}, async (fixture) => {
    const client = await fixture.connect();
    client.socket.pause();
    const count = 3000;
    const value = 'x'.repeat(8000);
    let written = false;
    client.socket.write((command('BIG', '8000') + command('SILENT', value)).repeat(count), () => {
      written = true;
    });
    await until(() => written, 'the pipeline is written');
    const length = countBytes(client);
    await until(() => length() === count * replyLength(8000), 'all replies arrived');
    assert.ok(!client.closed);
  }));

test('a client can finish writing if its replies pile up only after the connection has paused', () =>
  withServer({ limits: { pendingCommandsMax: 1 }, sweepIntervalMs: 3_600_000 }, async (fixture) => {
    const client = await fixture.connect();
    client.socket.pause();
    // Both directions exceed the kernel's buffers.
    const replyBytes = 32 * MiB;
    let written = false;
    client.socket.write(command('HOLD', 'a') + command('SILENT', 'x'.repeat(MiB)).repeat(32), () => {
      written = true;
    });
    await until(() => fixture.server.bufferedBytes > 64 * KiB, 'the socket is no longer read');
    fixture.executor.held[0]!.complete(new Uint8Array(replyBytes));
    await until(() => written, 'the pipeline is written');
    const length = countBytes(client);
    await until(() => length() === replyLength(replyBytes), 'the reply arrived');
  }));

test('a client that keeps sending and never reads is closed, with a log entry', () =>
  withServer(
    { limits: { outputStallMs: 5, outputBytesHard: 8 * MiB, outputSoftMs: 50 }, sweepIntervalMs: 10 },
    async (fixture) => {
      const client = await fixture.connect();
      client.socket.pause();
      client.send(command('BIG', `${100 * KiB}`).repeat(50_000));
      await until(() => fixture.server.connectionCount === 0, 'the connection is closed');
      const entry = fixture.log.find(({ event }) => event === 'client-output-over-soft-limit');
      assert.match(String(entry?.fields.meaning), /read nothing for 50 ms; read replies while sending/);
      assert.ok(Number(entry?.fields.outputBytes) >= 4 * MiB, 'much output was buffered');
      assert.ok(Number(entry?.fields.outputBytes) < 8 * MiB);
    },
  ));

test('near the limit on all buffers, a client that does not read is held to its share and then closed', () =>
  withServer(
    { limits: { outputStallMs: 5, bufferedBytesMax: 4 * MiB, outputSoftMs: 100 }, sweepIntervalMs: 10 },
    async (fixture) => {
      const client = await fixture.connect();
      client.socket.pause();
      client.send(command('BIG', `${100 * KiB}`).repeat(1000));
      let bufferedPeak = 0;
      while (fixture.server.connectionCount > 0) {
        bufferedPeak = Math.max(bufferedPeak, fixture.server.bufferedBytes);
        await delay(1);
      }
      assert.ok(bufferedPeak < 3 * MiB, `${bufferedPeak} bytes were buffered`);
      assert.deepEqual(events(fixture), ['client-output-over-soft-limit']);
    },
  ));

test('fewer commands are in flight while their replies may be large', () =>
  withServer({ limits: { pendingBytesMax: 4 * MiB } }, async ({ connect, executor }) => {
    executor.replyBytesMax = MiB;
    const client = await connect();
    const hold = (from: number, count: number): void => {
      for (let i = from; i < from + count; i++) client.send(command('HOLD', `${i}`));
    };
    const release = async (from: number, count: number): Promise<void> => {
      for (let i = from; i < from + count; i++) {
        await until(() => executor.held.some(({ words }) => words[1] === `${i}`), `${i} arrived`);
        executor.release(`${i}`);
      }
    };
    hold(0, 10);
    await until(
      () => executor.held.length === 4,
      'as many commands are in flight as the largest replies allow',
    );
    await delay(20);
    assert.equal(executor.held.length, 4);
    await release(0, 10);
    client.send(command('ECHO', 'x').repeat(500));
    hold(10, 10);
    await until(() => executor.held.length === 10, 'more are in flight after small replies');
    await release(10, 10);
    client.send(command('BIG', `${MiB}`));
    await client.until(() => client.received.length > MiB, 'a large reply arrived');
    hold(20, 10);
    await until(() => executor.held.length === 4, 'fewer are in flight again');
    await delay(20);
    assert.equal(executor.held.length, 4);
    await release(20, 10);
    await client.until(() => client.received.endsWith('+29\r\n'), 'all replies');
  }));

test('the commands in flight on one connection are limited', () =>
  withServer({ limits: { pendingCommandsMax: 64 } }, async ({ connect, executor, server }) => {
    const client = await connect();
    const count = 1000;
    let sent = '';
    let replies = '';
    for (let i = 0; i < count; i++) {
      sent += command('HOLD', `${i}`);
      replies += `+${i}\r\n`;
    }
    client.send(sent);
    await until(() => executor.held.length === 64, 'commands arrived');
    let heldPeak = 0;
    while (executor.names.length < count || executor.held.length > 0) {
      heldPeak = Math.max(heldPeak, executor.held.length);
      const last = executor.held.at(-1);
      if (last !== undefined) executor.release(last.words[1]!);
      else await delay(1);
    }
    assert.equal(heldPeak, 64);
    await client.expect(replies);
    await until(() => server.bufferedBytes === 0, 'no bytes are buffered');
  }));

test('a client beyond the limit gets an error and is closed, and the next is accepted after one leaves', () =>
  withServer({ limits: { clientsMax: 2 } }, async (fixture) => {
    const [first] = await Promise.all([fixture.connect(), fixture.connect()]);
    await until(() => fixture.server.connectionCount === 2, 'both are accepted');
    const third = await fixture.connect();
    await third.expect('-ERR max number of clients reached\r\n');
    await third.expectClosed();
    assert.equal(fixture.server.statistics.connectionsRejected, 1);
    assert.ok(fixture.server.statistics.connectionRejectedAt > 0);
    first!.socket.destroy();
    await until(() => fixture.server.connectionCount === 1, 'one client has left');
    await checkAlive(fixture);
  }));

test('a connection that stays open after QUIT is closed after the linger time', () =>
  withServer({ limits: { lingerMs: 50 }, sweepIntervalMs: 10 }, async (fixture) => {
    const client = await RawClient.connect(fixture.port);
    client.socket.removeAllListeners('end');
    client.socket.allowHalfOpen = true;
    client.send(command('QUIT'));
    await client.expect('+OK\r\n');
    await until(() => fixture.server.connectionCount === 0, 'the connection is closed');
    client.socket.destroy();
  }));

test('after QUIT a client has no session, and gets its replies however late it disconnects', () =>
  withServer({ limits: { lingerMs: 600_000 } }, async ({ port, server, executor }) => {
    const client = await RawClient.connect(port);
    client.socket.allowHalfOpen = true;
    client.send(command('HOLD', 'a') + command('QUIT'));
    await until(() => executor.names.length === 2, 'QUIT arrived');
    const { session } = executor.held[0]!;
    executor.release('a');
    await client.expect('+a\r\n+OK\r\n');
    await client.expectClosed();
    assert.equal(session.closed, true);
    assert.deepEqual([...server.sessions()], []);
    session.link.push(new Uint8Array(1));
    await delay(20);
    assert.equal(server.connectionCount, 1, 'the server waits for the client to disconnect');
    client.socket.end();
    await until(() => server.connectionCount === 0, 'the connection is closed');
  }));

test('the statistics count bytes, commands, connections and latency', () =>
  withServer({}, async ({ connect, server, executor }) => {
    const client = await connect();
    const sent = command('ECHO', 'a') + command('HOLD', 'b');
    client.send(sent);
    await until(() => executor.held.length === 1, 'commands arrived');
    await delay(30);
    executor.release('b');
    await client.expect('$1\r\na\r\n+b\r\n');
    const { statistics } = server;
    assert.equal(statistics.inputBytes, sent.length);
    assert.equal(statistics.outputBytes, '$1\r\na\r\n+b\r\n'.length);
    assert.equal(statistics.commands, 2);
    assert.equal(statistics.connectionsReceived, 1);
    assert.equal(statistics.latency.total, 2);
    assert.ok(statistics.latency.max >= 29_000 && statistics.latency.max < 5_000_000);
    const [session] = [...server.sessions()];
    assert.equal(session!.link.inputBytes, sent.length);
    assert.match(session!.address, /^127\.0\.0\.1:\d+$/);
    assert.equal(session!.localAddress, `127.0.0.1:${server.port}`);
    await until(() => executor.samples > 0, 'the rate is sampled');
    statistics.reset();
    assert.equal(statistics.commands + statistics.latency.total, 0);
  }));
