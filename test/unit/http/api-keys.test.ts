/** Keys over HTTP: arbitrary bytes in URLs and JSON, and listings with their cursors. */

import assert from 'node:assert/strict';
import { test } from 'node:test';
import * as fc from 'fast-check';
import { type ByteString, byteString, bytesOf } from '../../../src/base/bytes.ts';
import { CodedError } from '../../../src/base/errors.ts';
import { decodeCursor, encodeCursor } from '../../../src/http/api/cursor.ts';
import { bytesOfBase64, keyJson, keyOfJson, keyOfUrl, rewriteKeyUrl } from '../../../src/http/api/key.ts';
import { Problem } from '../../../src/http/api/problem.ts';
import { KIND_STRING } from '../../../src/rows/row.ts';
import { FakeNode } from '../../support/fake-node.ts';
import { type HttpApi, withHttpApi } from '../../support/http-api.ts';

interface Page {
  readonly keys: readonly { readonly key?: string; readonly keyBase64?: string }[];
  readonly cursor: string | null;
}

const anyKey = fc.uint8Array({ minLength: 1, maxLength: 40 }).map((bytes) => byteString(bytes));

function encoded(key: ByteString): string {
  return Buffer.from(bytesOf(key)).toString('hex').replace(/../g, '%$&');
}

test('a key of any bytes round-trips through its URL and through JSON', async () => {
  await fc.assert(
    fc.property(anyKey, fc.constantFrom('', '?', '?as=json', '?a=/v1/keys/x?y'), (key, query) => {
      assert.equal(keyOfUrl(`/v1/keys/${encoded(key)}${query}`), key);
      assert.equal(rewriteKeyUrl(`/v1/keys/${encoded(key)}${query}`), `/v1/keys/-${query}`);
      assert.equal(keyOfJson(JSON.parse(JSON.stringify(keyJson(key)))), key);
    }),
  );
});

test('characters that need no percent-encoding are taken literally', () => {
  const utf8 = (text: string): ByteString => byteString(Buffer.from(text));
  for (const [path, key] of [
    ['a', 'a'],
    ['a/b//c/', 'a/b//c/'],
    ['a%2Fb', 'a/b'],
    ['a+b', 'a+b'],
    ['..', '..'],
    ['-', '-'],
    ['%25', '%'],
    ['%e2%82%AC', utf8('€')],
    ['a:b@c;d=e,f!(g)*', 'a:b@c;d=e,f!(g)*'],
  ]) {
    assert.equal(keyOfUrl(`/v1/keys/${path}`), key);
  }
});

for (const path of ['', '%', '%4', 'a%zz', 'a%2', '%%41']) {
  test(`a URL without a valid key is refused: "${path}"`, () =>
    withHttpApi(async (api) => {
      const response = await api.raw(
        `PUT /v1/keys/${path} HTTP/1.1\r\nHost: localhost\r\nContent-Length: 1\r\nConnection: close\r\n\r\nx`,
      );
      assert.match(response, /^HTTP\/1.1 400 /);
      assert.match(response, /"code":"invalid"/);
      assert.equal(api.node.rows.size, 0);
    }));
}

test('the empty key is accessible through a batch', () =>
  withHttpApi(async (api) => {
    const ask = async (operation: object): Promise<string> => {
      const body = JSON.stringify({ operations: [operation] });
      const init = { method: 'POST', body, headers: { 'content-type': 'application/json' } };
      // Only the default user may access this key.
      return (await fetch(`http://127.0.0.1:${api.port}/v1/batch`, init)).text();
    };
    assert.match(await ask({ op: 'put', key: '', text: 'x' }), /"status":204/);
    assert.ok(api.node.rows.has(''));
    assert.match(await ask({ op: 'get', keyBase64: '', as: 'text' }), /"key":"".*"text":"x"/);
  }));

test('non-canonical base64 that Node.js would accept is refused', () => {
  for (const text of ['A', 'AA', 'AA=', 'AB==', 'AA==\n', 'A-_A', 'AAAA=', ' AAAA']) {
    assert.equal(bytesOfBase64(text), undefined, text);
  }
  assert.deepEqual([...bytesOfBase64('AAH/')!], [0, 1, 255]);
});

test('a key in JSON is either valid text or valid base64', () => {
  for (const key of [{}, { key: 'a', keyBase64: 'AA==' }, { keyBase64: 'A' }, { key: '\ud800' }]) {
    assert.throws(() => keyOfJson(key), Problem);
  }
});

