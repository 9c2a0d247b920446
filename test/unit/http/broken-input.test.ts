/**
 * Malformed, slow and excessive requests each get a problem that states the outcome, and the server keeps serving other
 * clients. Also covers clients that disconnect.
 */

import assert from 'node:assert/strict';
import { connect, type Socket } from 'node:net';
import { describe, test } from 'node:test';
import { bytesOf } from '../../../src/base/bytes.ts';
import type { ProblemBody } from '../../../src/http/api/problem.ts';
import { FakeNode } from '../../support/fake-node.ts';
import { type HttpApi, withHttpApi } from '../../support/http-api.ts';
import { answerIn, problemIn, problemOf, sendRaw } from '../../support/http-raw.ts';
import { delay, until } from '../../support/wait.ts';

const head = 'Host: localhost\r\n';

/** Sends raw bytes, and returns the problem that the server sends before it closes the connection. */
async function problemOfBytes(api: HttpApi, bytes: string): Promise<ProblemBody> {
  const response = answerIn(await api.raw(bytes));
  assert.equal(response.rest, '', 'the server sends one response and closes the connection');
  return problemIn(response);
}

/** A socket and what it received. */
class RawClient {
  readonly socket: Socket;
  received = '';
  closed = false;

  constructor(port: number, allowHalfOpen = false) {
    this.socket = connect({ port, host: '127.0.0.1', allowHalfOpen });
    this.socket.on('data', (part) => {
      this.received += part.toString('latin1');
    });
    this.socket.on('error', () => {});
    this.socket.on('close', () => {
      this.closed = true;
    });
  }

  send(text: string): void {
    this.socket.write(text, 'latin1');
  }

  statuses(): number[] {
    return [...this.received.matchAll(/HTTP\/1\.1 (\d{3}) /g)].map((match) => Number(match[1]));
  }
}

/** Asserts that the server still serves a write and a read. */
async function assertStillServes(api: HttpApi): Promise<void> {
  const put = await sendRaw(api.port, '/v1/keys/alive', { method: 'PUT', body: 'yes' });
  assert.equal(put.status, 204);
  assert.equal((await sendRaw(api.port, '/v1/keys/alive?as=text')).text, 'yes');
}

describe('a malformed or unusual request', () => {
  const put = `PUT /v1/keys/a HTTP/1.1\r\n${head}`;
  const malformed: readonly (readonly [string, string])[] = [
    ['another protocol', '*1\r\n$4\r\nPING\r\n'],
    ['HTTP/2', 'PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n'],
    ['an unknown method', `FROB /v1/keys/a HTTP/1.1\r\n${head}\r\n`],
    ['a URL with a space', `GET /v1/keys/a b HTTP/1.1\r\n${head}\r\n`],
    ['a header without a name', `${put}: x\r\nContent-Length: 1\r\n\r\nx`],
    ['a header folded over lines', `${put}A: b\r\n c\r\nContent-Length: 1\r\n\r\nx`],
    ['a zero byte', `${put}A: \0\r\nContent-Length: 1\r\n\r\nx`],
    ['two lengths', `${put}Content-Length: 1\r\nContent-Length: 2\r\n\r\nx`],
    ['a negative length', `${put}Content-Length: -1\r\n\r\nx`],
    ['a length that overflows', `${put}Content-Length: 99999999999999999999\r\n\r\nx`],
    [
      'a length and chunks',
      `${put}Content-Length: 1\r\nTransfer-Encoding: chunked\r\n\r\n1\r\nx\r\n0\r\n\r\n`,
    ],
    ['an unknown transfer encoding', `${put}Transfer-Encoding: gzip\r\n\r\nx`],
    ['a chunk without a length', `${put}Transfer-Encoding: chunked\r\n\r\nZZ\r\nx\r\n0\r\n\r\n`],
  ];
  for (const [label, bytes] of malformed) {
    test(`is refused: ${label}`, () =>
      withHttpApi(async (api) => {
        const { code, outcome, retryable, detail } = await problemOfBytes(api, bytes);
        assert.deepEqual([code, outcome, retryable], ['invalid', 'fail', false]);
        assert.match(detail, /nothing was done/);
        assert.deepEqual(api.node.log, []);
        assert.deepEqual(api.logged, []);
        await assertStillServes(api);
      }));
  }

  test('is refused with an explanation if it is CONNECT', () =>
    withHttpApi(async (api) => {
      const response = answerIn(await api.raw(`CONNECT other:80 HTTP/1.1\r\n${head}\r\n`));
      assert.equal(problemIn(response).code, 'method-not-allowed');
      assert.equal(response.headers.allow, 'GET, HEAD, PUT, PATCH, POST, DELETE');
    }));

  test('is served despite an unknown Expect header, and gets 100 Continue if it asks for that', () =>
    withHttpApi(async (api) => {
      const end = 'Content-Length: 1\r\nConnection: close\r\n\r\nx';
      assert.match(await api.raw(`${put}Expect: wonders\r\n${end}`), /^HTTP\/1\.1 204 /);
      const received = await api.raw(`${put}Expect: 100-continue\r\n${end}`);
      assert.match(received, /^HTTP\/1\.1 100 Continue\r\n\r\nHTTP\/1\.1 204 /);
    }));

  test('gets no interim response while an earlier pipelined request is pending', () =>
    withHttpApi(async (api) => {
      const get = `GET /v1/keys/a HTTP/1.1\r\n${head}`;
      const first = answerIn(await api.raw(`${get}\r\n${get}Expect: 100-continue\r\n\r\n`));
      assert.equal(problemIn(first).code, 'not-found');
      const second = answerIn(first.rest);
      assert.equal(problemIn(second).code, 'not-found');
      // The server cannot know whether a body follows, so this response is the last.
      assert.deepEqual([second.headers.connection, second.rest], ['close', '']);
    }));

  test('is refused if its headers and URL exceed 32 KiB, and served just below that', () =>
    withHttpApi(async (api) => {
      for (const bytes of [
        `GET /v1/keys/a HTTP/1.1\r\n${head}X: ${'x'.repeat(33 * 1024)}\r\n\r\n`,
        `GET /v1/keys/${'k'.repeat(33 * 1024)} HTTP/1.1\r\n${head}\r\n`,
        `GET /v1/keys/a HTTP/1.1\r\n${head}${'a: b\r\n'.repeat(20_000)}\r\n`,
      ]) {
        const { code, outcome } = await problemOfBytes(api, bytes);
        assert.deepEqual([code, outcome], ['headers-too-large', 'fail']);
      }
      const key = 'k'.repeat(32_000);
      assert.equal((await sendRaw(api.port, `/v1/keys/${key}`, { method: 'PUT', body: 'v' })).status, 204);
      assert.equal(api.node.rows.has(key), true);
    }));

  test('has its condition evaluated even after 3,000 other headers', () =>
    withHttpApi(async (api) => {
      await assertStillServes(api);
      const many = 'a:b\r\n'.repeat(3000);
      const bytes = `PUT /v1/keys/alive HTTP/1.1\r\n${head}${many}If-None-Match: *\r\nContent-Length: 1\r\nConnection: close\r\n\r\nx`;
      assert.equal((await problemOfBytes(api, bytes)).code, 'precondition-failed');
    }));
});

