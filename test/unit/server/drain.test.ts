/** The order of the steps of a drain, and the limits on their waits. */

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { setTimeout as delay } from 'node:timers/promises';
import type { RetirePoint } from '../../../src/server/connection.ts';
import { Drain, type Drainable, type DrainableClients } from '../../../src/server/drain.ts';

/** A node that records when each step first happens. */
class RecordingNode implements Drainable, DrainableClients {
  readonly #startedAt = performance.now();
  readonly stepTimes: Map<string, number> = new Map();
  requests = 0;
  isMaster = false;
  /** A peer catches up until then. */
  peerLagsUntil = 0;
  /** The point at which its connections retire. */
  retiresAt: RetirePoint = 'idle';
  arePeersInformed = true;
  /** Redirected clients send commands until then. */
  sendUntil = 0;
  #commands = 0;

  get steps(): string[] {
    return [...this.stepTimes.keys()];
  }

  #record(step: string): void {
    if (!this.stepTimes.has(step)) this.stepTimes.set(step, performance.now() - this.#startedAt);
  }

  awaitedPeers(): string[] {
    return performance.now() < this.peerLagsUntil ? ['n3'] : [];
  }
  setNotReady(fault: string): void {
    this.#record(fault);
  }
  rejectRequests(): void {
    this.#record('reject');
  }
  inFlightCount(): number {
    return this.requests;
  }
  clients(): DrainableClients {
    return this;
  }
  isSentinelMaster(): boolean {
    return this.isMaster;
  }
  retire(point: RetirePoint): boolean {
    this.#record(point);
    return this.stepTimes.has(this.retiresAt);
  }
  redirect(): void {
    this.#record('redirect');
  }
  advertiseDrained(): boolean {
    this.#record('advertise');
    return this.arePeersInformed;
  }
  closeRetired(): void {
    this.#record('close');
  }
  commandCount(): number {
    return performance.now() < this.sendUntil ? ++this.#commands : this.#commands;
  }
}

const silent = { write: () => {} };
const steps = [
  'the node is draining',
  ...['idle', 'between-commands', 'now'],
  ...['reject', 'redirect', 'advertise', 'close'],
];
/** Timers may fire a millisecond early. */
const slackMs = 5;

function assertNotBefore(node: RecordingNode, step: string, milliseconds: number): void {
  const at = node.stepTimes.get(step)!;
  assert.ok(at >= milliseconds - slackMs, `${step} after ${at} ms`);
}

test('stops executing commands, lets clients read their replies, moves the Sentinels, and only then closes', async () => {
  const node = new RecordingNode();
  assert.equal(await new Drain(node, silent).run(0), 0);
  assert.deepEqual(node.steps, steps);
  assertNotBefore(node, 'advertise', node.stepTimes.get('reject')! + 100);
});

test('a Sentinel master serves for half a second without any grace period', async () => {
  const node = new RecordingNode();
  node.isMaster = true;
  await new Drain(node, silent).run(0);
  assertNotBefore(node, 'idle', 500);
});

test('a node serves while a peer catches up, and warns if that takes over two seconds', async () => {
  const warningsOf = async (lagMs: number, waitMs: number): Promise<string[]> => {
    const node = new RecordingNode();
    const warnings: string[] = [];
    node.peerLagsUntil = performance.now() + lagMs;
    await new Drain(node, { write: (level, event) => void (level === 'warn' && warnings.push(event)) }).run(
      0,
    );
    assertNotBefore(node, 'idle', waitMs);
    return warnings;
  };
  const warnings = await Promise.all([warningsOf(300, 300), warningsOf(Number.POSITIVE_INFINITY, 2000)]);
  assert.deepEqual(warnings, [[], ['peers-catching-up']]);
});

test('connections get time to become idle, and then to leave their transactions', async () => {
  const node = new RecordingNode();
  node.retiresAt = 'now';
  await new Drain(node, silent).run(0);
  assertNotBefore(node, 'between-commands', 200);
  assertNotBefore(node, 'now', 1000);
});

test('no new master is named while requests are in flight, for two seconds at most', async () => {
  const [node, stuck] = [new RecordingNode(), new RecordingNode()];
  node.requests = 2;
  stuck.requests = 2;
  setTimeout(() => {
    node.requests = 0;
  }, 300);
  assert.deepEqual(await Promise.all([node, stuck].map((each) => new Drain(each, silent).run(0))), [0, 2]);
  assertNotBefore(node, 'advertise', 300);
  assertNotBefore(stuck, 'advertise', 2000);
});

test('peers that do not confirm, and clients that keep sending, are waited for two seconds at most', async () => {
  const [unconfirmed, busy] = [new RecordingNode(), new RecordingNode()];
  unconfirmed.arePeersInformed = false;
  busy.sendUntil = Number.POSITIVE_INFINITY;
  const from = performance.now();
  const timeOf = (node: RecordingNode) => new Drain(node, silent).run(0).then(() => performance.now() - from);
  const [, busyMs] = await Promise.all([timeOf(unconfirmed), timeOf(busy)]);
  assertNotBefore(unconfirmed, 'close', 2000);
  assert.ok(busyMs >= 2000 - slackMs, `${busyMs} ms`);
});

test('repeated calls share one drain, and the shortest grace period counts', async () => {
  const node = new RecordingNode();
  const drain = new Drain(node, silent);
  const first = drain.run(600_000);
  await delay(50);
  assert.deepEqual(node.steps, steps.slice(0, 1));
  assert.deepEqual(await Promise.all([first, drain.run(200), drain.run(300_000)]), [0, 0, 0]);
  assert.deepEqual(node.steps, steps);
  assertNotBefore(node, 'idle', 250);
});
