/**
 * Access to the HTTP server: host names (DNS rebinding), cross-origin requests, and the password. The threat is a web
 * page in a browser on a machine where a node listens on loopback.
 */

import assert from 'node:assert/strict';
import { describe, test } from 'node:test';
import type { MemberView } from '../../../src/node/api/api.ts';
import { FakeNode } from '../../support/fake-node.ts';
import { type HttpApi, type HttpApiOptions, withHttpApi } from '../../support/http-api.ts';
import { problemIn, type RawRequest, sendRaw } from '../../support/http-raw.ts';

const guarded = ['/v1/keys/a', '/v1/keys', '/openapi.json', '/members', '/status'];
const open = ['/health/live', '/health/ready', '/metrics'];

/** A node whose members have host names, one of them that of a pod. */
class NamedNode extends FakeNode {
  override members(): readonly MemberView[] {
    return super.members().map((member) => {
      return { ...member, host: member.id === 'n1' ? 'n1.pods.default.svc' : `${member.id}.Farm.example` };
    });
  }
}

/** Returns the problem code of the response, or its status if it is not a problem. */
async function resultOf({ port }: HttpApi, path: string, sent: RawRequest): Promise<string | number> {
  const response = await sendRaw(port, path, sent);
  return response.status < 400 || response.text === '' ? response.status : problemIn(response).code;
}

const PUT: RawRequest = { method: 'PUT', body: 'evil' };