test('a client that keeps sending after a refusal and reads late gets the response, and is then disconnected', () =>
  withHttpApi(async (api) => {
    // This client does not close its side when the server does.
    const client = new RawClient(api.port, true);
    client.socket.pause();
    client.send('FROB\r\n\r\n');
    const beganAt = performance.now();
    const flood = setInterval(() => client.socket.write(Buffer.alloc(10_000)), 5);
    await delay(200);
    client.socket.resume();
    await until(() => client.closed, 'the connection is closed');
    clearInterval(flood);
    assert.deepEqual(client.statuses(), [400]);
    assert.ok(performance.now() - beganAt > 500, 'the server kept reading for a while');
    assert.deepEqual(api.logged, []);
  }));

test('a body above the limit is refused and discarded, and the connection stays usable', () =>
  withHttpApi(
    async (api) => {
      const limit = 10_240 + 16_384;
      const put = `PUT /v1/keys/a HTTP/1.1\r\n${head}`;
      const chunks = (length: number): string =>
        `${put}Transfer-Encoding: chunked\r\n\r\n${length.toString(16)}\r\n${'x'.repeat(length)}\r\n0\r\n\r\n`;
      const known = (length: number): string =>
        `${put}Content-Length: ${length}\r\n\r\n${'x'.repeat(length)}`;
      const last = `GET /health/live HTTP/1.1\r\n${head}Connection: close\r\n\r\n`;
      let rest = await api.raw(
        [chunks(limit + 1), known(limit + 1), known(9_000_000), chunks(9_000_000), known(limit), last].join(
          '',
        ),
      );
      for (let i = 0; i < 4; i++) {
        const response = answerIn(rest);
        const { code, outcome } = problemIn(response);
        assert.deepEqual([code, outcome], ['body-too-large', 'fail']);
        rest = response.rest;
      }
      // The body limit allows for whitespace around a value, and the fake node accepts the whole body.
      assert.match(rest, /^HTTP\/1\.1 204 .*HTTP\/1\.1 200 OK/s);
      assert.equal(api.node.rows.size, 1);
    },
    {},
    new FakeNode(3, 10_240),
  ));

