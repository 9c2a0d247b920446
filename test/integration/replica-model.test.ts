/** The simulation's model of a Redis replica rejects the commands that Redis 8 rejects, and otherwise ends with the same values. */

import assert from 'node:assert/strict';
import { it } from 'node:test';
import {
  apply,
  type Dataset,
  type Entry,
  formatEntry,
  storeKeyOf,
} from '../../sim/oracles/changes/replica-model.ts';
import { Rejection } from '../../sim/oracles/changes/stream-model.ts';
import { READS_BY_TYPE, valueOfReply } from '../../sim/workloads/datasets.ts';
import { type Reply, replyOf } from '../../sim/world/resp.ts';
import { Prng } from '../../src/base/prng.ts';
import { ErrorReply } from '../../src/resp/value.ts';
import { RedisClient } from '../support/redis-client.ts';
import { RedisServer } from '../support/redis-server.ts';
import { skipWithout } from '../support/tools.ts';

/** The lowercase words are drawn from `choices`. Each round uses the commands of one type, and a few others. */
const commandsByType = [
  'SET k name|SET k name PXAT time|SET k name KEEPTTL|SETRANGE k number name',
  'HSET k name name|HSET k name name name|HDEL k name|HPEXPIREAT k time FIELDS 1 name',
  'SADD k name name|SREM k name name',
  'ZADD k score name score name|ZREM k name name',
  'LPUSH k name name|RPUSH k name name|LPOP k number|RPOP k|LSET k number name|LREM k number name|LINSERT k side name name',
  [
    'XADD k id name name|XADD k id name name|XADD k MAXLEN 0 id name name|XDEL k id|XTRIM k MAXLEN number|XTRIM k MINID id',
    'XSETID k id ENTRIESADDED number MAXDELETEDID id|XACK k G id|XCLAIM k G name 0 id TIME 5 RETRYCOUNT 2 FORCE JUSTID',
    'XCLAIM k G name 0 id id TIME 7 RETRYCOUNT 1 FORCE|XCLAIM k G name 0 id TIME 9 LASTID id',
    'XGROUP CREATE k G id ENTRIESREAD number|XGROUP CREATE k G id MKSTREAM|XGROUP SETID k G id ENTRIESREAD number',
    'XGROUP DESTROY k G|XGROUP CREATECONSUMER k G name|XGROUP DELCONSUMER k G name',
  ].join('|'),
].map((text) => text.split('|'));
const others = ['DEL k', 'PERSIST k', 'PEXPIREAT k time', 'FLUSHDB', ...commandsByType.flat()];

const choices: Readonly<Record<string, readonly string[]>> = {
  name: ['a', 'b', 'c', ''],
  number: ['-2', '-1', '0', '1', '1', '2', '5'],
  score: ['1', '0.1', '-inf', '1e+30', '2.50', 'nan'],
  side: ['BEFORE', 'AFTER'],
  id: ['0-0', '1-0', '1-1', '2-0', '10-0'],
  time: ['40000000000000', '40000000000001'],
};

async function entryIn(ask: (words: readonly string[]) => Promise<Reply>): Promise<Entry | undefined> {
  const type = String(await ask(['TYPE', 'k']));
  if (type === 'none') return undefined;
  const reply = await ask(READS_BY_TYPE[type]!('k'));
  const fields = type === 'hash' ? (reply as string[]).filter((_, at) => at % 2 === 0) : [];
  const times =
    type === 'hash' ? await ask(['HPEXPIRETIME', 'k', 'FIELDS', `${fields.length}`, ...fields]) : [];
  return {
    value: valueOfReply(type, reply, times as number[]),
    expireAt: Math.max(0, Number(await ask(['PEXPIRETIME', 'k']))),
  };
}

it('the model of a replica agrees with Redis 8', { skip: skipWithout('redis-8') }, async (context) => {
  const server = await RedisServer.start([], 'redis-8');
  const client = new RedisClient(server.port);
  context.after(() => {
    client.end();
    return server.end();
  });
  const ask = async (words: readonly string[]): Promise<Reply> => replyOf(await client.ask(words));
  const prng = new Prng(1);
  for (let round = 0; round < 150; round++) {
    // Streams have the most commands.
    const own = commandsByType[round % 10] ?? commandsByType.at(-1)!;
    const dataset: Dataset = new Map();
    const sent: string[] = [];
    await ask(['FLUSHALL']);
    for (let left = 30; left > 0; left--) {
      const template = prng.pick(prng.chance(0.85) ? own : others);
      const words = template.split(' ').map((word) => prng.pick(choices[word] ?? [word]));
      sent.push(words.join(' '));
      const run = (): unknown => apply(dataset, { database: 0, words });
      if ((await ask(words)) instanceof ErrorReply) assert.throws(run, Rejection, sent.join('\n'));
      else assert.doesNotThrow(run, sent.join('\n'));
      const [ours, theirs] = [dataset.get(storeKeyOf(0, 'k')), await entryIn(ask)].map(formatEntry);
      assert.equal(ours, theirs, `${sent.join('\n')}\n${ours}\n${theirs}`);
    }
  }
});
