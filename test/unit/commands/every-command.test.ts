/**
 * Sends every command of the table as a user without permissions, as a read-only user, and as a user with another key
 * prefix. No command exceeds the permissions, and no reply reveals another user's key or value. The commands come from
 * the table, so a new one is covered too.
 *
 * `test/differential/users.ts` checks that Redis refuses the same commands.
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

/** Arguments with which a keyless command could reveal keys. The other keyless commands get numbers. */
const revealingArgs: Readonly<Record<string, readonly string[]>> = {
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

/** These commands return the rules, policies and functions that administrators entered, which may name keys. */
const ruleListings: ReadonlySet<string> = new Set([
  ...['acl|list', 'acl|getuser', 'dure.policy|list', 'dure.policy|get', 'function|list', 'function|dump'],
]);

function callOf({ fullName, spec }: Command, key: string, slot: string): readonly string[] {
  const name = fullName.split('|');
  const fixedArgs = revealingArgs[fullName];
  if (fixedArgs !== undefined) return [...name, ...fixedArgs.map((word) => (word === 'SLOT' ? slot : word))];
  const { arity, keys, channels } = spec;
  const args = [...name];
  const lengthMin = Math.max(Math.abs(arity), name.length);
  while (args.length < lengthMin) args.push(keys === undefined && channels === undefined ? '1' : key);
  if (fullName === 'dure.transact') return [...name, key, 'GET', ''];
  if (keys?.countAt !== undefined) {
    args[keys.countAt] = '1';
    args[keys.countAt + 1] = key;
  }
  if (keys?.halfAfter === undefined) return args;
  return [...args.slice(0, Math.max(1, lengthMin - 3)), 'STREAMS', key, '0'];
}

describe('every command', () => {
  const node = new FakeNode();
  const { dispatcher, serverContext, client: admin } = fakeServer(node);
  const commands = dispatcher.context.table.all.filter(({ handler }) => handler !== undefined);
  let slot = '';

  /** Returns the reply and the pushed messages that a new connection of the user gets. */
  function ask(user: string, args: readonly string[]): string {
    const client = new FakeClient(dispatcher, serverContext);
    assert.equal(client.ask(`auth ${user} x`), '+OK|');
    const text = client.askArgs(args);
    client.session.end();
    return text + client.messages.join('');
  }

  /** Recreates the secret key and the function, which some commands delete. */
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
    // Put the secret key into the slow log and the ACL log.
    node.holdsReplies = true;
    admin.send(['append', foreign, '!']);
    node.now += 50;
    for (const release of node.held.splice(0)) release();
    node.holdsReplies = false;
    ask('nobody', ['get', foreign]);
  });

  it('is refused to a user without permissions, unless it is allowed before authentication', () => {
    for (const command of commands) {
      const reply = ask('nobody', callOf(command, foreign, slot));
      const isRefused = reply.startsWith('-NOPERM') || reply.startsWith('-EXECABORT');
      assert.equal(isRefused, !command.beforeAuth, `${command.fullName}: ${reply}`);
    }
  });

  it('outside the category @read is refused to a read-only user', () => {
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

  it('is refused on the keys and channels of others, and reveals nothing about them', () => {
    let named = 0;
    for (const command of commands) {
      if (command.beforeAuth) continue;
      const { fullName, spec } = command;
      restore();
      // ACL LOG shows users their own refusals, which name the key.
      const user = fullName === 'acl|log' ? 'third' : 'other';
      const reply = ask(user, callOf(command, foreign, slot));
      if ((hasKeys(command) || spec.channels !== undefined) && revealingArgs[fullName] === undefined) {
        named++;
        assert.match(reply, /^-NOPERM/, fullName);
      }
      if (!ruleListings.has(fullName)) assert.doesNotMatch(reply, /secret|hidden/, fullName);
      // As in Redis, key patterns do not restrict a flush.
      if (!fullName.startsWith('flush')) assert.match(admin.ask(`get ${foreign}`), /hidden/, fullName);
    }
    assert.ok(named > 150, `${named}`);
  });

  it('has the write flag exactly if it writes one of its keys', () => {
    const mismatched: string[] = [];
    for (const command of commands) {
      const { fullName, flags, spec } = command;
      if (!hasKeys(command) || spec.family === 'scripting' || spec.refusal !== undefined) continue;
      // BITFIELD writes nothing without further arguments.
      const extraArgs = fullName === 'bitfield' ? ['SET', 'u8', '0', '1'] : [];
      const args = [...callOf(command, foreign, slot), ...extraArgs].map(bytesOf);
      const isWritten = keyAccessOf(command, args).some((access) => (access & ACCESS_WRITE) !== 0);
      if (isWritten !== flags.has('write')) mismatched.push(fullName);
    }
    // Redis has the same exception.
    assert.deepEqual(mismatched, ['xreadgroup']);
  });
});
