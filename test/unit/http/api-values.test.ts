/** Values over HTTP: how they are stored, and in which representation they are returned. The server runs on a fake node. */

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { bytesOf } from '../../../src/base/bytes.ts';
import { formatTime } from '../../../src/http/api/value-json.ts';
import { jsonTextOf } from '../../../src/json/verbatim.ts';
import { pairError } from '../../../src/node/execution/admission/size-limit.ts';
import { KIND_STRING, rowValue } from '../../../src/rows/row.ts';
import { FakeNode } from '../../support/fake-node.ts';
import { type HttpApi, withHttpApi } from '../../support/http-api.ts';

const JSON_TYPE = { 'content-type': 'application/json' };

/** The bytes stored at a key. */
function stored({ node }: HttpApi, key: string): string {
  return Buffer.from(rowValue(node.rows.get(key)!)).toString('latin1');
}

async function put(api: HttpApi, path: string, body: string | Uint8Array, headers = {}): Promise<number> {
  const response = await api.ask(`/v1/keys/${path}`, { method: 'PUT', body, headers });
  await response.arrayBuffer();
  return response.status;
}

const jsonTexts: readonly (readonly [string, string])[] = [
  ['a string', '"hello"'],
  ['the empty string', '""'],
  ['a list', '[1,"two",null]'],
  ['the empty list', '[]'],
  ['an object', '{"b":1,"a":{"c":[true]}}'],
  ['the empty object', '{}'],
  ['a number', '42'],
  ['a long number', '12345678901234567890.10'],
  ['minus zero', '-0'],
  ['a number with an exponent', '1E400'],
  ['true', 'true'],
  ['false', 'false'],
  ['null', 'null'],
  ['escapes', String.raw`"\u00e9\ud83d\ude00\ud800 \"\\ \/"`],
  ['names that are numbers, and names twice', '{"2":0,"1":0,"2":1}'],
  ['a dangerous name', '{"__proto__":{"a":1}}'],
  ['deep nesting', `${'['.repeat(5000)}${']'.repeat(5000)}`],
];

for (const [label, text] of jsonTexts) {
  test(`JSON is returned verbatim: ${label}`, () =>
    withHttpApi(async (api) => {
      assert.equal(await put(api, 'k', text, JSON_TYPE), 204);
      assert.equal(stored(api, 'k'), text);
      const response = await api.ask('/v1/keys/k');
      assert.equal(response.status, 200);
      assert.equal(response.headers.get('content-type'), 'application/json');
      assert.equal(await response.text(), text);
    }));
}

test('whitespace between JSON tokens is not stored, and whitespace inside strings is', () =>
  withHttpApi(async (api) => {
    const text = ' {\r\n\t"a b" : [ 1 , " \\" x " ] ,\n"c":"\\\\" } \n';
    assert.equal(await put(api, 'k', text, JSON_TYPE), 204);
    assert.equal(stored(api, 'k'), '{"a b":[1," \\" x "],"c":"\\\\"}');
  }));

for (const [label, text] of [
  ['nothing', ''],
  ['a bare word', 'hello'],
  ['two values', '1 2'],
  ['a comma too many', '[1,]'],
  ['two byte-order marks', '\ufeff\ufeff1'],
  ['NaN', 'NaN'],
  ['a number in another style', '01'],
  ['an open string', '"abc'],
] as const) {
  test(`invalid JSON with a JSON content type is refused: ${label}`, () =>
    withHttpApi(async (api) => {
      const response = await api.ask('/v1/keys/k', { method: 'PUT', body: text, headers: JSON_TYPE });
      const { code, outcome, detail } = (await response.json()) as Record<string, string>;
      assert.deepEqual([response.status, code, outcome], [400, 'invalid', 'fail']);
      assert.match(detail!, /not JSON.*nothing was done/);
      assert.equal(api.node.rows.size, 0);
    }));
}