describe('host names', () => {
  const own = [
    'localhost',
    'LOCALHOST:8371',
    'localhost.',
    'app.localhost:1',
    'ip6-localhost',
    '127.0.0.1:8371',
    '10.1.2.3',
    '[::1]:8371',
    '[2001:db8::1]',
    'n2.farm.example:8371',
    'dure.example',
    'DURE.example:80',
    'a.cdn.example',
    'a.b.cdn.example:80',
    // The pods' service and an entry of http.hosts, with and without the Kubernetes cluster domain.
    'pods.default.svc',
    'pods.default.svc.cluster.local:8371',
    'n1.pods.default.svc.cluster.local',
    'kv.shop.svc',
    'kv.shop.svc.cluster.local',
  ];
  const foreign = [
    'evil.example',
    'evil.example:8371',
    'localhost.evil.example',
    'notlocalhost',
    '127.0.0.1.evil.example',
    'n4.farm.example',
    'sub.dure.example',
    'cdn.example',
    'acdn.example',
    'a.cdn.example.evil.example',
    'default.svc',
    'evil.default.svc.cluster.local',
    'pods.default.svc.evil.example',
    'kv.shop.svc.cluster.local.evil.example',
    'dure.example.cluster.local',
    'farm.example',
    'localhost:8371:1',
    'localhost@evil.example',
    'local host',
    '[::1].evil.example',
    '127.1',
  ];
  const withNames = (run: (api: HttpApi) => Promise<void>): Promise<void> =>
    withHttpApi(run, { hosts: ['dure.example', '*.cdn.example', 'kv.shop.svc'] }, new NamedNode());

  test('of this node, its members and http.hosts are accepted, as are all IP addresses', () =>
    withNames(async (api) => {
      for (const host of own) {
        assert.equal(await resultOf(api, '/status', { headers: { host } }), 200, host);
        assert.equal(await resultOf(api, '/v1/keys/a', { ...PUT, headers: { host } }), 204, host);
      }
    }));

  test('of a member are refused once it has left', (t) =>
    withNames(async (api) => {
      const sent = { headers: { host: 'n2.farm.example' } };
      assert.equal(await resultOf(api, '/v1/keys/a', sent), 'not-found');
      t.mock.method(api.node, 'members', () => []);
      assert.equal(await resultOf(api, '/v1/keys/a', sent), 'host-refused');
    }));

  test('of any other domain are refused, as after DNS rebinding, and nothing is read or written', () =>
    withNames(async (api) => {
      for (const host of foreign) {
        for (const path of guarded) {
          assert.equal(await resultOf(api, path, { headers: { host } }), 'host-refused', `${host} ${path}`);
        }
        assert.equal(await resultOf(api, '/v1/keys/a', { ...PUT, headers: { host } }), 'host-refused');
        assert.equal(await resultOf(api, '/repair', { method: 'POST', headers: { host } }), 'host-refused');
        assert.equal(await resultOf(api, '/nothing', { headers: { host } }), 'host-refused');
      }
      assert.deepEqual(api.node.log, []);
    }));

  test('are not checked for health and metrics', () =>
    withNames(async (api) => {
      for (const path of open) {
        assert.equal(await resultOf(api, path, { headers: { host: 'evil.example' } }), 200, path);
      }
      for (const path of [
        '/metrics/../v1/keys/a',
        '/health/../status',
        '/metricsx',
        '/metrics%2f..%2fstatus',
      ]) {
        assert.equal(await resultOf(api, path, { headers: { host: 'evil.example' } }), 'host-refused', path);
      }
    }));

  test('in an absolute request target override the Host header', () =>
    withNames(async (api) => {
      const ask = async (target: string, host: string): Promise<string> => {
        const head = `PUT ${target} HTTP/1.1\r\nHost: ${host}\r\nContent-Length: 1\r\nConnection: close\r\n\r\nx`;
        return (await api.raw(head)).slice(9, 12);
      };
      assert.equal(await ask('http://evil.example/v1/keys/-', 'localhost'), '421');
      assert.equal(await ask('http://localhost/v1/keys/-', 'evil.example'), '204');
      assert.equal(await ask('HTTP://dure.example:80/v1/keys/b%20c?ttl=1m', 'localhost'), '204');
      assert.deepEqual([...api.node.rows.keys()], ['-', 'b c']);
    }));

  test('are not bypassed by a non-canonical spelling of the key route, which is 404', () =>
    withNames(async (api) => {
      for (const path of ['/%76%31/keys/-', '/v1/%6beys/-', '/v%31/keys/abc', '//v1/keys/-', '/V1/keys/a']) {
        assert.equal(await resultOf(api, path, PUT), 'no-such-page', path);
      }
      assert.deepEqual([...api.node.rows.keys()], []);
    }));

  test('are required in HTTP/1.1, even for an open route', () =>
    withNames(async (api) => {
      for (const path of ['/v1/keys/a', '/metrics']) {
        const received = await api.raw(`GET ${path} HTTP/1.1\r\nConnection: close\r\n\r\n`);
        assert.match(received, /^HTTP\/1\.1 400 .*"the header Host is missing; nothing was done"/s);
      }
      assert.match(await api.raw('GET /metrics HTTP/1.0\r\n\r\n'), /^HTTP\/1\.1 200 /);
      assert.match(await api.raw('GET /status HTTP/1.0\r\n\r\n'), /^HTTP\/1\.1 421 /);
      const empty = 'GET /status HTTP/1.1\r\nHost:\r\nConnection: close\r\n\r\n';
      assert.match(await api.raw(empty), /^HTTP\/1\.1 421 /);
    }));
});

