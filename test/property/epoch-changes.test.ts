/**
 * Clients of a key under `PC/EC`, or its quorums without the log, while its owners change, at nodes that adopt the epochs of the topology one by one and
 * each when it likes, as long as no two of them are more than an epoch apart. Messages and disks take any order; some
 * nodes do not hear of others for a while, or never. Whatever happens, the key is one register: no read misses a write
 * that was acknowledged before it, and none goes back behind another.
 *
 * A new owner compares itself with each old one between the epochs, as the move handler would; all else is the node.
 */

import assert from 'node:assert/strict';
import { describe, test } from 'node:test';
import fc from 'fast-check';
import { checkKey } from '../../sim/linearizability/checker.ts';
import { REGISTER, type RegisterAction } from '../../sim/linearizability/model.ts';
import type { Operation } from '../../sim/linearizability/search.ts';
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
  /** What a write wrote; undefined for a read. */
  readonly text: string | undefined;
  readonly call: Call<never>;
}

/** One run: what its clients saw. */
class Run {
  readonly #prng: Prng;
  readonly #owners: Owners;
  readonly #cluster: MovingPartitionCluster;
  readonly #requests: Request[] = [];
  /** Every new owner has compared itself with every old one since all know the epoch. */
  #isCompared: boolean;
  /** Epochs are adopted while the run goes on; else some nodes are an epoch ahead of the others all the time. */
  readonly #turnsPages: boolean;
  readonly #isLogged: boolean;
  /** The new owners that have asked the old group whether they may copy, with its answer. */
  readonly #mayCopy: Map<NodeId, boolean> = new Map();
  #now = 0;

  constructor(seed: number, options: PumpedOptions) {
    this.#prng = new Prng(seed);
    this.#isLogged = options.policy === undefined;
    // Where nobody owns it on both sides, what is wrong shows soonest.
    this.#owners = this.#chance(50) ? shapes[0]! : this.#pick(shapes);
    const isMixed = this.#chance(60);
    const first = isMixed ? this.#pick([1, 2, 2, 3, 3]) : this.#pick([1, 2]);
    this.#turnsPages = !isMixed;
    this.#cluster = new MovingPartitionCluster(first, { ...options, storageAutomatic: false }, this.#owners);
    // While nothing was written yet all are equal.
    this.#isCompared = first > 1;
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
      if (this.#chance(25)) this.#turnPage(this.#pick(this.#cluster.ids));
      else this.#bout();
    }
    // Hardly any time passes, so what was lost without a word is waited for in vain.
    this.#cluster.abandon(...this.#requests.map(({ call }) => call));
    return this.#history();
  }

  /** A request, and no more messages than it takes to answer it; the others are lost, or come much later. */
  #bout(): void {
    // Leaderless writes are ordered by their clocks.
    this.#cluster.advanceClocks(1);
    const request = this.#request();
    // Some are given up half-way: what they have done by then stays, or comes to light late.
    const turns = this.#pick([0, 0, 20]);
    const movesMax = this.#chance(25) ? 4 + (this.#prng.u32() % 6) : 200;
    for (let moves = 0, ticks = 0; moves < movesMax; moves++) {
      this.#rest();
      if (request.call.isDone && !this.#chance(10)) break;
      if (this.#chance(turns)) this.#turnPage(this.#pick(this.#cluster.ids));
      const pipes = this.#waiting();
      if (pipes.length > 0) this.#cluster.deliver(...this.#pick(pipes));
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
      node.groups.context.replica.submitDeferred();
    }
  }

  /** Returns true once the logs have done their part of the epoch, which rebalancing and the topology's driver wait for. */
  #areLogsSettled(epoch: number): boolean {
    const nodes = this.#cluster.ids.map((id) => this.#cluster.node(id));
    if (nodes.some(({ topology }) => topology.epoch > epoch)) return true;
    if (epoch !== 2 || this.#isCompared) return nodes.every(({ groups }) => groups.isSettled);
    for (const id of this.#owners.next.filter((each) => !this.#mayCopy.has(each))) {
      this.#mayCopy.set(id, false);
      this.#cluster
        .node(id)
        .groups.beforeCopy(0, (error) =>
          error === undefined ? this.#mayCopy.set(id, true) : this.#mayCopy.delete(id),
        );
    }
    return this.#owners.next.every((id) => this.#mayCopy.get(id));
  }

  /** Directions in which messages lie. */
  #waiting(): readonly [NodeId, NodeId][] {
    const { ids } = this.#cluster;
    const pipes: [NodeId, NodeId][] = [];
    for (const from of ids) {
      for (const to of ids)
        if (from !== to && this.#cluster.waiting(from, to).length > 0) pipes.push([from, to]);
    }
    return pipes;
  }

  /** Turns end and batches become durable, until nobody has anything to do but wait for messages. */
  #rest(): void {
    this.#cluster.dial();
    for (let rounds = 0; this.#act(); rounds++) assert.ok(rounds < 1000, 'the cluster comes to rest');
    this.#note();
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

  /** A node adopts the epoch, or compares itself with an old owner, if it may. */
  #turnPage(id: NodeId): void {
    if (!this.#turnsPages) return;
    const cluster = this.#cluster;
    const epochOf = (each: NodeId): number => cluster.node(each).topology.epoch;
    const epoch = epochOf(id);
    // On the last epoch of all, who owns nothing is no member any more.
    const last = this.#owners.next.length < 3 ? 3 : 4;
    if (epoch === last || cluster.ids.some((each) => epochOf(each) < epoch)) return;
    if (this.#isLogged && !this.#areLogsSettled(epoch)) return;
    if (epoch === 2 && !this.#isCompared) {
      this.#isCompared = true;
      // Where nobody new comes, those who stay take what those who go hold.
      for (const next of this.#owners.next) {
        for (const old of this.#owners.old) if (next !== old) cluster.exchange(old, next, key);
      }
      return;
    }
    cluster.learn(epoch + 1, id);
  }

  #note(): void {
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

/** What is wrong with a run, in words; and how many requests were answered. */
function judge(seed: number, options: PumpedOptions = {}): { answered: number; text: string } {
  const history = new Run(seed, options).run();
  const { verdict, text } = checkKey(key, REGISTER, history);
  assert.notEqual(verdict, 'unknown');
  const answered = history.filter((each) => each.return !== Number.POSITIVE_INFINITY).length;
  return { answered, text };
}

describe('a key whose owners change, epoch by epoch', () => {
  for (const [name, options] of [
    ['through the log', {}],
    ['with joint quorums', { policy: STRICT_QUORUMS }],
  ] as const) {
    test(`is one register at nodes that are an epoch apart, ${name}`, () => {
      let answered = 0;
      const runs = 80;
      fc.assert(
        fc.property(fc.integer({ min: 1, max: 1_000_000 }), (seed) => {
          const result = judge(seed, options);
          answered += result.answered;
          assert.equal(result.text, '');
        }),
        { numRuns: runs, endOnFailure: true },
      );
      assert.ok(answered > 12 * runs, `${answered} requests were answered, in ${runs} runs`);
    });
  }

  // The rarer bugs are found step by step in test/unit/node/joint-quorums.test.ts.
  for (const bug of ['joint-write-one-set', 'read-old-owners']) {
    test(`mutant ${bug} is seen`, async () => {
      const broken = { ...(await nodesWithMutant(bug)), policy: STRICT_QUORUMS };
      let seed = 1;
      while (seed <= 150 && judge(seed, broken).text === '') seed++;
      assert.ok(seed <= 150, `no run of 150 showed ${bug}`);
    });
  }
});
