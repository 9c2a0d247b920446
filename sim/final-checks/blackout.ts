/**
 * P9: a power loss of all machines may take the last writes, but keeps all or nothing of each transaction.
 *
 * This is the last phase of a run, because the other oracles expect every acknowledged write to survive. Each transaction appends
 * its number to two keys. After the restart, a client first appends to the keys one by one, which would overwrite a half that is
 * still on its way.
 */

import { Prng } from '../../src/base/prng.ts';
import type { Finding } from '../oracles/oracle.ts';
import { isLinearizablePlan, type Plan } from '../plans/plan.ts';
import { patienceOf, raceWindowMsOf } from '../plans/plan-types.ts';
import { type Client, DEFAULT_TIMEOUT_MS, describeCall, transaction } from '../workloads/client.ts';

const pairs = Array.from({ length: 8 }, (_, at) => [`blackout ${at}`, `blackout ${at} too`] as const);
const transactionsPerPair = 2;
const recoveryMsMax = 20_000;

/** Under other policies, an append may lose a concurrent one without any power loss. */
export function hasBlackout(plan: Plan): boolean {
  return plan.transfers !== undefined && plan.durability === 'interval' && isLinearizablePlan(plan);
}

export function checkBlackout(client: Client, plan: Plan): Finding[] {
  const { cluster, schedule } = client;
  const machines = cluster.present;
  const random = new Prng(plan.seed ^ 0xb1ac);
  const forMs = Math.max(100, 10 * raceWindowMsOf(plan));
  for (const keys of pairs)
    for (let number = 0; number < transactionsPerPair; number++) {
      const commands = transaction(...keys.map((key) => ['APPEND', key, String(number)]));
      client.at(schedule.now / 1000 + random.unit() * forMs, () =>
        client.send(random.pick(machines), commands, DEFAULT_TIMEOUT_MS),
      );
    }
  client.advance(forMs + 1);
  for (const { index } of machines) cluster.losePower(index);
  client.advance(10);
  for (const { index } of machines) cluster.start(index);
  const deadline = schedule.now + patienceOf(plan, recoveryMsMax) * 1000;
  while (machines.some(({ ready }) => !ready) && schedule.now < deadline) client.advance(1);
  for (const key of pairs.flat()) client.send(random.pick(machines), [['APPEND', key, '.']]);
  client.settle();
  const findings: Finding[] = [];
  for (const keys of pairs) {
    let call = client.call(random.pick(machines), ['MGET', ...keys]);
    while (call.outcome !== 'ok' && schedule.now < deadline) {
      client.advance(100);
      call = client.call(random.pick(machines), ['MGET', ...keys]);
    }
    const values = [call.reply].flat().map((value) => String(value ?? '').replace('.', ''));
    if (call.outcome === 'ok' && values[0] === values[1]) continue;
    const result = call.error?.text ?? JSON.stringify(call.reply);
    findings.push({ oracle: 'P9', text: `after a blackout, ${describeCall(call)} got ${result}` });
  }
  return findings;
}
