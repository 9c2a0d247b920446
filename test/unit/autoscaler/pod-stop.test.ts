/** The decisions of the preStop hook, in virtual time. `test/integration/kubernetes*.test.ts` run it in real clusters. */

import assert from 'node:assert/strict';
import { describe, test } from 'node:test';
import { ApiRefusal } from '../../../src/autoscaler/kubernetes.ts';
import { type Pod, type PodEnvironment, prepareToStop } from '../../../src/autoscaler/pod-stop.ts';
import type { NodeReport } from '../../../src/http/client/status-fetch.ts';
import type { StatusResponse } from '../../../src/http/status.ts';

/** `loose`: it has read all live replicas, and would complete its rebuild if no member were down. */
type State = 'up' | 'down' | 'draining' | 'behind' | 'rebuilding' | 'loose';

const graceSeconds = 3600;
const changeSeconds = 3;

/** The pods `shop-0`, `shop-1`, …, as the hook of one of them sees them. A poll takes a second. */
class Cluster implements PodEnvironment {
  seconds = 0;
  desired: number | Error;
  readonly states: Map<string, State>;
  readonly reports: string[] = [];
  /** Events by the second at which they happen. */
  readonly at: Record<number, () => unknown> = {};
  sites: Record<string, string> = {};
  replicas = 3;
  hints = 0;
  refusals = 0;
  #change: { kind: string; nodes: string[]; endsAt: number } | undefined;
  #id = '';

  constructor(desired: number | Error, states: string) {
    this.desired = desired;
    this.states = new Map(states.split(' ').map((state, ordinal) => [`shop-${ordinal}`, state as State]));
  }

