/** PATCH, and a GET that selects parts, on strings that hold JSON and on documents. */

import assert from 'node:assert/strict';
import { describe, test } from 'node:test';
import { bytesOf } from '../../../src/base/bytes.ts';
import { type HttpApi, putSiblings, withHttpApi } from '../../support/http-api.ts';

type Headers = Readonly<Record<string, string>>;

/** Returns the body, or the status of an empty one, or the status and the code of a problem. */
async function shown(sent: Promise<Response>): Promise<string> {
  const response = await sent;
  const text = await response.text();
  if (response.status < 400) return text || String(response.status);
  return `${response.status} ${(JSON.parse(text) as { code: string }).code}`;
}

function send(api: HttpApi, type: string, body: string, headers: Headers = {}, key = 'k'): Promise<Response> {
  return api.ask(`/v1/keys/${key}`, {
    method: 'PATCH',
    headers: { 'content-type': `application/${type}+json`, ...headers },
    body,
  });
}

const patch = (api: HttpApi, operations: string | readonly object[], headers?: Headers): Promise<string> =>
  shown(
    send(
      api,
      'json-patch',
      typeof operations === 'string' ? operations : JSON.stringify(operations),
      headers,
    ),
  );
const merge = (api: HttpApi, body: string, headers?: Headers, key?: string): Promise<string> =>
  shown(send(api, 'merge-patch', body, headers, key));
const read = (api: HttpApi, query: Headers = {}): Promise<string> =>
  shown(api.ask(`/v1/keys/k?${new URLSearchParams(query)}`));
const putText = async (api: HttpApi, body: string): Promise<void> =>
  assert.equal(await shown(api.ask('/v1/keys/k', { method: 'PUT', body })), '204');
const etagOf = async (api: HttpApi): Promise<string> =>
  (await api.ask('/v1/keys/k', { method: 'HEAD' })).headers.get('etag')!;

const stores: Readonly<Record<string, (api: HttpApi, json: string) => Promise<void>>> = {
  string: putText,
  'ReJSON-RL': async ({ client }, json) =>
    assert.equal(client.ask(`JSON.SET k $ ${json.replaceAll(' ', '\\u0020')}`), '+OK|'),
};

const conflict = '409 patch-failed';
const invalid = '400 invalid';

