/**
 * Reads of large collections at all nodes, concurrent with writes, held links and leader changes. The model is a single node that
 * keeps each collection in one row. A reply must be one that the model gave between the read's start and its end.
 */

import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { ABBREVIATIONS } from '../../src/adapters/abbreviations.ts';
import { Prng } from '../../src/base/prng.ts';
import type { PartLimits } from '../../src/rows/parts.ts';
import type { Answer } from '../support/fake-server.ts';
import { CommandCluster, shown } from '../support/pumped-commands.ts';
import { advanceUntil, directionsOf } from '../support/pumped-faults.ts';
import { leaderOf, replicaOf } from '../support/pumped-logs.ts';
import { seed } from '../support/seed.ts';

const runs = Number(process.env.DURE_TEST_RUNS ?? 2);
const steps = 300;
/** Everything expires at the end of a period, while no request is in flight, so the model need not share the timing. */
const periodMs = 600;
const keys = ['a', 'b'];
const oneRow: PartLimits = { headBytes: 1e6, partBytes: 1e6, standbyBytes: 1e6 };

type Commands = readonly string[];
const atomic = (...commands: Commands): Commands => ['MULTI', ...commands, 'EXEC'];

const readsOf = (key: string) => [
  `HGETALL ${key}`,
  `SMEMBERS ${key}`,
  `ZRANGE ${key} 0 -1 WITHSCORES`,
  `LRANGE ${key} 0 -1`,
];
const reads: readonly Commands[] = [
  ...keys.flatMap(readsOf).map((command) => [command]),
  atomic(...keys.flatMap(readsOf)),
  atomic(...readsOf('a')),
];

interface Read {
  readonly at: number;
  readonly node: string;
  readonly answer: Answer;
  /** The first version of the model that it may see. */
  readonly from: number;
}

