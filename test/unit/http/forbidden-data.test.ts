/**
 * Calls every route in the server's own table, the page's included, as each restricted user and without a login. No response may
 * contain a name or value that the caller may not read. A new route fails this test until it has a request here.
 */

import assert from 'node:assert/strict';
import { after, before, mock, test } from 'node:test';
import type { EmbeddedNode } from '../../../embed/index.ts';
import { createNodeWith, type Internals } from '../../../embed/node.ts';
import { resolveOptions } from '../../../embed/options.ts';
import { KEY_ROUTE, POLICY_ROUTE } from '../../../src/http/api/key.ts';
import type { Route } from '../../../src/http/api/route-access.ts';
import { HttpServer } from '../../../src/http/http-server.ts';
import type { FaultInjector } from '../../../src/http/page/fault-injection.ts';
import { SAMPLINGS_MAX } from '../../../src/http/reports/limits.ts';
import {
  ANY_MARKER,
  GUESSED_DATA,
  PASSWORD,
  RESTRICTED_USERS,
  SERVER_SETUP,
  TRAFFIC,
  UNRESTRICTED,
  USER_SETUP,
  type Words,
} from '../../support/forbidden-data.ts';
import { freePortBase } from '../../support/ports.ts';
import { RedisClient, show } from '../../support/redis-client.ts';
import { delay, until } from '../../support/wait.ts';

interface Request {
  readonly path: string;
  readonly body?: unknown;
  readonly headers?: Readonly<Record<string, string>>;
  /** The unrestricted user must get a marker, which shows that the request can find a leak. */
  readonly reveals?: true;
}

const inBoth = ({ path, ...rest }: Request): Request[] =>
  ['0', '5'].map((db) => ({ ...rest, path: `${path}${path.includes('?') ? '&' : '?'}db=${db}` }));
const revealing = (...paths: Words): Request[] => paths.map((path) => ({ path, reveals: true }));
const reads = { operations: [{ op: 'get', key: '{guess}string' }] };
const member = { id: 'n9', host: '127.0.0.1', peerPort: 1 };
/** A plan changes nothing. */
const plan = (path: string, body: object = {}): Request[] => [{ path: `/v1/${path}?plan=true`, body }];
const allPartitions = 'partitions=ALL&node=solo';

