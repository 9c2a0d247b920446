/**
 * The OpenAPI document against the server: it is valid, every operation sends only the responses that it declares, and
 * every declared response can occur. A generated client therefore has no missing case and no dead branch.
 */

import assert from 'node:assert/strict';
import { describe, test } from 'node:test';
import { Validator } from '@seriousme/openapi-schema-validator';
import { Ajv2020, type ValidateFunction } from 'ajv/dist/2020.js';
import addFormats from 'ajv-formats';
import { bytesOf } from '../../../src/base/bytes.ts';
import { CodedError, type ErrorCode, type Outcome } from '../../../src/base/errors.ts';
import { PROBLEM_KINDS } from '../../../src/http/api/problem.ts';
import { type ChangesApi, CursorExpired, FEED_DEFAULTS, FeedOff } from '../../../src/node/api/changes.ts';
import { FakeNode } from '../../support/fake-node.ts';
import { putSiblings, withHttpApi } from '../../support/http-api.ts';
import { problemIn, type RawAnswer, type RawRequest, sendRaw } from '../../support/http-raw.ts';
import { batch, changes, json, open, patch, plain, type Sample, text } from '../../support/http-samples.ts';

interface Operation {
  readonly operationId: string;
  readonly parameters?: readonly { readonly name: string; readonly in: string; readonly schema: object }[];
  readonly responses: Readonly<
    Record<
      string,
      {
        readonly headers?: Readonly<Record<string, { readonly schema: object }>>;
        readonly content?: Readonly<Record<string, { readonly schema: object }>>;
      }
    >
  >;
}

interface Document {
  readonly openapi: string;
  readonly security?: unknown;
  readonly paths: Readonly<Record<string, Readonly<Record<string, Operation>>>>;
  readonly components: { readonly schemas: Readonly<Record<string, object>> };
}

const methods = ['get', 'head', 'put', 'post', 'delete', 'patch', 'options', 'trace'];

/** Checks responses against the document. */
class Contract {
  readonly operations: Map<string, Operation> = new Map();
  /** The pairs `operation status` that have occurred. */
  readonly seen: Set<string> = new Set();
  readonly #document: Document;
  readonly #ajv: Ajv2020;
  readonly #validators: Map<string, ValidateFunction> = new Map();

  constructor(document: Document) {
    this.#document = document;
    this.#ajv = new Ajv2020({ strict: false, allErrors: true });
    (addFormats as unknown as (ajv: Ajv2020) => void)(this.#ajv);
    for (const path of Object.values(document.paths)) {
      for (const method of methods) {
        const operation = path[method];
        if (operation !== undefined) this.operations.set(operation.operationId, operation);
      }
    }
  }

  #validator(schema: object): ValidateFunction {
    const text = JSON.stringify(schema);
    let validate = this.#validators.get(text);
    if (validate === undefined) {
      validate = this.#ajv.compile({ ...schema, components: this.#document.components });
      this.#validators.set(text, validate);
    }
    return validate;
  }

  /** Fails unless the operation declares this response. */
  check(operationId: string, { status, headers, text }: RawAnswer): void {
    const where = `${operationId} ${status} ${text.slice(0, 300)}`;
    const declared = this.operations.get(operationId)!.responses[status];
    assert.ok(declared, `declared: ${where}`);
    this.seen.add(`${operationId} ${status}`);
    for (const [name, { schema }] of Object.entries(declared.headers ?? {})) {
      const value = headers[name.toLowerCase()];
      if (name === 'Dure-Expires-At' && value === undefined) continue;
      const validate = this.#validator(schema);
      assert.ok(validate(value), `header ${name} of ${where}: ${this.#ajv.errorsText(validate.errors)}`);
    }
    if (declared.content === undefined) {
      assert.equal(text, '', `no body: ${where}`);
      return;
    }
    const type = headers['content-type']?.split(';')[0] ?? '';
    const content = declared.content[type];
    assert.ok(content, `declared content type ${type}: ${where}`);
    if (!/json$/.test(type) || operationId.startsWith('head')) return;
    const validate = this.#validator(content.schema);
    assert.ok(validate(JSON.parse(text)), `${where}: ${this.#ajv.errorsText(validate.errors)}`);
  }
}

