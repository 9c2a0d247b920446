/** Abandoned chunks and parts cause neither an eviction nor an OOM, and leave storage. */

import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { CodedError } from '../../../../src/base/errors.ts';
import type { EvictionPolicy } from '../../../../src/node/api/eviction.ts';
import { slotOf } from '../../../../src/ring/slots.ts';
import { isHeadKey, isRowKey } from '../../../../src/rows/key.ts';
import { isTombstone } from '../../../../src/rows/row.ts';
import type { PumpedOptions } from '../../../support/pumped-cluster.ts';
import { CommandCluster, type PumpedClient } from '../../../support/pumped-commands.ts';
import { MultiSiteCluster, us } from '../../../support/pumped-sites.ts';

const bytesMax = 200_000;
const text = 'x'.repeat(60_000);
const fields = Array.from({ length: 60 }, (_, at) => `f${at} ${'v'.repeat(1000)}`).join(' ');
const members = Array.from({ length: 120 }, (_, at) => `${at}`.padEnd(400, 'm')).join(' ');
const others = Array.from({ length: 20 }, (_, at) => `other${at}`);

/** Each round leaves one value of about 60 KB as garbage. No time passes between its commands, except at a number. */
const ROUNDS: Record<string, readonly (string | number)[]> = {
  'SET over chunks': [`SET k ${text}`, 'SETBIT k 0 1'],
  'SET over a hash': [`HSET k ${fields}`, 'SET k small', 'DEL k'],
  DEL: ['DEL k', `HSET k ${fields}`],
  RENAME: [`HSET {k}new ${fields}`, 'RENAME {k}new k'],
  COPY: [`HSET {k}source ${fields}`, 'COPY {k}source k REPLACE', 'DEL {k}source'],
  SUNIONSTORE: [`SADD {k}source ${members}`, 'SUNIONSTORE k {k}source', 'DEL {k}source'],
  'the expiry of a key': [`HSET k# ${fields}`, 'PEXPIRE k# 50', 125],
  'the expiry of chunks': [`SET k# ${text} PX 50`, 'SETBIT k# 0 1', 125],
  'the expiry of all fields': [`HSETEX k# PX 50 FIELDS 60 ${fields}`, 125],
  'the expiry of most fields': ['HSET k# stays 1', `HSETEX k# PX 50 FIELDS 60 ${fields}`, 125],
  FLUSHDB: ['SELECT 1', 'FLUSHDB', `HSET k# ${fields}`, 'SELECT 0'],
};

function begin(options: PumpedOptions, policy?: EvictionPolicy): [CommandCluster, PumpedClient] {
  const limit = policy === undefined ? {} : { sizeLimit: { bytesMax, policy } };
  const cluster = new CommandCluster({ crossSlot: 'atomic', ...limit, ...options }).settled(1000, 25);
  return [cluster, cluster.client(cluster.ids.at(-1)!)];
}

/** Returns the most bytes of parts that a running node stores. */
function partBytesOf(cluster: CommandCluster): number {
  const sizes = [...cluster.machines.values()].map(({ storage, running }) =>
    [...(running ? storage.entries : [])]
      .filter(([key, row]) => isRowKey(key) && !isHeadKey(key) && !isTombstone(row))
      .reduce((sum, [, row]) => sum + row.length, 0),
  );
  return Math.max(...sizes);
}

function run(cluster: CommandCluster, client: PumpedClient, steps: readonly (string | number)[]): void {
  for (let round = 0; round < 6; round++) {
    for (const step of steps) {
      if (typeof step === 'number') cluster.advance(step, 25);
      else assert.doesNotMatch(client.askAndWait(step.replace('#', `${round}`)), /^-/, step.slice(0, 30));
    }
  }
}

for (const [name, options, policy] of [
  ['one node', { nodes: 1 }, 'noeviction'],
  ['three nodes', {}, 'noeviction'],
  ['three nodes', {}, 'allkeys-lru'],
  ['five nodes', { nodes: 5 }, 'allkeys-lru'],
  ['five nodes under PA/EL', { nodes: 5, policy: 'PA/EL' }, 'noeviction'],
] as const) {
  describe(`on ${name} with ${policy}, the limit ignores the garbage`, () => {
    for (const [cause, steps] of Object.entries(ROUNDS)) {
      // Only a log writes chunks.
      if ('policy' in options && cause.endsWith('chunks')) continue;
      it(`of ${cause}`, () => {
        const [cluster, client] = begin(options, policy);
        for (const key of others) client.askAndWait(`SET ${key} small`);
        run(cluster, client, steps);
        cluster.advance(100, 25);
        assert.equal(client.askAndWait(['EXISTS', ...others]), ':20|');
        for (const id of cluster.ids) assert.equal(cluster.node(id).stats().evictedKeys, 0);
      });
    }
  });
}

