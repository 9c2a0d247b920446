/**
 * Runs every client setup of docs/coding/connecting.md through a restart, a kill and a freeze of each node, and checks the
 * manual's table of outcomes. The cluster has the default policy and timeouts.
 *
 * All setups run at once, so each fault hits the own node of some and another node of the rest. To run fewer, list their
 * names in DURE_TEST_SETUPS, separated by commas.
 */

import assert from 'node:assert/strict';
import { after, before, describe, it } from 'node:test';
import { Redis } from 'ioredis';
import { TestCluster } from '../support/cluster.ts';
import { freePortBase } from '../support/ports.ts';
import { untilConnected } from '../support/reachability.ts';
import { hasClient } from '../support/tools.ts';
import { delay, until } from '../support/wait.ts';
import { Application } from './failover/application.ts';
import { MANUAL, SETUPS, startSetup } from './failover/setups.ts';

/** In the order of the manual's columns. The freeze comes last, because it excludes a setup. */
const faults = ['restart', 'kill', 'freeze'] as const;
type Fault = (typeof faults)[number];

const nodes = [0, 1, 2];
const pauseMaxMs = 10_000;
/** A node stays down for at least this long, so that its peers and the load balancer notice and react. */
const absenceMinMs = { restart: 0, kill: 2000, freeze: 4000 } as const;
/** The applications are busy for this long before a signal, and after it. */
const busyMs = { before: 200, after: 1000 } as const;
/** Clients move between nodes, so three rounds may not give each of them both cases. */
const roundsMax = 8;

/** The errors with which the libraries report a closed connection. */
const closedConnection =
  /JedisConnectionException|read error on connection|error on read socket|Connection lost|went away|EOF|connection close|Socket closed|ConnectionError|reading line|reset by peer|ECONNRESET|broken pipe/;

const chosen = process.env.DURE_TEST_SETUPS?.split(',') ?? Object.keys(SETUPS);
const missing = chosen.flatMap((name) => SETUPS[name]!.needs ?? []).filter((client) => !hasClient(client));
const skip =
  missing.length > 0 && `SKIPPED: not installed: ${missing.join(', ')} (node scripts/ensure-tools.ts)`;

/** What one application saw in a round, which ends when the node is back. */
interface Outcome {
  readonly errors: readonly string[];
  /** Calls that succeeded, but did not run. */
  readonly lost: number;
  readonly repeated: number;
  /** The longest time for which the application, or one call, did not work. */
  readonly pauseMs: number;
  /** Calls that failed or ran twice after the application had worked again, for instance when the node returned. */
  readonly late: number;
}

/** The phrases of the manual's table, and what each allows. */
const allowedOutcomes: Readonly<Record<string, (outcome: Outcome, callers: number) => boolean>> = {
  'no error': ({ errors, repeated }) => errors.length === 0 && repeated === 0,
  'closed connection': ({ errors, repeated }, callers) =>
    errors.length <= callers && errors.every((error) => closedConnection.test(error)) && repeated === 0,
  errors: ({ repeated }) => repeated === 0,
};

/** Returns the manual's phrase for a setup and a fault. Its table has only the faults of the client's own node. */
function phraseOf(name: string, fault: Fault, isOwn: boolean): string {
  if (!isOwn) return 'no error';
  const row = MANUAL.split('\n').find((line) => line.startsWith(`| [${name}]`));
  return row!.split('|').slice(3)[faults.indexOf(fault)]!.trim();
}

function summaryOf({ errors, lost, repeated, pauseMs, late }: Outcome): string {
  const counts = Object.entries({ lost, repeated, errors: errors.length, late });
  return [
    `${(pauseMs / 1000).toFixed(1)} s`,
    ...counts.filter(([, count]) => count > 0).map(([label, count]) => `${count} ${label}`),
    ...[...new Set(errors)].slice(0, 3),
  ].join(', ');
}