function fill(api: HttpApi, keys: readonly ByteString[]): void {
  for (const key of keys) {
    api.node.write(key, { kind: KIND_STRING, value: bytesOf('x'), expireAt: 0 }, {}, () => {});
  }
}

/** Fetches all pages of a listing, and returns their keys and sizes. */
async function listed(
  api: HttpApi,
  query: string,
  between: () => void = () => {},
): Promise<{ readonly keys: readonly ByteString[]; readonly sizes: readonly number[] }> {
  const keys: ByteString[] = [];
  const sizes: number[] = [];
  for (let cursor: string | null = ''; cursor !== null;) {
    const more: string = cursor === '' ? '' : `&cursor=${cursor}`;
    const response = await api.ask(`/v1/keys?${query}${more}`);
    assert.equal(response.status, 200);
    const page = (await response.json()) as Page;
    keys.push(...page.keys.map(keyOfJson));
    sizes.push(page.keys.length);
    cursor = page.cursor;
    between();
    assert.ok(sizes.length < 3000, 'the listing ends');
  }
  return { keys, sizes };
}

const many = Array.from({ length: 250 }, (_, i) => `user:${i}`);

test('a listing without concurrent writes returns every key with the prefix once, in pages within the limit', () =>
  withHttpApi(async (api) => {
    fill(api, [...many, 'other', 'use', byteString(Buffer.from('usér'))]);
    for (const limit of [1, 10, 249, 250, 1000]) {
      const { keys, sizes } = await listed(api, `prefix=user:&limit=${limit}`);
      assert.deepEqual([...keys].sort(), [...many].sort());
      assert.ok(
        sizes.every((size) => size <= limit),
        String(sizes),
      );
    }
    assert.equal((await listed(api, '')).keys.length, 253);
    assert.deepEqual((await listed(api, 'prefix=none:')).keys, []);
  }));

test('a binary prefix is given in base64', () =>
  withHttpApi(async (api) => {
    fill(api, ['\u00ff\u0000a', '\u00ffb', 'c']);
    assert.deepEqual((await listed(api, 'prefixBase64=/wA=')).keys, ['\u00ff\u0000a']);
    for (const query of ['prefixBase64=A', 'prefix=a&prefixBase64=YQ==', 'prefix=%FF', 'prefix=a&prefix=b']) {
      assert.equal((await api.ask(`/v1/keys?${query}`)).status, 400, query);
    }
  }));

test('a key that exists throughout a listing is returned, despite concurrent writes', () =>
  withHttpApi(async (api) => {
    fill(api, many);
    let i = 0;
    const churn = (): void => {
      for (let n = 0; n < 40; n++, i++) {
        if (i % 3 === 0) api.node.rows.delete(`user:new:${i - 30}`);
        else fill(api, [`user:new:${i}`]);
      }
    };
    const { keys } = await listed(api, 'prefix=user:&limit=20', churn);
    const seen = new Set(keys);
    assert.deepEqual(
      many.filter((key) => !seen.has(key)),
      [],
    );
  }));

test('a prefix with a complete hash tag scans only its slot', () =>
  withHttpApi(async (api) => {
    fill(api, [...many, '{7}:a', '{7}:b', 'x{7}', '{7']);
    api.node.log.length = 0;
    assert.deepEqual([...(await listed(api, 'prefix={7}:&limit=10')).keys].sort(), ['{7}:a', '{7}:b']);
    assert.ok(api.node.log.length <= 2, api.node.log.join());
    assert.deepEqual((await listed(api, 'prefix={7')).keys.length, 3);
    assert.deepEqual((await listed(api, 'prefix={}')).keys, []);
  }));

test('a page scans a bounded number of keys, and may be empty', () =>
  withHttpApi(async (api) => {
    fill(
      api,
      Array.from({ length: 30_000 }, (_, i) => `a${i}`),
    );
    fill(api, ['b']);
    api.node.log.length = 0;
    const { keys, sizes } = await listed(api, 'prefix=b&limit=1');
    assert.deepEqual(keys, ['b']);
    assert.ok(sizes.length > 1, String(sizes));
    assert.ok(api.node.log.length <= 16 * sizes.length);
  }));

