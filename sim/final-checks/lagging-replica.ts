/**
 * A last phase for plans with default settings: one replica misses writes, and every node is then asked for the keys of their
 * database. The replica's disk stays full, or it has just returned from a crash, a network partition or the loss of its disk.
 *
 * No write is in progress meanwhile, so DBSIZE, KEYS and RANDOMKEY must answer exactly. A node other than the replica may not
 * fail for long. Its INFO may omit the database, but not report another number.
 */

import { Prng } from '../../src/base/prng.ts';
import { databaseSlot } from '../../src/ring/databases.ts';
import { hasLargeClockJumps } from '../faults/faults.ts';
import type { Finding } from '../oracles/oracle.ts';
import { hasDefaultSettings, type Plan } from '../plans/plan.ts';
import { type Call, type Client, DEFAULT_TIMEOUT_MS, describeCall } from '../workloads/client.ts';
import type { Cluster, Machine } from '../world/cluster.ts';

/** No other workload uses it. */
const database = 7;
const select = ['SELECT', String(database)];
const keys = Array.from({ length: 12 }, (_, at) => `missed ${at}`);
const listings = [['DBSIZE'], ['KEYS', '*'], ['RANDOMKEY'], ['INFO', 'keyspace']] as const;
const roundsMax = 20;

/** Returns true if the plan has this phase. The other last phases need a healthy cluster. */
export function hasLaggingReplica(plan: Plan): boolean {
  if (plan.hasPartialOutage || plan.eviction !== undefined || plan.sites !== undefined) return false;
  return plan.n >= 3 && hasDefaultSettings(plan) && !hasLargeClockJumps(plan);
}

/** Each begins a fault, and returns what happens after the writes. */
const faults: Readonly<Record<string, (cluster: Cluster, victim: Machine) => () => void>> = {
  'a full disk': (_, { disk }) => {
    disk.full = true;
    return () => {};
  },
  'a crash': (cluster, { index }) => {
    cluster.crash(index);
    return () => cluster.start(index);
  },
  'a lost disk': (cluster, { index }) => {
    cluster.wipe(index);
    return () => cluster.start(index);
  },
  'a network partition': ({ network, present }, victim) => {
    for (const { index } of present.filter((machine) => machine !== victim)) {
      network.block(index, victim.index);
      network.block(victim.index, index);
    }
    return () => network.healAll();
  },
};

function isExact([name]: readonly string[], { reply }: Call, live: readonly string[]): boolean {
  if (name === 'DBSIZE') return reply === live.length;
  if (name === 'RANDOMKEY') return live.includes(String(reply));
  if (name === 'KEYS') return String([reply].flat().map(String).sort()) === String(live.toSorted());
  const count = new RegExp(`db${database}:keys=(\\d+)`).exec(String(reply))?.[1];
  return count === undefined || Number(count) === live.length;
}

/** Repeats an idempotent write until it succeeds. Returns false if it never does, or an attempt may still take effect. */
function write(client: Client, machine: Machine, command: readonly string[]): boolean {
  for (let round = 0; round < roundsMax; round++) {
    const { outcome } = client.call(machine, select, command);
    if (outcome !== 'fail') return outcome === 'ok';
    client.advance(100);
  }
  return false;
}

export function checkLaggingReplica(client: Client, plan: Plan): Finding[] {
  const { cluster } = client;
  const random = new Prng(plan.seed ^ 0x1a66);
  const replicas = cluster.topology!.read.preferenceList(databaseSlot(database));
  const victim = cluster.present.find(({ id }) => id === replicas[plan.seed % 2]);
  if (victim === undefined || replicas.length < 3) return [];
  const writer = random.pick(cluster.present.filter((machine) => machine !== victim));
  const [deleted, live] = [keys.slice(0, 4), keys.slice(4)];
  const mset = (names: readonly string[]): string[] => ['MSET', ...names.flatMap((key) => [key, 'x'])];
  if (!write(client, writer, mset(deleted))) return [];
  client.advance(200);
  const [fault, begin] = random.pick(Object.entries(faults));
  const end = begin(cluster, victim);
  if (!write(client, writer, mset(live)) || !write(client, writer, ['DEL', ...deleted])) return [];
  end();

  const findings: Finding[] = [];
  const report = (call: Call): void => {
    const result = call.error?.text ?? JSON.stringify(call.reply);
    const text = `after ${fault} at ${victim.id}, ${describeCall(call)} got ${result}, but ${live.length} keys are live`;
    findings.push({ oracle: 'listing', text });
  };
  let left = cluster.present
    .flatMap((machine) => listings.map((command) => ({ machine, command })))
    .filter(({ machine, command }) => machine !== victim || command[0] !== 'INFO');
  for (let round = 1; left.length > 0 && round <= roundsMax; round++) {
    const calls = left.map(({ machine, command }) =>
      client.send(machine, [select, command], DEFAULT_TIMEOUT_MS),
    );
    client.settle(calls);
    left = left.filter(({ machine, command }, at) => {
      const call = calls[at]!;
      const isOk = call.outcome === 'ok';
      if (isOk ? !isExact(command, call, live) : round === roundsMax && machine !== victim) report(call);
      return !isOk;
    });
    client.advance(10 * round);
  }
  return findings;
}