/** A value, a patch, and the result or the error. The first 16 are appendix A of RFC 6902. */
const patches: readonly (readonly [string, string, string])[] = [
  ['{"foo":"bar"}', '[{"op":"add","path":"/baz","value":"qux"}]', '{"foo":"bar","baz":"qux"}'],
  ['{"foo":["bar","baz"]}', '[{"op":"add","path":"/foo/1","value":"qux"}]', '{"foo":["bar","qux","baz"]}'],
  ['{"baz":"qux","foo":"bar"}', '[{"op":"remove","path":"/baz"}]', '{"foo":"bar"}'],
  ['{"foo":["bar","qux","baz"]}', '[{"op":"remove","path":"/foo/1"}]', '{"foo":["bar","baz"]}'],
  [
    '{"baz":"qux","foo":"bar"}',
    '[{"op":"replace","path":"/baz","value":"boo"}]',
    '{"baz":"boo","foo":"bar"}',
  ],
  [
    '{"foo":{"bar":"baz","waldo":"fred"},"qux":{"corge":"grault"}}',
    '[{"op":"move","from":"/foo/waldo","path":"/qux/thud"}]',
    '{"foo":{"bar":"baz"},"qux":{"corge":"grault","thud":"fred"}}',
  ],
  [
    '{"foo":["all","grass","cows","eat"]}',
    '[{"op":"move","from":"/foo/1","path":"/foo/3"}]',
    '{"foo":["all","cows","eat","grass"]}',
  ],
  [
    '{"baz":"qux","foo":["a",2,"c"]}',
    '[{"op":"test","path":"/baz","value":"qux"},{"op":"test","path":"/foo/1","value":2}]',
    '{"baz":"qux","foo":["a",2,"c"]}',
  ],
  ['{"baz":"qux"}', '[{"op":"test","path":"/baz","value":"bar"}]', conflict],
  [
    '{"foo":"bar"}',
    '[{"op":"add","path":"/child","value":{"grandchild":{}}}]',
    '{"foo":"bar","child":{"grandchild":{}}}',
  ],
  ['{"foo":"bar"}', '[{"op":"add","path":"/baz","value":"qux","xyz":123}]', '{"foo":"bar","baz":"qux"}'],
  ['{"foo":"bar"}', '[{"op":"add","path":"/baz/bat","value":"qux"}]', conflict],
  ['{"baz":1}', '[{"op":"add","path":"/baz","value":"qux","op":"remove"}]', invalid],
  ['{"/":9,"~1":10}', '[{"op":"test","path":"/~01","value":10}]', '{"/":9,"~1":10}'],
  ['{"/":9,"~1":10}', '[{"op":"test","path":"/~01","value":"10"}]', conflict],
  [
    '{"foo":["bar"]}',
    '[{"op":"add","path":"/foo/-","value":["abc","def"]}]',
    '{"foo":["bar",["abc","def"]]}',
  ],

  ['{"a":1}', '[]', '{"a":1}'],
  ['{"a":1}', '[{"op":"add","path":"","value":[]},{"op":"add","path":"/0","value":1}]', '[1]'],
  [
    '{"a":1,"b":2}',
    '[{"op":"add","path":"/a","value":3},{"op":"move","from":"/a","path":"/a"}]',
    '{"a":3,"b":2}',
  ],
  [
    '{"a":{"b":[1]}}',
    '[{"op":"copy","from":"","path":"/a/c"},{"op":"move","from":"/a","path":""}]',
    '{"b":[1],"c":{"a":{"b":[1]}}}',
  ],
  [
    '{"a":{"x":2.0,"y":[{}]}}',
    '[{"op":"test","path":"/a","value":{"y":[{}],"x":2}}]',
    '{"a":{"x":2.0,"y":[{}]}}',
  ],
  ['{"a":[1,2]}', '[{"op":"test","path":"/a","value":[2,1]}]', conflict],
  ['{"a":[]}', '[{"op":"test","path":"/a","value":{}}]', conflict],
  ['{"a":9007199254740993}', '[{"op":"test","path":"/a","value":9007199254740992}]', conflict],
  ['{"a":1}', '[{"op":"remove","path":"/a"},{"op":"remove","path":"/a"}]', conflict],
  ['{"a":1}', '[{"op":"replace","path":"/b","value":1}]', conflict],
  ['{"a":1}', '[{"op":"add","path":"/a/b","value":1}]', conflict],
  ['[1]', '[{"op":"add","path":"/2","value":1}]', conflict],
  ['[1,2]', '[{"op":"remove","path":"/01"}]', conflict],
  ['[1]', '[{"op":"remove","path":"/-"}]', conflict],
  ['{"a":{}}', '[{"op":"move","from":"/a","path":"/a/b"}]', invalid],
  ['{"a":1}', '[{"op":"remove","path":""}]', invalid],
  ['{"a":1}', '[{"op":"add","path":"a","value":1}]', invalid],
  ['{"a":1}', '[{"op":"add","path":"/~2","value":1}]', invalid],
  ['{"a":1}', '[{"op":"add","path":"/a"}]', invalid],
  ['{"a":1}', '[{"op":"frob","path":"/a"}]', invalid],
  ['{"a":1}', '[1]', invalid],
  ['{"a":1}', '{"a":2}', invalid],

  [
    '{"a":[1,2]}',
    '[{"op":"set","path":"/a/0","value":0},{"op":"set","path":"/__proto__","value":0}]',
    '{"a":[0,2],"__proto__":0}',
  ],
  ['{"a":1}', '[{"op":"unset","path":"/x/y"},{"op":"unset","path":"/a"}]', '{}'],
  ['{}', '[{"op":"append","path":"/a","value":1},{"op":"append","path":"/a","value":[]}]', '{"a":[1,[]]}'],
  ['{"a":{}}', '[{"op":"append","path":"/a","value":1}]', conflict],
  [
    '{"a":{"b":1,"c":2}}',
    '[{"op":"merge","path":"/a","value":{"b":null,"d":{"e":3}}}]',
    '{"a":{"c":2,"d":{"e":3}}}',
  ],
  [
    '{"a":9007199254740993}',
    '[{"op":"increment","path":"/a","value":2},{"op":"increment","path":"/b","value":0.5}]',
    '{"a":9007199254740995,"b":0.5}',
  ],
  ['{"a":9007199254740993}', '[{"op":"increment","path":"/a","value":0.5}]', conflict],
  ['{"a":18446744073709551615}', '[{"op":"increment","path":"/a","value":1}]', conflict],
  ['{"a":1e308}', '[{"op":"increment","path":"/a","value":1e308}]', conflict],
  ['{"a":"1"}', '[{"op":"increment","path":"/a","value":1}]', conflict],
  ['{"a":1}', '[{"op":"increment","path":"/a","value":"1"}]', invalid],
];

