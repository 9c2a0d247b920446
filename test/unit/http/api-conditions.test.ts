/**
 * Conditional requests: entity tags, If-Match, If-None-Match, causal contexts, siblings, and the options that reach the
 * node. Two faulty nodes show that the check of If-Match can fail.
 */

import assert from 'node:assert/strict';
import { test } from 'node:test';
import type { ByteString } from '../../../src/base/bytes.ts';
import { CodedError } from '../../../src/base/errors.ts';
import { CONDITIONAL_TRANSACTION } from '../../../src/commands/transactions/conditional.ts';
import type { RequestOptions } from '../../../src/node/api/api.ts';
import { POLICY_PRESETS } from '../../../src/policy/policy.ts';
import type { RowBody } from '../../../src/rows/row.ts';
import { FakeNode } from '../../support/fake-node.ts';
import { type HttpApi, putSiblings, withHttpApi } from '../../support/http-api.ts';
import {
  checkChangeIsDetected,
  checkCounter,
  checkOneWins,
  type MatchedKey,
} from '../../support/if-match.ts';
import { delay } from '../../support/wait.ts';

type Json = Record<string, unknown>;

async function put(api: HttpApi, path: string, headers = {}, body = 'x'): Promise<number> {
  return (await api.ask(`/v1/keys/${path}`, { method: 'PUT', body, headers })).status;
}

async function remove(api: HttpApi, path: string, headers = {}): Promise<number> {
  return (await api.ask(`/v1/keys/${path}`, { method: 'DELETE', headers })).status;
}

async function tagOf(api: HttpApi, path: string): Promise<string> {
  return (await api.ask(`/v1/keys/${path}`)).headers.get('etag')!;
}

function keyOf(api: HttpApi, path: string): MatchedKey {
  return {
    put: (_writer, value, headers) => put(api, path, headers, value),
    get: async () => {
      const response = await api.ask(`/v1/keys/${path}`);
      return { etag: response.headers.get('etag') ?? '', value: await response.text() };
    },
  };
}

/** A node that checks and writes non-atomically, or writes without checking. */
class BrokenNode extends FakeNode {
  readonly #break: 'context-ignored' | 'check-and-write-apart';
  #writeLate = (): void => {};

  constructor(fault: 'context-ignored' | 'check-and-write-apart') {
    super();
    this.#break = fault;
  }

  override update(...[key, operation, args, options, done]: Parameters<FakeNode['update']>): void {
    if (operation !== CONDITIONAL_TRANSACTION) {
      super.update(key, operation, args, options, done);
      return;
    }
    // Each step is a key, a name and an argument. The first is VERSION, and the last is SET.
    const body: RowBody = { kind: 1, value: args.at(-1)!, expireAt: 0 };
    const write = (): void => this.write(key, body, options, (error) => done(error, [[], []], undefined));
    if (this.#break === 'context-ignored') {
      write();
      return;
    }
    this.readVersions(key, {}, (_error, versions) => {
      const isSame = Buffer.compare(versions!.context, args[2]!) === 0;
      // The previous request writes only now, after this one has checked the same value.
      this.#writeLate();
      if (!isSame) {
        done(undefined, [[0], []], undefined);
        return;
      }
      const timer = setTimeout(() => this.#writeLate(), 500);
      this.#writeLate = () => {
        clearTimeout(timer);
        this.#writeLate = () => {};
        write();
      };
    });
  }
}

test('If-Match detects an intervening write, and one of several concurrent writers wins', () =>
  withHttpApi(async (api) => {
    await checkChangeIsDetected(keyOf(api, 'k'));
    assert.ok((await checkCounter(keyOf(api, 'c'), 4, 10)) > 0, 'the writers conflicted');
    await checkOneWins(keyOf(api, 'new'), { 'if-none-match': '*' });
  }));

