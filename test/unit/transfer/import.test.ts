/** The parts of `dure import` that need no server: source URLs, CLUSTER NODES, and the comparison of key counts. */

import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { importOptionsOf } from '../../../src/main/cli/import-command.ts';
import { parseClusterNodes } from '../../../src/transfer/import/cluster-nodes.ts';
import { compareCount } from '../../../src/transfer/import/comparison.ts';
import { parseSourceAddress } from '../../../src/transfer/import/source-address.ts';

describe('the source of an import', () => {
  it('takes the login from the URL, or else from the options', () => {
    const loginOf = (url: string, login = {}): unknown[] => {
      const { user, password } = parseSourceAddress(url, login).endpoint;
      return [user, password];
    };
    assert.deepEqual(loginOf('redis://h'), [undefined, undefined]);
    assert.deepEqual(loginOf('redis://ann:p%40@h', { user: 'bob', password: 'other' }), ['ann', 'p@']);
    const { login } = importOptionsOf('redis://ann@h', {}, { DURE_SOURCE_PASSWORD: 'secret\n' });
    assert.deepEqual(loginOf('redis://ann@h', login), ['ann', 'secret']);
    assert.deepEqual(loginOf('redis://secret@h'), [undefined, 'secret']);
    assert.deepEqual(loginOf('redis://default:secret@h'), [undefined, 'secret']);
    assert.deepEqual(loginOf('valkey://h', { user: 'bob', password: 'secret' }), ['bob', 'secret']);
  });

  it('takes no option that would have no effect', () => {
    for (const [source, given, message] of [
      ['dump.rdb', { sourceUser: 'ann' }, /--source-user needs a URL/],
      ['-', { sourceTlsKeyFile: 'key' }, /--source-tls-key-file needs a URL/],
      ['rediss://h', { sourceTlsAuthorityFile: '' }, /--source-tls-authority-file has an empty value/],
      ['dump.rdb', { report: '' }, /--report has an empty value/],
      ['redis://ann:pw@h', { sourceUser: 'bob' }, /different users/],
    ] as const)
      assert.throws(() => importOptionsOf(source, given, {}), message);
    const environment = { DURE_SOURCE_USER: 'bob' };
    assert.equal(importOptionsOf('redis://ann:pw@h', { sourceUser: 'ann' }, environment).login.user, 'ann');
    assert.equal(importOptionsOf('dump.rdb', {}, environment).login.user, 'bob');
  });

  it('has a host, a port, TLS and a database', () => {
    const { endpoint, database } = parseSourceAddress('rediss://[::1]/0', {});
    assert.deepEqual(
      [endpoint.host, endpoint.port, endpoint.tls !== undefined, database],
      ['::1', 6379, true, 0],
    );
    assert.equal(parseSourceAddress('redis://h:1/', {}).database, undefined);
    assert.throws(() => parseSourceAddress('redis://h', { authorityFile: 'ca.crt' }), /not encrypted/);
  });

  it('is not repeated in an error', () => {
    for (const url of [
      'http://:secret@h',
      'redis://:secret/x@h',
      'redis://:secret%@h',
      'redis://:secret@h/x',
      'redis://:secret@h?db=1',
    ])
      assert.throws(
        () => parseSourceAddress(url, {}),
        ({ message }: Error) => /invalid/.test(message) && !/secret/.test(message),
      );
  });

  it('lists its nodes in the formats of Redis 5 to 8', () => {
    const nodes = parseClusterNodes(
      [
        'a 10.0.0.1:7000@17000 myself,master - 0 0 1 connected 0-10 12 [11-<-b]',
        'b ::1:7001@17001,node-b,shard-id=1 master - 0 0 2 connected 11',
        'c :0@0 slave,noaddr a 0 0 1 disconnected',
        '',
      ].join('\n'),
    );
    assert.deepEqual(
      nodes.map(({ ip, port, hostname, slots, isResharding }) => [
        ip,
        port,
        hostname,
        slots.join(' '),
        isResharding,
      ]),
      [
        ['10.0.0.1', 7000, '', '0,10 12,12', true],
        ['::1', 7001, 'node-b', '11,11', false],
        ['', 0, '', '', false],
      ],
    );
  });
});

it('a key count may differ only by keys that were left out, were there before, or can expire', () => {
  const accepted = (expiring: number, absent: number, before: number): number[] =>
    Array.from({ length: 20 }, (_, dure) => dure).filter(
      (dure) => compareCount(0, { keys: 10, expiring }, dure, absent, before).isExplained,
    );
  assert.deepEqual(accepted(0, 0, 0), [10]);
  assert.deepEqual(accepted(0, 2, 0), [8]);
  assert.deepEqual(accepted(0, 0, 2), [10, 11, 12]);
  assert.deepEqual(accepted(1, 0, 0), [9, 10, 11]);
});