describe('the error for malformed input behind requests in flight', () => {
  test('follows their responses, so that no write is reported as not done', () =>
    withHttpApi(async (api) => {
      api.node.holdsReplies = true;
      const client = new RawClient(api.port);
      const put = `PUT /v1/keys/a HTTP/1.1\r\n${head}Content-Length: 1\r\n\r\nx`;
      client.send(`${put}${put}FROB\r\n\r\n`);
      await until(() => api.node.held.length === 2, 'both writes are in flight');
      client.send('more of it');
      await delay(30);
      assert.equal(client.received, '', 'no response precedes that of the first write');
      api.node.release(1);
      api.node.release();
      await until(() => client.closed, 'the connection is closed');
      assert.deepEqual(client.statuses(), [204, 204, 400]);
    }));

  test('does not wait for the malformed request itself', () =>
    withHttpApi(async (api) => {
      api.node.holdsReplies = true;
      const client = new RawClient(api.port);
      client.send(`GET /v1/keys/a HTTP/1.1\r\n${head}\r\n`);
      client.send(`PUT /v1/keys/b HTTP/1.1\r\n${head}Transfer-Encoding: chunked\r\n\r\n1\r\nx\r\nZZ\r\n`);
      await until(() => api.node.held.length === 1, 'the read is in flight');
      api.node.release();
      await until(() => client.closed, 'the connection is closed');
      assert.deepEqual(client.statuses(), [404, 400]);
      assert.deepEqual([...api.node.rows.keys()], []);
      assert.deepEqual(api.logged, []);
    }));
});

describe('a request that arrives too slowly', () => {
  for (const [label, sent] of [
    ['nothing at all', ''],
    ['half of its headers', `PUT /v1/keys/a HTTP/1.1\r\n${head}Content-`],
    ['half of its body', `PUT /v1/keys/a HTTP/1.1\r\n${head}Content-Length: 1000\r\n\r\nhalf`],
    ['half of its chunks', `PUT /v1/keys/a HTTP/1.1\r\n${head}Transfer-Encoding: chunked\r\n\r\nFF\r\nha`],
  ] as const) {
    test(`gets 408, and its connection is closed: ${label}`, () =>
      withHttpApi(
        async (api) => {
          const client = new RawClient(api.port);
          // A trickle of bytes keeps the connection active, but does not extend the deadline.
          client.send(sent);
          const drip = setInterval(() => client.socket.writable && sent !== '' && client.send('x'), 50);
          const beganAt = performance.now();
          await until(() => client.closed, 'the connection is closed');
          clearInterval(drip);
          assert.ok(performance.now() - beganAt < 2000);
          const { code, outcome, retryable } = problemIn(answerIn(client.received));
          assert.deepEqual([code, outcome, retryable], ['request-timeout', 'fail', true]);
          assert.deepEqual(api.node.log, []);
          await assertStillServes(api);
        },
        { arrivalMsMax: 400 },
      ));
  }
});

describe('the request limits', () => {
  const overloaded = { code: 'overloaded', outcome: 'fail', retryable: true };
  const pick = ({ code, outcome, retryable }: ProblemBody) => ({ code, outcome, retryable });

  test('refuse excess requests with 503 and Retry-After, but not health checks', () =>
    withHttpApi(
      async (api) => {
        api.node.holdsReplies = true;
        const first = [1, 2, 3].map((i) => sendRaw(api.port, `/v1/keys/${i}`, { method: 'PUT', body: 'v' }));
        await until(() => api.node.held.length === 3, 'three requests are in flight');
        for (const [method, path] of [
          ['GET', '/v1/keys/a'],
          ['PUT', '/v1/keys/a'],
          ['GET', '/v1/keys'],
          ['POST', '/v1/batch'],
        ] as const) {
          const response = await sendRaw(api.port, path, { method });
          const outcome = method === 'GET' ? 'none' : 'fail';
          assert.deepEqual(pick(problemIn(response)), { ...overloaded, outcome }, `${method} ${path}`);
          assert.equal(response.headers['retry-after'], '1');
        }
        assert.equal((await sendRaw(api.port, '/health/ready')).status, 200);
        assert.equal(api.node.log.length, 3);
        api.node.holdsReplies = false;
        while (api.node.held.length > 0) api.node.release();
        for (const response of await Promise.all(first)) assert.equal(response.status, 204);
        await assertStillServes(api);
      },
      { limits: { requestsMax: 3 } },
    ));

  test('refuse excess batches under any spelling of their URL, but not single requests', () =>
    withHttpApi(
      async (api) => {
        api.node.holdsReplies = true;
        const body = '{"operations":[{"op":"get","key":"a"}]}';
        const headers = { 'content-type': 'application/json' };
        const batch = { method: 'POST', body, headers };
        const first = sendRaw(api.port, '/v1/batch', batch);
        await until(() => api.node.held.length === 1, 'one batch is in flight');
        for (const path of ['/v1/batch', '/v1/b%61tch', '/v1/batch?r=1']) {
          assert.deepEqual(pick(await problemOf(api.port, path, batch)), overloaded, path);
        }
        api.node.holdsReplies = false;
        await assertStillServes(api);
        api.node.release();
        assert.equal((await first).status, 200);
        assert.equal((await sendRaw(api.port, '/v1/batch', batch)).status, 200);
      },
      { limits: { batchesMax: 1 } },
    ));

  test('do not count the requests of disconnected clients, even pipelined ones', () =>
    withHttpApi(
      async (api) => {
        api.node.holdsReplies = true;
        for (let round = 1; round <= 4; round++) {
          const client = new RawClient(api.port);
          client.send(`GET /v1/keys/a HTTP/1.1\r\n${head}\r\n`.repeat(8));
          await until(() => api.node.held.length === 8 * round, `round ${round} is in flight`);
          client.socket.destroy();
          await until(() => client.closed, 'the client is disconnected');
          await delay(20);
        }
        api.node.holdsReplies = false;
        await assertStillServes(api);
      },
      { limits: { requestsMax: 8 } },
    ));

  test('abort a request that takes too long, and free its slot', () =>
    withHttpApi(
      async (api) => {
        api.node.holdsReplies = true;
        const beganAt = performance.now();
        await assert.rejects(sendRaw(api.port, '/v1/keys/a'), { code: 'ECONNRESET' });
        assert.ok(performance.now() - beganAt < 2000);
        api.node.holdsReplies = false;
        await assertStillServes(api);
      },
      { limits: { requestsMax: 1, responseMsMax: 200 } },
    ));
});

