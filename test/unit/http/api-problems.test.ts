/**
 * The errors of the HTTP server: each code of the table can occur, always with the same status, and its body states the
 * outcome and whether a retry is useful and safe.
 */

import assert from 'node:assert/strict';
import { describe, test } from 'node:test';
import { CodedError, type ErrorCode, type Outcome } from '../../../src/base/errors.ts';
import { PROBLEM_KINDS, type ProblemCode } from '../../../src/http/api/problem.ts';
import type { VersionsDone, WriteDone } from '../../../src/node/api/api.ts';
import { POLICY_PRESETS } from '../../../src/policy/policy.ts';
import { FakeNode } from '../../support/fake-node.ts';
import { fakeServer } from '../../support/fake-server.ts';
import { type HttpApi, type HttpApiOptions, withHttpApi } from '../../support/http-api.ts';
import { answerIn, problemIn, problemOf, type RawRequest, sendRaw } from '../../support/http-raw.ts';
import { patch } from '../../support/http-samples.ts';

/** Makes clients appear to be on another machine. */
const REMOTE_CLIENT: HttpApiOptions = {
  tlsRequired: true,
  tls: (serve) => (socket) => {
    Object.defineProperty(socket, 'remoteAddress', { value: '10.1.2.3' });
    serve(socket);
  },
};

/** Programs depend on these statuses, so changing one breaks compatibility. */
const statuses: Readonly<Record<ProblemCode, number>> = {
  'quorum-unreachable': 503,
  'deadline-exceeded': 504,
  overloaded: 503,
  unavailable: 503,
  'pair-too-large': 413,
  'clock-offset': 503,
  'storage-failed': 500,
  'storage-full': 507,
  corrupt: 500,
  protocol: 502,
  straggler: 503,
  unsupported: 503,
  siblings: 409,
  'siblings-full': 409,
  invalid: 400,
  'not-found': 404,
  'no-such-page': 404,
  'no-such-path': 404,
  'patch-failed': 409,
  'method-not-allowed': 405,
  'precondition-failed': 412,
  'idempotency-key-reused': 422,
  'not-acceptable': 406,
  'wrong-type': 409,
  'feed-off': 409,
  'cursor-expired': 410,
  unauthorized: 401,
  forbidden: 403,
  'protected-mode': 403,
  'tls-required': 426,
  'host-refused': 421,
  'origin-refused': 403,
  'body-too-large': 413,
  'answer-too-large': 413,
  'unsupported-media-type': 415,
  'request-timeout': 408,
  'headers-too-large': 431,
  internal: 500,
};

/** Returns a node whose default user has these rules. */
function withDefaultUser(...rules: readonly string[]): FakeNode {
  const node = new FakeNode();
  fakeServer(node).client.askArgs(['acl', 'setuser', 'default', ...rules]);
  return node;
}

function withJson(): FakeNode {
  const node = new FakeNode();
  fakeServer(node).client.ask('set json {}');
  return node;
}

/** The codes that come from the node, not from the server. */
const nodeCodes: readonly ErrorCode[] = [
  'quorum-unreachable',
  'deadline-exceeded',
  'overloaded',
  'unavailable',
  'pair-too-large',
  'clock-offset',
  'storage-failed',
  'storage-full',
  'corrupt',
  'protocol',
  'straggler',
  'unsupported',
  'siblings',
  'siblings-full',
  'invalid',
];

const PUT: RawRequest = { method: 'PUT', body: 'v' };

class BrokenNode extends FakeNode {
  override readVersions(_key: string, _options: object, _done: VersionsDone): void {
    throw new TypeError('secret words of a stack');
  }
  override write(_key: string, _body: object, _options: object, _done: WriteDone): void {
    throw new TypeError('secret words of a stack');
  }
}

