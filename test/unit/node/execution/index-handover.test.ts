/** A membership change keeps the indexes of large collections, and has those that move built before requests need them. */

import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { byteString, bytesOf } from '../../../../src/base/bytes.ts';
import { CodedError } from '../../../../src/base/errors.ts';
import type { TopologyRequest, TransactionFunction } from '../../../../src/node/api/api.ts';
import type { Policy } from '../../../../src/policy/policy.ts';
import { slotOf } from '../../../../src/ring/slots.ts';
import { rowKeyOf } from '../../../../src/rows/key.ts';
import { KIND_HASH } from '../../../../src/rows/names.ts';
import type { Topology } from '../../../../src/topology/topology.ts';
import { nodesWithMutant } from '../../../support/mutant-nodes.ts';
import { type PumpedOptions, pumpedMember } from '../../../support/pumped-cluster.ts';
import { replyOf } from '../../../support/pumped-faults.ts';
import { TopologyCluster } from '../../../support/topology-cluster.ts';

const parts = { headBytes: 150, partBytes: 200, standbyBytes: 1000 };
const stepMs = 50;

/** Sets fields of a hash, and returns its size. */
const fill: TransactionFunction = {
  keysOf: ([key]) => [byteString(key!)],
  run(view, [key, ...fields]): number {
    const hash = view.collection(byteString(key!));
    hash.kindNew = KIND_HASH;
    for (const field of fields) hash.set(byteString(field), bytesOf('some value'));
    return hash.size;
  },
};

const policies: Readonly<Record<string, Policy>> = {
  logged: { r: 2, w: 2, strict: false },
  leaderless: { r: 2, w: 2, strict: false, leaderless: true },
};

const changes: Readonly<Record<string, { nodes: number; request: TopologyRequest }>> = {
  join: { nodes: 3, request: { kind: 'join', member: pumpedMember('n9', 'z', 2) } },
  leave: { nodes: 5, request: { kind: 'leave', id: 'n1' } },
  replace: { nodes: 4, request: { kind: 'replace', id: 'n1', member: pumpedMember('n9') } },
  'weight change': { nodes: 5, request: { kind: 'weight', id: 'n1', weight: 3 } },
};

/** A large hash in each of several partitions, on nodes that take `loadMs` to start reading its parts. */
class Hashes {
  readonly cluster: TopologyCluster;
  readonly sizes: Map<string, number> = new Map();
  /** The node and the key of each load. */
  readonly loads: string[] = [];
  loadMs = 0;
  /** The time that each further page of parts takes. */
  pageMs = 0;
  #delayed: { readonly at: number; readonly resume: () => void }[] = [];

  constructor(options: PumpedOptions) {
    const updates = new Map([['fill', fill]]);
    this.cluster = new TopologyCluster({ partitionCount: 16, limits: { parts }, updates, ...options });
    const keys = Array.from({ length: 200 }, (_, at) => `hash${at}`);
    for (const [key] of Map.groupBy(keys, (each) => slotOf(each) >> 11).values()) this.sizes.set(key!, 0);
    for (let round = 0; round < 3; round++) this.addToAll(25);
    this.advance(1200);
    for (const id of this.cluster.ids) this.#watch(id);
  }

  get now(): number {
    return this.cluster.machine('n2').clock.monotonicMs;
  }

  #watch(id: string): void {
    const { storage, node } = this.cluster.machine(id);
    const range = storage.range.bind(storage);
    const firstPages = new Map<string, string>();
    storage.range = (query, done) => {
      const key = [...this.sizes.keys()].find((each) => query.to.startsWith(rowKeyOf(each)));
      const isLoad =
        key !== undefined &&
        !query.headsOnly &&
        node.groups.environment.context.collections.isCached(rowKeyOf(key));
      if (isLoad && !firstPages.has(key)) firstPages.set(key, query.from);
      const isFirst = isLoad && firstPages.get(key) === query.from;
      if (isFirst) this.loads.push(`${id} ${key}`);
      const delayMs = isFirst ? this.loadMs : this.pageMs;
      if (!isLoad || delayMs === 0) range(query, done);
      else this.#delayed.push({ at: this.now + delayMs, resume: () => range(query, done) });
    };
  }

  advance(ms: number): void {
    for (let passed = 0; passed < ms; passed += stepMs) {
      const { due = [], later = [] } = Object.groupBy(this.#delayed, ({ at }) =>
        at <= this.now ? 'due' : 'later',
      );
      this.#delayed = later;
      for (const { resume } of due) resume();
      this.cluster.advance(stepMs, stepMs);
    }
  }

  /** Adds fields to every hash and checks its size. Returns the milliseconds until the last reply. */
  addToAll(count = 1): number {
    const sentAt = this.now;
    const calls = [...this.sizes].map(([key, size]) => {
      const fields = Array.from({ length: count }, (_, at) => `field ${size + at}`);
      this.sizes.set(key, size + count);
      return { call: this.cluster.update('n2', key, 'fill', [key, ...fields]), size: size + count };
    });
    this.cluster.pump();
    while (calls.some(({ call }) => !call.isDone) && this.now < sentAt + 30_000) this.advance(stepMs);
    for (const { call, size } of calls)
      assert.deepEqual([call.error?.message, call.reply], [undefined, size]);
    return this.now - sentAt;
  }

  /** Returns each node and key with an index. */
  indexes(): readonly string[] {
    return this.cluster.ids.flatMap((id) =>
      [...this.sizes.keys()]
        .filter((key) => this.cluster.node(id).groups.environment.context.collections.isCached(rowKeyOf(key)))
        .map((key) => `${id} ${key}`),
    );
  }

  begin(request: TopologyRequest): Topology {
    const topology = this.cluster.mustBegin('n2', request);
    if ('member' in request) this.#watch(this.cluster.add(request.member.id, topology).id);
    return topology;
  }

  /** Runs a change under requests, and returns the longest wait for a reply. */
  change(request: TopologyRequest): number {
    const { cluster } = this;
    const topology = this.begin(request);
    const isSteady = (): boolean =>
      cluster.ids.every(
        (id) =>
          cluster.node(id).topology.epoch > topology.epoch && cluster.node(id).topology.phase === 'steady',
      );
    const deadline = this.now + 40_000;
    let longestMs = 0;
    for (let roundsAfter = 0; roundsAfter < 8; roundsAfter += Number(isSteady())) {
      assert.ok(this.now < deadline, 'the change ends');
      longestMs = Math.max(longestMs, this.addToAll());
      this.advance(isSteady() ? 600 : 250);
    }
    return longestMs;
  }
}