describe('cross-origin requests', () => {
  const options: HttpApiOptions = { origins: ['https://Admin.example'] };
  const refused: readonly Readonly<Record<string, string>>[] = [
    { origin: 'https://evil.example' },
    { origin: 'null' },
    { origin: 'https://admin.example.evil.example' },
    { origin: 'http://admin.example' },
    { origin: 'https://admin.example:8443' },
    { origin: 'http://localhost:1' },
    { origin: 'localhost:9' },
    { origin: '' },
    { 'sec-fetch-site': 'cross-site' },
    { 'sec-fetch-site': 'same-site' },
    { origin: 'https://evil.example', 'sec-fetch-site': 'same-origin' },
  ];

  test('are refused on every guarded route, before they reach the node', () =>
    withHttpApi(async (api) => {
      for (const headers of refused) {
        const sent = { headers: { host: 'localhost:9', ...headers } };
        for (const path of guarded) {
          const response = await sendRaw(api.port, path, sent);
          assert.equal(problemIn(response).code, 'origin-refused', JSON.stringify(headers));
        }
        assert.equal(await resultOf(api, '/v1/keys/a', { ...sent, ...PUT }), 'origin-refused');
        assert.equal(await resultOf(api, '/v1/batch', { ...sent, ...PUT, method: 'POST' }), 'origin-refused');
        assert.equal(await resultOf(api, '/repair', { ...sent, method: 'POST' }), 'origin-refused');
      }
      assert.deepEqual(api.node.log, []);
    }, options));

  test('are allowed from http.origins, as are same-origin requests and clients that are not browsers', () =>
    withHttpApi(async (api) => {
      for (const headers of [
        {},
        { origin: 'http://localhost:9' },
        { origin: 'HTTP://LOCALHOST:9', 'sec-fetch-site': 'same-origin' },
        { 'sec-fetch-site': 'none' },
        { origin: 'https://admin.example', 'sec-fetch-site': 'cross-site' },
        { origin: 'HTTPS://ADMIN.example' },
      ]) {
        const sent = { ...PUT, headers: { host: 'localhost:9', ...headers } };
        assert.equal(await resultOf(api, '/v1/keys/a', sent), 204, JSON.stringify(headers));
      }
    }, options));

  test('get no CORS header and no successful preflight', () =>
    withHttpApi(async (api) => {
      for (const origin of ['https://evil.example', 'http://admin.example', 'null']) {
        const headers = { origin, 'access-control-request-method': 'PUT', host: 'localhost' };
        const preflight = await sendRaw(api.port, '/v1/keys/a', { method: 'OPTIONS', headers });
        assert.equal(preflight.status, 403);
        const put = await sendRaw(api.port, '/v1/keys/a', { ...PUT, headers: { origin, host: 'localhost' } });
        const get = await sendRaw(api.port, '/health/live', { headers: { origin, host: 'localhost' } });
        for (const { headers: sent } of [preflight, put, get]) {
          assert.deepEqual(
            Object.keys(sent).filter((name) => name.startsWith('access-control')),
            [],
          );
          assert.equal(sent['set-cookie'], undefined);
        }
      }
    }, options));
});

describe('requests from http.origins', () => {
  const options: HttpApiOptions = {
    origins: ['https://admin.example', 'https://*.farm.example'],
    password: 'secret',
  };
  const authorization = 'Bearer secret';

  test('pass a preflight without the password', () =>
    withHttpApi(async (api) => {
      for (const [path, origin] of [
        ['/v1/keys/a', 'https://admin.example'],
        ['/v1/keys/a', 'https://a.b.farm.example'],
        ['/status', 'https://admin.example'],
        ['/health/live', 'https://admin.example'],
      ] as const) {
        const headers = {
          origin,
          'sec-fetch-site': 'cross-site',
          'access-control-request-method': 'PUT',
          'access-control-request-headers': 'authorization,if-match',
          'access-control-request-private-network': 'true',
        };
        const { status, headers: sent } = await sendRaw(api.port, path, { method: 'OPTIONS', headers });
        assert.equal(status, 204);
        assert.equal(sent['access-control-allow-origin'], origin);
        assert.match(sent['access-control-allow-methods']!, /\bPUT\b/);
        assert.equal(sent['access-control-allow-headers'], 'authorization,if-match');
        assert.equal(sent['access-control-allow-private-network'], 'true');
        assert.equal(sent['access-control-allow-credentials'], undefined);
      }
      assert.deepEqual(api.node.log, []);
    }, options));

  test("may read responses, errors and the API's headers, with Vary: Origin for caches", () =>
    withHttpApi(async (api) => {
      const headers = { origin: 'https://admin.example', authorization };
      assert.equal((await sendRaw(api.port, '/v1/keys/a', { ...PUT, headers })).status, 204);
      for (const [path, sent, status] of [
        ['/v1/keys/a', { headers }, 200],
        ['/v1/keys/b', { headers }, 404],
        ['/v1/keys/a', { headers: { origin: 'https://admin.example' } }, 401],
        ['/repair', { method: 'POST', headers }, 200],
      ] as const) {
        const response = await sendRaw(api.port, path, sent);
        assert.equal(response.status, status);
        assert.equal(response.headers['access-control-allow-origin'], 'https://admin.example');
        assert.match(response.headers['access-control-expose-headers']!, /ETag, Dure-Context/);
        assert.match(response.headers.vary!, /^Origin/);
      }
      const own = await sendRaw(api.port, '/v1/keys/a', { headers: { authorization } });
      assert.equal(own.headers.vary, 'Origin, Accept');
      assert.equal(own.headers['access-control-allow-origin'], undefined);
    }, options));
});