/** A request for each code of the server, and the outcome that its response states. */
const cases: readonly {
  readonly code: ProblemCode;
  readonly outcome: Outcome;
  readonly path?: string;
  readonly sent?: RawRequest;
  readonly options?: HttpApiOptions;
  readonly node?: () => FakeNode;
}[] = [
  { code: 'not-found', outcome: 'none' },
  { code: 'no-such-page', outcome: 'none', path: '/v1/kyes' },
  { code: 'no-such-page', outcome: 'fail', path: '/v1/kyes/a', sent: PUT },
  { code: 'method-not-allowed', outcome: 'fail', path: '/v1/keys/a', sent: { method: 'POST', body: 'v' } },
  { code: 'precondition-failed', outcome: 'fail', sent: { ...PUT, headers: { 'if-match': '*' } } },
  { code: 'not-acceptable', outcome: 'none', path: '/v1/keys/there?as=json' },
  { code: 'no-such-path', outcome: 'none', path: '/v1/keys/json?path=/a', node: withJson },
  {
    code: 'patch-failed',
    outcome: 'fail',
    path: '/v1/keys/json',
    sent: patch('[{"op":"remove","path":"/a"}]', 'json-patch'),
    node: withJson,
  },
  { code: 'unauthorized', outcome: 'none', options: { password: 'x' } },
  { code: 'unauthorized', outcome: 'fail', sent: PUT, options: { password: 'x' } },
  { code: 'forbidden', outcome: 'none', node: () => withDefaultUser('-@all') },
  { code: 'forbidden', outcome: 'fail', sent: PUT, node: () => withDefaultUser('-set') },
  { code: 'protected-mode', outcome: 'none', options: { ...REMOTE_CLIENT, tlsRequired: false } },
  { code: 'protected-mode', outcome: 'fail', sent: PUT, options: { ...REMOTE_CLIENT, tlsRequired: false } },
  { code: 'tls-required', outcome: 'none', options: REMOTE_CLIENT },
  { code: 'tls-required', outcome: 'fail', sent: PUT, options: REMOTE_CLIENT },
  { code: 'host-refused', outcome: 'none', sent: { headers: { host: 'evil.example' } } },
  { code: 'host-refused', outcome: 'fail', sent: { ...PUT, headers: { host: 'evil.example' } } },
  { code: 'origin-refused', outcome: 'fail', sent: { ...PUT, headers: { origin: 'https://evil.example' } } },
  { code: 'body-too-large', outcome: 'fail', sent: { method: 'PUT', body: 'x'.repeat(2_000_000) } },
  {
    code: 'unsupported-media-type',
    outcome: 'fail',
    path: '/v1/batch',
    sent: { method: 'POST', body: '{}', headers: { 'content-type': 'text/plain' } },
  },
  { code: 'overloaded', outcome: 'none', options: { limits: { requestsMax: 0 } } },
  { code: 'internal', outcome: 'none', node: () => new BrokenNode() },
  { code: 'internal', outcome: 'unknown', sent: PUT, node: () => new BrokenNode() },
  ...[
    '/v1/keys/',
    '/v1/keys/%',
    '/v1/keys/%f',
    '/v1/keys/a%zz',
    '/v1/keys/a?as=xml',
    '/v1/keys/a?r=0',
    '/v1/keys/a?r=4',
    '/v1/keys/a?r=1&r=1',
    '/v1/keys/a?R=1',
    '/v1/keys/a?ttl=1s',
    '/v1/keys/a?timeout=1',
    '/v1/keys/a?timeout=0ms',
    '/v1/keys/a?timeout=30001ms',
    '/v1/keys/a?as=%ff',
    '/v1/keys/a?as=%',
    '/v1/keys?prefix=%ff',
    '/v1/keys?limit=0',
    '/v1/keys?limit=1001',
    '/v1/keys?cursor=abc',
    '/v1/keys?prefix=a&prefixBase64=YQ==',
    '/v1/keys?prefixBase64=YQ',
    '/v1/keys?constructor=1',
    '/v1/keys?__proto__=1',
    '/status%ff',
    '/%zz',
  ].map((path) => ({ code: 'invalid', outcome: 'none', path }) as const),
  ...['?ttl=1', '?ttl=0s', '?ttl=36501d', '?tlt=30s', '?w=0', '?as=json'].map((query) => {
    return { code: 'invalid', outcome: 'fail', path: `/v1/keys/a${query}`, sent: PUT } as const;
  }),
  ...['', '{', '"\\u12"', '{"a":1,}', 'NaN', '01'].map((body) => {
    const headers = { 'content-type': 'application/json' };
    return { code: 'invalid', outcome: 'fail', sent: { method: 'PUT', body, headers } } as const;
  }),
  ...[
    '',
    '[]',
    'null',
    '{}',
    '{"operations":[]}',
    '{"operations":{}}',
    '{"operations":[{}]}',
    '{"operations":[1]}',
  ].map((body) => {
    const headers = { 'content-type': 'application/json' };
    return {
      code: 'invalid',
      outcome: 'fail',
      path: '/v1/batch',
      sent: { method: 'POST', body, headers },
    } as const;
  }),
];

