/**
 * Five nodes with three replicas a key, killed under load with acknowledged writes that only their replicated logs hold:
 * updates of single keys and of collections, and transactions across groups with their loans and undelivered rows.
 */

import assert from 'node:assert/strict';
import { Terminal } from '../../test/nemesis/terminal.ts';
import type { KilledCluster, Tally } from '../../test/released/manifest.ts';
import { delay, until } from '../../test/support/wait.ts';
import { commandsOf, type HeldWrite, prepare, type RowHold } from './held-writes.ts';
import { FAR_AWAY, Writer } from './writer.ts';

const names = ['n1', 'n2', 'n3', 'n4', 'n5'];
/** Key prefixes: the default policy, and linearizable. */
const policies = ['', 'strict:'];
/** How long the load runs alone. More would only enlarge the archive. */
const loadMs = 400;

const fillHash = "for i = 1, ARGV[1] do redis.call('HSET', KEYS[1], 'f' .. i, string.rep('v', 60)) end";

function inOneSlot(p: string): HeldWrite[] {
  const update = (setup: string, write: string, reads: HeldWrite['reads']): HeldWrite => ({
    setup: setup === '' ? [] : [setup],
    write: [write],
    reads,
  });
  return [
    update(`SET ${p}count 10`, `INCRBY ${p}count 5`, { [`GET ${p}count`]: '15' }),
    update(`SET ${p}text a`, `APPEND ${p}text b`, { [`GET ${p}text`]: 'ab' }),
    update('', `SET ${p}lock mine NX PXAT ${FAR_AWAY}`, {
      [`GET ${p}lock`]: 'mine',
      [`PEXPIRETIME ${p}lock`]: `(integer) ${FAR_AWAY}`,
    }),
    update(`SET ${p}taken x`, `GETDEL ${p}taken`, { [`EXISTS ${p}taken`]: '(integer) 0' }),
    update(`SET ${p}long x`, `SETRANGE ${p}long 20000 y`, { [`STRLEN ${p}long`]: '(integer) 20001' }),
    update(`HSET ${p}hash a 1`, `HSET ${p}hash b 2`, { [`HMGET ${p}hash a b`]: '["1", "2"]' }),
    update(`SADD ${p}set a b`, `SREM ${p}set a`, { [`SMEMBERS ${p}set`]: '["b"]' }),
    update(`ZADD ${p}zset 1 a 2 b`, `ZINCRBY ${p}zset 5 a`, { [`ZRANGE ${p}zset 0 -1`]: '["b", "a"]' }),
    update(`RPUSH ${p}list a b c`, `LPOP ${p}list`, { [`LRANGE ${p}list 0 -1`]: '["b", "c"]' }),
    update(`RPUSH ${p}dropped a`, `DEL ${p}dropped`, { [`TYPE ${p}dropped`]: 'none' }),
    {
      setup: [`XGROUP CREATE ${p}stream mail 0 MKSTREAM`],
      write: [`XADD ${p}stream 1-* f v`, `XREADGROUP GROUP mail ann STREAMS ${p}stream >`],
      reads: {
        [`XLEN ${p}stream`]: '(integer) 1',
        [`XPENDING ${p}stream mail`]: '[(integer) 1, "1-0", "1-0", [["ann", "1"]]]',
      },
    },
    {
      setup: [['EVAL', fillHash, '1', `${p}parts`, '600']],
      write: [`HSET ${p}parts f300 changed new added`],
      reads: { [`HLEN ${p}parts`]: '(integer) 601', [`HMGET ${p}parts f300 new`]: '["changed", "added"]' },
    },
    {
      setup: [`SET ${p}{${p}}stock 3`],
      write: ['MULTI', `DECR ${p}{${p}}stock`, `RPUSH ${p}{${p}}orders tea`, 'EXEC'],
      reads: { [`GET ${p}{${p}}stock`]: '2', [`LRANGE ${p}{${p}}orders 0 -1`]: '["tea"]' },
    },
  ];
}

function transfer(from: string, to: string, amount: number): string[] {
  return ['MULTI', `DECRBY ${from} ${amount}`, `INCRBY ${to} ${amount}`, 'EXEC'];
}

