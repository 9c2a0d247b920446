/** Compares the commands on hash fields with Redis 8, their events included, and BYPOLYGON and NOSCORES with Valkey 9. */

import assert from 'node:assert/strict';
import { it } from 'node:test';
import { Prng } from '../../src/base/prng.ts';
import { EventSubscriber } from '../support/event-subscriber.ts';
import { RedisClient } from '../support/redis-client.ts';
import { RedisServer } from '../support/redis-server.ts';
import { skipWithout } from '../support/tools.ts';
import { compareWithServer, someOptions } from './newer-servers.ts';
import { sharedCluster } from './shared-cluster.ts';

const fields = ['f', 'g', 'h'];
const times = ['4000000000', '4100000000', '1'];
const expiries = ['EXAT 4000000000', 'pxat 4100000000000', 'EXAT 1', 'EX 0'];
const invalid = [
  'EX -1',
  'PX x',
  'EXAT 9999999999999',
  'EXAT',
  'NOPE',
  'PERSIST',
  'KEEPTTL',
  'FNX',
  'FIELDS 1 f',
];

function fieldsBlock(prng: Prng, hasValues: boolean): string[] {
  const names = Array.from({ length: 1 + prng.below(3) }, () => prng.pick(fields));
  const count = prng.chance(0.9) ? String(names.length) : prng.pick(['0', '-1', 'x', '1', '9', '3000000000']);
  return ['FIELDS', count, ...names.flatMap((name) => (hasValues ? [name, String(prng.below(9))] : [name]))];
}

/** Places random options before and after the fields. */
function withOptions(prng: Prng, block: readonly string[], valid: readonly string[]): string[] {
  const options = prng.chance(0.2) ? [...valid, ...invalid] : valid;
  return [
    ...someOptions(prng, options, 2),
    ...block,
    ...someOptions(prng, options, prng.chance(0.2) ? 1 : 0),
  ];
}

function hashCommand(prng: Prng): string[] {
  const key = prng.chance(0.05) ? 'text' : prng.pick(['a', 'b']);
  const block = fieldsBlock(prng, false);
  return prng.pick([
    ['HSETEX', key, ...withOptions(prng, fieldsBlock(prng, true), [...expiries, 'FNX', 'FXX', 'KEEPTTL'])],
    ['HGETEX', key, ...withOptions(prng, block, [...expiries, 'PERSIST'])],
    ['HEXPIREAT', key, prng.pick(times), ...withOptions(prng, block, ['NX', 'XX', 'GT', 'LT'])],
    [prng.pick(['HGETDEL', 'HPERSIST', 'HEXPIRETIME']), key, ...block],
    ['HSET', key, prng.pick(fields), 'v'],
  ]);
}

compareWithServer('redis-8', 'commands on hash fields', function* (prng, count) {
  yield ['SET', 'text', 'v'];
  for (let at = 0; at < count; at += 2) {
    yield hashCommand(prng);
    const key = prng.pick(['a', 'b']);
    yield prng.pick([
      ['HGETALL', key],
      ['HPEXPIRETIME', key, 'FIELDS', '3', ...fields],
      ['EXISTS', key],
    ]);
  }
});

compareWithServer('valkey-server', 'NX and XX of HSETEX', function* (prng, count) {
  for (let at = 0; at < count; at += 20) {
    const conditions = [...someOptions(prng, ['NX', 'XX'], 1), ...someOptions(prng, ['FNX', 'FXX'], 1)];
    yield ['HSETEX', 'a', ...conditions, 'FIELDS', '1', prng.pick(fields), String(at)];
    yield [prng.pick(['DEL', 'HGETALL', 'HGETALL']), 'a'];
  }
});

function otherCommand(prng: Prng): string[] {
  return prng.pick([
    ['SET', 's', prng.pick(['x', 'y']), prng.pick(['IFEQ', 'IFNE']), 'x'],
    ['DELEX', prng.pick(['s', 'a']), ...someOptions(prng, ['IFEQ x'], 1)],
    ['MSETEX', '2', 's', 'x', '{s}2', 'y', ...someOptions(prng, ['NX', 'XX', 'EX 100'], 2)],
  ]);
}

it('newer commands emit the keyspace events of redis-8', { skip: skipWithout('redis-8') }, async (t) => {
  const port = (await sharedCluster()).respPort(0);
  const server = await RedisServer.start([], 'redis-8');
  const redis = new RedisClient(server.port);
  const dure = new RedisClient(port);
  const theirs = await EventSubscriber.open(server.port, '__key*__:*');
  const ours = await EventSubscriber.open(port, '__key*__:*');
  t.after(async () => {
    await dure.ask(['CONFIG', 'SET', 'notify-keyspace-events', '']);
    for (const client of [redis, dure, theirs, ours]) client.end();
    await server.end();
  });
  for (const client of [redis, dure]) {
    await client.ask(['FLUSHALL']);
    await client.ask(['CONFIG', 'SET', 'notify-keyspace-events', 'Kg$hn']);
  }
  const prng = new Prng(1);
  for (let at = 0; at < 400; at++) {
    const args = prng.chance(0.8) ? hashCommand(prng) : otherCommand(prng);
    for (const client of [redis, dure]) await client.ask(args);
    const expected = await theirs.takeUntilMarker(redis, `${at}`);
    assert.deepEqual(await ours.takeUntilMarker(dure, `${at}`), expected, args.join(' '));
  }
});

compareWithServer('valkey-server', 'polygons and ZSCAN NOSCORES', function* (prng, count) {
  const position = (): string[] => [
    (10 + prng.below(2000) / 997).toFixed(5),
    (40 + prng.below(2000) / 991).toFixed(5),
  ];
  for (let at = 0; at < 40; at++) yield ['GEOADD', '{t}g', ...position(), `m${at}`];
  yield ['ZADD', 'z', '1', 'a', '2', 'b'];
  yield ['ZSCAN', 'z', '0', 'NOSCORES'];
  for (let at = 0; at < count; at += 10) {
    const vertices = Array.from({ length: 3 + prng.below(4) }, position);
    const given = prng.chance(0.8) ? String(vertices.length) : prng.pick(['2', '-1', 'x', '3', '50']);
    const polygon = ['BYPOLYGON', given, ...vertices.flat()];
    const options = someOptions(
      prng,
      ['ASC', 'DESC', 'COUNT 3', 'WITHDIST', 'FROMMEMBER m1', 'BYRADIUS 1 km'],
      2,
    );
    yield ['GEOSEARCH', prng.pick(['{t}g', '{t}g', 'missing']), ...polygon, ...options];
    yield ['GEOSEARCHSTORE', '{t}found', '{t}g', ...polygon];
  }
});
