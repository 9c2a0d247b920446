/**
 * Publish and subscribe against the real thing: three clients say the same at random to a `redis-server` and to three
 * nodes, each client to a node of its own, and must be sent the same.
 */

import assert from 'node:assert/strict';
import { after, before, describe, it } from 'node:test';
import { Prng } from '../../src/base/prng.ts';
import { ReplyParser } from '../../src/resp/reply-parser.ts';
import { PushReply, type RespValue } from '../../src/resp/value.ts';
import type { TestCluster } from '../support/cluster.ts';
import { show } from '../support/redis-client.ts';
import { RedisServer } from '../support/redis-server.ts';
import { command, RawClient } from '../support/resp-server.ts';
import { skipWithout } from '../support/tools.ts';
import { seedsUpTo } from './seeds.ts';
import { sharedCluster } from './shared-cluster.ts';

const skip = skipWithout('redis-server');
const names = ['a', 'ab', 'b', 'news'];
const patterns = ['a*', '?', 'news', '[ab]'];

function randomCommand(random: Prng): readonly string[] {
  const few = (all: readonly string[]): string[] => {
    return Array.from({ length: 1 + random.below(2) }, () => random.pick(all));
  };
  const kinds: readonly (() => readonly string[])[] = [
    () => ['SUBSCRIBE', ...few(names)],
    () => ['PSUBSCRIBE', ...few(patterns)],
    () => ['SSUBSCRIBE', random.pick(names)],
    () => ['UNSUBSCRIBE', ...(random.below(3) === 0 ? [] : few(names))],
    () => ['PUNSUBSCRIBE', ...(random.below(3) === 0 ? [] : few(patterns))],
    () => ['SUNSUBSCRIBE', ...(random.below(3) === 0 ? [] : few(names))],
    () => ['PUBLISH', random.pick(names), `m${random.below(1000)}`],
    () => ['PUBLISH', random.pick(names), ''],
    () => ['PUBLISH', random.pick(names), 'x'.repeat(random.below(3000))],
    () => ['SPUBLISH', random.pick(names), `s${random.below(1000)}`],
    () => ['PUBSUB', random.pick(['CHANNELS', 'SHARDCHANNELS']), ...(random.below(2) === 0 ? [] : ['a*'])],
    () => ['PUBSUB', 'NUMSUB', ...few(names)],
    () => ['PUBSUB', 'NUMPAT'],
    () => ['PUBSUB', random.pick(['NOTHING', 'NUMPAT', 'CHANNELS']), 'a', 'b'],
    () => [random.pick(['SUBSCRIBE', 'PUBLISH', 'PUBSUB', 'SPUBLISH', 'PSUBSCRIBE'])],
    () => ['GET', 'no key'],
    () => ['PING', ...(random.below(2) === 0 ? [] : ['hi'])],
    () => ['MULTI'],
    () => ['RESET'],
    () => ['HELLO', random.pick(['2', '3', '3', '3'])],
  ];
  return random.pick(kinds)();
}

/** What follows a command at once: nothing is to be heard within a transaction, and most are to speak RESP3. */
const sequels: ReadonlyMap<string, readonly (readonly string[])[]> = new Map([
  ['MULTI', [['SUBSCRIBE', 'b'], ['GET', 'k'], ['EXEC']]],
  ['RESET', [['HELLO', '3']]],
]);

/** A client that tells apart what it was sent for each step. */
class Client {
  readonly #raw: RawClient;

  private constructor(raw: RawClient) {
    this.#raw = raw;
  }

  static async to(port: number): Promise<Client> {
    return new Client(await RawClient.connect(port));
  }

  say(words: readonly string[]): void {
    this.#raw.send(command(...words));
  }

  /** All that came until the answer to a last PING; in no order, since Redis has none among patterns. */
  async heard(mark: string): Promise<string[]> {
    this.say(['PING', mark]);
    const raw = this.#raw;
    await raw.until(() => raw.received.endsWith(`${mark}\r\n`), `the answer to PING ${mark}`);
    const parser = new ReplyParser();
    parser.push(Buffer.from(raw.received, 'latin1'));
    raw.received = '';
    const values: string[] = [];
    for (let value = parser.next(); value !== undefined; value = parser.next()) values.push(shown(value));
    return values.sort();
  }

  end(): void {
    this.#raw.socket.destroy();
  }
}

function shown(value: RespValue): string {
  if (value instanceof PushReply) return `>${shown(value.items)}`;
  const text = show(value);
  // Names come in the order of a hash table.
  if (/^\["[ps]?unsubscribe"/.test(text)) return text.replace(/, "[^"]*"/, ', a name');
  if (Array.isArray(value) && value.every((item) => item instanceof Uint8Array)) {
    return value.map(show).sort().join(' ');
  }
  return /"server"/.test(text) ? 'a greeting' : text;
}

describe('publish and subscribe as redis-server does', { skip }, () => {
  let server: RedisServer;
  let cluster: TestCluster;
  let port: number;

  before(async () => {
    server = await RedisServer.start();
    port = server.port;
    cluster = await sharedCluster();
  });
  after(() => server?.end());

  for (const seed of seedsUpTo(2)) {
    it(`seed ${seed}`, async (test) => {
      const random = new Prng(seed);
      const theirs = await Promise.all([0, 1, 2].map(() => Client.to(port)));
      const ours = await Promise.all([0, 1, 2].map((at) => Client.to(cluster.respPort(at))));
      test.after(() => {
        for (const client of [...theirs, ...ours]) client.end();
      });
      const said: string[] = [];
      let messages = 0;
      for (let step = 0; step < 700; step++) {
        const who = random.below(3);
        const words = randomCommand(random);
        const block = [words, ...(sequels.get(words[0]!) ?? [])];
        said.push(`${who}: ${block.map((one) => one.join(' ')).join('; ')}`);
        for (const clients of [theirs, ours]) for (const one of block) clients[who]!.say(one);
        // Who spoke first: its answer says that all others were told.
        const order = [who, ...[0, 1, 2].filter((other) => other !== who)];
        for (const at of order) {
          const expected = await theirs[at]!.heard(`mark${step}`);
          messages += expected.filter((text) => text.includes('message')).length;
          assert.deepEqual(await ours[at]!.heard(`mark${step}`), expected, said.slice(-12).join('\n'));
        }
      }
      assert.ok(messages > 50, `${messages} messages were compared`);
    });
  }
});
