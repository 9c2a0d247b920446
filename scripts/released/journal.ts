/**
 * Four nodes with three replicas a key, killed under load with acknowledged writes that only their consensus journals
 * hold: updates of single keys, of collections and across slots, in every kind of entry that stores a record.
 */

import assert from 'node:assert/strict';
import { Terminal } from '../../test/nemesis/terminal.ts';
import type { KilledCluster, Tally } from '../../test/released/manifest.ts';
import { delay, until } from '../../test/support/wait.ts';
import { commandsOf, type HeldWrite, prepare, type RowHold } from './held-writes.ts';
import { FAR_AWAY, Writer } from './writer.ts';

const names = ['n1', 'n2', 'n3', 'n4'];
/** Key prefixes: the default policy, and linearizable. */
const policies = ['', 'strict:'];
/** Longer than a checkpoint takes to follow these writes, and shorter than the 2 s after which they are proposed again. */
const checkpointMs = 1300;

const fillHash = "for i = 1, ARGV[1] do redis.call('HSET', KEYS[1], 'f' .. i, string.rep('v', 60)) end";

export function inOneSlot(p: string): HeldWrite[] {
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
    // Above 8 KiB, a record has a slot entry.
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

export function transfer(from: string, to: string, amount: number): string[] {
  return ['MULTI', `DECRBY ${from} ${amount}`, `INCRBY ${to} ${amount}`, 'EXEC'];
}

/** `a` and `b` are hash tags of slots with the replicas of slot 0, whose rows need no delivery. `other` has other replicas. */
function acrossSlots(p: string, [a, b]: readonly string[], other: string): HeldWrite[] {
  // This key's row is delivered to its replicas before the reply, so only a part of its transaction is applied.
  const delivered = `${p.replace('held', 'delivered')}${other}`;
  // The transfers of 0 make the wide leader borrow the slots.
  return [
    {
      setup: [`SET ${p}${a}from 100`, ...transfer(`${p}${a}from`, `${p}${b}to`, 0)],
      write: transfer(`${p}${a}from`, `${p}${b}to`, 30),
      reads: { [`GET ${p}${a}from`]: '70', [`GET ${p}${b}to`]: '30' },
    },
    {
      setup: [`SET ${p}${a}half 100`, ...transfer(`${p}${a}half`, delivered, 0)],
      write: transfer(`${p}${a}half`, delivered, 30),
      reads: { [`MGET ${p}${a}half ${delivered}`]: '["70", "30"]' },
    },
    {
      setup: [`RPUSH ${p}${a}jobs x y z`],
      write: [`LMOVE ${p}${a}jobs ${p}${b}active LEFT RIGHT`],
      reads: { [`LRANGE ${p}${a}jobs 0 -1`]: '["y", "z"]', [`LRANGE ${p}${b}active 0 -1`]: '["x"]' },
    },
    // The wide leader runs this, since the slot is lent.
    { setup: [], write: [`INCR ${p}${b}alone`], reads: { [`GET ${p}${b}alone`]: '1' } },
  ];
}

const thin = "for i = 1, 12000, 20 do redis.call('HDEL', KEYS[1], 'f' .. i) end";

const others: readonly HeldWrite[] = [
  // It rewrites every part of the hash, so its record is stored in pieces.
  {
    setup: [['EVAL', fillHash, '1', 'held:pieces', '12000']],
    write: [['EVAL', thin, '1', 'held:pieces']],
    reads: {
      'HLEN held:pieces': '(integer) 11400',
      'HEXISTS held:pieces f1': '(integer) 0',
      'HEXISTS held:pieces f11981': '(integer) 0',
    },
  },
  // Only a linearizable SET goes through the leader.
  {
    setup: ['SET strict:held:set old'],
    write: ['SET strict:held:set new'],
    reads: { 'GET strict:held:set': 'new' },
  },
];

/** Returns hash tags of distinct slots, by whether they have the replicas of slot 0. */
export async function findTags(nodes: Writer): Promise<{ shared: string[]; other: string[] }> {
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
    // Slot 1 is in the same partition as slot 0, for which the map of 0.4.0 lists all nodes.
    tags[replicasOf(slot) === replicasOf(1) ? 'shared' : 'other'].push(`{${i}}`);
  }
  terminal.close();
  assert.ok(tags.shared.length >= 8, `only ${tags.shared.length} tags have the replicas of slot 0`);
  return tags;
}