test('a byte-order mark before JSON is dropped, and is kept in other values', () =>
  withHttpApi(async (api) => {
    assert.equal(await put(api, 'k', '\ufeff{"a": 1}', JSON_TYPE), 204);
    assert.equal(stored(api, 'k'), '{"a":1}');
    const batch = '\ufeff{"operations":[{"op":"put","key":"b","value":2}]}';
    const sent = { method: 'POST', body: batch, headers: JSON_TYPE };
    assert.deepEqual(await (await api.ask('/v1/batch', sent)).json(), { results: [{ status: 204 }] });
    const policy = { method: 'PUT', body: '\ufeff"PA/EC"', headers: JSON_TYPE };
    assert.equal((await api.ask('/v1/policies/a:', policy)).status, 200);
    const drain = { method: 'POST', body: '\ufeff{"graceMs": 1}', headers: JSON_TYPE };
    assert.equal((await api.ask(`/v1/nodes/${api.node.id}/drain`, drain)).status, 200);
    assert.equal(await put(api, 't', '\ufeffx', { 'content-type': 'text/csv' }), 204);
    assert.equal(stored(api, 't').length, 4);
  }));

test('JSON in another encoding than UTF-8 is refused', () =>
  withHttpApi(async (api) => {
    for (const body of [Buffer.from('\ufeff"a"', 'utf16le'), Buffer.from('"a"', 'utf16le')]) {
      const response = await api.ask('/v1/keys/k', { method: 'PUT', body, headers: JSON_TYPE });
      assert.match(((await response.json()) as Record<string, string>).detail!, /the body is UTF-16/);
    }
    assert.equal(await put(api, 'k', Buffer.from([0x22, 0xff, 0x22]), JSON_TYPE), 400);
    const latin = { 'content-type': 'application/json; charset=iso-8859-1' };
    assert.equal(await put(api, 'k', '1', latin), 415);
    assert.equal(api.node.rows.size, 0);
    assert.equal(await put(api, 'k', '1', { 'content-type': 'application/json; charset="UTF-8"' }), 204);
  }));

test('any other content type is stored byte for byte', () =>
  withHttpApi(async (api) => {
    const all = Uint8Array.from({ length: 256 }, (_, i) => i);
    const types = [
      'application/octet-stream',
      'text/plain',
      'image/png',
      'application/x-www-form-urlencoded',
    ];
    for (const type of types) {
      assert.equal(await put(api, 'k', all, { 'content-type': type }), 204);
      assert.equal(stored(api, 'k'), Buffer.from(all).toString('latin1'));
    }
    const response = await api.ask('/v1/keys/k');
    assert.equal(response.headers.get('content-type'), 'application/octet-stream');
    assert.equal(response.headers.get('x-content-type-options'), 'nosniff');
    assert.deepEqual(new Uint8Array(await response.arrayBuffer()), all);
    assert.equal(await put(api, 'blanks', ' { "a" : 1 } ', { 'content-type': 'text/plain' }), 204);
    assert.equal(stored(api, 'blanks'), ' { "a" : 1 } ');
  }));

test('a body without a content type is stored, and a missing body is an empty value', () =>
  withHttpApi(async (api) => {
    const head = 'PUT /v1/keys/k HTTP/1.1\r\nHost: localhost\r\nConnection: close\r\n';
    assert.match(await api.raw(`${head}Content-Length: 3\r\n\r\nabc`), /^HTTP\/1.1 204 /);
    assert.equal(stored(api, 'k'), 'abc');
    assert.match(await api.raw(`${head}Content-Length: 0\r\n\r\n`), /^HTTP\/1.1 204 /);
    assert.equal(stored(api, 'k'), '');
    assert.match(await api.raw(`${head}\r\n`), /^HTTP\/1.1 204 /);
    const chunked = `${head}Transfer-Encoding: chunked\r\n\r\n2\r\nab\r\n1\r\nc\r\n0\r\n\r\n`;
    assert.match(await api.raw(chunked), /^HTTP\/1.1 204 /);
    assert.equal(stored(api, 'k'), 'abc');
    const response = await api.ask('/v1/keys/k');
    assert.equal(await response.text(), 'abc');
  }));