/** The requests for each route. HEAD takes those of GET. */
const requests: Readonly<Record<string, readonly Request[]>> = {
  'GET /': [{ path: '/', headers: { accept: 'text/html' } }],
  'GET /app/*': [{ path: '/app/page/style.css' }],
  'GET /app/look': revealing('/app/look'),
  'POST /app/nodes': [{ path: '/app/nodes', body: { id: 'solo', treatment: 'mend' } }],
  'POST /app/tour': [{ path: '/app/tour', body: {} }],
  'POST /app/nodes/:id/:route': inBoth({ path: '/app/nodes/solo/batch', body: reads, reveals: true }),
  'GET /app/nodes/:id/status': [{ path: '/app/nodes/solo/status' }],
  'POST /app/storage': [
    { path: '/app/storage', body: { action: 'versions', key: '{guess}string' }, reveals: true },
  ],
  'GET /health/live': [{ path: '/health/live' }],
  'GET /health/ready': [{ path: '/health/ready' }],
  'GET /metrics': [{ path: '/metrics' }],
  'GET /members': [{ path: '/members' }],
  'GET /status': revealing('/status'),
  'GET /openapi.json': [{ path: '/openapi.json' }],
  'POST /repair': [{ path: '/repair', body: { partition: 0 } }],
  'GET /v1/activity': revealing('/v1/activity'),
  'GET /v1/top': revealing('/v1/top?seconds=1'),
  'GET /v1/top/member': revealing('/v1/top/member?seconds=1&node=solo'),
  'GET /v1/usage': revealing('/v1/usage', '/v1/usage?db=5'),
  'GET /v1/usage/member': revealing(`/v1/usage/member?${allPartitions}`),
  'GET /v1/keys': inBoth({ path: '/v1/keys', reveals: true }),
  'GET KEY': ['string', 'hash', 'json?path=/a'].flatMap((key) =>
    inBoth({ path: `/v1/keys/{guess}${key}`, reveals: true }),
  ),
  'PUT KEY': inBoth({ path: '/v1/keys/{guess}json', body: 1, headers: { 'if-none-match': '*' } }),
  'PATCH KEY': inBoth({
    path: '/v1/keys/{guess}json',
    body: [{ op: 'test', path: '/a', value: 1 }],
    headers: { 'content-type': 'application/json-patch+json' },
  }),
  'DELETE KEY': inBoth({ path: '/v1/keys/{guess}missing' }),
  'POST /v1/batch': inBoth({ path: '/v1/batch', body: reads, reveals: true }),
  'POST /v1/transactions': [
    ...inBoth({ path: '/v1/transactions', body: reads, reveals: true }),
    // The unrestricted user comes first, so its result is on record.
    {
      path: '/v1/transactions',
      body: { operations: [...reads.operations, { op: 'put', key: 'own:1', value: 1 }] },
      headers: { 'idempotency-key': 'shared' },
      reveals: true,
    },
  ],
  'GET /v1/messages': revealing('/v1/messages?pattern=*', '/v1/messages?channel=__keyevent@5__:set'),
  'POST /v1/messages': [{ path: '/v1/messages?channel=own.news', body: 1 }],
  'GET /v1/changes': revealing('/v1/changes?after=oldest'),
  'GET /v1/changes/feed': revealing('/v1/changes/feed'),
  'PUT /v1/changes/feed': [{ path: '/v1/changes/feed', body: {}, reveals: true }],
  'GET /v1/policies': revealing('/v1/policies', '/v1/policies?db=5'),
  'PUT POLICY': inBoth({ path: '/v1/policies/own:?plan=true', body: 'PC/EC' }),
  'DELETE POLICY': inBoth({ path: '/v1/policies/own:?plan=true' }),
  'GET /v1/topology': [{ path: '/v1/topology?lists=true&encoded=true' }],
  'POST /v1/nodes': plan('nodes', member),
  'POST /v1/nodes/:id/leave': plan('nodes/n9/leave'),
  'POST /v1/nodes/:id/remove': plan('nodes/n9/remove'),
  'POST /v1/nodes/:id/replace': plan('nodes/n9/replace', { member }),
  'PUT /v1/nodes/:id/weight': plan('nodes/solo/weight', { weight: 2 }),
  'POST /v1/topology/cancel': plan('topology/cancel'),
  'POST /v1/accept-loss': [{ path: '/v1/accept-loss', body: { disks: [{ node: 'n9', id: 1 }] } }],
  'POST /v1/topology/sites': plan('topology/sites', { name: 'eu', role: 'full' }),
  'POST /v1/topology/force': plan('topology/force', { gone: ['n9'] }),
  'POST /v1/nodes/:id/drain': [{ path: '/v1/nodes/n9/drain', body: {} }],
  'POST /v1/nodes/token': [{ path: '/v1/nodes/token', body: {} }],
  'PUT /v1/maintenance': [{ path: '/v1/maintenance', body: { durationMs: 0 } }],
  // The other requests need the feed.
  'DELETE /v1/changes/feed': [{ path: '/v1/changes/feed' }],
};

const withoutLogin: Words = [
  ...['/', '/app/*', '/app/look', '/health/live', '/health/ready', '/metrics', '/members', '/status'],
  ...['/openapi.json', '/v1/topology'],
].map((url) => `GET ${url}`);

/** These need a login and no permission, because the node behind the proxy checks that. */
const proxies: Words = ['GET /app/nodes/:id/status'];

let node: EmbeddedNode<unknown>;
let admin: RedisClient;
let routes: readonly Route[];
let origin: string;
let isWorking = true;
let rounds = 0;
let working: Promise<void>;

async function administer(commands: readonly Words[]): Promise<void> {
  for (const words of commands) assert.doesNotMatch(show(await admin.ask(words)), /^-/, words.join(' '));
}

const faultInjector: FaultInjector = {
  isAvailable: true,
  state: { faults: {} },
  beginTour: async () => undefined,
  recordKeys: () => {},
  inject: () => {},
  async proxy(_member, path, body, authorization) {
    const headers = { 'content-type': 'application/json', ...(authorization && { authorization }) };
    const sent = body === undefined ? {} : { method: 'POST', body: JSON.stringify(body) };
    const response = await fetch(origin + path, { headers, ...sent });
    return { status: response.status, text: await response.text() };
  },
};

before(async () => {
  const resp = await freePortBase(1);
  const listen = mock.method(HttpServer.prototype, 'listen');
  const options = resolveOptions({
    nodeId: 'solo',
    memory: true,
    password: PASSWORD,
    ports: { resp, http: resp + 2000 },
  });
  node = await createNodeWith(options, { faultInjector } as Internals);
  routes = (listen.mock.calls[0]!.this as HttpServer).routes;
  listen.mock.restore();
  origin = `http://127.0.0.1:${resp + 2000}`;
  admin = new RedisClient(resp);
  await administer([
    ['AUTH', PASSWORD],
    ['CONFIG', 'SET', 'notify-keyspace-events', 'KEA'],
    ...USER_SETUP,
    ...SERVER_SETUP,
    ...GUESSED_DATA,
    ...TRAFFIC,
  ]);
  working = (async () => {
    for (; isWorking; rounds++) {
      await administer(TRAFFIC);
      await delay(50);
    }
  })();
});