describe('the table of client setups', () => {
  it('has every setup, and allows more than a closed connection only where a node is lost without warning', () => {
    const rows = [...MANUAL.matchAll(/^\| \[([\w-]+)\]\(#/gm)].map(([, name]) => name);
    assert.deepEqual(rows, Object.keys(SETUPS));
    for (const name of Object.keys(SETUPS)) {
      assert.match(phraseOf(name, 'restart', true), /^(no error|closed connection)$/);
      if (name !== 'go-redis-sentinel') assert.match(phraseOf(name, 'freeze', true), /^errors$/);
    }
  });
});

describe('the client setups of the manual', { skip }, () => {
  let cluster: TestCluster;
  /** `cluster.json` does not have the process of a restarted node. */
  let pids: number[];
  let applications: Application[] = [];

  /** Waits until all applications work after an event at `time`, but not much longer than they may take. */
  async function untilAllWork(time: number): Promise<void> {
    const isOver = (): boolean => {
      for (const each of applications) each.assertRunning();
      const isLate = performance.now() > time + 2 * pauseMaxMs;
      return isLate || applications.every((each) => Number.isFinite(each.worksSince(time)));
    };
    await until(isOver, 'the applications work');
  }

  /** Sends a signal to a node while all applications are busy. Returns the time of the signal. */
  async function signal(victim: number, fault: Fault): Promise<number> {
    for (const each of applications) each.isBusy = true;
    await delay(busyMs.before);
    const time = performance.now();
    if (fault === 'freeze') process.kill(pids[victim]!, 'SIGSTOP');
    else await cluster.kill(victim, fault === 'kill' ? 'SIGKILL' : 'SIGTERM');
    await delay(Math.max(0, time + busyMs.after - performance.now()));
    for (const each of applications) each.isBusy = false;
    return time;
  }

  /**
   * Injects a fault until all applications work without the node, and then restores it. Returns each application's
   * outcome.
   */
  async function inject(victim: number, fault: Fault): Promise<Outcome[]> {
    const time = await signal(victim, fault);
    let recoveredAt: number[];
    try {
      await delay(Math.max(0, time + absenceMinMs[fault] - performance.now()));
      await untilAllWork(time);
      recoveredAt = applications.map((each) => each.worksSince(time));
    } finally {
      if (fault === 'freeze') process.kill(pids[victim]!, 'SIGCONT');
      else pids[victim] = (await cluster.restart(victim)).pid;
    }
    await untilConnected(cluster.file().nodes.map(({ httpPort }) => httpPort));
    const returnedAt = performance.now();
    await untilAllWork(returnedAt);

    const redis = new Redis(cluster.respPort((victim + 1) % nodes.length), '127.0.0.1');
    const outcomeOf = async (application: Application, index: number): Promise<Outcome> => {
      const afterReturnMs = application.worksSince(returnedAt) - returnedAt;
      const calls = application.takeEnded();
      const slowestMs = Math.max(...calls.map(({ startedAt, endedAt }) => endedAt - startedAt));
      const failed = calls.filter(({ error }) => error !== undefined);
      const runs = await application.runs(redis);
      const repeated = calls.filter(({ id }) => (runs.get(id) ?? 0) > 1);
      return {
        errors: failed.map(({ error }) => error!),
        lost: calls.filter(({ id, error }) => error === undefined && !runs.has(id)).length,
        repeated: repeated.length,
        pauseMs: Math.max(recoveredAt[index]! - time, afterReturnMs, slowestMs),
        late: [...failed, ...repeated].filter(({ startedAt }) => startedAt > recoveredAt[index]!).length,
      };
    };
    return Promise.all(applications.map(outcomeOf)).finally(() => redis.disconnect());
  }

  before(async () => {
    // Few partitions, because every restart compares them all.
    cluster = await TestCluster.start({ flags: ['--partitions', '64'] });
    pids = cluster.file().nodes.map(({ pid }) => pid);
    const ports = { firstNode: cluster.port, proxy: await freePortBase(1) };
    for (const name of chosen)
      applications.push(
        new Application(name, SETUPS[name]!.callers, await startSetup(name, ports, cluster.directory)),
      );
    await Promise.all(applications.map((each) => each.ownPort()));
    for (const each of applications) each.startLoad();
    await untilAllWork(performance.now());
    // The first calls are slow, because the nodes have not compiled their code yet.
    for (const each of applications) each.takeEnded();
  });

  after(async () => {
    await Promise.all(applications.map((each) => each.close()));
    await cluster?.close();
  });

  for (const fault of faults) {
    it(`survive a ${fault} of their own node and of another`, async (test) => {
      const hanging = applications.filter(({ name }) => phraseOf(name, fault, true) === 'can hang');
      await Promise.all(hanging.map((each) => each.close()));
      applications = applications.filter((each) => !hanging.includes(each));
      const names = applications.map(({ name }) => name);
      const caseOf = (name: string, isOwn: boolean): string => `${name}, ${isOwn ? 'own' : 'another'} node`;
      // Every node is a victim, so that the fault also hits the Sentinel of each client.
      const untested = new Set([
        ...nodes,
        ...names.flatMap((name) => [caseOf(name, true), caseOf(name, false)]),
      ]);
      const violations: string[] = [];
      for (let round = 0; round < roundsMax && untested.size > 0; round++) {
        const ownPorts = await Promise.all(applications.map((each) => each.ownPort()));
        const isOwn = (index: number, node: number): boolean => ownPorts[index] === cluster.respPort(node);
        const casesOf = (node: number): string[] =>
          names.map((name, index) => caseOf(name, isOwn(index, node)));
        const gain = (node: number): number =>
          (untested.has(node) ? 100 : 0) + casesOf(node).filter((each) => untested.has(each)).length;
        const victim = nodes.toSorted((a, b) => gain(b) - gain(a))[0]!;
        for (const each of [victim, ...casesOf(victim)]) untested.delete(each);

        for (const [index, outcome] of (await inject(victim, fault)).entries()) {
          const { name, callers } = applications[index]!;
          const phrase = phraseOf(name, fault, isOwn(index, victim));
          const report = `${fault} of n${victim + 1}: ${casesOf(victim)[index]}: ${summaryOf(outcome)}`;
          test.diagnostic(report);
          const hasRecovered = outcome.pauseMs <= pauseMaxMs && outcome.late === 0;
          if (!hasRecovered || outcome.lost > 0 || !allowedOutcomes[phrase]!(outcome, callers))
            violations.push(`${report} (the manual says "${phrase}")`);
        }
      }
      assert.deepEqual(violations, []);
      assert.deepEqual([...untested], []);
    });
  }
});
