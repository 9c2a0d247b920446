/**
 * Reads and writes of one key while its replica set changes, under `PC/EC` and under the same quorums without the log.
 * Nodes adopt each topology epoch at random times, but are never more than one epoch apart. Messages and disk writes
 * complete in any order, and messages may be delayed or lost. The history of the key must be linearizable.
 *
 * Between the epochs, the test copies the row from each old replica to each new one, as rebalancing would. Everything
 * else is the node's own code.
 */

import assert from 'node:assert/strict';
import { describe, test } from 'node:test';
import * as fc from 'fast-check';
import { checkKey } from '../../sim/oracles/linearizability/checker.ts';
import { REGISTER, type RegisterAction } from '../../sim/oracles/linearizability/model.ts';
import type { Operation } from '../../sim/oracles/linearizability/search.ts';
import { Prng } from '../../src/base/prng.ts';
import type { NodeId } from '../../src/ports/transport.ts';
import { STRICT_QUORUMS } from '../support/leaderless-policies.ts';
import { MovingPartitionCluster, type Owners } from '../support/moving-partition.ts';
import { nodesWithMutant } from '../support/mutant-nodes.ts';
import { type PumpedOptions, textOf } from '../support/pumped-cluster.ts';
import type { Call } from '../support/watched-calls.ts';

const key = 'key';
const requestsMax = 24;

const shapes: readonly Owners[] = [
  {
    old: ['n1', 'n2', 'n3'],
    next: ['n4', 'n5', 'n6'],
    members: ['n1', 'n2', 'n3', 'n4', 'n5', 'n6'],
  },
  { old: ['n1', 'n2', 'n3'], next: ['n2', 'n3', 'n4'], members: ['n1', 'n2', 'n3', 'n4'] },
  { old: ['n1', 'n2', 'n3'], next: ['n3', 'n4', 'n5'], members: ['n1', 'n2', 'n3', 'n4', 'n5'] },
  { old: ['n1', 'n2', 'n3'], next: ['n2', 'n3'], members: ['n1', 'n2', 'n3'] },
  { old: ['n1', 'n2'], next: ['n1', 'n2', 'n3'], members: ['n1', 'n2', 'n3'] },
];

interface Request {
  readonly invoke: number;
  return: number;
  /** The value of a write; undefined for a read. */
  readonly text: string | undefined;
  readonly call: Call<never>;
}

/** One run, which yields the history that its clients observed. */
class Run {
  readonly #prng: Prng;
  readonly #owners: Owners;
  readonly #cluster: MovingPartitionCluster;
  readonly #requests: Request[] = [];
  /** Whether every new replica has copied from every old one since all nodes adopted the `copy` epoch. */
  #isCopied: boolean;
  /** Whether epochs advance during the run. Otherwise some nodes stay one epoch ahead throughout. */
  readonly #advancesEpochs: boolean;
  readonly #isLogged: boolean;
  /** The new replicas that have asked the old group for permission to copy, with its reply. */
  readonly #mayCopy: Map<NodeId, boolean> = new Map();
  #now = 0;