describe('the password', () => {
  const options: HttpApiOptions = { password: 'pässword : 1' };
  const basic = (text: string): string => `Basic ${Buffer.from(text).toString('base64')}`;
  const wrong: readonly (string | undefined)[] = [
    undefined,
    '',
    'Bearer',
    'Bearer ',
    'Bearer password',
    'Bearer pässword : 2',
    basic('default:wrong'),
    basic('admin:pässword : 1'),
    basic('pässword : 1'),
    'Basic !!!!',
    'Digest pässword : 1',
    'pässword : 1',
  ].map((text) => text && Buffer.from(text).toString('latin1'));
  const right = [
    'Bearer pässword : 1',
    'bearer   pässword : 1',
    basic('default:pässword : 1'),
    basic(':pässword : 1'),
  ];

  test('is required by the data API and by repair, and nothing is done without it', () =>
    withHttpApi(async (api) => {
      for (const authorization of wrong) {
        const headers: Record<string, string> = authorization === undefined ? {} : { authorization };
        for (const [method, path] of [
          ['GET', '/v1/keys/a'],
          ['PUT', '/v1/keys/a'],
          ['DELETE', '/v1/keys/a'],
          ['GET', '/v1/keys'],
          ['POST', '/v1/batch'],
          ['POST', '/v1/transactions'],
          ['GET', '/v1/nothing'],
          ['PATCH', '/v1/keys/a'],
          ['POST', '/repair'],
          ['POST', '/rep%61ir?x=1'],
        ] as const) {
          const response = await sendRaw(api.port, path, {
            method,
            headers,
            ...(method === 'GET' ? {} : { body: '{}' }),
          });
          const { code, detail } = problemIn(response);
          assert.equal(code, 'unauthorized', `${method} ${path} ${authorization}`);
          assert.equal(response.headers['www-authenticate'], 'Bearer realm="dure"');
          assert.match(detail, /nothing was done/);
        }
      }
      assert.deepEqual(api.node.log, []);
    }, options));

  test('is accepted as a bearer token or by basic authentication', () =>
    withHttpApi(async (api) => {
      for (const text of right) {
        const authorization = Buffer.from(text).toString('latin1');
        assert.equal(await resultOf(api, '/v1/keys/a', { ...PUT, headers: { authorization } }), 204, text);
      }
    }, options));

  test('is not required for health, metrics, members, status and the OpenAPI document', () =>
    withHttpApi(async (api) => {
      for (const path of [...open, '/members', '/status', '/openapi.json']) {
        assert.equal(await resultOf(api, path, {}), 200, path);
      }
    }, options));

  test('does not admit a cross-origin request', () =>
    withHttpApi(async (api) => {
      const authorization = Buffer.from(right[0]!).toString('latin1');
      const headers = { authorization, origin: 'https://evil.example' };
      assert.equal(await resultOf(api, '/v1/keys/a', { headers }), 'origin-refused');
    }, options));
});

test('http.api false removes the data API and its OpenAPI document, and keeps the other routes', () =>
  withHttpApi(
    async (api) => {
      for (const path of ['/v1/keys/a', '/v1/keys', '/openapi.json']) {
        assert.equal(await resultOf(api, path, {}), 'no-such-page', path);
      }
      assert.equal(await resultOf(api, '/v1/batch', { method: 'POST', body: '{}' }), 'no-such-page');
      assert.equal(await resultOf(api, '/status', {}), 200);
    },
    { api: false },
  ));