after(async () => {
  isWorking = false;
  await working;
  admin.end();
  await node.close({ graceMs: 0 });
});

/** Returns the status, headers and body as text. A stream stays open while the other users do a full round of work. */
async function ask(method: string, { path, body, headers }: Request, user?: string): Promise<string> {
  const stop = new AbortController();
  const response = await fetch(origin + path, {
    method,
    signal: stop.signal,
    headers: {
      ...(body !== undefined && { 'content-type': 'application/json' }),
      ...(user !== undefined && { authorization: `Basic ${btoa(`${user}:${PASSWORD}`)}` }),
      ...headers,
    },
    body: body === undefined ? null : JSON.stringify(body),
  });
  let text = `${response.status} ${JSON.stringify([...response.headers])} `;
  if (response.headers.get('content-type') !== 'text/event-stream') return text + (await response.text());
  const reading = (async () => {
    for await (const chunk of response.body!.pipeThrough(new TextDecoderStream())) text += chunk;
  })().catch(() => {});
  const end = rounds + 2;
  await Promise.race([until(() => rounds >= end, 'the work of other users'), working]);
  stop.abort();
  await reading;
  return text;
}

function nameOf({ method, url }: Route): string {
  const names: Readonly<Record<string, string>> = {
    [`/v1${KEY_ROUTE}`]: 'KEY',
    [`/v1${POLICY_ROUTE}`]: 'POLICY',
  };
  return `${method === 'HEAD' ? 'GET' : method} ${names[url] ?? url}`;
}

async function walk(name: string, method: string, given: Request): Promise<void> {
  const { partitions } = (await (await fetch(`${origin}/status`)).json()) as {
    partitions: { count: number };
  };
  const bitmap = Buffer.alloc(Math.ceil(partitions.count / 8), 0xff).toString('base64url');
  const request = { ...given, path: given.path.replace('ALL', bitmap) };
  const what = `${method} ${given.path}`;
  let all = await ask(method, request, UNRESTRICTED);
  assert.doesNotMatch(all, /^40[13]|"no-such-page"/, what);
  if (request.reveals && method !== 'HEAD') {
    // Sampling begins with the first request.
    const isShown = async (): Promise<boolean> => {
      if (!ANY_MARKER.test(all)) all = await ask(method, request, UNRESTRICTED);
      return ANY_MARKER.test(all);
    };
    await until(isShown, () => `${what} shows data: ${all}`, 30_000);
  } else assert.doesNotMatch(all, ANY_MARKER, what);

  const anonymous = await ask(method, request);
  assert.doesNotMatch(anonymous, ANY_MARKER, `${what} without a login`);
  assert.equal(anonymous.startsWith('401'), !withoutLogin.includes(name), `${what} without a login`);

  const users = Object.entries(RESTRICTED_USERS);
  while (users.length > 0) {
    const asked = users.splice(0, SAMPLINGS_MAX).map(async ([user, { forbidden }]) => {
      const text = await ask(method, request, user);
      assert.doesNotMatch(text, forbidden, `${what} by ${user}`);
      const isRefused = /^403|"status":403/.test(text);
      if (user === 'by-command')
        assert.equal(
          isRefused,
          !withoutLogin.includes(name) && !proxies.includes(name),
          `${what} by ${user}`,
        );
      if (user.startsWith('by-database') && /db=5/.test(request.path) && name !== 'GET /v1/policies')
        assert.ok(isRefused, `${what} by ${user}`);
    });
    await Promise.all(asked);
  }
}

test('every route has a request', () => {
  assert.deepEqual([...new Set(routes.map(nameOf))].sort(), Object.keys(requests).sort());
});

test('the page shows a restricted user no more if the default user has no password', async () => {
  const other = new RedisClient(Number(new URL(origin).port) - 2000);
  await other.ask(['AUTH', PASSWORD]);
  await other.ask(['ACL', 'SETUSER', 'default', 'nopass']);
  try {
    assert.match(await ask('GET', { path: '/app/look' }, UNRESTRICTED), /siblings/);
    for (const [user, { forbidden }] of Object.entries(RESTRICTED_USERS))
      assert.doesNotMatch(await ask('GET', { path: '/app/look' }, user), forbidden, user);
  } finally {
    await other.ask(['ACL', 'SETUSER', 'default', 'resetpass', 'configpass']);
    other.end();
  }
});

for (const [name, ofRoute] of Object.entries(requests)) {
  test(`${name} shows each user only what it may read`, async () => {
    for (const { method } of routes.filter((route) => nameOf(route) === name)) {
      // A sample of the accesses takes a second, and HEAD gets nothing of it.
      if (method === 'HEAD' && name.includes('/v1/top')) continue;
      for (const request of ofRoute) await walk(name, method, request);
    }
  });
}
