/** Compares commands that Redis 7.2 lacks with Redis 8 or Valkey 9, on a fake node and on three processes. */

import assert from 'node:assert/strict';
import { after, before, describe, it } from 'node:test';
import { Prng } from '../../src/base/prng.ts';
import type { RespValue } from '../../src/resp/value.ts';
import { comparable } from '../support/comparable.ts';
import { askFakeNode } from '../support/fake-server.ts';
import { RedisClient } from '../support/redis-client.ts';
import { RedisServer, type ServerName } from '../support/redis-server.ts';
import { skipWithout } from '../support/tools.ts';
import { seedsUpTo } from './seeds.ts';
import { withNodes } from './shared-cluster.ts';

type Ask = (args: readonly string[]) => RespValue | Promise<RespValue>;

/** Yields `count` random commands, or about as many. */
export type CommandSource = (prng: Prng, count: number) => Iterable<readonly string[]>;

async function compare(theirs: Ask, ours: Ask, commands: Iterable<readonly string[]>): Promise<void> {
  const transcript: string[] = [];
  for (const ask of [theirs, ours]) await ask(['FLUSHALL']);
  for (const args of commands) {
    const expected = comparable(args, await theirs(args));
    transcript.push(`${JSON.stringify(args).slice(0, 200)} → ${expected}`);
    const actual = comparable(args, await ours(args));
    if (actual !== expected) assert.fail(`${transcript.slice(-12).join('\n')}\nbut Dure replied ${actual}`);
  }
}

/** Defines the tests that send the commands of `source` to Dure and to `name`, and expect equal replies and errors. */
export function compareWithServer(name: ServerName, subject: string, source: CommandSource): void {
  describe(`${subject} get the replies of ${name}`, { skip: skipWithout(name) }, () => {
    let server: RedisServer;
    let client: RedisClient;
    const theirs: Ask = (args) => client.ask(args);

    before(async () => {
      server = await RedisServer.start([], name);
      client = new RedisClient(server.port);
    });

    after(async () => {
      client?.end();
      await server?.end();
    });

    for (const seed of seedsUpTo(5))
      it(`on a fake node, seed ${seed}`, () => compare(theirs, askFakeNode(), source(new Prng(seed), 3000)));

    it('on three processes, each command at a random node', () =>
      withNodes((nodes) => {
        const prng = new Prng(1);
        return compare(theirs, (args) => prng.pick(nodes).ask(args), source(prng, 200));
      }));
  });
}

/** Returns up to `countMax` random options. Each is a line of words. */
export function someOptions(prng: Prng, options: readonly string[], countMax: number): string[] {
  return Array.from({ length: prng.below(countMax + 1) }, () => prng.pick(options).split(' ')).flat();
}