test('ranges, multipart forms and encoded bodies are refused, and nothing is stored', () =>
  withHttpApi(async (api) => {
    assert.equal(await put(api, 'k', 'x', { 'content-encoding': 'gzip' }), 415);
    assert.equal(await put(api, 'k', 'x', { 'content-range': 'bytes 0-0/2' }), 400);
    // `curl -F` wraps the file in a multipart body, whose boundary would be lost.
    assert.equal(await put(api, 'k', 'x', { 'content-type': 'Multipart/form-data; boundary=b' }), 415);
    assert.equal(api.node.rows.size, 0);
    assert.equal(await put(api, 'k', 'x', { 'content-encoding': 'identity' }), 204);
  }));

test('the reader selects the representation by ?as= or by Accept', () =>
  withHttpApi(async (api) => {
    const typeOf = async (path: string, accept?: string): Promise<string> => {
      const headers = accept === undefined ? {} : { accept };
      const response = await api.ask(`/v1/keys/${path}`, { headers });
      await response.arrayBuffer();
      return response.status === 200 ? response.headers.get('content-type')! : String(response.status);
    };
    await put(api, 'json', '{"a":1}');
    await put(api, 'text', 'grüße');
    await put(api, 'bytes', Uint8Array.of(0xff, 0xfe));
    const text = 'text/plain; charset=utf-8';
    const cases: readonly (readonly [string, string | undefined, string])[] = [
      ['json', undefined, 'application/json'],
      ['json?as=text', undefined, text],
      ['json?as=bytes', undefined, 'application/octet-stream'],
      ['json?as=bytes', 'application/json', 'application/octet-stream'],
      ['json', 'text/plain', text],
      ['json', 'application/octet-stream', 'application/octet-stream'],
      ['json', 'text/html, */*;q=0.1', 'application/json'],
      ['json', 'application/json;q=0.1, text/plain', text],
      ['json', 'application/json;q=0, */*', 'application/octet-stream'],
      ['json', 'application/*', 'application/json'],
      ['json', 'text/html', '406'],
      ['text', undefined, 'application/octet-stream'],
      ['text', 'application/json, text/plain;q=0.5', text],
      ['text', 'application/json', '406'],
      ['text?as=json', undefined, '406'],
      ['text?as=text', undefined, text],
      ['bytes', 'text/plain, application/octet-stream;q=0.1', 'application/octet-stream'],
      ['bytes?as=text', undefined, '406'],
      ['bytes?as=xml', undefined, '400'],
      ['bytes', 'nonsense', 'application/octet-stream'],
    ];
    for (const [path, accept, expected] of cases) {
      assert.equal(await typeOf(path, accept), expected, `${path} with Accept: ${accept}`);
    }
  }));

test('JSON is detected by content, including surrounding whitespace', () => {
  for (const text of ['{}', '[1]', '"a"', '-1', '0', 'true', 'false', 'null', ' 1', '\t1', '\r\n[]\n']) {
    assert.equal(jsonTextOf(bytesOf(text)), text);
  }
  for (const text of ['', ' ', 'tru', 'nul', 'Infinity', 'word', '{', '\u00ff', '\v1', "'a'", '+1', '.5']) {
    assert.equal(jsonTextOf(bytesOf(text)), undefined, text);
  }
});

test('HEAD is GET without the body', () =>
  withHttpApi(async (api) => {
    await put(api, 'k', '[1,2]');
    const get = await api.ask('/v1/keys/k');
    const head = await api.ask('/v1/keys/k', { method: 'HEAD' });
    assert.equal(head.status, 200);
    assert.equal(await head.text(), '');
    for (const name of ['etag', 'content-type', 'content-length', 'dure-written-at', 'dure-context']) {
      assert.ok(get.headers.has(name), name);
      assert.equal(head.headers.get(name), get.headers.get(name), name);
    }
    assert.equal((await api.ask('/v1/keys/none', { method: 'HEAD' })).status, 404);
  }));