function documentOf(port: number): Promise<Document> {
  return sendRaw(port, '/openapi.json').then(({ status, headers, text }) => {
    assert.equal(status, 200);
    assert.match(headers['content-type']!, /^application\/json\b/);
    return JSON.parse(text) as Document;
  });
}

const conditional = (name: string, value: string, sent: RawRequest): RawRequest => ({
  ...sent,
  headers: { ...sent.headers, [name]: value },
});

/** Further samples of each operation, with their expected status. */
const samples: readonly (readonly [number, Sample])[] = [
  ...(['getKey', 'headKey'] as const).flatMap((operation): (readonly [number, Sample])[] => {
    const method = operation === 'getKey' ? 'GET' : 'HEAD';
    const sample = (path: string, headers: Record<string, string> = {}): Sample => {
      return { operation, path: `/v1/keys/${path}`, sent: { method, headers } };
    };
    return [
      [200, sample('json')],
      [200, sample('bytes')],
      [200, sample('expires')],
      [200, sample('json?as=text')],
      [200, sample('siblings?siblings=newest')],
      [300, sample('siblings')],
      [304, sample('json', { 'if-none-match': '*' })],
      [400, sample('json?what=ever')],
      [403, sample('json', { origin: 'https://evil.example' })],
      [404, sample('nothing')],
      [404, sample('json?path=/b')],
      [409, sample('bytes?fields=a')],
      [406, sample('bytes?as=json')],
      [412, sample('json', { 'if-match': '"another"' })],
      [421, sample('json', { host: 'evil.example' })],
    ];
  }),
  [201, { operation: 'putKey', path: '/v1/keys/n', sent: conditional('if-none-match', '*', text('v')) }],
  [204, { operation: 'putKey', path: '/v1/keys/a%2Fb?ttl=1h', sent: text('v') }],
  [204, { operation: 'putKey', path: '/v1/keys/json', sent: { ...text('{"a":[1]}'), headers: json } }],
  [400, { operation: 'putKey', path: '/v1/keys/json', sent: { ...text('{'), headers: json } }],
  [412, { operation: 'putKey', path: '/v1/keys/json', sent: conditional('if-none-match', '*', text('v')) }],
  [413, { operation: 'putKey', path: '/v1/keys/json', sent: text('x'.repeat(200_000)) }],
  [
    415,
    { operation: 'putKey', path: '/v1/keys/a', sent: conditional('content-encoding', 'gzip', text('v')) },
  ],
  ...(
    [
      [200, 'json', patch('[{"op":"increment","path":"/a/0","value":1}]', 'json-patch')],
      [404, 'nothing', patch('{}')],
      [409, 'json', patch('[{"op":"remove","path":"/b"}]', 'json-patch')],
      [412, 'nothing', conditional('if-match', '*', patch('{}'))],
      [415, 'json', { ...patch('{}'), headers: json }],
    ] as const
  ).map(([status, key, sent]): readonly [number, Sample] => [
    status,
    { operation: 'patchKey', path: `/v1/keys/${key}`, sent },
  ]),
  [204, { operation: 'deleteKey', path: '/v1/keys/nothing', sent: { method: 'DELETE' } }],
  [
    412,
    {
      operation: 'deleteKey',
      path: '/v1/keys/nothing',
      sent: { method: 'DELETE', headers: { 'if-match': '*' } },
    },
  ],
  [413, { operation: 'deleteKey', path: '/v1/keys/a', sent: { method: 'DELETE', body: 'x'.repeat(20_000) } }],
  ...(
    [
      ['deleteKey', '/v1/keys/a'],
      ['unsetPolicy', '/v1/policies/p'],
    ] as const
  ).map(([operation, path]): readonly [number, Sample] => {
    return [
      415,
      { operation, path, sent: { method: 'DELETE', headers: { 'content-type': '?' }, body: 'x' } },
    ];
  }),
  [200, { operation: 'listKeys', path: '/v1/keys?limit=2', sent: {} }],
  [200, { operation: 'listKeys', path: '/v1/keys?prefix=j&limit=1', sent: {} }],
  [200, { operation: 'listKeys', path: '/v1/keys?prefix=none', sent: {} }],
  [
    200,
    {
      operation: 'batch',
      path: '/v1/batch?timeout=1s',
      sent: batch(
        ...['json', 'bytes', 'expires', 'siblings', 'nothing'].map((key) => ({ op: 'get', key })),
        { op: 'get', key: 'bytes', as: 'text' },
        { op: 'get', keyBase64: '/w==' },
        { op: 'get' },
        { op: 'put', key: 'p', value: { a: 1 } },
        { op: 'put', key: 'p', value: 1, text: '' },
        { op: 'put', key: 'q', text: 't', ifNoneMatch: '*', ttl: '5s' },
        { op: 'put', key: 'json', base64: 'AA==', ifNoneMatch: '*' },
        { op: 'delete', key: 'p' },
      ),
    },
  ],
  [400, { operation: 'batch', path: '/v1/batch', sent: batch() }],
  [413, { operation: 'batch', path: '/v1/batch', sent: { method: 'POST', body: 'x'.repeat(3_000_000) } }],
  [415, { operation: 'batch', path: '/v1/batch', sent: { method: 'POST', body: '{}' } }],
  [
    200,
    {
      operation: 'transact',
      path: '/v1/transactions?consistency=PC%2FEC&timeout=1s',
      sent: batch(
        { op: 'check', key: '{a}none', ifNoneMatch: '*' },
        { op: 'put', key: '{a}text', text: 'grüße', ifNoneMatch: '*', ttl: '5s' },
        { op: 'put', key: '{a}json', value: { a: [1, null] } },
        { op: 'increment', key: '{a}n' },
        { op: 'increment', key: '{a}n', by: -3 },
        { op: 'get', key: '{a}text', as: 'text' },
        { op: 'get', key: '{a}text' },
        { op: 'get', key: '{a}json' },
        { op: 'get', keyBase64: 'e2F9/w==' },
        { op: 'delete', key: '{a}text' },
      ),
    },
  ],
  [400, { operation: 'transact', path: '/v1/transactions', sent: batch({ op: 'check', key: 'a' }) }],
  [
    409,
    {
      operation: 'transact',
      path: '/v1/transactions',
      sent: batch({ op: 'increment', key: 'json' }),
    },
  ],
  [
    412,
    {
      operation: 'transact',
      path: '/v1/transactions',
      sent: batch({ op: 'check', key: 'json', ifNoneMatch: '*' }),
    },
  ],
  [
    413,
    {
      operation: 'transact',
      path: '/v1/transactions',
      sent: { method: 'POST', body: 'x'.repeat(3_000_000) },
    },
  ],
  [415, { operation: 'transact', path: '/v1/transactions', sent: { method: 'POST', body: '{}' } }],
  [400, { operation: 'listen', path: '/v1/messages', sent: {} }],
  [400, { operation: 'publish', path: '/v1/messages', sent: { method: 'POST', body: 'hello' } }],
  [
    413,
    {
      operation: 'publish',
      path: '/v1/messages?channel=a',
      sent: { method: 'POST', body: 'x'.repeat(8_000_000) },
    },
  ],
  [413, { operation: 'setPolicy', path: '/v1/policies/p', sent: text('x'.repeat(20_000)) }],
  [
    413,
    {
      operation: 'setMaintenance',
      path: '/v1/maintenance',
      sent: { method: 'PUT', headers: json, body: ' '.repeat(100_000) },
    },
  ],
  [
    413,
    {
      operation: 'acceptLoss',
      path: '/v1/accept-loss',
      sent: { method: 'POST', headers: json, body: ' '.repeat(100_000) },
    },
  ],
  [409, { operation: 'followChanges', path: '/v1/changes?after=1', sent: {} }],
  [410, { operation: 'followChanges', path: '/v1/changes', sent: { headers: { 'last-event-id': '2' } } }],
  ...(
    [
      ['enableFeed', 'PUT'],
      ['disableFeed', 'DELETE'],
    ] as const
  ).flatMap(([operation, method]): (readonly [number, Sample])[] => [
    [413, { operation, path: '/v1/changes/feed', sent: { method, body: ' '.repeat(100_000) } }],
    [
      415,
      { operation, path: '/v1/changes/feed', sent: { method, headers: { 'content-type': '?' }, body: 'x' } },
    ],
  ]),
  [415, { operation: 'setMaintenance', path: '/v1/maintenance', sent: text('2h') }],
  [415, { operation: 'acceptLoss', path: '/v1/accept-loss', sent: { ...text('n2'), method: 'POST' } }],
  [415, { operation: 'setPolicy', path: '/v1/policies/p', sent: text('PC/EC') }],
  [
    413,
    {
      operation: 'unsetPolicy',
      path: '/v1/policies/p',
      sent: { method: 'DELETE', body: 'x'.repeat(20_000) },
    },
  ],
  [200, { operation: 'getTopology', path: '/v1/topology?lists=true', sent: {} }],
  ...changes.flatMap(({ operation, path, sent }): (readonly [number, Sample])[] => [
    [413, { operation, path, sent: { ...sent, headers: json, body: ' '.repeat(100_000) } }],
    [415, { operation, path, sent: { ...sent, headers: {}, body: '{}' } }],
  ]),
];

