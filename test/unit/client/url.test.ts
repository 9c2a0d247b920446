import assert from 'node:assert/strict';
import { test } from 'node:test';
import { expandUrls } from '../../../client/url.ts';

test('a URL sets the user, password, TLS and database, and explicit options take precedence', () => {
  assert.deepEqual(expandUrls({ nodes: ['redis://shop:s%40cret@kv:6371/3', 'kv2:6371'] }), {
    nodes: ['kv:6371', 'kv2:6371'],
    user: 'shop',
    password: 's@cret',
    database: 3,
  });
  const options = { nodes: ['rediss://:secret@[::1]:6371'], password: 'other', user: undefined };
  assert.deepEqual(expandUrls(options), {
    nodes: ['[::1]:6371'],
    user: undefined,
    password: 'other',
    tls: true,
  });
  assert.deepEqual(expandUrls({ nodes: ['kv:6371'] }), { nodes: ['kv:6371'] });
});

test('an error about a URL shows no password', () => {
  for (const node of ['redis://shop:se@cret@kv:1', 'redis://shop:%zz@kv:1']) {
    assert.throws(
      () => expandUrls({ nodes: [node] }),
      ({ code, message }: Error & { code: string }) =>
        code === 'invalid' && !/se@|cret|%zz/.test(message) && message.includes('kv:1'),
    );
  }
});