describe('the table of errors', () => {
  test('keeps the statuses that programs depend on', () => {
    const table = Object.fromEntries(
      Object.entries(PROBLEM_KINDS).map(([code, { status }]) => [code, status]),
    );
    assert.deepEqual(table, statuses);
  });

  for (const { code, outcome, path = '/v1/keys/a', sent = {}, options = {}, node } of cases) {
    const label = `${sent.method ?? 'GET'} ${path} ${String(sent.body ?? '').slice(0, 40)}`;
    test(`${code}, ${outcome}: ${label}`, () =>
      withHttpApi(
        async (api) => {
          const problem = await problemOf(api.port, path, sent);
          assert.deepEqual([problem.code, problem.outcome], [code, outcome], problem.detail);
          assert.doesNotMatch(problem.detail, /secret|FST_|\.ts:|node_modules/);
          if (outcome === 'fail') assert.match(problem.detail, /nothing was (done|written)/);
          assert.equal(api.logged.length, code === 'internal' ? 1 : 0);
          if (code === 'internal') assert.match(api.logged[0]!, /secret words of a stack/);
        },
        options,
        node?.() ?? withKey(),
      ));
  }

  test('has a test for every code', () => {
    const elsewhere: readonly ProblemCode[] = [
      // api-batch.test.ts
      'answer-too-large',
      // api-transactions.test.ts
      'wrong-type',
      // api-idempotency.test.ts
      'idempotency-key-reused',
      // openapi.test.ts
      'feed-off',
      'cursor-expired',
      // broken-input.test.ts
      'request-timeout',
      'headers-too-large',
    ];
    const covered = new Set<string>([...cases.map(({ code }) => code), ...nodeCodes, ...elsewhere]);
    assert.deepEqual([...covered].sort(), Object.keys(PROBLEM_KINDS).sort());
  });
});

function withKey(): FakeNode {
  const node = new FakeNode();
  node.write('there', { kind: 1, value: new Uint8Array([0xff]), expireAt: 0 }, {}, () => {});
  return node;
}

/** Makes the node fail one request, and returns the problem. */
async function failing(api: HttpApi, code: ErrorCode, outcome: Outcome, path: string, sent: RawRequest) {
  api.node.failures.push(new CodedError(code, outcome, `made for a test: ${code}`));
  return problemOf(api.port, path, sent);
}