/** The errors of the node that a read cannot get. */
const writeOnlyCodes: ReadonlySet<ErrorCode> = new Set<ErrorCode>([
  'pair-too-large',
  'storage-full',
  'siblings',
  'siblings-full',
  'straggler',
]);
const reads: ReadonlySet<string> = new Set([
  'getKey',
  'headKey',
  'listKeys',
  'listPolicies',
  'getTopology',
  'followChanges',
  'describeFeed',
]);
/** A change of policies or of the topology writes no row of a key. */
const withoutRows: ReadonlySet<string> = new Set([
  'enableFeed',
  'disableFeed',
  'setMaintenance',
  'acceptLoss',
  'setPolicy',
  'unsetPolicy',
  ...changes.map(({ operation }) => operation),
]);

/** Returns true if the operation can fail with this error of the node. */
function canFail(operation: string, code: ErrorCode): boolean {
  if (reads.has(operation)) return !writeOnlyCodes.has(code);
  return !withoutRows.has(operation) || !writeOnlyCodes.has(code) || code === 'storage-full';
}

const errorCodes = Object.keys(PROBLEM_KINDS).slice(
  0,
  Object.keys(PROBLEM_KINDS).indexOf('invalid') + 1,
) as ErrorCode[];

/** A feed that fails as its node does. It is off for a cursor of time 1, and any other cursor has expired. */
function emptyFeed({ failures }: FakeNode): ChangesApi {
  const floor = { time: 3, sequence: 0 };
  return {
    status: {
      ...FEED_DEFAULTS,
      generation: 1,
      floor,
      prefixes: ['\xff'],
      uncovered: ['a'],
      bytes: 0,
      isCutShort: false,
    },
    enable: (_options, done) => done(failures.shift()),
    disable: (done) => done(failures.shift()),
    read({ after, waitMs = 0 }, done) {
      if (waitMs > 1) return;
      const refusal =
        typeof after === 'string'
          ? undefined
          : after.time === 1
            ? new FeedOff()
            : new CursorExpired(after, floor);
      const error = failures.shift() ?? refusal;
      done(error, error === undefined ? { records: [], cursor: floor } : undefined);
    },
  };
}