it('a volatile policy keeps a hash that has only field expiries, and refuses writes at the limit', () => {
  const [cluster, client] = begin({}, 'volatile-lru');
  const replies = Array.from({ length: 8 }, (_, at) => {
    cluster.advance(500, 25);
    return client.askAndWait(`HSETEX k${at} EX 1000 FIELDS 60 ${fields}`);
  });
  assert.match(replies.at(-1)!, /^-OOM/);
  assert.equal(client.askAndWait('EXISTS k0 k1 k2'), ':3|');
});

describe('abandoned parts', () => {
  for (const cause of ['SET over chunks', 'SET over a hash', 'DEL', 'RENAME', 'SUNIONSTORE']) {
    it(`of ${cause} leave storage within a second, without a size limit`, () => {
      const [cluster, client] = begin({ nodes: 5 });
      run(cluster, client, [...ROUNDS[cause]!, 'SET k small', 'DEL k']);
      cluster.advance(1000, 25);
      assert.equal(partBytesOf(cluster), 0);
    });
  }

  it('leave storage if they were written and replaced within one write batch', () => {
    const [cluster, client] = begin({});
    for (let round = 0; round < 5; round++)
      client.askAndWait(`SET k ${text}`, 'SETBIT k 0 1', 'GETBIT k 0', 'SET k small');
    cluster.advance(1000, 25);
    assert.equal(partBytesOf(cluster), 0);
  });

  it('and expired fields leave the other disks while that of the first replica is full', () => {
    const [cluster, client] = begin({});
    const key = cluster.keyOf('n1');
    cluster.machine('n1').storage.writeError = new CodedError('storage-full', 'fail', 'no space');
    client.askAndWait('SET other small');
    cluster.advance(3000, 50);
    assert.equal(client.askAndWait(`HSET {${key}}deleted ${fields}`), ':60|');
    assert.equal(client.askAndWait(`HSET ${key} stays 1`, `HSETEX ${key} PX 500 FIELDS 60 ${fields}`), ':1|');
    client.askAndWait(`DEL {${key}}deleted`);
    cluster.advance(2000, 50);
    assert.ok(partBytesOf(cluster) < 300, `${partBytesOf(cluster)}`);
  });

  it('do not count after a restart of all nodes, and leave storage', () => {
    const [cluster, client] = begin({}, 'noeviction');
    for (const key of ['a', 'b', 'c']) client.askAndWait(`HSET ${key} ${fields}`, `PEXPIRE ${key} 500`);
    cluster.advance(100, 25);
    for (const id of cluster.ids) cluster.kill(id);
    cluster.advanceClocks(500);
    for (const id of cluster.ids) cluster.restart(id);
    assert.equal(cluster.client('n1').askAndWait(`SET d ${text}`, `SET e ${text}`), '+OK|');
    cluster.advance(5000, 25);
    assert.equal(partBytesOf(cluster), 0);
  });

  it('do not count while a member is down, and the limit still holds for live data', () => {
    const [cluster, client] = begin({}, 'noeviction');
    cluster.kill('n1');
    cluster.advance(3000, 25);
    run(cluster, client, ROUNDS['the expiry of a key']!);
    const replies = ['a', 'b', 'c', 'd'].map((key) => client.askAndWait(`SET ${key} ${text}`).slice(0, 4));
    assert.deepEqual(replies, ['+OK|', '+OK|', '+OK|', '-OOM']);
  });
});

describe('a large collection that was renewed across a network partition', () => {
  /** Returns the size of the hash after the partition, in which the first replica has seen it expire over a minute ago. */
  function sizeAfter(cluster: CommandCluster, key: string, renewer: string, isolate: () => void): string {
    const client = cluster.client('n1');
    client.askAndWait(`HSET ${key} ${fields}`, `PEXPIRE ${key} 5000`);
    cluster.advance(500, 50);
    isolate();
    cluster.advance(2000, 50);
    assert.equal(cluster.client(renewer).askAndWait(`PERSIST ${key}`), ':1|');
    cluster.advance(70_000, 250);
    cluster.healAll();
    cluster.advance(10_000, 250);
    return client.askAndWait(`HLEN ${key}`);
  }

  it('stays if another site has renewed it', () => {
    const cluster = new MultiSiteCluster(undefined, { policy: 'PC/EL', limits: {} });
    const size = sizeAfter(cluster, cluster.keyOf('n1'), 'n4', () => cluster.isolateSite(us));
    assert.equal(size, ':60|');
  });

  it('stays in a cache that is far from full', () => {
    const sizeLimit = { bytesMax: 100 * bytesMax, policy: 'allkeys-lru' } as const;
    const [cluster] = begin({ nodes: 5, policy: 'PA/EL', sizeLimit });
    const key = cluster.keyOf('n1');
    const renewer = cluster.table.preferenceList(slotOf(key))[2]!;
    const size = sizeAfter(cluster, key, renewer, () => cluster.isolate(renewer));
    assert.equal(size, ':60|');
  });
});
