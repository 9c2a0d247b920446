/** Failed logins on real sockets: HTTP and RESP share one throttle, and connections that have logged in bypass it. */

import assert from 'node:assert/strict';
import { Agent, get } from 'node:http';
import { connect } from 'node:net';
import { test } from 'node:test';
import { createNode } from '../../../embed/index.ts';
import { LOGIN_BURST, LOGIN_INTERVAL_MS, LOGIN_QUEUE_MAX } from '../../../src/users/login-throttle.ts';
import { FakeNode } from '../../support/fake-node.ts';
import { fakeServer } from '../../support/fake-server.ts';
import { withHttpApi } from '../../support/http-api.ts';
import { freePortBase } from '../../support/ports.ts';
import { until } from '../../support/wait.ts';

function statusOf(
  port: number,
  path: string,
  password: string,
  agent: Agent | false = false,
): Promise<number> {
  return new Promise((resolve, reject) => {
    const headers = { authorization: `Bearer ${password}` };
    get({ host: '127.0.0.1', port, path, headers, agent }, (response) => {
      response.resume().on('end', () => resolve(response.statusCode!));
    }).on('error', reject);
  });
}

test('over HTTP, guesses wait or are refused, and a connection that has logged in is served meanwhile', async () => {
  const node = new FakeNode();
  const { dispatcher, serverContext, client } = fakeServer(node);
  client.ask('acl setuser default resetpass >right');
  const agent = new Agent({ keepAlive: true, maxSockets: 1 });
  const options = { commands: dispatcher.context, limits: { requestsMax: 4 } };
  await withHttpApi(
    async ({ port }) => {
      assert.equal(await statusOf(port, '/v1/policies', 'right', agent), 200);
      // A route that needs no login must not offer free guesses.
      for (let i = 0; i < LOGIN_BURST; i++) assert.equal(await statusOf(port, '/status', `first${i}`), 200);
      const statuses: number[] = [];
      const guesses = Array.from({ length: LOGIN_QUEUE_MAX + 1 }, async (_, i) => {
        statuses.push(await statusOf(port, '/v1/policies', `guess${i}`));
      });
      await until(() => statuses.length > 0, 'the queue is full');
      assert.equal(await statusOf(port, '/v1/policies', 'right', agent), 200);
      assert.equal(await statusOf(port, '/v1/policies', 'right'), 503);
      assert.equal(await statusOf(port, '/status', 'right'), 200);
      assert.deepEqual(statuses, [503]);
      for (let i = 0; i < LOGIN_QUEUE_MAX + 1; i++) {
        node.now += LOGIN_INTERVAL_MS;
        serverContext.tick();
      }
      await Promise.all(guesses);
      assert.deepEqual(new Set(statuses.slice(1)), new Set([401]));
      assert.equal(await statusOf(port, '/v1/policies', 'right'), 200);
      client.ask('acl setuser default resetpass >changed');
      assert.equal(await statusOf(port, '/v1/policies', 'right', agent), 401);
    },
    options,
    node,
  ).finally(() => agent.destroy());
});

test('a node paces pipelined guesses on both ports together, then serves what follows the right password', async () => {
  const resp = await freePortBase(1);
  const ports = { resp, http: resp + 2000 };
  const node = await createNode({ nodeId: 'n1', memory: true, ports, password: 'right' });
  const count = LOGIN_BURST;
  const numbers = Array.from({ length: count }, (_, i) => i);
  const request = (i: number): string =>
    `GET /v1/policies HTTP/1.1\r\nHost: localhost\r\nAuthorization: Bearer http${i}\r\n\r\n`;
  // The value is larger than a connection may send before it has logged in.
  const set = `*3\r\n$3\r\nSET\r\n$1\r\nk\r\n$20000\r\n${'v'.repeat(20_000)}\r\n`;
  const inputs = [
    `${numbers.map((i) => `AUTH resp${i}\r\n`).join('')}AUTH right\r\n${set}`,
    numbers.map(request).join(''),
  ];
  const began = performance.now();
  const outputs = ['', ''];
  const sockets = [ports.resp, ports.http].map((port, i) => {
    const socket = connect(port, '127.0.0.1').on('data', (chunk) => {
      outputs[i] += chunk.toString();
    });
    socket.write(inputs[i]!);
    return socket;
  });
  try {
    const isDone = (): boolean =>
      outputs[0]!.endsWith('+OK\r\n+OK\r\n') && outputs[1]!.split('HTTP/1.1 401').length === count + 1;
    await until(isDone, () => outputs.join('\n'));
    assert.ok(performance.now() - began >= (count - 1) * LOGIN_INTERVAL_MS);
    assert.equal(outputs[0]!.split('-WRONGPASS').length, count + 1);
  } finally {
    for (const socket of sockets) socket.destroy();
    await node.close();
  }
});

test('names and passwords in any script log in, if they are sent as UTF-8', () =>
  withHttpApi(
    async ({ ask, client }) => {
      client.ask('auth 비밀');
      assert.equal(client.ask('acl setuser 가게 on >암호:번호 ~* +@all'), '+OK|');
      const statusOf = async (authorization: string): Promise<number> =>
        (await ask('/v1/keys', { headers: { authorization } })).status;
      const statusOfBasic = (user: string, password: string): Promise<number> =>
        statusOf(`Basic ${Buffer.from(`${user}:${password}`).toString('base64')}`);
      assert.equal(await statusOfBasic('가게', '암호:번호'), 200);
      assert.equal(await statusOfBasic('', '비밀'), 200);
      assert.equal(await statusOf(`Bearer ${Buffer.from('비밀').toString('latin1')}`), 200);
      assert.equal(await statusOfBasic('가게', '암호:번후'), 401);
    },
    { password: '비밀' },
  ));
