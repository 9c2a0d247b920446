/**
 * Every command of the table, given by a user without rights, by one who may read, and by one whose keys begin otherwise. None
 * gets past their rights, and no reply has a name or value that is not theirs. Made from the table: a new command is asked too.
 *
 * That the same is refused as by Redis is compared in `test/differential/users.ts`.
 */

import assert from 'node:assert/strict';
import { before, describe, it } from 'node:test';
import { bytesOf } from '../../../src/base/bytes.ts';
import type { Command } from '../../../src/commands/table/command.ts';
import { hasKeys, keyAccessOf } from '../../../src/users/key-access.ts';
import { ACCESS_WRITE } from '../../../src/users/selector.ts';
import { FakeNode } from '../../support/fake-node.ts';
import { FakeClient, fakeServer } from '../../support/fake-server.ts';

const foreign = 'secret:1';
const hidden = 'hidden';

/** Arguments by which commands without keys might tell of some. All others are given numbers. */
const askingFor: Readonly<Record<string, readonly string[]>> = {
  keys: ['*'],
  scan: ['0', 'COUNT', '1000'],
  'cluster|getkeysinslot': ['SLOT', '10'],
  'pubsub|channels': ['*'],
  'pubsub|shardchannels': ['*'],
  'slowlog|get': ['-1'],
  'acl|log': ['100'],
  eval: [`return redis.call('get', '${foreign}')`, '0'],
  eval_ro: [`return redis.call('get', '${foreign}')`, '0'],
  fcall: ['leak', '0'],
  fcall_ro: ['leak', '0'],
  debug: ['OBJECT', foreign],
  'dure.with': ['PA/EL', 'DO', 'GET', foreign],
  'dure.once': ['id', '1', 'FIRST', 'GETDEL', foreign],
  'dure.topology': [],
  psubscribe: ['secret*'],
};

/** These tell administrators what they have said of keys, as it was said. */
const tellsRules: ReadonlySet<string> = new Set([
  ...['acl|list', 'acl|getuser', 'dure.policy|list', 'dure.policy|get', 'function|list', 'function|dump'],
]);

function callOf({ fullName, spec }: Command, key: string, slot: string): readonly string[] {
  const name = fullName.split('|');
  const given = askingFor[fullName];
  if (given !== undefined) return [...name, ...given.map((word) => (word === 'SLOT' ? slot : word))];
  const { arity, keys, channels } = spec;
  const args = [...name];
  const least = Math.max(Math.abs(arity), name.length);
  while (args.length < least) args.push(keys === undefined && channels === undefined ? '1' : key);
  if (fullName === 'dure.transact') return [...name, key, 'GET', ''];
  if (keys?.countAt !== undefined) {
    args[keys.countAt] = '1';
    args[keys.countAt + 1] = key;
  }
  if (keys?.halfAfter === undefined) return args;
  return [...args.slice(0, Math.max(1, least - 3)), 'STREAMS', key, '0'];
}

describe('every command', () => {
  const node = new FakeNode();
  const { dispatcher, serverContext, client: admin } = fakeServer(node);
  const commands = dispatcher.context.table.all.filter(({ handler }) => handler !== undefined);
  let slot = '';

  /** The reply to a new connection of a user. */
  function ask(user: string, args: readonly string[]): string {
    const client = new FakeClient(dispatcher, serverContext);
    assert.equal(client.ask(`auth ${user} x`), '+OK|');
    const text = client.askArgs(args);
    client.session.end();
    return text + client.messages.join('');
  }

  /** What there is to be found: some commands may drop all keys, or all functions. */
  function restore(): void {
    admin.askArgs(['set', foreign, hidden]);
    const library = `#!lua name=leak\nredis.register_function{function_name='leak', callback=function() return redis.call('get', '${foreign}') end, flags={'no-writes'}}`;
    admin.askArgs(['function', 'load', 'replace', library]);
  }

  before(() => {
    slot = admin.ask(`cluster keyslot ${foreign}`).slice(1, -1);
    admin.ask('acl setuser nobody on nopass');
    admin.ask('acl setuser reader on nopass ~* +@read');
    for (const user of ['other', 'third']) admin.ask(`acl setuser ${user} on nopass ~app:* &app.* +@all`);
    restore();
    new FakeClient(dispatcher, serverContext).ask('subscribe secret.news');
    admin.ask(`dure.policy set ${foreign} PC/EC`);
    // In the slow log, and in that of what was refused.
    node.holdsReplies = true;
    admin.send(['append', foreign, '!']);
    node.now += 50;
    for (const release of node.held.splice(0)) release();
    node.holdsReplies = false;
    ask('nobody', ['get', foreign]);
  });

  it('is refused to a user without rights, but for those by which one comes and goes', () => {
    for (const command of commands) {
      const reply = ask('nobody', callOf(command, foreign, slot));
      const isRefused = reply.startsWith('-NOPERM') || reply.startsWith('-EXECABORT');
      assert.equal(isRefused, !command.beforeAuth, `${command.fullName}: ${reply}`);
    }
  });

  it('that changes something is refused to one who may read', () => {
    let refused = 0;
    for (const command of commands) {
      const args = callOf(command, foreign, slot);
      const { categories } = command.spec;
      if (categories.split(' ').includes('read') || command.beforeAuth) continue;
      refused++;
      assert.match(ask('reader', args), /^-(NOPERM|EXECABORT)/, command.fullName);
    }
    assert.ok(refused > 150, `${refused}`);
    assert.match(ask('reader', ['get', foreign]), new RegExp(hidden));
  });

  it('is refused on keys and channels of others, and tells nothing of them', () => {
    let named = 0;
    for (const command of commands) {
      if (command.beforeAuth) continue;
      const { fullName, spec } = command;
      restore();
      // They are told of what they were refused themselves.
      const user = fullName === 'acl|log' ? 'third' : 'other';
      const reply = ask(user, callOf(command, foreign, slot));
      if ((hasKeys(command) || spec.channels !== undefined) && askingFor[fullName] === undefined) {
        named++;
        assert.match(reply, /^-NOPERM/, fullName);
      }
      if (!tellsRules.has(fullName)) assert.doesNotMatch(reply, /secret|hidden/, fullName);
      // As in Redis, this is no matter of keys.
      if (!fullName.startsWith('flush')) assert.match(admin.ask(`get ${foreign}`), /hidden/, fullName);
    }
    assert.ok(named > 150, `${named}`);
  });

  it('that is said to write has a key that it writes, and the other way round', () => {
    const odd: string[] = [];
    for (const command of commands) {
      const { fullName, flags, spec } = command;
      if (!hasKeys(command) || spec.group === 'scripting' || spec.refusal !== undefined) continue;
      // Without more words BITFIELD does nothing.
      const more = fullName === 'bitfield' ? ['SET', 'u8', '0', '1'] : [];
      const args = [...callOf(command, foreign, slot), ...more].map(bytesOf);
      const isWritten = keyAccessOf(command, args).some((access) => (access & ACCESS_WRITE) !== 0);
      if (isWritten !== flags.has('write')) odd.push(fullName);
    }
    // As Redis has them.
    assert.deepEqual(odd, ['xreadgroup']);
  });
});