describe('errors of the node', () => {
  for (const code of nodeCodes) {
    test(`${code} is returned with the node's outcome and message`, () =>
      withHttpApi(async (api) => {
        for (const outcome of ['fail', 'unknown'] as const) {
          const problem = await failing(api, code, outcome, '/v1/keys/a', PUT);
          assert.deepEqual([problem.code, problem.outcome], [code, outcome]);
          assert.equal(problem.detail, `made for a test: ${code}`);
          assert.equal(problem.retryable, PROBLEM_KINDS[code].retryable === true && outcome === 'fail');
        }
        const read = await failing(api, code, 'none', '/v1/keys/a', {});
        assert.deepEqual([read.code, read.outcome], [code, 'none']);
        assert.deepEqual(api.logged, []);
      }));
  }

  test('with an unknown outcome are retryable only for idempotent requests', () =>
    withHttpApi(async (api) => {
      const ask = (path: string, sent: RawRequest, outcome: Outcome = 'unknown') =>
        failing(api, 'deadline-exceeded', outcome, path, sent);
      const when = (name: string, value: string, sent: RawRequest): RawRequest => ({
        ...sent,
        headers: { [name]: value },
      });
      const DELETE: RawRequest = { method: 'DELETE' };
      for (const write of [PUT, DELETE]) {
        // A retry could overwrite the later write of another client.
        assert.equal((await ask('/v1/keys/a', write)).retryable, false);
        assert.equal((await ask('/v1/keys/a', write, 'fail')).retryable, true);
      }
      api.node.policy = POLICY_PRESETS['PA/EC'];
      assert.equal((await ask('/v1/keys/a', PUT)).retryable, true);
      assert.equal((await ask('/v1/keys/a', DELETE)).retryable, true);
      // If the first attempt took effect, a retry would fail its condition.
      for (const conditional of [
        when('if-none-match', '*', PUT),
        when('if-match', '*', PUT),
        when('if-match', '*', DELETE),
      ]) {
        assert.equal((await ask('/v1/keys/a', conditional)).retryable, false);
        assert.equal((await ask('/v1/keys/a', conditional, 'fail')).retryable, true);
      }
      // Under a policy with siblings, a retry would add a second sibling.
      api.node.policy = { ...api.node.policy, conflicts: 'siblings' };
      assert.equal((await ask('/v1/keys/a', PUT)).retryable, false);
      assert.equal((await ask('/v1/keys/a', {}, 'none')).retryable, true);
    }));
});

describe('methods', () => {
  const pages: readonly (readonly [path: string, allow: string])[] = [
    ['/v1/keys/a', 'GET, HEAD, PUT, PATCH, DELETE'],
    ['/v1/keys/a/b', 'GET, HEAD, PUT, PATCH, DELETE'],
    ['/v1/keys', 'GET, HEAD'],
    ['/v1/batch', 'POST'],
    ['/v1/transactions', 'POST'],
    ['/openapi.json', 'GET, HEAD'],
    ['/status', 'GET, HEAD'],
    ['/members', 'GET, HEAD'],
    ['/metrics', 'GET, HEAD'],
    ['/health/live', 'GET, HEAD'],
    ['/health/ready', 'GET, HEAD'],
    ['/repair', 'POST'],
  ];
  const methods = ['GET', 'HEAD', 'PUT', 'POST', 'DELETE', 'PATCH', 'OPTIONS', 'TRACE', 'PROPFIND', 'MKCOL'];

  for (const [path, allow] of pages) {
    test(`${path} allows ${allow}, and refuses any other method with 405`, () =>
      withHttpApi(async (api) => {
        for (const method of methods.filter((each) => !allow.split(', ').includes(each))) {
          const response = await sendRaw(api.port, path, { method });
          assert.equal(response.status, 405, method);
          assert.equal(response.headers.allow, allow);
          if (method !== 'HEAD') assert.equal(problemIn(response).code, 'method-not-allowed');
        }
        assert.deepEqual(api.node.log, []);
      }));
  }
});

test('an error response to HEAD has the headers of that to GET, and no body', () =>
  withHttpApi(async (api) => {
    const received = await api.raw(
      'HEAD /v1/keys/a HTTP/1.1\r\nHost: localhost\r\nConnection: close\r\n\r\n',
    );
    const [head = '', body] = received.split('\r\n\r\n');
    assert.equal(body, '');
    const { status, headers } = answerIn(
      `${head.replace(/content-length: \d+/, 'content-length: 0')}\r\n\r\n`,
    );
    assert.deepEqual([status, headers['dure-outcome']], [404, 'none']);
    assert.equal(headers['content-type'], 'application/problem+json');
  }));