for (const fault of ['context-ignored', 'check-and-write-apart'] as const) {
  test(`the checks detect a node that violates If-Match: ${fault}`, () =>
    withHttpApi(
      async (api) => {
        await assert.rejects(checkChangeIsDetected(keyOf(api, 'k')), assert.AssertionError);
        await assert.rejects(checkCounter(keyOf(api, 'c'), 4, 10), /no increment is lost/);
      },
      {},
      new BrokenNode(fault),
    ));
}

test('If-Match: * requires the key to exist, and If-None-Match: * to be absent', () =>
  withHttpApi(async (api) => {
    assert.equal(await put(api, 'k', { 'if-match': '*' }), 412);
    assert.equal(await remove(api, 'k', { 'if-match': '*' }), 412);
    assert.equal(await put(api, 'k', { 'if-none-match': '*' }), 201);
    assert.equal(await put(api, 'k', { 'if-none-match': '*' }), 412);
    assert.equal(await put(api, 'k', { 'if-match': '*' }), 204);
    assert.equal(await remove(api, 'k', { 'if-match': '*' }), 204);
    assert.equal((await api.ask('/v1/keys/k')).status, 404);
  }));

test('a delete with If-Match removes only the version that was read', () =>
  withHttpApi(async (api) => {
    await put(api, 'k');
    const old = await tagOf(api, 'k');
    await put(api, 'k');
    assert.equal(await remove(api, 'k', { 'if-match': old }), 412);
    assert.equal(await remove(api, 'k', { 'if-match': await tagOf(api, 'k') }), 204);
    assert.equal(api.node.rows.size, 1);
    assert.equal(await remove(api, 'k'), 204, 'an unconditional delete of a missing key succeeds');
  }));

test('an ETag matches nothing once its value has expired, although no write followed', () =>
  withHttpApi(async (api) => {
    await put(api, 'session?ttl=30s');
    const tag = await tagOf(api, 'session');
    api.node.now += 29_999;
    assert.equal(await put(api, 'session?ttl=30s', { 'if-match': tag }), 204);
    const last = await tagOf(api, 'session');
    api.node.now += 30_000;
    assert.equal(await put(api, 'session', { 'if-match': last }), 412);
    assert.equal(await remove(api, 'session', { 'if-match': last }), 412);
    assert.equal(await put(api, 'session', { 'if-none-match': '*' }), 201);
  }));

test('ttl=keep replaces the value of an existing key, and leaves its expiry as it is', () =>
  withHttpApi(async (api) => {
    const expiryOf = async (): Promise<string | null> =>
      (await api.ask('/v1/keys/session')).headers.get('dure-expires-at');
    assert.equal(await put(api, 'session?ttl=keep'), 412);
    await put(api, 'session?ttl=30s');
    const [expiry, tag] = [await expiryOf(), await tagOf(api, 'session')];
    api.node.now += 10_000;
    assert.equal(await put(api, 'session?ttl=keep', { 'if-match': tag }), 204);
    assert.equal(await put(api, 'session?ttl=keep', { 'if-match': tag }), 412);
    assert.equal(await put(api, 'session?ttl=keep'), 204);
    assert.equal(await put(api, 'session?ttl=keep', { 'if-none-match': '*' }), 400);
    assert.equal(await put(api, 'session?ttl=keep', { 'idempotency-key': 'a' }), 400);
    assert.equal(await expiryOf(), expiry);
    api.node.now += 20_000;
    assert.equal(await put(api, 'session?ttl=keep'), 412, 'an expired key does not come back');
  }));

test('the context of a 404 allows one conditional write of the missing key', () =>
  withHttpApi(async (api) => {
    const context = (await api.ask('/v1/keys/k')).headers.get('dure-context')!;
    assert.equal(await put(api, 'k', { 'if-match': context }), 204);
    assert.equal(await put(api, 'k', { 'if-match': context }), 412);
  }));