describe('a membership change', () => {
  for (const [policyName, policy] of Object.entries(policies)) {
    for (const [name, { nodes, request }] of Object.entries(changes)) {
      it(`builds no index twice, and makes no request wait for one: ${name}, ${policyName}`, () => {
        const hashes = new Hashes({ nodes, policy });
        if (request.kind === 'replace') {
          hashes.cluster.remove(request.id);
          hashes.advance(4000);
          hashes.addToAll();
          hashes.advance(1200);
          hashes.loads.length = 0;
        }
        const before = hashes.indexes();
        hashes.loadMs = 2000;
        const longestMs = hashes.change(request);
        assert.ok(hashes.loads.length > 0, 'a collection has moved');
        const all = [...before, ...hashes.loads];
        assert.deepEqual(all.toSorted(), [...new Set(all)].sort());
        assert.ok(longestMs < 1000, `a request waited for ${longestMs} ms`);
        const { table } = hashes.cluster.node('n2');
        for (const [id, key] of hashes.indexes().map((each) => each.split(' ')))
          assert.ok(table.preferenceList(slotOf(key!)).includes(id!), `${id} stores ${key}`);
      });
    }

    it(`fails no request that waits for a load beyond its timeout, if no standby index is built: ${policyName}`, () => {
      const limits = { parts: { ...parts, standbyBytes: 1_000_000, partsPerIteration: 1 } };
      const hashes = new Hashes({ policy: { ...policy, r: 1, w: 1 }, replicas: 1, limits });
      hashes.pageMs = 300;
      assert.ok(hashes.change(changes.join!.request) > 3000);
    });

    it(`leaves an index current while another node coordinates, until its own turn comes again: ${policyName}`, () => {
      const hashes = new Hashes({ policy });
      hashes.change({ kind: 'weight', id: 'n1', weight: 4 });
      hashes.addToAll(25);
      hashes.change({ kind: 'weight', id: 'n1', weight: 0.5 });
      assert.deepEqual(hashes.loads, [...new Set(hashes.loads)]);
    });
  }

  it('makes a request wait for an index under mutant index-not-handed-over', async () => {
    const hashes = new Hashes({
      policy: policies.logged!,
      ...(await nodesWithMutant('index-not-handed-over')),
    });
    hashes.loadMs = 2000;
    assert.ok(hashes.change(changes.join!.request) >= 1000);
  });

  it('ends although new large collections appear faster than they are loaded', () => {
    const hashes = new Hashes({ policy: policies.logged! });
    const { cluster } = hashes;
    hashes.loadMs = 2000;
    hashes.begin(changes.join!.request);
    const fields = Array.from({ length: 75 }, (_, at) => `field ${at}`);
    for (let round = 0; cluster.node('n2').topology.phase !== 'steady'; round++) {
      assert.ok(round < 20, 'the change ends');
      // The tag puts it into a partition that moves.
      const tag = [...hashes.sizes.keys()].find((key) =>
        cluster.node('n2').topology.next.preferenceList(slotOf(key)).slice(0, 2).includes('n9'),
      );
      const key = `{${tag}}${round}`;
      replyOf(cluster, cluster.update('n2', key, 'fill', [key, ...fields]));
      replyOf(cluster, cluster.update('n2', key, 'fill', [key, 'another']));
      hashes.sizes.set(key, fields.length + 1);
      hashes.advance(500);
    }
  });

  it('ends although the next coordinators cannot load the collections', () => {
    const hashes = new Hashes({ policy: policies.logged! });
    const { cluster } = hashes;
    const { storage } = cluster.add('n9', cluster.mustBegin('n2', changes.join!.request));
    const range = storage.range.bind(storage);
    let failures = 0;
    storage.range = (query, done) => {
      if (![...hashes.sizes.keys()].some((key) => query.to.startsWith(rowKeyOf(key)))) range(query, done);
      else {
        failures++;
        done(new CodedError('corrupt', 'none', 'unreadable'), []);
      }
    };
    hashes.advance(3000);
    assert.equal(cluster.node('n2').topology.phase, 'steady');
    assert.ok(failures > 0);
  });
});
