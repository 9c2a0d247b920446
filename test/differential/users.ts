/** Compares ACL with `redis-server`: a fixed list of commands on several connections, and random rules. */

import assert from 'node:assert/strict';
import { readFile } from 'node:fs/promises';
import { after, before, describe, it } from 'node:test';
import { Prng } from '../../src/base/prng.ts';
import type { Command } from '../../src/commands/table/command.ts';
import type { RespValue } from '../../src/resp/value.ts';
import { FakeNode } from '../support/fake-node.ts';
import { FakeClient, fakeServer, parsedReply } from '../support/fake-server.ts';
import { RedisClient, show } from '../support/redis-client.ts';
import { RedisServer } from '../support/redis-server.ts';
import { skipWithout } from '../support/tools.ts';
import { seedsUpTo } from './seeds.ts';

const skip = skipWithout('redis-server');

/** Splits a line into words, some of which may be in backquotes. */
function wordsOf(line: string): string[] {
  return [...line.matchAll(/`([^`]*)`|(\S+)/g)].map(([, quoted, word]) => quoted ?? word!);
}

/** Named clients of one fake node. */
class OwnClients {
  readonly #server = fakeServer(new FakeNode(3, 1024 ** 3));
  readonly #clients: Map<string, FakeClient> = new Map();

  get commands(): readonly Command[] {
    return this.#server.dispatcher.context.table.all;
  }

  ask(name: string, args: readonly string[]): RespValue {
    const { dispatcher, serverContext } = this.#server;
    const client = this.#clients.get(name) ?? new FakeClient(dispatcher, serverContext);
    this.#clients.set(name, client);
    return parsedReply(client, args);
  }
}

describe('ACL commands get the replies of redis-server', { skip }, () => {
  let server: RedisServer;
  const clients: Map<string, RedisClient> = new Map();

  const theirs = (name: string, args: readonly string[]): Promise<RespValue> => {
    const client = clients.get(name) ?? new RedisClient(server.port);
    clients.set(name, client);
    return client.ask(args);
  };

  before(async () => {
    server = await RedisServer.start();
  });

  after(async () => {
    for (const client of clients.values()) client.end();
    await server?.end();
  });

  /** Removes the location of an error in a script, and the category of Redis's JSON module, which the packaged server lacks. */
  const comparable = (reply: RespValue): string =>
    show(reply)
      .replace(/ script: \w+, on @user_script:\d+\.?/, '')
      .replace(/(?<="scripting"), "json"\]$/, ']');

  /** Returns the commands that both servers have. */
  const sharedCommands = async (ours: OwnClients): Promise<readonly Command[]> => {
    const own = ours.commands.filter(({ spec }) => spec.refusal === undefined);
    const names = own.map(({ fullName }) => fullName);
    const infos = (await theirs('a', ['COMMAND', 'INFO', ...names])) as (readonly RespValue[] | null)[];
    return own.filter((_, at) => Array.isArray(infos[at]));
  };

  it('for each command of the fixture', async () => {
    const ours = new OwnClients();
    const list = await readFile(new URL('../fixtures/users.txt', import.meta.url), 'utf8');
    const differing: string[] = [];
    for (const line of list.split('\n').filter((each) => each !== '')) {
      const [name = '', ...args] = wordsOf(line);
      const [own, other] = [ours.ask(name, args), await theirs(name, args)].map(comparable);
      if (own !== other) differing.push(`${line}\n  ours:   ${own}\n  theirs: ${other}`);
    }
    assert.equal(differing.join('\n'), '');
  });

  it('for every command, with several kinds of user', async () => {
    const ours = new OwnClients();
    const commands = await sharedCommands(ours);
    const users = {
      nobody: 'on nopass',
      reader: 'on nopass ~* &* +@read',
      writer: 'on nopass ~* &* +@write',
      other: 'on nopass ~other:* &other.* +@all',
      own: 'on nopass %R~a:* ~b:* ~c +@all',
    };
    const prng = new Prng(1);
    const differing: string[] = [];
    for (const [user, rules] of Object.entries(users)) {
      for (const ask of [theirs, ours.ask.bind(ours)]) {
        await ask('a', ['ACL', 'SETUSER', user, 'reset', ...rules.split(' ')]);
      }
      for (const command of commands) {
        const args = ['ACL', 'DRYRUN', user, ...randomCall(prng, command)];
        const [own, other] = [comparable(ours.ask('a', args)), comparable(await theirs('a', args))];
        if (own !== other) differing.push(`${args.join(' ')}\n  ours:   ${own}\n  theirs: ${other}`);
      }
    }
    assert.equal(differing.join('\n'), '');
    assert.ok(commands.length > 250, `${commands.length}`);
  });

  for (const seed of seedsUpTo(3)) {
    it(`with random rules, seed ${seed}`, async () => {
      const prng = new Prng(seed);
      const ours = new OwnClients();
      const commands = await sharedCommands(ours);
      const compare = async (args: readonly string[]): Promise<string> => {
        const own = comparable(ours.ask('a', args));
        assert.equal(own, comparable(await theirs('a', args)), `seed ${seed}: ${args.join(' ')}`);
        return own;
      };
      await theirs('a', ['ACL', 'DELUSER', 'r']);
      let allowed = 0;
      let asked = 0;
      for (let i = 0; i < 150; i++) {
        const rules = Array.from({ length: 1 + prng.below(4) }, () => randomRule(prng, commands));
        await compare(['ACL', 'SETUSER', 'r', ...rules]);
        await compare(['ACL', 'GETUSER', 'r']);
        for (let j = 0; j < 20; j++) {
          const command = commands[prng.below(commands.length)]!;
          const answer = await compare(['ACL', 'DRYRUN', 'r', ...randomCall(prng, command)]);
          asked++;
          if (answer === '+OK') allowed++;
        }
      }
      assert.ok(allowed > asked / 50 && allowed < asked * 0.9, `${allowed} of ${asked} were allowed`);
    });
  }
});

const names = ['a:1', 'a:2', 'b:1', 'c', '{t}x'];
const patterns = ['*', 'a:*', 'b:?', 'c', '{t}*', '[ab]:1'];
const categories = [
  'read',
  'write',
  'string',
  'fast',
  'slow',
  'dangerous',
  'admin',
  'hash',
  'pubsub',
  'list',
];

function randomRule(prng: Prng, commands: readonly Command[], depth = 0): string {
  const pick = <T>(from: readonly T[]): T => from[prng.below(from.length)]!;
  const sign = pick(['+', '-', '+']);
  switch (prng.below(depth === 0 ? 16 : 9)) {
    case 0:
      return `${sign}@all`;
    case 1:
    case 2:
      return `${sign}@${pick(categories)}`;
    case 3:
    case 4:
      return `${sign}${pick(commands).fullName}`;
    case 5:
      return pick(['~', '%R~', '%W~', '%RW~', '~']) + pick(patterns);
    case 6:
      return `&${pick(patterns)}`;
    case 7:
      return pick(['allkeys', 'resetkeys', 'allchannels', 'resetchannels', '+select|0', '+GET']);
    case 8:
      return pick(['~x', '%R~a:*', 'resetkeys', '~a:*']);
    case 9:
    case 10: {
      const rules = Array.from({ length: 1 + prng.below(3) }, () => randomRule(prng, commands, 1));
      return `(${rules.join(' ')})`;
    }
    case 11:
      return pick(['on', 'off', 'nopass', 'resetpass', 'clearselectors']);
    case 12:
      return pick(['>one', '>two', '<one', '<two']);
    case 13:
      return pick(['reset', 'sanitize-payload', 'skip-sanitize-payload', 'nonsense', '+nonsense']);
    default:
      return pick(['+@all', 'resetkeys', '~a:*', '+@read']);
  }
}

/** Returns a command with its minimum number of arguments, or a few more. A `numkeys` argument is 1. */
function randomCall(prng: Prng, { fullName, spec }: Command): readonly string[] {
  const name = fullName.split('|');
  const { arity, keys } = spec;
  const step = keys?.step ?? 1;
  const count = Math.abs(arity) + (arity < 0 && keys?.countAt === undefined ? step * prng.below(2) : 0);
  const args = [...name];
  // Redis checks no key permissions for a PFMERGE of one key.
  const least = fullName === 'pfmerge' ? 3 : 0;
  while (args.length < Math.max(count, least)) args.push(names[prng.below(names.length)]!);
  if (keys?.countAt !== undefined) {
    args[keys.countAt] = '1';
    args[keys.countAt + 1] ??= names[prng.below(names.length)]!;
  }
  if (keys?.halfAfter !== undefined) args.splice(1, args.length, 'STREAMS', names[prng.below(5)]!, '0');
  return args;
}
