/** A library is taken for one that needs Valkey exactly if a real Redis fails to load it, or to run its function. */

import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { bytesOf } from '../../../src/base/bytes.ts';
import { valkeyNameIn } from '../../../src/rdb/valkey-names.ts';
import { RedisServer } from '../../support/redis-server.ts';
import { skipWithout } from '../../support/tools.ts';
import { askAll, connectTo } from '../../support/transfer.ts';

const libraryOf = (body: string, before = ''): string =>
  `#!lua name=server\n${before}\nredis.register_function('f', function(keys, args) ${body} end)`;

const needValkey = [
  "#!lua name=server\nserver.register_function('f', function() end)",
  libraryOf('', 'local version = redis.VALKEY_VERSION'),
  ...[
    "return server.call('PING')",
    "return server['call']('PING')",
    "return _G.server.call('PING')",
    "return 'a' .. server.sha1hex('')",
    "local server = server return server.call('PING')",
    "local server = args[1] or server return server.call('PING')",
    "local call = server.call return call('PING')",
    "do local server = 1 end return server.call('PING')",
    "local function f(server) return server end return server.call('PING')",
    "for _, server in ipairs(keys) do end return server.call('PING')",
    "if keys[1] then local server = 1 else return server.call('PING') end",
    "local a = '\\\\' .. '' return server.call('PING')",
    "local a = '--' return server.call('PING')",
    "--[==[ ]] ]==] return server.call('PING')",
    'return server == nil',
  ].map((body) => libraryOf(body)),
];
const portable = [
  libraryOf('return server.name', "local server = { name = 'a' }"),
  ...[
    "return 'server.call' -- server.call\n",
    'return [=[ ]] server.call ]=] --[[\nserver.call\n]]',
    'return \'it\\\'s server.call\' .. "\\" server"',
    'local t = { server = 1 } local server = t.server return server',
    'local servers, my_server = 1, 2 return servers + my_server',
    'local a, server = 1, 2 if a then while false do end end return server',
    'local function f(a, server) return server end return f(1, 2)',
    'local function server() return 1 end return server()',
    'for _, server in ipairs({ 1 }) do if server then return server end end',
    'return redis.SERVER_NAME',
  ].map((body) => libraryOf(body)),
];

describe('the names of Valkey in a library', () => {
  it('are found where they are global', () => {
    for (const source of needValkey) assert.ok(valkeyNameIn(bytesOf(source)), source);
    for (const source of portable) assert.equal(valkeyNameIn(bytesOf(source)), undefined, source);
  });

  it('are found after a long string', () => {
    const source = libraryOf('return server', `local text = '${'a\\n'.repeat(1_000_000)}'`);
    assert.equal(valkeyNameIn(bytesOf(source)), 'server');
  });

  it('are those on which Redis fails', { skip: skipWithout('redis-8') }, async (t) => {
    const server = await RedisServer.start([], 'redis-8');
    t.after(() => server.end());
    const redis = await connectTo(server.port);
    t.after(() => redis.close());
    const run = (source: string) =>
      askAll(redis, [
        ['FUNCTION', 'LOAD', 'REPLACE', source],
        ['FCALL', 'f', 0],
      ]);
    for (const source of needValkey) await assert.rejects(run(source), /nonexistent global variable/, source);
    for (const source of portable) await run(source);
  });
});