/** Resets a node to exactly these keys. */
function filled(node: FakeNode = new FakeNode(3, 10_240)): FakeNode {
  node.rows.clear();
  const put = (key: string, value: string | Uint8Array, expireAt = 0): void => {
    const bytes = typeof value === 'string' ? bytesOf(value) : value;
    node.write(key, { kind: 1, value: bytes, expireAt }, {}, () => {});
  };
  put('json', '{"a":[1,null]}');
  put('bytes', new Uint8Array([0xff, 0, 1]));
  put('expires', 'text', node.now + 60_000);
  put('\xff', '1');
  putSiblings(node, 'siblings', [
    [bytesOf('"one"'), 0],
    [new Uint8Array([0xfe]), node.now + 60_000],
  ]);
  node.runtimePolicies.set('p', node.policy);
  return Object.assign(node, { changes: emptyFeed(node) });
}

/** Sends all samples, injects each error of the node into each operation, and checks the responses. */
async function exercise(contract: Contract): Promise<void> {
  await withHttpApi(
    async (api) => {
      for (const [status, { operation, path, sent }] of samples) {
        filled(api.node);
        const response = await sendRaw(api.port, path, sent);
        assert.equal(response.status, status, `${operation} ${path} ${response.text.slice(0, 300)}`);
        contract.check(operation, response);
      }
      const headers = { 'idempotency-key': 'used', 'content-type': 'application/json' };
      await sendRaw(api.port, '/v1/keys/first', { method: 'DELETE', headers });
      const deletion = batch({ op: 'delete', key: 'a' });
      for (const [operation, path, sent] of [
        ['putKey', '/v1/keys/a', { method: 'PUT', body: '1' }],
        ['deleteKey', '/v1/keys/a', { method: 'DELETE' }],
        ['batch', '/v1/batch', deletion],
        ['transact', '/v1/transactions', deletion],
      ] as const)
        contract.check(operation, await sendRaw(api.port, path, { ...sent, headers }));
      const reused = conditional('idempotency-key', 'used', patch('{}'));
      contract.check('patchKey', await sendRaw(api.port, '/v1/keys/a', reused));
      assert.deepEqual(api.logged, []);
    },
    {},
    filled(),
  );
  for (const { operation, path, sent } of plain) {
    await withHttpApi(
      async (api) => {
        contract.check(operation, await sendRaw(api.port, path, sent));
        for (const headers of [{ host: 'evil.example' }, { origin: 'https://evil.example' }]) {
          const foreign = { ...sent, headers: { ...sent.headers, ...headers } };
          contract.check(operation, await sendRaw(api.port, path, foreign));
        }
        contract.check(operation, await sendRaw(api.port, `${path}?what=ever`, sent));
        for (const code of errorCodes) {
          if (!canFail(operation, code)) continue;
          const outcome: Outcome = reads.has(operation) ? 'none' : 'unknown';
          api.node.failures.length = 0;
          api.node.failures.push(new CodedError(code, outcome, `made for a test: ${code}`));
          const response = await sendRaw(api.port, path, sent);
          contract.check(operation, response);
          if (api.node.failures.length > 0 || operation === 'batch' || operation === 'headKey') continue;
          const { code: sentCode, detail, outcome: sentOutcome } = problemIn(response);
          assert.deepEqual([sentCode, sentOutcome], [code, outcome], detail);
        }
      },
      {},
      filled(),
    );
    for (const [status, options] of [
      [401, { password: 'secret' }],
      [503, { limits: { requestsMax: 0 } }],
    ] as const) {
      await withHttpApi(
        async (api) => {
          const response = await sendRaw(api.port, path, sent);
          assert.equal(response.status, status === 401 && open.has(operation) ? 200 : status);
          contract.check(operation, response);
        },
        options,
        filled(),
      );
    }
  }
}