test('If-None-Match gives 304 for the current tag, and a full response for another tag or a deleted key', () =>
  withHttpApi(async (api) => {
    await put(api, 'k');
    const tag = await tagOf(api, 'k');
    const ask = async (ifNoneMatch: string): Promise<number> =>
      (await api.ask('/v1/keys/k', { headers: { 'if-none-match': ifNoneMatch } })).status;
    assert.equal(await ask(tag), 304);
    assert.equal(await ask(`W/${tag}`), 304);
    assert.equal(await ask(`"other", ${tag}`), 304);
    assert.equal(await ask('*'), 304);
    assert.equal(await ask('"other"'), 200);
    const response = await api.ask('/v1/keys/k', { headers: { 'if-none-match': tag } });
    assert.equal(response.headers.get('etag'), tag);
    assert.equal(await response.text(), '');
    await put(api, 'k');
    assert.equal(await ask(tag), 200);
    await remove(api, 'k');
    assert.equal(await ask(tag), 404);
  }));

test('a read with If-Match succeeds only for the current version', () =>
  withHttpApi(async (api) => {
    const ask = async (ifMatch: string): Promise<number> =>
      (await api.ask('/v1/keys/k', { headers: { 'if-match': ifMatch } })).status;
    assert.equal(await ask('*'), 404);
    await put(api, 'k');
    const tag = await tagOf(api, 'k');
    assert.deepEqual([await ask('*'), await ask(tag), await ask(`"other", ${tag}`)], [200, 200, 200]);
    assert.deepEqual([await ask('"other"'), await ask(`W/${tag}`)], [412, 412]);
    await put(api, 'k');
    assert.equal(await ask(tag), 412);
  }));

test('If-Match with a list needs one current tag, and weak, old or foreign tags never match', () =>
  withHttpApi(async (api) => {
    await put(api, 'other');
    const foreign = await tagOf(api, 'other');
    await put(api, 'k');
    const old = await tagOf(api, 'k');
    await put(api, 'k');
    const tag = await tagOf(api, 'k');
    for (const none of [
      `W/${tag}`,
      '"abc"',
      '"a,b"',
      '"AB"',
      '""',
      foreign,
      old,
      `${old}, W/${tag}`,
      `${old},"x"`,
    ]) {
      assert.equal(await put(api, 'k', { 'if-match': none }), 412, none);
      assert.equal(await remove(api, 'k', { 'if-match': none }), 412, none);
    }
    assert.equal(await tagOf(api, 'k'), tag, 'nothing was written');
    assert.equal(await put(api, 'k', { 'if-match': `"a,b", ${old} ,, ${tag}` }), 204);
    assert.equal(await put(api, 'k', { 'if-match': `${old}, ${tag}` }), 412);
    assert.equal(await remove(api, 'k', { 'if-match': `${old}, ${await tagOf(api, 'k')}` }), 204);
  }));

for (const [label, headers] of [
  ['a tag without quotes in a list', { 'if-match': '"abc", def' }],
  ['no base64url', { 'if-match': 'a+b' }],
  ['non-canonical base64url', { 'if-match': 'AB' }],
  ['an unterminated tag', { 'if-match': '"abc' }],
  ['nothing', { 'if-match': '' }],
  ['both', { 'if-match': '*', 'if-none-match': '*' }],
  ['If-None-Match with a tag', { 'if-none-match': '"abc"' }],
  ['a malformed context', { 'dure-context': '*' }],
  ['a context that is too long', { 'dure-context': 'A'.repeat(8000) }],
] as const) {
  test(`an invalid condition is refused, and nothing is written: ${label}`, () =>
    withHttpApi(async (api) => {
      const response = await api.ask('/v1/keys/k', { method: 'PUT', body: 'x', headers });
      const { code, outcome } = (await response.json()) as Json;
      assert.deepEqual([response.status, code, outcome], [400, 'invalid', 'fail']);
      assert.equal(api.node.rows.size, 0);
    }));
}

