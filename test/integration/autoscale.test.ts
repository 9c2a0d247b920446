/**
 * Autoscaling on real processes. When the load triples and falls back, `dure dev --autoscale` scales from three nodes
 * to six and back, one change at a time with a cool-down after each, and loses no acknowledged write.
 */

import assert from 'node:assert/strict';
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { test } from 'node:test';
import type { TopologyResponse } from '../../src/http/api/topology-json.ts';
import { httpCall, readBodyText } from '../../src/http/client/http-call.ts';
import { OpenLoop } from '../support/open-loop.ts';
import { freePortBase } from '../support/ports.ts';
import { DURE, TestProcess } from '../support/process.ts';
import { delay, until } from '../support/wait.ts';

/** The target of operations per second and node. */
const target = 150;
/**
 * The total rate, which is 62 % of the target of three nodes (70 % would keep a fourth). Three times as much is 112 %
 * of the target of five.
 */
const baseRate = 280;
const busyRate = 3 * baseRate;
const coolDownMs = 3000;
const intervalMs = 500;
const pollMs = 200;
/** The time for three consecutive changes on a busy machine. */
const changesMs = 100_000;

/** A membership change, with its times in milliseconds since the monitor began. */
interface Change {
  readonly kind: string;
  readonly node: string;
  readonly beganAt: number;
  readonly endedAt: number;
}

/** Polls the topology, so that the test does not rely on the autoscaler's own reports. */
class TopologyMonitor {
  /** The number of nodes at each poll. */
  readonly sizes: number[] = [];
  readonly changes: Change[] = [];
  readonly #httpPort: number;
  readonly #origin = performance.now();
  readonly #ended: Promise<void>;
  #isOver = false;
  #began: { at: number; kind: string; node: string } | undefined;

  constructor(httpPort: number) {
    this.#httpPort = httpPort;
    this.#ended = this.#poll();
  }

  get nodes(): number {
    return this.sizes.at(-1) ?? 0;
  }

  end(): Promise<void> {
    this.#isOver = true;
    return this.#ended;
  }

  async #poll(): Promise<void> {
    while (!this.#isOver) {
      await delay(pollMs);
      try {
        const response = await httpCall(`127.0.0.1:${this.#httpPort}`, '/v1/topology', { timeoutMs: 1000 });
        this.#record(JSON.parse(await readBodyText(response)) as TopologyResponse);
      } catch {
        // A missed poll only makes the recorded times less exact.
      }
    }
  }

  #record({ phase, change, members }: TopologyResponse): void {
    const at = performance.now() - this.#origin;
    if (phase !== 'steady' && this.#began === undefined) {
      this.#began = { at, kind: change!.kind, node: change!.nodes.join() };
    } else if (phase === 'steady' && this.#began !== undefined) {
      const { at: beganAt, kind, node } = this.#began;
      this.changes.push({ kind, node, beganAt, endedAt: at });
      this.#began = undefined;
    }
    this.sizes.push(members.filter(({ state }) => state === 'owning' || state === 'leaving').length);
  }
}

interface DecisionLine {
  readonly event: string;
  readonly action: string;
  readonly node: string;
}

/** Returns the scaling decisions that the autoscaler logged. */
function decisionsIn(output: string): string[] {
  return output
    .split('\n')
    .filter((line) => line.includes('"autoscale-decision"'))
    .map((line) => JSON.parse(line) as DecisionLine)
    .filter(({ action }) => action !== 'hold')
    .map(({ action, node }) => `${action} ${node}`.trim());
}

test('the autoscaler scales from three nodes to six and back without flapping, when the load triples and falls again', async () => {
  const directory = mkdtempSync(join(tmpdir(), 'dure-autoscale-'));
  const port = await freePortBase(6);
  const own = ['--port', `${port}`, '--data-dir', directory, '--log-format', 'json', '--log-level', 'warn'];
  const targets = [
    '--target-operations',
    `${target}`,
    '--target-cpu',
    '0',
    '--nodes-min',
    '3',
    '--nodes-max',
    '6',
  ];
  const times = ['--grow-after', '1500ms', '--shrink-after', '2s', '--cool-down', `${coolDownMs}ms`];
  const interval = ['--interval', `${intervalMs}ms`];
  const dev = new TestProcess([...DURE, 'dev', '--autoscale', ...own, ...targets, ...times, ...interval]);
  let load: OpenLoop | undefined;
  let monitor: TopologyMonitor | undefined;
  try {
    await dev.waitForOutput(/Stop: {2}Ctrl-C/);
    load = new OpenLoop([port, port + 1, port + 2]);
    monitor = new TopologyMonitor(port + 2000);
    load.rate = baseRate;
    await delay(8000);
    assert.equal(monitor.nodes, 3, 'three nodes are enough before the load rises');
    load.rate = busyRate;
    await until(
      () => monitor!.nodes === 6,
      () => `six nodes: ${dev.stderr}${recentDecisions(dev)}`,
      changesMs,
    );
    // Long enough for flapping to show.
    await delay(coolDownMs + 4000);
    load.rate = baseRate;
    await until(
      () => monitor!.nodes === 3,
      () => `three nodes: ${dev.stderr}${recentDecisions(dev)}`,
      changesMs,
    );
    await delay(coolDownMs + 4000);
    await load.end();
    await monitor.end();
    checkChanges(dev.stdout, monitor, load);
    assert.equal(await load.lost(), 0, 'every acknowledged write is readable');
  } finally {
    await monitor?.end();
    load?.close();
    await dev.end('SIGTERM');
    rmSync(directory, { recursive: true, force: true, maxRetries: 3 });
  }
});

function recentDecisions(dev: TestProcess): string {
  return dev.stdout
    .split('\n')
    .filter((line) => line.includes('"autoscale-'))
    .slice(-8)
    .join('\n');
}

function checkChanges(output: string, { sizes, changes }: TopologyMonitor, load: OpenLoop): void {
  const { sent, answered, failures, unsent } = load;
  const summary = `${sent} requests, ${answered} answered, ${failures.length} failed, ${unsent} not sent`;
  const kinds = Map.groupBy(failures, (failure) => failure);
  const reasons = [...kinds].map(([failure, { length }]) => `${length} x ${failure}`).join('; ');
  const tookMs = changes.map(({ beganAt, endedAt }) => Math.round(endedAt - beganAt)).join(' ');
  console.log(`autoscale: changes of ${tookMs} ms, ${summary}\n${reasons}`);
  assert.deepEqual(decisionsIn(output), ['grow', 'grow', 'grow', 'shrink n6', 'shrink n5', 'shrink n4']);
  assert.deepEqual(
    changes.map(({ kind, node }) => `${kind} ${node}`),
    ['join n4', 'join n5', 'join n6', 'leave n6', 'leave n5', 'leave n4'],
  );
  for (const [i, { beganAt }] of changes.entries()) {
    const before = changes[i - 1]?.endedAt ?? Number.NEGATIVE_INFINITY;
    // The polling measures each end of the pause only to within one interval.
    const pause = beganAt - before;
    assert.ok(pause >= coolDownMs - 2 * pollMs, `change ${i} began ${pause} ms after the one before ended`);
  }
  assert.ok(Math.max(...sizes) === 6);
}