describe('the OpenAPI document', () => {
  test('is valid OpenAPI 3.1', () =>
    withHttpApi(async (api) => {
      const document = await documentOf(api.port);
      const result = await new Validator().validate({ ...document });
      assert.equal(result.valid, true, String(JSON.stringify(result.errors)).slice(0, 2000));
    }));

  test('declares authentication only if there is a password', async () => {
    await withHttpApi(async (api) => assert.equal((await documentOf(api.port)).security, undefined));
    await withHttpApi(
      async (api) => assert.deepEqual((await documentOf(api.port)).security, [{ bearer: [] }, { basic: [] }]),
      { password: 'secret' },
    );
  });

  test('declares every response that occurs, and no other', async () => {
    let contract: Contract | undefined;
    await withHttpApi(async (api) => {
      contract = new Contract(await documentOf(api.port));
    });
    assert.deepEqual(
      [...contract!.operations.keys()].sort(),
      plain.map(({ operation }) => operation).sort(),
      'every operation has a sample',
    );
    await exercise(contract!);
    // 408 and 431 occur before routing (broken-input.test.ts), and 500 only through a bug.
    const before = ['408', '431', '500'];
    for (const [operationId, { responses }] of contract!.operations) {
      for (const status of before) assert.ok(responses[status], `${operationId} declares ${status}`);
      const missed = Object.keys(responses).filter((status) => {
        return !before.includes(status) && !contract!.seen.has(`${operationId} ${status}`);
      });
      assert.deepEqual(missed, [], `${operationId} declares responses that never occur`);
    }
  });
});
