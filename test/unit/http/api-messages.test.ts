/** Publish and subscribe over HTTP. */

import assert from 'node:assert/strict';
import { spawn } from 'node:child_process';
import { describe, it } from 'node:test';
import { fakeServer } from '../../support/fake-server.ts';
import { type HttpApi, withHttpApi } from '../../support/http-api.ts';
import { until } from '../../support/wait.ts';

/** Reads an event stream, and collects the events in `data`. */
async function listen(
  { ask }: HttpApi,
  query: string,
): Promise<{ data: string[]; close(): void; ended: Promise<void> }> {
  const aborting = new AbortController();
  const response = await ask(`/v1/messages?${query}`, { signal: aborting.signal });
  assert.equal(response.status, 200, await (response.ok ? '' : response.text()));
  assert.equal(response.headers.get('content-type'), 'text/event-stream');
  const data: string[] = [];
  const read = async (): Promise<void> => {
    let text = '';
    for await (const chunk of response.body!.pipeThrough(new TextDecoderStream())) {
      text += chunk;
      const events = text.split('\n\n');
      text = events.pop()!;
      data.push(
        ...events.filter((event) => event.startsWith('data')).map((event) => event.replace(/^data: /gm, '')),
      );
    }
  };
  return { data, close: () => aborting.abort(), ended: read().catch(() => {}) };
}

describe('messages over HTTP', () => {
  it('arrive as server-sent events, from HTTP and Redis publishers', () =>
    withHttpApi(async (api) => {
      const { client: redis } = fakeServer(api.node);
      const both = await listen(api, 'channel=news&channel=%EB%91%90%EB%A0%88&pattern=n*');
      const published = await api.ask('/v1/messages?channel=news', { method: 'POST', body: 'hello' });
      assert.deepEqual(await published.json(), { receivers: 2 });
      assert.equal(redis.askArgs(['PUBLISH', '두레', '{"a":\r\n1.50}']), ':1|');
      assert.equal(redis.askArgs(['PUBLISH', 'new', new Uint8Array([255, 0])]), ':1|');
      await until(() => both.data.length === 4, 'four events');
      assert.deepEqual(both.data, [
        '{"channel":"news","text":"hello"}',
        '{"channel":"news","pattern":"n*","text":"hello"}',
        '{"channel":"두레","value":{"a":\n1.50}}',
        '{"channel":"new","pattern":"n*","base64":"/wA="}',
      ]);
      both.close();
      await both.ended;
      await until(() => api.node.pubsub.stats.channels === 0, 'the subscriptions end');
      assert.equal(redis.ask('PUBLISH news x'), ':0|');
    }));

  it('have no control character or line separator that a publisher chose', () =>
    withHttpApi(async (api) => {
      const { client: redis } = fakeServer(api.node);
      const all = await listen(api, 'pattern=*');
      const text = '두레\x7f\x85\u2028\u2029\u202e';
      redis.askArgs(['PUBLISH', text, text]);
      redis.askArgs(['PUBLISH', 'json', `[\t"${text}"]`]);
      await until(() => all.data.length === 2, 'two events');
      const escaped = String.raw`"두레\u007f\u0085\u2028\u2029\u202e"`;
      assert.deepEqual(all.data, [
        `{"channel":${escaped},"pattern":"*","text":${escaped}}`,
        `{"channel":"json","pattern":"*","value":[ ${escaped}]}`,
      ]);
      all.close();
      await all.ended;
    }));

  it('work with a standard EventSource, which reconnects after it is disconnected', () =>
    withHttpApi(async (api) => {
      const { port } = new URL((await api.ask('/v1/policies')).url);
      // The EventSource of Node.js follows the standard, and needs a flag.
      const page = `
        const source = new EventSource('http://127.0.0.1:${port}/v1/messages?channel=news&pattern=n*');
        source.onopen = () => console.log('open');
        source.onmessage = ({ data }) => console.log(JSON.stringify(JSON.parse(data)));
        source.onerror = () => console.log(source.readyState === EventSource.CONNECTING ? 'again' : 'failed');
        setInterval(() => {}, 1000);
      `;
      const browser = spawn(process.execPath, ['--no-warnings', '--experimental-eventsource', '-e', page]);
      let output = '';
      browser.stdout.on('data', (chunk) => {
        output += chunk;
      });
      try {
        await until(() => output === 'open\n', 'the stream is open', 20_000);
        await api.ask('/v1/messages?channel=news', { method: 'POST', body: '{"a":\n1}' });
        await until(() => output.split('\n').length === 4, 'two messages have arrived');
        assert.deepEqual(output.split('\n').slice(1, 3), [
          '{"channel":"news","value":{"a":1}}',
          '{"channel":"news","pattern":"n*","value":{"a":1}}',
        ]);
        output = '';
        // Publish more than the limit of unread output, so that the server disconnects the reader.
        browser.kill('SIGSTOP');
        const body = 'x'.repeat(1024 * 1024);
        while (api.node.pubsub.stats.channels > 0) {
          await api.ask('/v1/messages?channel=news', { method: 'POST', body });
        }
        browser.kill('SIGCONT');
        await until(() => output.includes('again\nopen\n'), 'the stream is open again');
      } finally {
        browser.kill('SIGKILL');
      }
    }));

  it('are exempt from the limits on requests', () =>
    withHttpApi(
      async (api) => {
        const streams = await Promise.all([1, 2, 3].map(() => listen(api, 'channel=a')));
        await api.ask('/v1/messages?channel=a', { method: 'POST', body: '1' });
        for (const { data } of streams) await until(() => data.length === 1, 'each stream gets the message');
        for (const { close } of streams) close();
      },
      { limits: { requestsMax: 1, responseMsMax: 50 } },
    ));

  it('are no longer sent to a subscriber that does not read', () =>
    withHttpApi(async (api) => {
      const response = await api.ask('/v1/messages?channel=a');
      const body = 'x'.repeat(1024 * 1024);
      let receivers = 1;
      for (let sent = 0; receivers > 0; sent++) {
        assert.ok(sent < 100, 'the subscriber is disconnected');
        const response = await api.ask('/v1/messages?channel=a', { method: 'POST', body });
        ({ receivers } = (await response.json()) as { receivers: number });
      }
      await response.body!.cancel().catch(() => {});
    }));

  it('refuse an invalid request with the reason', () =>
    withHttpApi(async ({ ask }) => {
      const detail = async (path: string, init?: RequestInit): Promise<string> => {
        const response = await ask(path, init);
        assert.equal(response.status, 400);
        return ((await response.json()) as { detail: string }).detail;
      };
      assert.match(await detail('/v1/messages'), /specify a channel or pattern/);
      assert.match(
        await detail(`/v1/messages?pattern=${'a'.repeat(1025)}`),
        /1025 bytes, and the limit is 1024/,
      );
      assert.match(await detail('/v1/messages?topic=a'), /topic/);
      assert.match(await detail('/v1/messages', { method: 'POST', body: 'x' }), /channel/);
      assert.equal((await ask('/v1/messages', { method: 'PUT' })).status, 405);
    }));
});