test('a pair at the limit is stored, and one byte more is refused with the size and the limit', () =>
  withHttpApi(
    async (api) => {
      assert.equal(await put(api, 'abcd', 'x'.repeat(96)), 204);
      const response = await api.ask('/v1/keys/abcd', { method: 'PUT', body: 'y'.repeat(97) });
      const { code, outcome, detail } = (await response.json()) as Record<string, string>;
      assert.deepEqual([response.status, code, outcome], [413, 'pair-too-large', 'fail']);
      assert.match(detail!, /101 bytes and the limit is 100 \(limits.pairBytesMax\)/);
      // Whitespace between tokens does not count.
      assert.equal(await put(api, 'abcd', `[${' '.repeat(1000)}1]`, JSON_TYPE), 204);
      assert.equal(stored(api, 'abcd'), '[1]');
    },
    {},
    new (class extends FakeNode {
      override write(...[key, body, options, done]: Parameters<FakeNode['write']>): void {
        const error = pairError(key, body, this.pairBytesMax);
        if (error !== undefined) done(error, undefined);
        else super.write(key, body, options, done);
      }
    })(3, 100),
  ));

test('a TTL is set by query or header, is shown in a header, and expires the key', () =>
  withHttpApi(async (api) => {
    const { node } = api;
    assert.equal(await put(api, 'q?ttl=30s', 'x'), 204);
    assert.equal(await put(api, 'h', 'x', { 'dure-ttl': '2m' }), 204);
    assert.equal(await put(api, 'both?ttl=1500ms', 'x', { 'dure-ttl': '2m' }), 204);
    const endOf = async (key: string): Promise<string | null> =>
      (await api.ask(`/v1/keys/${key}`)).headers.get('dure-expires-at');
    const after = (ms: number): string => new Date(node.now + ms).toISOString();
    assert.deepEqual(
      [await endOf('q'), await endOf('h'), await endOf('both')],
      [after(30_000), after(120_000), after(1500)],
    );
    node.now += 30_000;
    const statuses = ['q', 'h', 'both'].map(async (key) => (await api.ask(`/v1/keys/${key}`)).status);
    assert.deepEqual(await Promise.all(statuses), [404, 200, 404]);
    assert.equal(await put(api, 'h', 'x'), 204);
    assert.equal(await endOf('h'), null);
  }));

for (const ttl of ['0s', '0ms', '-1s', '30', '', '1.5s', '36501d', '30S', '99999999999999s']) {
  test(`an invalid TTL is refused: "${ttl}"`, () =>
    withHttpApi(async (api) => {
      assert.equal(await put(api, `k?ttl=${ttl}`, 'x'), 400);
      if (ttl !== '') assert.equal(await put(api, 'k', 'x', { 'dure-ttl': ttl }), 400);
      assert.equal(api.node.rows.size, 0);
    }));
}

test('a misspelt parameter is refused with the list of valid ones, and nothing is stored', () =>
  withHttpApi(async (api) => {
    const response = await api.ask('/v1/keys/k?tlt=30s', { method: 'PUT', body: 'x' });
    const { detail } = (await response.json()) as Record<string, string>;
    assert.match(
      detail!,
      /"tlt", expected ttl, type, consistency, r, w, quorum, timeout, db; nothing was done/,
    );
    assert.equal(await put(api, 'k?tlt=30s', 'x'), 400);
    assert.equal(await put(api, 'k?ttl=30s&ttl=1h', 'x'), 400);
    assert.equal(api.node.rows.size, 0);
  }));

test('a value written by a Redis command is read like any other', () =>
  withHttpApi(async (api) => {
    api.node.write('r', { kind: KIND_STRING, value: bytesOf('[1]'), expireAt: 0 }, {}, () => {});
    assert.equal(await (await api.ask('/v1/keys/r')).text(), '[1]');
  }));

test('times are formatted as by toISOString', () => {
  const dayMs = 86_400_000;
  const times = [
    0,
    7,
    dayMs - 1,
    dayMs,
    1_799_999_999_999,
    1_800_000_000_050,
    1_800_003_723_004.5,
    2 ** 48 - 1,
  ];
  for (const time of [...times, ...times.toReversed()])
    assert.equal(formatTime(time), new Date(time).toISOString());
});