/** Returns hash tags of distinct slots, by whether they have the replicas of slot 0. */
async function findTags(nodes: Writer): Promise<{ shared: string[]; other: string[] }> {
  type Range = [first: number, last: number, ...replicas: [host: unknown, port: number][]];
  const terminal = await Terminal.open(nodes.port('n1'));
  const ranges = (await terminal.ask('CLUSTER', 'SLOTS')).reply as unknown as Range[];
  const replicasOf = (slot: number): string => {
    const [, , ...replicas] = ranges.find(([first, last]) => first <= slot && slot <= last)!;
    return String(replicas.map(([, port]) => port).sort());
  };
  const tags = { shared: [] as string[], other: [] as string[] };
  for (let i = 0; i < 100; i++) {
    const slot = (await terminal.ask('CLUSTER', 'KEYSLOT', `{${i}}`)).reply as number;
    // Slot 1 is in the same partition as slot 0, for which the map lists all nodes.
    tags[replicasOf(slot) === replicasOf(1) ? 'shared' : 'other'].push(`{${i}}`);
  }
  terminal.close();
  assert.ok(tags.shared.length >= 8, `only ${tags.shared.length} tags have the replicas of slot 0`);
  return tags;
}

/** Repeats a request, one at a time, until its node is killed. */
async function repeat(port: number, lines: readonly string[]): Promise<Tally> {
  const terminal = await Terminal.open(port);
  const request = lines.map((line) => line.split(' '));
  for (let acknowledged = 0; ; acknowledged++) {
    const answers = await Promise.all(request.map((words) => terminal.ask(...words))).catch(() => undefined);
    if (answers === undefined) return { request, acknowledged };
    assert.deepEqual([...new Set([answers.at(-1)!.reply].flat())], [acknowledged + 1], answers.at(-1)!.text);
  }
}

/** A transaction between a key of the wide group and a key of another one, and the same with an amount of 0. */
function acrossGroups(from: string, to: string): HeldWrite & { readonly borrow: readonly string[] } {
  return {
    setup: [`SET ${from} 100`, `SET ${to} 0`],
    borrow: transfer(from, to, 0),
    write: transfer(from, to, 30),
    reads: { [`GET ${from}`]: '70', [`GET ${to}`]: '30' },
  };
}

export async function writeLogs(scratch: string, hold: RowHold, archive: string): Promise<KilledCluster> {
  // With this number of partitions, no other key shares a lent one. The timeouts outlast the hold.
  const settings = {
    clusterName: 'bank',
    partitions: 1024,
    limits: { requestTimeoutMs: '20s', silenceMaxMs: '10s' },
  };
  const nodes = new Writer(scratch, hold.command, names, settings);
  const anywhere = (i: number): string => names[i % names.length]!;
  try {
    await nodes.begin();
    await nodes.policy('n1', 'strict:', 'PC/EC');
    const { shared, other } = await findTags(nodes);
    const transfers = policies.map((policy) =>
      acrossGroups(`${policy}held:${shared.pop()}from`, `${policy}held:${other.pop()}to`),
    );
    const writes = policies.flatMap((policy): HeldWrite[] => [
      ...inOneSlot(`${policy}held:`),
      {
        setup: [`SET ${policy}held:plain old`],
        write: [`SET ${policy}held:plain new`],
        reads: { [`GET ${policy}held:plain`]: 'new' },
      },
    ]);
    writes.push(...transfers);
    const journaled = await prepare(nodes, 'n1', writes);
    const requests = policies.flatMap((policy) => [
      [`INCR ${policy}load:count`],
      [`RPUSH ${policy}load:list x`],
      [`HINCRBY ${policy}load:hash f 1`],
      [
        'MULTI',
        `INCR ${policy}load:${shared.pop()}left`,
        `RPUSH ${policy}load:${other.pop()}right x`,
        'EXEC',
      ],
    ]);
    const load = Promise.all(requests.map((lines, i) => repeat(nodes.port(anywhere(i)), lines)));
    await delay(loadMs);
    // A loan begins only once its entry is applied. The wide leader keeps one that transactions use repeatedly.
    for (let i = 0; i < 20; i++)
      await nodes.record('n1', commandsOf(transfers.flatMap(({ borrow }) => borrow)));
    await delay(100);
    hold.start();
    await Promise.all(writes.map(({ write }, i) => nodes.record(anywhere(i), commandsOf(write))));
    await nodes.crash(names);
    hold.end();
    const tallies = await load;
    for (const { request, acknowledged } of tallies) assert.ok(acknowledged > 5, String(request));
    nodes.pack(archive);

    await nodes.begin();
    await until(() => nodes.attempt('n1', 'DBSIZE'), 'the nodes serve all partitions', 60_000);
    assert.deepEqual(await nodes.record('n1', journaled), journaled, 'the release recovers its own logs');
    const again = writes.flatMap(({ write, reads }) => [...write, ...Object.keys(reads)]);
    const updates = await nodes.record('n2', commandsOf(again));
    return { nodes: names, settings, journaled, tallies, updates };
  } finally {
    hold.end();
    nodes.kill();
  }
}
