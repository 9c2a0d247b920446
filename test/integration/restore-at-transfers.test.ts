/** Transfers between accounts in several groups, restored to random times. */

import assert from 'node:assert/strict';
import { join } from 'node:path';
import { it } from 'node:test';
import { Prng } from '../../src/base/prng.ts';
import { TestCluster } from '../support/cluster.ts';
import { seed } from '../support/seed.ts';
import { ask, askAll, type Commands, connectTo, runDureOk, send } from '../support/transfer.ts';
import { until } from '../support/wait.ts';

const accounts = Array.from({ length: 20 }, (_, at) => `account:${at}`);
const opening = 1000;
const script = `redis.call('DECRBY', KEYS[1], ARGV[1]) redis.call('INCRBY', KEYS[2], ARGV[1]) return redis.call('INCR', KEYS[3])`;

interface Transfer {
  readonly from: string;
  readonly to: string;
  readonly amount: number;
  readonly sentAt: number;
  readonly acknowledgedAt: number;
}

/** Makes transfers one after the other. Each also increments the client's counter, which thus says which of them a state has. */
async function runClient(
  port: number,
  client: number,
  random: Prng,
  history: Transfer[],
  signal: AbortSignal,
): Promise<void> {
  const connection = await connectTo(port);
  while (!signal.aborted) {
    const [from, to, amount] = [random.pick(accounts), random.pick(accounts), random.between(1, 99)];
    const commands: Commands = random.chance(0.5)
      ? [['EVAL', script, 3, from, to, `count:${client}`, amount]]
      : [['MULTI'], ['DECRBY', from, amount], ['INCRBY', to, amount], ['INCR', `count:${client}`], ['EXEC']];
    const sentAt = Date.now();
    await askAll(connection, commands);
    history.push({ from, to, amount, sentAt, acknowledgedAt: Date.now() });
  }
  connection.close();
}

async function checkState(port: number, histories: readonly Transfer[][], time: number): Promise<void> {
  const connection = await connectTo(port);
  const numbers = async (keys: readonly string[]): Promise<number[]> =>
    ((await ask(connection, 'MGET', ...keys)) as string[]).map(Number);
  const balances = await numbers(accounts);
  const counts = await numbers(histories.map((_, client) => `count:${client}`));
  connection.close();
  assert.equal(
    balances.reduce((sum, balance) => sum + balance),
    opening * accounts.length,
  );
  const expected = new Map(accounts.map((account) => [account, opening]));
  for (const [client, history] of histories.entries()) {
    const count = counts[client]!;
    const acknowledged = history.filter(({ acknowledgedAt }) => acknowledgedAt < time).length;
    const sent = history.filter(({ sentAt }) => sentAt <= time).length;
    assert.ok(
      acknowledged <= count && count <= sent,
      `client ${client} at ${time}: ${count}, not ${acknowledged} to ${sent}`,
    );
    for (const { from, to, amount } of history.slice(0, count)) {
      expected.set(from, expected.get(from)! - amount);
      expected.set(to, expected.get(to)! + amount);
    }
  }
  assert.deepEqual(balances, [...expected.values()]);
}

it('transfers that are restored to ten random times have the right sum, and agree with what was acknowledged', async (context) => {
  const random = new Prng(seed);
  const cluster = await TestCluster.start({ nodes: 5, hasLongTimeouts: true });
  const stopping = new AbortController();
  context.after(() => {
    stopping.abort();
    return cluster.close();
  });
  const location = join(cluster.directory, 'backups');
  await send(cluster.port, [
    ['DURE.CHANGES', 'ENABLE'],
    ...accounts.map((account) => ['SET', account, opening]),
  ]);
  const histories = Array.from({ length: 5 }, (): Transfer[] => []);
  const clients = Promise.all(
    histories.map((history, client) =>
      runClient(cluster.respPort(client), client, random.fork(), history, stopping.signal),
    ),
  );
  /** Returns the time at which it began. */
  const transferMore = async (): Promise<number> => {
    const [startedAt, before] = [Date.now(), histories.map(({ length }) => length)];
    await Promise.race([
      clients,
      until(
        () => histories.every(({ length }, at) => length > before[at]! + 20),
        'all clients have made progress',
      ),
    ]);
    return startedAt;
  };
  const backUp = async (): Promise<number> =>
    (
      JSON.parse((await runDureOk(cluster, ['backup', location, '--json'])).stdout) as {
        changes: { time: number };
      }
    ).changes.time;

  await transferMore();
  const first = await backUp();
  await transferMore();
  await runDureOk(cluster, ['backup', location, '--changes-only']);
  const second = await backUp();
  const unarchivedFrom = await transferMore();
  const last = Date.now();
  await transferMore();
  stopping.abort();
  await clients;

  // The first needs the running cluster. The next two are the earliest times of the backups, which were taken among transfers.
  const times = [
    random.between(unarchivedFrom, last),
    first,
    second,
    ...Array.from({ length: 9 }, () => random.between(first, last)),
  ];
  for (const time of times) {
    await runDureOk(cluster, ['restore', location, '--at', new Date(time).toISOString(), '--yes']);
    await checkState(cluster.respPort(random.below(5)), histories, time);
  }
  context.diagnostic(`${histories.flat().length} transfers`);
});
