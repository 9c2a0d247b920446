/** Subscribers on real sockets: those that read get everything in order, those that do not are closed. */

import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { Dispatcher } from '../../../src/commands/dispatcher.ts';
import type { Log } from '../../../src/ports/log.ts';
import { SERVER_LIMITS_DEFAULT, type ServerLimits } from '../../../src/server/limits.ts';
import { RespServer } from '../../../src/server/resp-server.ts';
import { FakeNode } from '../../support/fake-node.ts';
import { FakeServerContext } from '../../support/fake-server.ts';
import { command, RawClient } from '../../support/resp-server.ts';
import { SCRIPTS } from '../../support/scripts.ts';
import { until } from '../../support/wait.ts';

const MiB = 1024 * 1024;

interface Fixture {
  readonly server: RespServer;
  readonly events: string[];
  connect(): Promise<RawClient>;
}

async function withServer(
  limits: Partial<ServerLimits>,
  run: (fixture: Fixture) => Promise<void>,
): Promise<void> {
  const events: string[] = [];
  const log: Log = { write: (_, event) => events.push(event) };
  const options = {
    host: '127.0.0.1',
    port: 0,
    limits: { ...SERVER_LIMITS_DEFAULT, ...limits },
    passwordRequired: false,
    sweepIntervalMs: 20,
  };
  const executor = new Dispatcher(new FakeNode(), new FakeServerContext(), SCRIPTS);
  const server = new RespServer(options, executor, log, { wake: () => setImmediate(() => server.flush()) });
  const port = await server.listen();
  const clients: RawClient[] = [];
  const connect = async (): Promise<RawClient> => {
    const client = await RawClient.connect(port);
    clients.push(client);
    return client;
  };
  try {
    await run({ server, events, connect });
  } finally {
    for (const { socket } of clients) socket.destroy();
    await server.close();
  }
}

async function subscribed(fixture: Fixture): Promise<RawClient> {
  const client = await fixture.connect();
  client.send(command('SUBSCRIBE', 'c'));
  await client.expect('*3\r\n$9\r\nsubscribe\r\n$1\r\nc\r\n:1\r\n');
  return client;
}

const messageOf = (text: string): string =>
  `*3\r\n$7\r\nmessage\r\n$1\r\nc\r\n$${text.length}\r\n${text}\r\n`;

describe('subscribers', () => {
  it('get messages and replies in the order they came about', () =>
    withServer({}, async (fixture) => {
      const { connect } = fixture;
      const [speaker, listener] = [await connect(), await subscribed(fixture)];
      const texts = Array.from({ length: 200 }, (_, at) => `message ${at}`);
      speaker.send(texts.map((text) => command('PUBLISH', 'c', text)).join(''));
      await speaker.expect(':1\r\n'.repeat(200));
      await listener.expect(texts.map(messageOf).join(''));
      listener.send(command('HELLO', '3') + command('PING'));
      await listener.until(() => listener.received.endsWith('$0\r\n\r\n'), 'a pong');
      speaker.send(command('HELLO', '3') + command('SUBSCRIBE', 'c') + command('PUBLISH', 'c', 'own'));
      await speaker.until(() => speaker.received.includes('own\r\n'), 'its own message');
      assert.ok(speaker.received.endsWith(':2\r\n>3\r\n$7\r\nmessage\r\n$1\r\nc\r\n$3\r\nown\r\n'));
    }));

  it('that do not read are closed at the limit, with a line in the log, and nobody else waits', () =>
    withServer({ outputBytesHard: 4 * MiB }, async (fixture) => {
      const { server, events, connect } = fixture;
      const [speaker, deaf, listener] = [
        await connect(),
        await subscribed(fixture),
        await subscribed(fixture),
      ];
      deaf.socket.pause();
      const text = 'x'.repeat(MiB / 4);
      for (let sent = 0; server.statistics.subscribersDropped === 0; sent++) {
        assert.ok(sent < 200, 'it is closed in the end');
        speaker.send(command('PUBLISH', 'c', text));
        await speaker.until(() => speaker.received.endsWith('\r\n'), 'an answer');
        speaker.received = '';
        await listener.expect(messageOf(text));
      }
      assert.ok(events.includes('client-output-over-hard-limit'));
      speaker.send(command('PUBLISH', 'c', 'y'));
      await speaker.expect(':1\r\n');
      await listener.expect(messageOf('y'));
      assert.ok(server.bufferedBytes < MiB, `${server.bufferedBytes} bytes are held`);
    }));

  it('are closed before what they do not read keeps others from being served', () =>
    withServer({ bufferedBytesMax: 16 * MiB }, async (fixture) => {
      const { server, events, connect } = fixture;
      const speaker = await connect();
      for (let at = 0; at < 8; at++) (await subscribed(fixture)).socket.pause();
      const text = 'x'.repeat(MiB / 4);
      for (let sent = 0; server.statistics.subscribersDropped < 6; sent++) {
        assert.ok(sent < 200, 'they are closed in the end');
        speaker.send(command('PUBLISH', 'c', text) + command('GET', 'k'));
        await speaker.until(() => speaker.received.endsWith('$-1\r\n'), 'GET is served');
        speaker.received = '';
        assert.equal(server.overfull, false);
      }
      assert.ok(events.includes('subscriber-evicted-for-memory'));
    }));

  it('may be silent for longer than others', () =>
    withServer({ idleTimeoutMs: 60 }, async (fixture) => {
      const [idle, listener] = [await fixture.connect(), await subscribed(fixture)];
      await idle.expectClosed();
      assert.equal(listener.closed, false);
      listener.send(command('UNSUBSCRIBE'));
      await listener.expectClosed();
    }));

  it('end their subscriptions with their connection', () =>
    withServer({}, async (fixture) => {
      const [speaker, listener] = [await fixture.connect(), await subscribed(fixture)];
      listener.socket.destroy();
      await until(() => fixture.server.connectionCount === 1, 'it is gone');
      speaker.send(command('PUBLISH', 'c', 'x'));
      await speaker.expect(':0\r\n');
    }));
});
