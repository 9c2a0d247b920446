/** Subscribers on real sockets: those that read get everything in order, and those that do not are closed. */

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
  it('get messages and replies in the order in which they occurred', () =>
    withServer({}, async (fixture) => {
      const { connect } = fixture;
      const [publisher, subscriber] = [await connect(), await subscribed(fixture)];
      const texts = Array.from({ length: 200 }, (_, at) => `message ${at}`);
      publisher.send(texts.map((text) => command('PUBLISH', 'c', text)).join(''));
      await publisher.expect(':1\r\n'.repeat(200));
      await subscriber.expect(texts.map(messageOf).join(''));
      subscriber.send(command('HELLO', '3') + command('PING'));
      await subscriber.until(() => subscriber.received.endsWith('$0\r\n\r\n'), 'a pong');
      publisher.send(command('HELLO', '3') + command('SUBSCRIBE', 'c') + command('PUBLISH', 'c', 'own'));
      await publisher.until(() => publisher.received.includes('own\r\n'), 'its own message');
      assert.ok(publisher.received.endsWith(':2\r\n>3\r\n$7\r\nmessage\r\n$1\r\nc\r\n$3\r\nown\r\n'));
    }));

  it('that do not read are closed at the limit with a log entry, and delay no other client', () =>
    withServer({ outputBytesHard: 4 * MiB }, async (fixture) => {
      const { server, events, connect } = fixture;
      const [publisher, stalled, subscriber] = [
        await connect(),
        await subscribed(fixture),
        await subscribed(fixture),
      ];
      stalled.socket.pause();
      const text = 'x'.repeat(MiB / 4);
      for (let sent = 0; server.statistics.subscribersDropped === 0; sent++) {
        assert.ok(sent < 200, 'the subscriber is eventually closed');
        publisher.send(command('PUBLISH', 'c', text));
        await publisher.until(() => publisher.received.endsWith('\r\n'), 'a reply');
        publisher.received = '';
        await subscriber.expect(messageOf(text));
      }
      assert.ok(events.includes('client-output-over-hard-limit'));
      publisher.send(command('PUBLISH', 'c', 'y'));
      await publisher.expect(':1\r\n');
      await subscriber.expect(messageOf('y'));
      assert.ok(server.bufferedBytes < MiB, `${server.bufferedBytes} bytes are held`);
    }));

  it('are closed before their unread output keeps other clients from being served', () =>
    withServer({ bufferedBytesMax: 16 * MiB }, async (fixture) => {
      const { server, events, connect } = fixture;
      const publisher = await connect();
      for (let at = 0; at < 8; at++) (await subscribed(fixture)).socket.pause();
      const text = 'x'.repeat(MiB / 4);
      for (let sent = 0; server.statistics.subscribersDropped < 6; sent++) {
        assert.ok(sent < 200, 'the subscribers are eventually closed');
        publisher.send(command('PUBLISH', 'c', text) + command('GET', 'k'));
        await publisher.until(() => publisher.received.endsWith('$-1\r\n'), 'GET is served');
        publisher.received = '';
        assert.equal(server.overfull, false);
      }
      assert.ok(events.includes('subscriber-evicted-for-memory'));
    }));

  it('are exempt from the idle timeout', () =>
    withServer({ idleTimeoutMs: 60 }, async (fixture) => {
      const [idle, subscriber] = [await fixture.connect(), await subscribed(fixture)];
      await idle.expectClosed();
      assert.equal(subscriber.closed, false);
      subscriber.send(command('UNSUBSCRIBE'));
      await subscriber.expectClosed();
    }));

  it('lose their subscriptions when they disconnect', () =>
    withServer({}, async (fixture) => {
      const [publisher, subscriber] = [await fixture.connect(), await subscribed(fixture)];
      subscriber.socket.destroy();
      await until(() => fixture.server.connectionCount === 1, 'the connection is closed');
      publisher.send(command('PUBLISH', 'c', 'x'));
      await publisher.expect(':0\r\n');
    }));
});
