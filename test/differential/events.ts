/**
 * Compares keyspace notifications with `redis-server`, for random commands, scripts and transactions on three processes.
 * `expired` events are ignored, because their time depends on when a server finds the key.
 */

import assert from 'node:assert/strict';
import { readFile } from 'node:fs/promises';
import { after, before, describe, it } from 'node:test';
import { Prng } from '../../src/base/prng.ts';
import { EventSubscriber } from '../support/event-subscriber.ts';
import { RandomCommands } from '../support/random-commands.ts';
import { RedisClient, show } from '../support/redis-client.ts';
import { RedisServer } from '../support/redis-server.ts';
import { SlotCommands } from '../support/slot-commands.ts';
import { skipWithout } from '../support/tools.ts';
import { seedsUpTo } from './seeds.ts';
import { sharedCluster } from './shared-cluster.ts';

const skip = skipWithout('redis-server');

/** The commands that use no key, describe the server, or exist only in Dure. */
const skipped =
  /^(client|cluster|command|config|debug|dure|hello|info|memory|object|reset|scan|wait|quit|select|swapdb)/i;

/** Yields commands alone, in a transaction, or in a script. */
function* steps(seed: number): Generator<readonly (readonly string[])[]> {
  const prng = new Prng(seed);
  const plain = new RandomCommands(prng);
  const ofSlot = new SlotCommands(prng);
  for (;;) {
    const kind = prng.below(10);
    if (kind === 0) yield [['MULTI'], ofSlot.next(), ofSlot.next(), ofSlot.next(), ['EXEC']];
    else if (kind === 1) {
      const args = ofSlot.next();
      yield [['EVAL', 'return redis.pcall(unpack(ARGV))', '1', '{t}1', ...args]];
    } else {
      const args = plain.next();
      if (!skipped.test(args[0]!) && !/^(multi|exec|discard|watch)$/i.test(args[0]!)) yield [args];
    }
  }
}

describe('keyspace notifications equal those of redis-server', { skip }, () => {
  let server: RedisServer;
  let redis: RedisClient;
  let theirs: EventSubscriber;
  let clients: readonly RedisClient[] = [];
  let ours: EventSubscriber;

  before(async () => {
    server = await RedisServer.start();
    redis = new RedisClient(server.port);
    theirs = await EventSubscriber.open(server.port, '__key*__:*');
    const cluster = await sharedCluster();
    clients = [0, 1, 2].map((index) => new RedisClient(cluster.respPort(index)));
    ours = await EventSubscriber.open(cluster.respPort(2), '__key*__:*');
  });

  after(async () => {
    await clients[0]?.ask(['CONFIG', 'SET', 'notify-keyspace-events', '']);
    for (const client of [redis, ...clients, theirs, ours]) client?.end();
    await server?.end();
  });

  async function compare(classes: string, seed: number, count: number): Promise<void> {
    const prng = new Prng(seed);
    const database = String(prng.below(2) * 3);
    for (const client of [redis, ...clients]) {
      await client.ask(['SELECT', database]);
      await client.ask(['FLUSHALL']);
    }
    for (const client of [redis, clients[0]!]) {
      assert.equal(show(await client.ask(['CONFIG', 'SET', 'notify-keyspace-events', classes])), '+OK');
    }
    const shown = ['CONFIG', 'GET', 'notify-keyspace-events'];
    for (const client of clients) assert.equal(show(await client.ask(shown)), show(await redis.ask(shown)));
    let eventCount = 0;
    let at = 0;
    for (const commands of steps(seed)) {
      if (at++ === count) break;
      const client = prng.pick(clients);
      const context = `seed ${seed}, #${at}, ${classes}: ${JSON.stringify(commands)}`;
      for (const args of commands) {
        const replies = [await redis.ask(args), await client.ask(args)].map(show);
        // Only errors are compared, because the order of some replies differs.
        if (replies.some((reply) => reply.startsWith('-'))) assert.equal(replies[1], replies[0], context);
      }
      // Dure writes a key once if MSET names it twice.
      const isOnce = commands.some((args) => args.some((word) => /^mset/i.test(word)));
      const counted = (events: readonly string[]): readonly string[] =>
        isOnce ? [...new Set(events)] : events;
      const expected = counted(await theirs.takeUntilMarker(redis, `${at}`));
      assert.deepEqual(counted(await ours.takeUntilMarker(client, `${at}`)), expected, context);
      eventCount += expected.length;
    }
    assert.ok(eventCount > count / 10, `${eventCount} events of ${count} commands`);
  }

  it('for the collection commands of the fixture', async () => {
    const list = await readFile(new URL('../fixtures/collection-events.txt', import.meta.url), 'utf8');
    for (const classes of ['KA', 'Kn', 'KEshm', 'E$l']) {
      for (const client of [redis, clients[0]!]) {
        await client.ask(['SELECT', '0']);
        await client.ask(['FLUSHALL']);
        await client.ask(['CONFIG', 'SET', 'notify-keyspace-events', classes]);
      }
      for (const [at, line] of list.trim().split('\n').entries()) {
        for (const client of [redis, clients[0]!]) await client.ask(line.split(' '));
        const marker = `${classes}${at}`;
        const expected = await theirs.takeUntilMarker(redis, marker);
        assert.deepEqual(await ours.takeUntilMarker(clients[0]!, marker), expected, `${classes}: ${line}`);
      }
    }
  });

  for (const seed of seedsUpTo(2)) {
    for (const classes of ['AKE', 'K$g', 'EAm', 'nE$gm']) {
      it(`${classes}, seed ${seed}`, () => compare(classes, seed, 400));
    }
  }
});