const siblingValues: readonly (readonly [Uint8Array, number])[] = [
  [Buffer.from('{"a":1}'), 0],
  [Buffer.from([0xff]), 0],
];

test('a 300 response lists all siblings, each in its own representation, with one context', () =>
  withHttpApi(async (api) => {
    putSiblings(api.node, 's', siblingValues);
    const response = await api.ask('/v1/keys/s');
    assert.equal(response.status, 300);
    assert.match(response.headers.get('content-type')!, /^application\/json/);
    assert.equal(response.headers.get('dure-siblings'), '2');
    const { key, context, siblings } = (await response.json()) as Json;
    const at = (ms: number): string => new Date(api.node.now + ms).toISOString();
    assert.equal(key, 's');
    assert.deepEqual(siblings, [
      { base64: '/w==', writtenAt: at(-999) },
      { value: { a: 1 }, writtenAt: at(-1000) },
    ]);
    assert.equal(context, response.headers.get('dure-context'));
    assert.equal(response.headers.get('etag'), `"${context}.2"`);
    const asText = (await (await api.ask('/v1/keys/s?as=text')).json()) as { siblings: Json[] };
    assert.deepEqual(
      asText.siblings.map(({ text, base64 }) => text ?? base64),
      ['/w==', '{"a":1}'],
    );
  }));

test('?siblings=newest returns one value and the number of siblings', () =>
  withHttpApi(async (api) => {
    putSiblings(api.node, 's', siblingValues);
    const response = await api.ask('/v1/keys/s?siblings=newest');
    assert.deepEqual([response.status, response.headers.get('dure-siblings')], [200, '2']);
    assert.deepEqual(new Uint8Array(await response.arrayBuffer()), Uint8Array.of(0xff));
  }));

test('a sibling that expires changes the tag, though not the context', () =>
  withHttpApi(async (api) => {
    putSiblings(api.node, 's', [
      [Buffer.from('1'), 0],
      [Buffer.from('2'), api.node.now + 1000],
    ]);
    const two = await tagOf(api, 's');
    api.node.now += 1000;
    const response = await api.ask('/v1/keys/s', { headers: { 'if-none-match': two } });
    assert.equal(response.status, 200);
    assert.equal(await response.text(), '1');
    assert.equal(`${response.headers.get('etag')!.slice(0, -1)}.2"`, two);
  }));

/** A node that records each request and its options. */
class RecordingNode extends FakeNode {
  readonly requests: (readonly [string, RequestOptions])[] = [];

  override readVersions(...[key, options, done]: Parameters<FakeNode['readVersions']>): void {
    this.requests.push(['read', options]);
    super.readVersions(key, options, done);
  }

  override write(...[key, body, options, done]: Parameters<FakeNode['write']>): void {
    this.requests.push(['write', options]);
    super.write(key, body, options, done);
  }

  override update(...[key, operation, args, options, done]: Parameters<FakeNode['update']>): void {
    this.requests.push([operation, options]);
    super.update(key, operation, args, options, done);
  }
}

async function withRecordingNode(run: (api: HttpApi, node: RecordingNode) => Promise<void>): Promise<void> {
  const node = new RecordingNode();
  await withHttpApi((api) => run(api, node), {}, node);
}