describe('a client that disconnects', () => {
  test('in the middle of its body causes no write and no log entry', () =>
    withHttpApi(async (api) => {
      const client = new RawClient(api.port);
      client.send(`PUT /v1/keys/a HTTP/1.1\r\n${head}Content-Length: 10\r\n\r\nhalf`);
      await delay(30);
      client.socket.destroy();
      await assertStillServes(api);
      assert.deepEqual([...api.node.rows.keys()], ['alive']);
      assert.deepEqual(api.logged, []);
    }));

  test('before the response has its write applied, without a log entry', () =>
    withHttpApi(async (api) => {
      api.node.holdsReplies = true;
      const client = new RawClient(api.port);
      client.send(`PUT /v1/keys/a HTTP/1.1\r\n${head}Content-Length: 1\r\n\r\nx`);
      await until(() => api.node.held.length === 1, 'the write is in flight');
      client.socket.resetAndDestroy();
      await until(() => client.closed, 'the client is disconnected');
      api.node.holdsReplies = false;
      api.node.release();
      await assertStillServes(api);
      assert.equal(api.node.rows.has('a'), true);
      assert.deepEqual(api.logged, []);
    }));

  test('in the middle of a batch has no further operation started', () =>
    withHttpApi(async (api) => {
      api.node.holdsReplies = true;
      const operations = Array.from({ length: 100 }, (_, i) => ({ op: 'put', key: `k${i}`, text: 'v' }));
      const body = JSON.stringify({ operations });
      const client = new RawClient(api.port);
      client.send(
        `POST /v1/batch HTTP/1.1\r\n${head}Content-Type: application/json\r\nContent-Length: ${body.length}\r\n\r\n${body}`,
      );
      await until(() => api.node.held.length === 16, 'the concurrent operations have started');
      client.socket.destroy();
      await until(() => client.closed, 'the client is disconnected');
      await delay(30);
      api.node.holdsReplies = false;
      while (api.node.held.length > 0) api.node.release();
      await assertStillServes(api);
      assert.equal(api.node.rows.size, 16 + 1);
    }));

  test('or stalls during a large response does not hold its slot', () => {
    const node = new FakeNode(3, 64 * 1024 * 1024);
    return withHttpApi(
      async (api) => {
        node.write(
          'big',
          { kind: 0, value: bytesOf('x'.repeat(32 * 1024 * 1024)), expireAt: 0 },
          {},
          () => {},
        );
        const client = new RawClient(api.port);
        client.socket.pause();
        client.send(`GET /v1/keys/big?as=bytes HTTP/1.1\r\n${head}\r\n`);
        const refused = await problemOf(api.port, '/v1/keys/other').catch(() => undefined);
        assert.ok(refused === undefined || refused.code === 'overloaded' || refused.code === 'not-found');
        await until(async () => {
          const { status } = await sendRaw(api.port, '/v1/keys/other');
          return status === 404;
        }, 'the slow reader is disconnected');
      },
      { limits: { requestsMax: 1, responseMsMax: 300 } },
      node,
    );
  });
});