test('a page ends at its timeout with the keys found so far, and each scan after the first gets the remaining time', () => {
  const timeouts: (number | undefined)[] = [];
  const node = new (class extends FakeNode {
    override scan(...[cursor, count, options, done]: Parameters<FakeNode['scan']>): void {
      timeouts.push(options.timeoutMs);
      this.now += 300;
      super.scan(cursor, Math.min(count, 5), options, done);
    }
  })();
  return withHttpApi(
    async (api) => {
      fill(api, many);
      const page = (await (await api.ask('/v1/keys?prefix=user:')).json()) as Page;
      assert.deepEqual(timeouts.splice(0), [undefined, 700, 400, 100]);
      assert.equal(page.keys.length, 20);
      assert.equal(typeof page.cursor, 'string');
      await (await api.ask('/v1/keys?prefix=user:&timeout=400ms')).arrayBuffer();
      assert.deepEqual(timeouts, [400, 100]);
    },
    {},
    node,
  );
});

test('a failed scan ends the page, which fails only if it has no keys', () =>
  withHttpApi(async (api) => {
    fill(api, many);
    const late = new CodedError('deadline-exceeded', 'none', 'too late');
    api.node.failures.push(undefined, late);
    const page = (await (await api.ask('/v1/keys?prefix=user:1&limit=100')).json()) as Page;
    assert.ok(page.keys.length > 0 && page.keys.length < 111);
    api.node.failures.push(late);
    const response = await api.ask(`/v1/keys?prefix=user:1&cursor=${page.cursor}`);
    assert.equal(response.status, 504);
    const { keys } = await listed(api, `prefix=user:1&cursor=${page.cursor}`);
    assert.equal(new Set([...page.keys.map(keyOfJson), ...keys]).size, 111);
  }));

test('a cursor is valid only for its prefix, and malformed ones are refused', () =>
  withHttpApi(async (api) => {
    fill(api, many);
    const { cursor } = (await (await api.ask('/v1/keys?prefix=user:&limit=5')).json()) as Page;
    assert.match(cursor!, /^[\w-]{20}$/);
    assert.equal((await api.ask(`/v1/keys?prefix=user:&cursor=${cursor}`)).status, 200);
    for (const query of [
      `cursor=${cursor}`,
      `prefix=user&cursor=${cursor}`,
      'prefix=user:&cursor=',
      'prefix=user:&cursor=0',
      'prefix=user:&cursor=!!!!',
      `prefix=user:&cursor=${cursor!.slice(0, -1)}`,
      `prefix=user:&cursor=${cursor}A`,
      `prefix=user:&cursor=${cursor}%0A`,
      `prefix=user:&cursor=${'A'.repeat(20)}`,
      `prefix=user:&cursor=${'A'.repeat(65)}`,
    ]) {
      const response = await api.ask(`/v1/keys?${query}`);
      assert.equal(response.status, 400, query);
      assert.equal(((await response.json()) as { code: string }).code, 'invalid');
    }
  }));

test('a cursor round-trips, and any changed character invalidates it', async () => {
  await fc.assert(
    fc.property(
      fc.nat({ max: 2 ** 46 }),
      anyKey,
      fc.nat({ max: 19 }),
      fc.nat({ max: 63 }),
      (at, key, i, by) => {
        const text = encodeCursor(at, key);
        assert.equal(decodeCursor(text, key), at);
        const alphabet = 'ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789-_';
        const other = alphabet[(alphabet.indexOf(text[i]!) + by) % 64]!;
        if (other !== text[i]) {
          assert.throws(() => decodeCursor(text.slice(0, i) + other + text.slice(i + 1), key), Problem);
        }
      },
    ),
  );
});

test('a forged cursor beyond the end gives an empty last page', () =>
  withHttpApi(async (api) => {
    fill(api, many);
    for (const at of [2 ** 46, 2 ** 48 - 1]) {
      const page = (await (await api.ask(`/v1/keys?cursor=${encodeCursor(at, '')}`)).json()) as Page;
      assert.deepEqual(page, { keys: [], cursor: null });
    }
  }));

for (const limit of ['0', '1001', '-1', '1.5', 'ten', '', '1e3']) {
  test(`an invalid limit is refused: "${limit}"`, () =>
    withHttpApi(async (api) => {
      assert.equal((await api.ask(`/v1/keys?limit=${limit}`)).status, 400);
    }));
}
