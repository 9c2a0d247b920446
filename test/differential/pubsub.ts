/**
 * Compares publish/subscribe with `redis-server`. Three clients send the same random commands to Redis and to three
 * nodes, each client to its own node, and must receive the same.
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

/**
 * The commands that directly follow another. A transaction ends at once, so that no message arrives in it, and most
 * clients use RESP3.
 */
const followUps: ReadonlyMap<string, readonly (readonly string[])[]> = new Map([
  ['MULTI', [['SUBSCRIBE', 'b'], ['GET', 'k'], ['EXEC']]],
  ['RESET', [['HELLO', '3']]],
]);

/** A client that separates its input by steps. */
class Client {
  readonly #raw: RawClient;

  private constructor(raw: RawClient) {
    this.#raw = raw;
  }

  static async open(port: number): Promise<Client> {
    return new Client(await RawClient.connect(port));
  }

  send(words: readonly string[]): void {
    this.#raw.send(command(...words));
  }

  /** Sends a PING, and returns all input up to its reply. That is sorted, because Redis has no order among patterns. */
  async receive(marker: string): Promise<string[]> {
    this.send(['PING', marker]);
    const raw = this.#raw;
    await raw.until(() => raw.received.endsWith(`${marker}\r\n`), `the reply to PING ${marker}`);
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

describe('publish/subscribe behaves as in redis-server', { skip }, () => {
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
      const theirs = await Promise.all([0, 1, 2].map(() => Client.open(port)));
      const ours = await Promise.all([0, 1, 2].map((at) => Client.open(cluster.respPort(at))));
      test.after(() => {
        for (const client of [...theirs, ...ours]) client.end();
      });
      const transcript: string[] = [];
      let messages = 0;
      for (let step = 0; step < 700; step++) {
        const sender = random.below(3);
        const words = randomCommand(random);
        const block = [words, ...(followUps.get(words[0]!) ?? [])];
        transcript.push(`${sender}: ${block.map((one) => one.join(' ')).join('; ')}`);
        for (const clients of [theirs, ours]) for (const one of block) clients[sender]!.send(one);
        // The sender comes first: its reply shows that all subscribers have been sent the message.
        const order = [sender, ...[0, 1, 2].filter((other) => other !== sender)];
        for (const at of order) {
          const expected = await theirs[at]!.receive(`mark${step}`);
          messages += expected.filter((text) => text.includes('message')).length;
          assert.deepEqual(
            await ours[at]!.receive(`mark${step}`),
            expected,
            transcript.slice(-12).join('\n'),
          );
        }
      }
      assert.ok(messages > 50, `${messages} messages were compared`);
    });
  }
});