  constructor(seed: number, options: PumpedOptions) {
    this.#prng = new Prng(seed);
    this.#isLogged = options.policy === undefined;
    // Disjoint replica sets reveal bugs soonest.
    this.#owners = this.#chance(50) ? shapes[0]! : this.#pick(shapes);
    const isMixed = this.#chance(60);
    const first = isMixed ? this.#pick([1, 2, 2, 3, 3]) : this.#pick([1, 2]);
    this.#advancesEpochs = !isMixed;
    this.#cluster = new MovingPartitionCluster(first, { ...options, storageAutomatic: false }, this.#owners);
    // A run breaks the links that hold messages. With probes on all links, most requests would find no quorum.
    this.#cluster.disableDetours();
    // Before the first write, all replicas are equal.
    this.#isCopied = first > 1;
    if (!isMixed || (first === 3 && this.#owners.next.length < 3)) return;
    for (const id of this.#cluster.ids) if (this.#chance(50)) this.#cluster.learn(first + 1, id);
  }

  #pick<T>(from: readonly T[]): T {
    return from[this.#prng.u32() % from.length]!;
  }

  #chance(percent: number): boolean {
    return this.#prng.u32() % 100 < percent;
  }

  run(): readonly Operation<RegisterAction>[] {
    while (this.#requests.length < requestsMax) {
      if (this.#chance(25)) this.#advanceEpoch(this.#pick(this.#cluster.ids));
      else this.#runRequest();
    }
    // Almost no time passes, so a request whose messages were lost never times out.
    this.#cluster.abandon(...this.#requests.map(({ call }) => call));
    return this.#history();
  }

  /** Starts a request and delivers just enough messages to complete it. The others are lost or arrive much later. */
  #runRequest(): void {
    // Leaderless writes are ordered by their clocks.
    this.#cluster.advanceClocks(1);
    const request = this.#request();
    // Some requests are abandoned half-way. Their partial effects remain, and may become visible later.
    const advancePercent = this.#pick([0, 0, 20]);
    const movesMax = this.#chance(25) ? 4 + (this.#prng.u32() % 6) : 200;
    for (let moves = 0, ticks = 0; moves < movesMax; moves++) {
      this.#quiesce();
      if (request.call.isDone && !this.#chance(10)) break;
      if (this.#chance(advancePercent)) this.#advanceEpoch(this.#pick(this.#cluster.ids));
      const links = this.#waiting();
      if (links.length > 0) this.#cluster.deliver(...this.#pick(links));
      else if (this.#isLogged && ticks++ < 8) this.#tickGroups();
      else break;
    }
    for (const [from, to] of this.#waiting()) {
      if (this.#chance(20)) continue;
      this.#cluster.cut(from, to);
      this.#cluster.heal(from, to);
    }
  }

  /** A tick of the whole node would also advance the epochs. */
  #tickGroups(): void {
    this.#cluster.advanceClocks(20);
    for (const { node, clock } of this.#cluster.machines.values()) {
      node.groups.onTick(clock.monotonicMs);
      node.groups.environment.context.replica.submitDeferred();
    }
  }

  /** Returns true once the logs have done their part of the epoch, which rebalancing and the topology's driver wait for. */
  #areLogsSettled(epoch: number): boolean {
    const nodes = this.#cluster.ids.map((id) => this.#cluster.node(id));
    if (nodes.some(({ topology }) => topology.epoch > epoch)) return true;
    if (epoch !== 2 || this.#isCopied) return nodes.every(({ groups }) => groups.epochs.isSettled);
    for (const id of this.#owners.next.filter((each) => !this.#mayCopy.has(each))) {
      this.#mayCopy.set(id, false);
      this.#cluster
        .node(id)
        .groups.epochs.beforeCopy(0, (error) =>
          error === undefined ? this.#mayCopy.set(id, true) : this.#mayCopy.delete(id),
        );
    }
    return this.#owners.next.every((id) => this.#mayCopy.get(id));
  }

  /** Returns the links that have undelivered messages. */
  #waiting(): readonly [NodeId, NodeId][] {
    const { ids } = this.#cluster;
    const links: [NodeId, NodeId][] = [];
    for (const from of ids) {
      for (const to of ids)
        if (from !== to && this.#cluster.waiting(from, to).length > 0) links.push([from, to]);
    }
    return links;
  }

  /** Ends iterations and completes storage writes until every node is waiting for messages. */
  #quiesce(): void {
    this.#cluster.dial();
    for (let rounds = 0; this.#act(); rounds++) assert.ok(rounds < 1000, 'the cluster becomes quiescent');
    this.#recordReturns();
  }

  #act(): boolean {
    let any = this.#cluster.endIterations();
    for (const { storage } of this.#cluster.machines.values()) {
      if (storage.pending.length === 0) continue;
      storage.complete();
      any = true;
    }
    return any;
  }

  #request(): Request {
    const text = this.#chance(50) ? undefined : `w${this.#requests.length}`;
    const cluster = this.#cluster;
    const id = this.#pick(cluster.ids);
    const call = text === undefined ? cluster.read(id, key) : cluster.write(id, key, text);
    const request = { invoke: ++this.#now, return: Number.POSITIVE_INFINITY, text, call };
    this.#requests.push(request);
    return request;
  }

  /** Lets a node adopt the next epoch, or copies the row to the new replicas, if the protocol allows it. */
  #advanceEpoch(id: NodeId): void {
    if (!this.#advancesEpochs) return;
    const cluster = this.#cluster;
    const epochOf = (each: NodeId): number => cluster.node(each).topology.epoch;
    const epoch = epochOf(id);
    // In the last epoch, a node without partitions is no longer a member.
    const last = this.#owners.next.length < 3 ? 3 : 4;
    if (epoch === last || cluster.ids.some((each) => epochOf(each) < epoch)) return;
    if (this.#isLogged && !this.#areLogsSettled(epoch)) return;
    if (epoch === 2 && !this.#isCopied) {
      this.#isCopied = true;
      // If there is no new replica, the remaining replicas copy from the departing ones.
      for (const next of this.#owners.next) {
        for (const old of this.#owners.old) if (next !== old) cluster.exchange(old, next, key);
      }
      return;
    }
    cluster.learn(epoch + 1, id);
  }

  #recordReturns(): void {
    this.#now++;
    for (const request of this.#requests) {
      if (request.call.isDone && request.return === Number.POSITIVE_INFINITY) request.return = this.#now;
    }
  }

  #history(): Operation<RegisterAction>[] {
    const history: Operation<RegisterAction>[] = [];
    for (const { invoke, text, call, return: returned } of this.#requests) {
      const { isDone, error } = call;
      if (text === undefined) {
        if (!isDone || error !== undefined) continue;
        history.push({
          invoke,
          return: returned,
          action: { kind: 'read', value: textOf(call.value) ?? null },
        });
      } else if (error?.outcome !== 'fail') {
        const known = isDone && error === undefined ? returned : Number.POSITIVE_INFINITY;
        history.push({ invoke, return: known, action: { kind: 'write', value: text } });
      }
    }
    return history;
  }
}

/** Returns the number of completed requests, and a description of the linearizability violation, if any. */
function checkRun(seed: number, options: PumpedOptions = {}): { answered: number; text: string } {
  const history = new Run(seed, options).run();
  const { verdict, text } = checkKey(key, REGISTER, history);
  assert.notEqual(verdict, 'unknown');
  const answered = history.filter((each) => each.return !== Number.POSITIVE_INFINITY).length;
  return { answered, text };
}

describe('a key whose replica set changes', () => {
  for (const [name, options] of [
    ['through the log', {}],
    ['with joint quorums', { policy: STRICT_QUORUMS }],
  ] as const) {
    test(`is linearizable while nodes are one epoch apart, ${name}`, async () => {
      let answered = 0;
      const runs = 80;
      await fc.assert(
        fc.property(fc.integer({ min: 1, max: 1_000_000 }), (seed) => {
          const result = checkRun(seed, options);
          answered += result.answered;
          assert.equal(result.text, '');
        }),
        { numRuns: runs, endOnFailure: true },
      );
      assert.ok(answered > 12 * runs, `${answered} requests were answered, in ${runs} runs`);
    });
  }

  // The rarer bugs are found step by step in test/unit/node/leaderless/joint-quorums.test.ts.
  for (const mutant of ['joint-write-one-set', 'read-old-owners']) {
    test(`is not linearizable with the mutant ${mutant}`, async () => {
      const mutated = { ...(await nodesWithMutant(mutant)), policy: STRICT_QUORUMS };
      let seed = 1;
      while (seed <= 150 && checkRun(seed, mutated).text === '') seed++;
      assert.ok(seed <= 150, `none of 150 runs detected ${mutant}`);
    });
  }
});