function run(runSeed: number): void {
  const prng = new Prng(runSeed);
  const below = (count: number) => prng.u32() % count;
  const pick = <T>(items: readonly T[]): T => items[below(items.length)]!;
  const parts: PartLimits = {
    headBytes: 200,
    partBytes: 200,
    standbyBytes: pick([300, 1e6]),
    partsPerIteration: pick([2, 64, 64]),
    ...pick([{}, { unstagedPartsMax: 2, entryFragmentBytes: 400 }]),
    ...pick([{}, { abbreviations: { ...ABBREVIATIONS, nameBytesMin: 3, prefixBytes: 2 } }]),
    ...pick([{}, {}, { cachedBytesMax: 1 }]),
  };
  const nodes = pick([3, 3, 5]);
  const cluster = new CommandCluster({ nodes, seed: runSeed, limits: { parts } });
  const single = new CommandCluster({ nodes: 1, limits: { parts: oneRow } });
  const model = single.client('n1');
  const clients = cluster.clients();
  const history: string[] = [`${nodes} nodes, ${JSON.stringify(parts)}`];
  const versions: string[][] = [];
  const record = () => versions.push(reads.map((commands) => model.askAndWait(...commands)));
  const context = () => `seed ${runSeed}\n${history[0]}\n${history.slice(-25).join('\n')}`;
  const { clock } = cluster.machine('n1');
  let expireAt = clock.wallMs + periodMs;
  let write: { readonly answer: Answer; readonly expected: string } | undefined;
  let pending: Read[] = [];
  let counter = 0;

  const names = () => Array.from({ length: pick([1, 1, 3, 20]) }, () => `n${below(30)}`);
  const all = Array.from({ length: 30 }, (_, at) => `n${at}`);
  const fields = (some: readonly string[]) => `FIELDS ${some.length} ${some.join(' ')}`;
  const writes: Record<string, (key: string) => Commands> = {
    hash: (key) => [
      `HSET ${key} ${names()
        .flatMap((name) => [name, counter++])
        .join(' ')}`,
      `HSET ${key} ${names()
        .flatMap((name) => [name, counter++])
        .join(' ')}`,
      `HDEL ${key} ${names().join(' ')}`,
      `HINCRBY ${key} n${below(30)} 1`,
      `HPEXPIREAT ${key} ${expireAt} ${fields(pick([names(), all]))}`,
      `HPERSIST ${key} ${fields(names())}`,
    ],
    set: (key) => [`SADD ${key} ${names().join(' ')}`, `SREM ${key} ${names().join(' ')}`],
    zset: (key) => [
      `ZADD ${key} ${names()
        .flatMap((name) => [below(9), name])
        .join(' ')}`,
      `ZREM ${key} ${names().join(' ')}`,
    ],
    list: (key) => [`RPUSH ${key} ${names().join(' ')}`, `LPOP ${key} 5`, `LSET ${key} 2 ${counter++}`],
  };
  const randomWrite = (): string => {
    const key = pick(keys);
    if (below(8) === 0) {
      const other = keys.find((one) => one !== key);
      return pick([
        `DEL ${key}`,
        `PEXPIREAT ${key} ${expireAt}`,
        `PERSIST ${key}`,
        `COPY ${key} ${other} REPLACE`,
        `HDEL ${key} ${all.join(' ')}`,
      ]);
    }
    const type = model.askAndWait(`TYPE ${key}`).slice(1, -1);
    return pick((writes[type] ?? pick([writes.hash!, ...Object.values(writes)]))(key));
  };

  const check = (): void => {
    if (write !== undefined && !write.answer.pending) {
      assert.equal(shown(write.answer), write.expected, context());
      write = undefined;
    }
    for (const { at, node, answer, from } of pending.filter(({ answer }) => !answer.pending)) {
      const allowed = new Set(versions.slice(from).map((replies) => replies[at]));
      const message = `${reads[at]} at ${node}: ${shown(answer)}\nnot in\n${[...allowed].join('\n')}`;
      assert.ok(allowed.has(shown(answer)), `${message}\n${context()}`);
    }
    pending = pending.filter(({ answer }) => answer.pending);
  };
  const settle = (): void => {
    cluster.releaseAll();
    for (const { storage } of cluster.machines.values()) {
      storage.automatic = true;
      while (storage.pending.length > 0) storage.complete();
    }
    advanceUntil(cluster, () => {
      check();
      return write === undefined && pending.length === 0;
    });
  };

  record();
  for (let step = 0; step < steps; step++) {
    const choice = clock.wallMs > expireAt - periodMs / 2 ? 96 : below(100);
    if (choice < 35 && write === undefined) {
      const commands = below(5) === 0 ? atomic(randomWrite(), randomWrite(), randomWrite()) : [randomWrite()];
      history.push(commands.join('; '));
      write = { expected: model.askAndWait(...commands), answer: pick(clients).send(...commands) };
      record();
    } else if (choice < 70) {
      const node = pick(cluster.ids);
      const from = versions.length - (write === undefined ? 1 : 2);
      const client = cluster.client(node);
      for (const at of [below(reads.length), below(reads.length), below(reads.length)])
        pending.push({ at, node, from, answer: client.send(...reads[at]!) });
    } else if (choice < 76) cluster.hold(...pick(directionsOf(cluster)));
    else if (choice < 78) cluster.machine(pick(cluster.ids)).storage.automatic = false;
    else if (choice < 86) cluster.advance(10);
    else if (choice < 89) {
      const key = pick(keys);
      const leader = leaderOf(cluster, key);
      history.push(`${leader} hands over ${key}`);
      if (leader !== undefined) replicaOf(cluster, leader, key).log.transferTo(below(3));
    } else if (choice < 96) settle();
    else if (choice < 99) {
      settle();
      history.push('the period ends');
      cluster.advance(expireAt + 10 - clock.wallMs, 50);
      single.advanceClocks(clock.wallMs - single.machine('n1').clock.wallMs);
      expireAt = clock.wallMs + periodMs;
      record();
    } else {
      settle();
      history.push('FLUSHALL');
      assert.equal(pick(clients).askAndWait('FLUSHALL'), model.askAndWait('FLUSHALL'));
      record();
    }
    if (below(4) > 0) cluster.pump();
    check();
  }
  settle();
  cluster.finish();
}

describe('reads of large collections at any node', () => {
  for (let at = 0; at < runs; at++) it(`see a current version, run ${at}`, () => run(seed * 1000 + at));
});