test("consistency and timeout in the query reach the node, and the key's policy supplies the rest", () =>
  withRecordingNode(async (api, node) => {
    node.policy = { r: 1, w: 2, strict: false, conflicts: 'siblings', siblingsRead: 'error', ttlMs: 5 };
    const keyPolicy = node.policy;
    const encoded = encodeURIComponent('r=3 W=1 strict lww');
    for (const [query, policy] of [
      ['', keyPolicy],
      ['r=2', { ...keyPolicy, r: 2 }],
      ['w=3&quorum=strict', { ...keyPolicy, w: 3, strict: true }],
      ['consistency=PC/EC', { ...keyPolicy, ...POLICY_PRESETS['PC/EC'] }],
      ['consistency=pc/ec&r=3', { ...keyPolicy, ...POLICY_PRESETS['PC/EC'], r: 3 }],
      [
        `consistency=${encoded}`,
        { ...keyPolicy, r: 3, w: 1, strict: true, leaderless: false, conflicts: 'last-write-wins' },
      ],
    ] as const) {
      await (await api.ask(`/v1/keys/k?${query}`)).arrayBuffer();
      assert.deepEqual(node.requests.pop(), ['read', { policy }], query);
    }
    await put(api, 'k?timeout=1500ms');
    assert.deepEqual(node.requests.pop(), ['write', { policy: keyPolicy, timeoutMs: 1500 }]);
    await remove(api, 'k?timeout=30s&consistency=PA/EL');
    assert.deepEqual(node.requests.pop(), [
      'exec',
      { policy: { ...keyPolicy, ...POLICY_PRESETS['PA/EL'] }, timeoutMs: 30_000 },
    ]);
  }));

for (const query of [
  'r=0',
  'r=4',
  'r=x',
  'r=1.5',
  'w=-1',
  'w=4',
  'quorum=loose',
  'consistency=',
  'consistency=R=2',
]) {
  test(`an invalid policy is refused before any request to the node: ${query}`, () =>
    withRecordingNode(async (api, node) => {
      assert.equal((await api.ask(`/v1/keys/k?${query}`)).status, 400);
      assert.equal(await put(api, `k?${query}`), 400);
      assert.equal(await remove(api, `k?${query}`), 400);
      assert.deepEqual(node.requests, []);
    }));
}

for (const timeout of ['0ms', '31s', '30001ms', '5', 's', '-1s', '1h']) {
  test(`an invalid timeout is refused: ${timeout}`, () =>
    withRecordingNode(async (api, node) => {
      assert.equal((await api.ask(`/v1/keys/k?timeout=${timeout}`)).status, 400);
      assert.deepEqual(node.requests, []);
    }));
}

test('If-Match names the siblings to replace under a policy with siblings, and is a condition otherwise', () =>
  withRecordingNode(async (api, node) => {
    await put(api, 'k');
    const tag = await tagOf(api, 'k');
    const context = new Uint8Array(Buffer.from(tag.slice(1, -1), 'base64url'));
    node.requests.length = 0;
    const kinds = (): readonly string[] => node.requests.splice(0).map(([label]) => label);
    await put(api, 'k', { 'if-match': tag });
    await remove(api, 'k', { 'if-match': tag });
    await put(api, 'k', { 'dure-context': tag.slice(1, -1) });
    assert.deepEqual(node.requests[2]![1].context, context);
    assert.deepEqual(kinds(), ['transact', 'transact', 'write']);
    node.policy = { ...node.policy, conflicts: 'siblings' };
    await put(api, 'k', { 'if-match': tag });
    await remove(api, 'k', { 'if-match': tag });
    for (const [, options] of node.requests) assert.deepEqual(options.context, context);
    await put(api, 'k');
    assert.equal(node.requests[2]![1].context, undefined, 'a blind write has no context');
    await remove(api, 'k');
    assert.deepEqual(kinds(), ['write', 'write', 'write', 'exec']);
  }));

/** Makes the node fail a request, and returns the status, code, outcome, retryability and Retry-After. */
async function failed(
  api: HttpApi,
  error: CodedError,
  path: string,
  init: RequestInit = {},
): Promise<readonly unknown[]> {
  api.node.failures.push(error);
  const response = await api.ask(`/v1/keys/${path}`, init);
  assert.equal(response.headers.get('content-type'), 'application/problem+json');
  assert.equal(response.headers.get('etag'), null);
  const { status, code, outcome, retryable } = (await response.json()) as Json;
  assert.equal(response.headers.get('dure-outcome'), outcome);
  assert.equal(status, response.status);
  return [status, code, outcome, retryable, response.headers.get('retry-after')];
}