  /** Runs the hook, and returns how and when it ended. */
  async stop(ordinal: number, dataLostOn: Pod['dataLostOn'] = 'never'): Promise<string> {
    this.#id = `shop-${ordinal}`;
    const pod = { id: this.#id, statefulSet: 'shop', bootstrapPods: 3, dataLostOn, waitMs: 600_000 };
    try {
      return `${(await prepareToStop(pod, this)) ? 'left' : 'member'} after ${this.seconds} s`;
    } catch (error) {
      return (error as Error).message;
    }
  }

  beginLeave(id: string): void {
    this.#change = { kind: 'leave', nodes: [id], endsAt: this.seconds + changeSeconds };
  }

  beginEndlessRebalance(): void {
    this.#change = { kind: 'rebalance', nodes: [], endsAt: Number.POSITIVE_INFINITY };
  }

  async size(): Promise<number> {
    if (this.desired instanceof Error) throw this.desired;
    return this.desired;
  }

  async nodes(): Promise<NodeReport[]> {
    if (this.states.get(this.#id) === 'down') return [];
    return [...new Set([...this.states.keys(), this.#id])].map((id) => {
      const answer = this.states.get(id) === 'down' ? undefined : this.#statusOf(id);
      return { id, address: id, problem: '', answer };
    });
  }

  async leave(): Promise<void> {
    if (this.refusals-- > 0) throw new Error('too busy');
    this.beginLeave(this.#id);
  }

  report(line: string): void {
    this.reports.push(line);
  }

  now(): number {
    return this.seconds * 1000;
  }

  async sleep(): Promise<void> {
    if (++this.seconds === graceSeconds) throw new Error('killed after the grace period');
    this.at[this.seconds]?.();
    if (this.#change === undefined || this.seconds < this.#change.endsAt) return;
    if ([...this.states.values()].includes('down')) return;
    this.states.delete(this.#change.nodes[0]!);
    this.#change = undefined;
  }

  #statusOf(node: string): StatusResponse {
    const state = this.states.get(node);
    const whole = state !== 'rebuilding' && state !== 'loose';
    return {
      node,
      epoch: 100 - this.states.size,
      replicas: this.replicas,
      fault: state === 'draining' ? 'the node is draining' : '',
      members: [...this.states].map(([id, each]) => ({
        id,
        site: this.sites[id],
        reachable: each !== 'down',
      })),
      change: this.#change,
      groupsCatchingUp: state === 'behind' ? 1 : undefined,
      hints: { count: this.hints, unreadable: 0 },
      past: {
        whole,
        partitions: 64,
        vouched: whole ? 64 : 0,
        vouchedLoosely: state === 'loose' ? 64 : 63 * Number(!whole),
      },
    } as unknown as StatusResponse;
  }
}

const killed = 'killed after the grace period';

describe('a pod that is replaced', () => {
  const cases: readonly [states: string, persistent: string, ephemeral: string][] = [
    ['up up up', 'member after 0 s', 'member after 0 s'],
    ['down up up', 'member after 600 s', 'member after 600 s'],
    ['draining up up', 'member after 600 s', 'member after 600 s'],
    ['behind up up', 'member after 600 s', 'member after 600 s'],
    ['up up behind', 'member after 0 s', 'member after 0 s'],
    ['down loose up', 'member after 600 s', 'member after 600 s'],
    ['rebuilding up up', 'member after 600 s', killed],
    ['loose up up', 'member after 600 s', killed],
    ['down rebuilding up', 'member after 600 s', killed],
    ['down down up', 'member after 600 s', killed],
    ['down down up up up', 'member after 600 s', killed],
    ['down up down', 'member after 12 s', 'member after 12 s'],
  ];
  for (const [states, persistent, ephemeral] of cases) {
    test(`${states}: with persistence ${persistent}, without it ${ephemeral}`, async () => {
      assert.equal(await new Cluster(5, states).stop(2), persistent);
      assert.equal(await new Cluster(5, states).stop(2, 'stop'), ephemeral);
    });
  }

  test('stops once the other member has returned and rebuilt its data', async () => {
    const cluster = new Cluster(3, 'down up up');
    cluster.at[20] = () => cluster.states.set('shop-0', 'rebuilding');
    cluster.at[2000] = () => cluster.states.set('shop-0', 'up');
    assert.equal(await cluster.stop(2, 'stop'), 'member after 2000 s');
  });

  test('stops once the other member has returned and caught up', async () => {
    const cluster = new Cluster(3, 'down up up');
    cluster.at[20] = () => cluster.states.set('shop-0', 'behind');
    cluster.at[60] = () => cluster.states.set('shop-0', 'up');
    assert.equal(await cluster.stop(2), 'member after 60 s');
    assert.deepEqual(cluster.reports, ['waiting for shop-0 to return', 'waiting for shop-0 to catch up']);
  });

  test('without persistence, delivers its hints first', async () => {
    const cluster = Object.assign(new Cluster(3, 'up up up'), { hints: 5 });
    cluster.at[4] = () => (cluster.hints = 0);
    assert.equal(await cluster.stop(2, 'stop'), 'member after 4 s');
  });

  test('does not wait for another site, and with one replica only for the limit', async () => {
    const sites = { 'shop-0': 'us', 'shop-1': 'eu', 'shop-2': 'eu' };
    assert.equal(await Object.assign(new Cluster(3, 'down up up'), { sites }).stop(2), 'member after 0 s');
    const single = Object.assign(new Cluster(3, 'down up up'), { replicas: 1 });
    assert.equal(await single.stop(2, 'stop'), 'member after 600 s');
  });

  test('stops waiting when the cluster is paused or uninstalled', async () => {
    for (const [desired, outcome] of [
      [0, 'member after 5 s'],
      [new ApiRefusal('404'), '404'],
    ] as const) {
      const cluster = new Cluster(3, 'down down up');
      cluster.at[5] = () => (cluster.desired = desired);
      assert.equal(await cluster.stop(2, 'stop'), outcome);
    }
  });

  test('is assumed while the API server is unavailable', async () => {
    assert.equal(await new Cluster(new Error('503'), 'up up up up').stop(3), 'member after 0 s');
    assert.equal(await new Cluster(new Error('503'), 'down up up up').stop(3), 'member after 600 s');
  });
});

describe('a pod that is scaled in', () => {
  test('leaves after the change in progress, and asks again if it is refused', async () => {
    const cluster = Object.assign(new Cluster(3, 'up up up up up'), { refusals: 2 });
    cluster.beginLeave('shop-4');
    assert.equal(await cluster.stop(3), 'left after 8 s');
    assert.deepEqual(cluster.reports, [
      'leave of shop-4 is in progress',
      'too busy',
      'shop-3 leaves',
      'leave of shop-3 is in progress',
      'shop-3 has left',
    ]);
  });

  test('does not wait for a rebalance, which its request cancels', async () => {
    const cluster = new Cluster(4, 'up up up up up');
    cluster.beginEndlessRebalance();
    assert.equal(await cluster.stop(4, 'scale-in'), 'left after 3 s');
  });

  test('stays a member if it is wanted again, unless it is already leaving', async () => {
    const [queued, leaving] = [new Cluster(3, 'up up up up up'), new Cluster(3, 'up up up up up')];
    queued.beginLeave('shop-4');
    for (const cluster of [queued, leaving]) cluster.at[1] = () => (cluster.desired = 5);
    assert.equal(await queued.stop(3), 'member after 1 s');
    assert.equal(await leaving.stop(3), 'left after 3 s');
  });

  test('gives up while a member is down, unless its volume would be deleted', async () => {
    assert.equal(await new Cluster(3, 'up up up up down').stop(3), 'member after 600 s');
    assert.equal(await new Cluster(3, 'up up up up down').stop(3, 'scale-in'), killed);
  });

  test('gives up when its own node does not respond', async () => {
    assert.equal(await new Cluster(3, 'up up up down').stop(3, 'scale-in'), 'member after 12 s');
  });
});

describe('a size below the number of bootstrap pods', () => {
  test('stops every removed pod at once, as a member', async () => {
    for (const size of [0, 1, 2])
      for (let ordinal = size; ordinal < 5; ordinal++)
        assert.equal(await new Cluster(size, 'up up up up up').stop(ordinal), 'member after 0 s');
    assert.equal(await new Cluster(0, 'up up up up up').stop(4, 'stop'), 'member after 0 s');
  });

  test('interrupts a scale-in', async () => {
    const cluster = new Cluster(3, 'up up up up up');
    cluster.at[1] = () => (cluster.desired = 0);
    assert.equal(await cluster.stop(4), 'member after 1 s');
  });

  test('if volumes are deleted, the joined pods leave before a bootstrap pod stops', async () => {
    assert.equal(await new Cluster(2, 'up up up up').stop(3, 'scale-in'), 'left after 3 s');
    const cluster = new Cluster(2, 'up up up up');
    cluster.at[10] = () => cluster.beginLeave('shop-3');
    assert.equal(await cluster.stop(2, 'scale-in'), 'member after 13 s');
  });
});
