/** Runs commands at every node of an upgraded cluster, and checks their effects at the others. */

import assert from 'node:assert/strict';
import { Redis } from 'ioredis';
import { Terminal } from '../nemesis/terminal.ts';
import { until } from '../support/wait.ts';
import type { Nodes } from './nodes.ts';

/** Uses the features of 0.1.0: strings, strict keys, siblings and policies. */
export async function useStrings(nodes: Nodes, round: string): Promise<void> {
  const names = [...nodes.terminals.keys()];
  const all = ['DURE.WITH', 'R=3', 'W=3', 'DO'];
  for (const [index, name] of names.entries()) {
    const [key, cart, bin] = [`{${round}${name}}`, `cart:${round}:${name}`, `bin:${round}:${name}`];
    assert.equal(await nodes.ask(name, ...all, 'SET', key, 'x', 'PX', '3600000'), 'OK');
    assert.equal(await nodes.ask(name, 'MSET', `${key}1`, '1', `${key}2`, '2'), 'OK');
    const policy = await nodes.ask(name, 'DURE.POLICY', 'SET', cart, 'PA/EC', 'SIBLINGS');
    assert.match(policy, /missed, \[\]/, policy);
    for (const [i, other] of names.entries()) {
      assert.equal(await nodes.ask(other, ...all, 'GET', key), 'x');
      assert.equal(
        await nodes.ask(other, 'DURE.WITH', 'PC/EC', 'DO', 'APPEND', bin, 'x'),
        `(integer) ${i + 1}`,
      );
      assert.equal(await nodes.ask(other, 'INCR', `${key}count`), `(integer) ${i + 1}`);
      assert.equal(await nodes.ask(other, 'SET', cart, other), 'OK');
    }
    const reader = names[(index + 1) % names.length]!;
    const siblings = await nodes.ask(reader, 'DURE.GET', cart);
    const [, context, values] = /context, ([^,]+), values, \[(.*)\]\]$/.exec(siblings)!;
    assert.deepEqual(values!.split(', ').toSorted(), names.toSorted());
    assert.equal(await nodes.ask(name, 'DURE.SET', cart, 'merged', 'CONTEXT', context!), 'OK');
    assert.equal(await nodes.ask(reader, 'GET', cart), 'merged');
    assert.equal(await nodes.ask(name, ...all, 'DEL', key), '(integer) 1');
    assert.equal(await nodes.ask(reader, 'EXISTS', key, `${key}1`, `${key}2`), '(integer) 2');
    assert.match(await nodes.ask(name, 'SCAN', '0', 'COUNT', '1000'), new RegExp(`\\{${round}${name}\\}1`));
  }
}

/** Uses the features that 0.2.0 added: collections, transactions, databases, functions, users and messages. */
export async function useCollections(nodes: Nodes, round: string): Promise<void> {
  const names = [...nodes.terminals.keys()];
  for (const [index, name] of names.entries()) {
    const other = names[(index + 1) % names.length]!;
    const id = `${round}${name}`;
    for (const policy of ['PA/EC', 'PC/EC'])
      await changeCollections(nodes, name, other, `{${id}${policy}}`, policy);
    await useDatabase(nodes, name, other, id);

    const library = `#!lua name=${id}\nredis.register_function('${id}', function(keys) return redis.call('INCR', keys[1]) end)`;
    assert.equal(await nodes.ask(name, 'FUNCTION', 'LOAD', library), id);
    assert.equal(await nodes.ask(other, 'FCALL', id, '1', `calls:${id}`), '(integer) 1');
    assert.equal(await nodes.ask(name, 'ACL', 'SETUSER', id, 'on', '>secret', '~*', '+get'), 'OK');
    assert.equal(await nodes.ask(other, 'ACL', 'DRYRUN', id, 'GET', 'k'), 'OK');
    await exchangeMessages(nodes, name, other, id);
  }
}

/** Two nodes change the same large hash, list and stream, and run a transaction over them. */
async function changeCollections(
  nodes: Nodes,
  name: string,
  other: string,
  tag: string,
  policy: string,
): Promise<void> {
  assert.match(await nodes.ask(name, 'DURE.POLICY', 'SET', tag, policy), /missed, \[\]/);
  const [hash, list, stream] = [`${tag}hash`, `${tag}list`, `${tag}stream`];
  const fields = Array.from({ length: 200 }, (_, i) => [`f${i}`, 'x'.repeat(60)]).flat();
  assert.equal(await nodes.ask(name, 'HSET', hash, ...fields), '(integer) 200');
  assert.equal(await nodes.ask(other, 'HDEL', hash, 'f7'), '(integer) 1');
  assert.equal(await nodes.ask(name, 'RPUSH', list, 'a', 'b'), '(integer) 2');
  assert.equal(await nodes.ask(name, 'XGROUP', 'CREATE', stream, 'g', '0', 'MKSTREAM'), 'OK');
  // Pipelined, so that no command of the load gets into the transaction.
  const transaction = [
    ['MULTI'],
    ['HLEN', hash],
    ['LPOP', list],
    ['XADD', stream, '1-1', 'f', 'v'],
    ['EXEC'],
  ];
  const replies = await Promise.all(transaction.map((words) => nodes.ask(other, ...words)));
  assert.equal(replies.at(-1), '[(integer) 199, a, 1-1]');
  assert.equal(
    await nodes.ask(name, 'XREADGROUP', 'GROUP', 'g', 'c', 'STREAMS', stream, '>'),
    `[[${stream}, [[1-1, [f, v]]]]]`,
  );
  assert.equal(await nodes.ask(other, 'RENAME', list, `${list}2`), 'OK');
  assert.equal(await nodes.ask(name, 'EXISTS', hash, list, `${list}2`), '(integer) 2');
  assert.equal(await nodes.ask(name, 'DEL', hash, list, `${list}2`, stream), '(integer) 3');
  assert.equal(await nodes.ask(other, 'HLEN', hash), '(integer) 0');
}

/** Uses new connections, because the load uses the existing ones in database 0. */
async function useDatabase(nodes: Nodes, name: string, other: string, key: string): Promise<void> {
  const [writer, reader] = [
    await Terminal.open(nodes.redisPort(name)),
    await Terminal.open(nodes.redisPort(other)),
  ];
  try {
    for (const terminal of [writer, reader]) await terminal.ask('SELECT', '5');
    assert.equal((await writer.ask('SET', key, 'x')).text, 'OK');
    assert.equal((await reader.ask('KEYS', '*')).text, `[${key}]`);
    assert.equal((await reader.ask('FLUSHDB')).text, 'OK');
    assert.equal((await writer.ask('GET', key)).text, '(nil)');
  } finally {
    writer.close();
    reader.close();
  }
}

async function exchangeMessages(nodes: Nodes, name: string, other: string, channel: string): Promise<void> {
  const client = new Redis({ host: '127.0.0.1', port: nodes.redisPort(other) });
  try {
    const popped = client.blpop(`jobs:${channel}`, 60);
    assert.equal(await nodes.ask(name, 'RPUSH', `jobs:${channel}`, 'job'), '(integer) 1');
    assert.deepEqual(await popped, [`jobs:${channel}`, 'job']);
    let received: string | undefined;
    client.on('message', (_, text) => {
      received = text;
    });
    await client.subscribe(channel);
    assert.equal(await nodes.ask(name, 'PUBLISH', channel, 'news'), '(integer) 1');
    await until(() => received === 'news', `the message from ${name} reaches ${other}`);
  } finally {
    client.disconnect();
  }
}