test('errors state the outcome and whether to retry', () =>
  withHttpApi(async (api) => {
    const write = { method: 'PUT', body: 'x' };
    const once = { ...write, headers: { 'if-none-match': '*' } };
    const unreachable = new CodedError('quorum-unreachable', 'fail', 'nothing was written');
    const late = new CodedError('deadline-exceeded', 'unknown', 'too late');
    const busy = new CodedError('overloaded', 'none', 'nothing was done');
    assert.deepEqual(await failed(api, unreachable, 'k'), [503, 'quorum-unreachable', 'none', true, '1']);
    assert.deepEqual(await failed(api, unreachable, 'k', write), [
      503,
      'quorum-unreachable',
      'fail',
      true,
      '1',
    ]);
    assert.deepEqual(await failed(api, late, 'k'), [504, 'deadline-exceeded', 'none', true, null]);
    assert.deepEqual(await failed(api, late, 'k', write), [504, 'deadline-exceeded', 'unknown', false, null]);
    // Only a sloppy quorum lets a retry overwrite a later write.
    api.node.policy = { ...api.node.policy, strict: false };
    assert.deepEqual(await failed(api, late, 'k', write), [504, 'deadline-exceeded', 'unknown', true, null]);
    // A retry could find the first attempt's write, and report it as a conflict.
    assert.deepEqual(await failed(api, late, 'k', once), [504, 'deadline-exceeded', 'unknown', false, null]);
    assert.deepEqual(await failed(api, busy, 'k', write), [503, 'overloaded', 'fail', true, '1']);
    const full = new CodedError('storage-full', 'fail', 'nothing was written');
    assert.deepEqual(await failed(api, full, 'k', write), [507, 'storage-full', 'fail', true, '1']);
    api.node.policy = { ...api.node.policy, conflicts: 'siblings' };
    assert.deepEqual(await failed(api, late, 'k', write), [504, 'deadline-exceeded', 'unknown', false, null]);
    const many = new CodedError('siblings-full', 'fail', 'nothing was written');
    assert.deepEqual(await failed(api, many, 'k', write), [409, 'siblings-full', 'fail', false, null]);
  }));

test('the error about siblings refers to HTTP, not to Redis commands', () =>
  withHttpApi(async (api) => {
    api.node.failures.push(new CodedError('siblings', 'none', 'read them with DURE.GET'));
    const response = await api.ask('/v1/keys/k', { method: 'PUT', body: 'x', headers: { 'if-match': '*' } });
    const { code, detail } = (await response.json()) as Json;
    assert.deepEqual([response.status, code], [409, 'siblings']);
    assert.match(detail as string, /If-Match/);
    assert.doesNotMatch(detail as string, /DURE/);
  }));

test('an internal error is logged, and its details are not sent to the client', () =>
  withHttpApi(
    async (api) => {
      const response = await api.ask('/v1/keys/k');
      const { code, outcome, detail } = (await response.json()) as Json;
      assert.deepEqual([response.status, code, outcome], [500, 'internal', 'none']);
      assert.doesNotMatch(detail as string, /secret/);
      assert.match(api.logged.join(), /secret/);
    },
    {},
    new (class extends FakeNode {
      override readVersions(_key: ByteString): void {
        throw new Error('secret');
      }
    })(),
  ));

test('a client that disconnects during a request causes no error', () =>
  withHttpApi(async (api) => {
    api.node.holdsReplies = true;
    const controller = new AbortController();
    const requests = api.ask('/v1/keys/k', { signal: controller.signal });
    while (api.node.held.length === 0) await delay(1);
    controller.abort();
    await assert.rejects(requests);
    api.node.release();
    api.node.holdsReplies = false;
    assert.equal((await api.ask('/v1/keys/k')).status, 404);
    assert.deepEqual(api.logged, []);
  }));