/** Each is a request whose replies count how often it has run. */
function loadRequests(): string[][] {
  return policies.flatMap((policy) =>
    [0, 1].flatMap((i) => {
      const p = `${policy}load:${i}:`;
      return [
        [`INCR ${p}count`],
        [`RPUSH ${p}list x`],
        [`HINCRBY ${p}hash f 1`],
        ['MULTI', `INCR ${p}left`, `RPUSH ${p}right x`, 'EXEC'],
      ];
    }),
  );
}

/** Repeats a request, one at a time, until its node is killed. */
export async function repeat(port: number, lines: readonly string[]): Promise<Tally> {
  const terminal = await Terminal.open(port);
  const request = lines.map((line) => line.split(' '));
  for (let acknowledged = 0; ; acknowledged++) {
    const answers = await Promise.all(request.map((words) => terminal.ask(...words))).catch(() => undefined);
    if (answers === undefined) return { request, acknowledged };
    assert.deepEqual([...new Set([answers.at(-1)!.reply].flat())], [acknowledged + 1], answers.at(-1)!.text);
  }
}

export async function writeJournal(scratch: string, hold: RowHold, archive: string): Promise<KilledCluster> {
  // The timeouts are long, because a replica that does not apply a record in time gets its rows as hints.
  const settings = {
    clusterName: 'bank',
    partitions: 16,
    limits: { requestTimeoutMs: '20s', silenceMaxMs: '10s' },
  };
  const nodes = new Writer(scratch, hold.command, names, settings);
  try {
    await nodes.begin();
    await nodes.policy('n1', 'strict:', 'PC/EC');
    const { shared, other } = await findTags(nodes);
    const writesOf = (stage: string): HeldWrite[] =>
      policies.flatMap((policy) => [
        ...inOneSlot(`${policy}held:${stage}:`),
        ...acrossSlots(`${policy}held:${stage}:`, shared.splice(0, 2), other.pop()!),
      ]);
    // A checkpoint moves the early writes from journal entries to its pages.
    const [early, late] = [[...others, ...writesOf('early')], writesOf('late')];
    const journaled = await prepare(nodes, 'n1', [...early, ...late]);
    const load = Promise.all(loadRequests().map((lines, i) => repeat(nodes.port(names[i % 4]!), lines)));
    await delay(2000);
    const writeAll = (writes: readonly HeldWrite[]): Promise<unknown> =>
      Promise.all(writes.map(({ write }, i) => nodes.record(names[i % 4]!, commandsOf(write))));
    hold.start();
    await writeAll(early);
    await delay(checkpointMs);
    await writeAll(late);
    await nodes.crash(names);
    hold.end();
    const tallies = await load;
    for (const { request, acknowledged } of tallies) assert.ok(acknowledged > 5, String(request));
    nodes.pack(archive);

    await nodes.begin();
    await until(() => nodes.attempt('n1', 'DBSIZE'), 'the nodes serve all partitions', 60_000);
    const recovered = await nodes.record('n1', journaled);
    assert.deepEqual(recovered, journaled, 'the release recovers its own journal');
    const again = [...early, ...late].flatMap(({ write, reads }) => [...write, ...Object.keys(reads)]);
    const updates = await nodes.record('n2', commandsOf(again));
    return { nodes: names, settings, journaled, tallies, updates };
  } finally {
    hold.end();
    nodes.kill();
  }
}