const product = '{"name":"tea","barcode":9780201379624123,"price":4.9,"tags":[],"2":2.0,"1":{}}';
const increment = [{ op: 'increment', path: '/n', value: 1 }];

for (const [type, store] of Object.entries(stores)) {
  describe(`a key of type ${type}`, () => {
    test('a JSON Patch is applied whole, or not at all', () =>
      withHttpApi(async (api) => {
        for (const [before, operations, expected] of patches) {
          await store(api, before);
          const answer = await patch(api, operations);
          const isRefused = expected === conflict || expected === invalid;
          if (isRefused) assert.equal(answer, expected, operations);
          else assert.match(answer, /^(204|\{"sums":.*)$/, operations);
          assert.equal(await read(api), isRefused ? before : expected, operations);
        }
      }));

    test('a new price leaves the barcode, an empty array, the order, the type and the expiry', () =>
      withHttpApi(async (api) => {
        await store(api, product);
        api.client.ask('PEXPIRE k 60000');
        api.node.now += 1000;
        assert.equal(await merge(api, '{ "price": 4.5 }'), '204');
        const response = await api.ask('/v1/keys/k');
        assert.equal(await response.text(), product.replace('4.9', '4.5'));
        assert.equal(response.headers.get('dure-type'), type);
        assert.equal(response.headers.get('content-type'), 'application/json');
        assert.equal(api.client.ask('PTTL k'), ':59000|');
        api.node.now += 59_001;
        assert.equal(await merge(api, '{"price":1}'), '404 not-found');
        assert.equal(api.client.ask('EXISTS k'), ':0|');
      }));

    test('a GET selects by the pointers of RFC 6901, section 5', () =>
      withHttpApi(async (api) => {
        const names = ['', 'a/b', 'c%d', 'e^f', 'g|h', 'i\\j', 'k"l', ' ', 'm~n'];
        const pointers = ['/', '/a~1b', '/c%d', '/e^f', '/g|h', '/i\\j', '/k"l', '/ ', '/m~0n'];
        const json = JSON.stringify({
          foo: ['bar', 'baz'],
          ...Object.fromEntries(names.map((name, at) => [name, at])),
        });
        await store(api, json);
        assert.equal(await read(api, { path: '' }), json);
        assert.equal(await read(api, { path: '/foo' }), '["bar","baz"]');
        assert.equal(await read(api, { path: '/foo/0' }), '"bar"');
        for (const [at, path] of pointers.entries())
          assert.equal(await read(api, { path }), String(at), path);
        assert.equal(await read(api, { path: '/foo/2' }), '404 no-such-path');
        assert.equal(await read(api, { path: 'foo' }), invalid);
      }));

    test('a GET selects fields, in the order and the shape of the value', () =>
      withHttpApi(async (api) => {
        await store(api, '{"id":9780201379624123,"x":0,"v":[{"p":1,"q":2},{"q":3}],"s":{"a":[],"b":1}}');
        assert.equal(
          await read(api, { fields: 's/a,none,v/p,id' }),
          '{"id":9780201379624123,"v":[{"p":1},{}],"s":{"a":[]}}',
        );
        assert.equal(await read(api, { fields: 's/a,s' }), '{"s":{"a":[],"b":1}}');
        assert.equal(await read(api, { path: '/v', fields: 'q' }), '[{"q":2},{"q":3}]');
      }));

    test('If-Match and Idempotency-Key apply', () =>
      withHttpApi(async (api) => {
        await store(api, '{"n":0}');
        const first = await etagOf(api);
        assert.equal(await patch(api, increment, { 'if-match': first }), '{"sums":[1]}');
        assert.equal(await patch(api, increment, { 'if-match': first }), '412 precondition-failed');
        assert.equal(
          await patch(api, increment, { 'if-match': `${first}, ${await etagOf(api)}` }),
          '{"sums":[2]}',
        );
        const once = { 'idempotency-key': 'a', 'if-match': await etagOf(api) };
        for (const _ of [1, 2]) assert.equal(await patch(api, increment, once), '{"sums":[3]}');
        assert.equal(await merge(api, '{}', once), '422 idempotency-key-reused');
        const check = [{ op: 'test', path: '/n', value: 4 }];
        assert.equal(await patch(api, check, { 'idempotency-key': 'b' }), conflict);
        assert.equal(await patch(api, increment), '{"sums":[4]}');
        assert.equal(await patch(api, check, { 'idempotency-key': 'b' }), conflict);
        assert.equal(await merge(api, '{}', { 'if-match': '*' }, 'none'), '412 precondition-failed');
        assert.equal(await merge(api, '{}', { 'if-none-match': '*' }), invalid);
      }));

    test('a patch needs the permissions to read and to write its key', () =>
      withHttpApi(async (api) => {
        await store(api, '{"n":0}');
        const users = [
          ['~k +dure.transact +get +set', '204'],
          ...['~other +@all', '%R~k +@all', '%W~k +@all', '~k +@all -get', '~k +@all -set'].map((rules) => [
            rules,
            '403 forbidden',
          ]),
        ];
        for (const [at, [rules, expected]] of users.entries()) {
          assert.equal(api.client.ask(`ACL SETUSER u${at} on >s3cret ${rules}`), '+OK|');
          const login = { authorization: `Basic ${btoa(`u${at}:s3cret`)}` };
          for (const headers of [login, { ...login, 'idempotency-key': 'a' }])
            assert.equal(await merge(api, `{"n":${at + 1}}`, headers), expected, rules);
        }
        assert.equal(await read(api), '{"n":1}');
      }));

    test('the work, the size and the depth of a patch are limited', () =>
      withHttpApi(async (api) => {
        const large = JSON.stringify({ n: 0, text: 'x'.repeat(200_000) });
        await store(api, large);
        const deep = JSON.parse(`${'['.repeat(100)}${']'.repeat(100)}`) as unknown;
        const refused: readonly (readonly [RegExp, readonly object[]])[] = [
          [/too much work/, Array(1000).fill({ op: 'copy', from: '/text', path: '/copy' })],
          [/more than 16384 characters/, [{ op: 'unset', path: `/${'a'.repeat(16_384)}` }]],
          [/at most 1000 operations/, Array(1001).fill(increment[0])],
          [
            /would have \d+ bytes/,
            Array.from({ length: 30 }, (_, at) => ({ op: 'copy', from: '', path: `/${at}` })),
          ],
          [
            /128 levels/,
            [
              { op: 'add', path: '/a', value: deep },
              { op: 'add', path: `/a${'/0'.repeat(50)}`, value: deep },
            ],
          ],
        ];
        for (const [message, operations] of refused) {
          const response = await send(api, 'json-patch', JSON.stringify(operations));
          assert.match(await response.text(), message);
          assert.equal(response.status, 400);
        }
        const copies = [0, 1, 2].map((at) => ({ op: 'copy', from: '', path: `/${at}` }));
        if (type === 'string') assert.equal(await patch(api, copies), '413 pair-too-large');
        assert.equal(await read(api), large);
      }));
  });
}

test('a string keeps the text of its numbers, whatever its whitespace and escapes', () =>
  withHttpApi(async (api) => {
    const numbers = '[1.50,1E2,-0,123456789012345678901234567890,0.12345678901234567890123,true]';
    await putText(api, `{\n "gr\\u00f6\\u00dfe": 1E1, "1 e": "2.50",\n "all": ${numbers} }\n`);
    assert.equal(await read(api, { path: '/all' }), numbers);
    assert.equal(await patch(api, [{ op: 'increment', path: '/größe', value: 1 }]), '{"sums":[11.0]}');
    assert.equal(await merge(api, '{"price":4.50}'), '204');
    assert.equal(await read(api), `{"größe":11.0,"1 e":"2.50","all":${numbers},"price":4.50}`);
  }));

test('a document stores the numbers of a patch in canonical form', () =>
  withHttpApi(async (api) => {
    await stores['ReJSON-RL']!(api, '{}');
    assert.equal(await merge(api, '{"a":1E2,"b":4.50}'), '204');
    assert.equal(await read(api), '{"a":100.0,"b":4.5}');
  }));

test('anything but JSON is refused, and stays', () =>
  withHttpApi(async (api) => {
    for (const text of ['plain', '', '{"a":1,"a":2}']) {
      await putText(api, text);
      assert.equal(await merge(api, '{"b":1}'), '409 wrong-type');
      assert.equal(await read(api, { path: '/a' }), '409 wrong-type');
      assert.equal(await read(api), text || '200');
    }
    api.client.ask('DEL k');
    api.client.ask('HSET k a 1 b 2');
    assert.equal(await merge(api, '{"b":1}'), '409 wrong-type');
    assert.equal(await read(api, { fields: 'b' }), '{"b":2}');
  }));

test('a body is one JSON value of a patch type', () =>
  withHttpApi(async (api) => {
    await putText(api, '{"a":1}');
    assert.equal(await merge(api, '{}},{"op":"remove","path":"/a","x":{}'), invalid);
    assert.equal(await merge(api, ''), invalid);
    const response = await send(api, '', '{}', { 'content-type': 'application/json' });
    assert.equal(response.status, 415);
    assert.equal(
      response.headers.get('accept-patch'),
      'application/merge-patch+json, application/json-patch+json',
    );
    assert.equal(
      await merge(api, '{"b":2}', { 'content-type': 'application/merge-patch+json; charset=utf-8' }),
      '204',
    );
    assert.equal(await read(api), '{"a":1,"b":2}');
  }));

test('no sibling is dropped', () =>
  withHttpApi(async (api) => {
    putSiblings(api.node, 'k', [
      [bytesOf('{"a":1}'), 0],
      [bytesOf('{"b":2}'), 0],
    ]);
    for (const headers of [{}, { 'if-match': await etagOf(api) }])
      assert.equal(await merge(api, '{"c":3}', headers), '409 siblings');
    assert.match(await read(api, { path: '/b' }), /"value":\{"b":2\}.*"value":\{"a":1\}/);
    assert.equal(await read(api, { path: '/b', siblings: 'newest' }), '2');
  }));

test('a write of text with the tag of a document is refused, and PATCH replaces it', () =>
  withHttpApi(async (api) => {
    await stores['ReJSON-RL']!(api, '{"a":2.0}');
    const ifMatch = await etagOf(api);
    const put = (query: string, headers: Headers = {}): Promise<Response> =>
      api.ask(`/v1/keys/k${query}`, {
        method: 'PUT',
        body: '1',
        headers: { 'if-match': ifMatch, ...headers },
      });
    const post = (route: string): Promise<Response> =>
      api.ask(route, {
        method: 'POST',
        headers: { 'content-type': 'application/json' },
        body: JSON.stringify({ operations: [{ op: 'put', key: 'k', text: '1', ifMatch }] }),
      });
    for (const write of [
      () => put(''),
      () => put('?ttl=keep'),
      () => put('', { 'idempotency-key': 'once' }),
      () => post('/v1/batch'),
      () => post('/v1/transactions'),
    ]) {
      const text = await (await write()).text();
      assert.match(text, /"status":409.*change it with PATCH.*"code":"wrong-type"/, String(write));
    }
    assert.equal(await read(api), '{"a":2.0}');
    assert.equal(await patch(api, [{ op: 'replace', path: '', value: 3 }], { 'if-match': ifMatch }), '204');
    assert.equal(await shown(put('')), '412 precondition-failed');
    assert.equal(api.client.ask('TYPE k'), '+ReJSON-RL|');
    await putText(api, '4');
    assert.equal(api.client.ask('TYPE k'), '+string|');
  }));
