/** A backup that is taken under load, and during which a node is killed, restores whole transactions and all acknowledged writes. */

import assert from 'node:assert/strict';
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { test } from 'node:test';
import { ErrorReply } from '../../src/resp/value.ts';
import { type Argument, ConnectionError } from '../../src/transfer/resp-connection.ts';
import { TestCluster } from '../support/cluster.ts';
import { ask, askAll, connectTo, runDureOk, startDure } from '../support/transfer.ts';
import { until } from '../support/wait.ts';

const opening = 1000;

/** Accounts in one slot. */
interface Bank {
  readonly database: number;
  readonly accounts: readonly string[];
  readonly usesScript: boolean;
}

const banks: Bank[] = ['plain', 'loose'].flatMap((policy) =>
  [0, 1].flatMap((database) =>
    [false, true].map((usesScript) => {
      const name = `${policy}:${usesScript ? 'script' : 'multi'}`;
      const accounts = [0, 1, 2, 3].map((at) =>
        database === 0 ? `${policy}:{${name}}:${at}` : `${name}:${at}`,
      );
      return { database, accounts, usesScript };
    }),
  ),
);

const transferScript = "for at, key in ipairs(KEYS) do redis.call('INCRBY', key, ARGV[at]) end";

/**
 * Returns a transaction that keeps the bank's total. It changes every account, so the total holds even if a failover under
 * PA/EC loses a whole transaction.
 */
function transfer({ accounts, usesScript }: Bank, round: number): Argument[][] {
  const amounts = accounts.map((_, at) => (at === round % accounts.length ? 1 - accounts.length : 1) * round);
  if (usesScript) return [['EVAL', transferScript, accounts.length, ...accounts, ...amounts]];
  return [['MULTI'], ...accounts.map((account, at) => ['INCRBY', account, amounts[at]!]), ['EXEC']];
}

test('a backup under load, with kill -9 of a node, restores the correct totals and all acknowledged writes', async (context) => {
  const location = mkdtempSync(join(tmpdir(), 'dure-restore-load-'));
  const source = await TestCluster.start({ hasLongTimeouts: true });
  let target: TestCluster | undefined;
  context.after(async () => {
    await Promise.all([source.close(), target?.close()]);
    rmSync(location, { recursive: true, force: true });
  });

  const admin = await connectTo(source.port);
  for (const database of [1, 0])
    await askAll(admin, [
      ['SELECT', database],
      ['DURE.POLICY', 'SET', 'loose:', 'PA/EC'],
    ]);
  const fillers = Array.from({ length: 1000 }, (_, at) => `filler:${at}`);
  await askAll(
    admin,
    fillers.map((key) => ['SET', key, key.padEnd(1024)]),
  );
  for (const { database, accounts } of banks) {
    await askAll(admin, [
      ['SELECT', database],
      ['MSET', ...accounts.flatMap((account) => [account, opening])],
    ]);
  }

  // Each client has its own bank, and writes a marker key after each transfer. None is connected to the killed node.
  const markers: string[][] = banks.map(() => []);
  let isRunning = true;
  const clients = banks.map(async (bank, at) => {
    const client = await connectTo(source.respPort(at % 2));
    await ask(client, 'SELECT', bank.database);
    try {
      for (let round = 1; isRunning; round++) {
        await client.pipeline(transfer(bank, round), 120_000);
        const marker = `${bank.accounts[0]!.slice(0, 5)}:receipt:${at}:${round}`;
        if (!((await client.call(['SET', marker, 1], 120_000)) instanceof ErrorReply))
          markers[at]!.push(marker);
      }
    } catch (error) {
      if (!(error instanceof ConnectionError) || isRunning) throw error;
    } finally {
      client.close();
    }
  });

  let acknowledged: string[][];
  try {
    await until(() => markers.every(({ length }) => length >= 10), 'all clients make progress');
    // The backup starts again if it ends before the node can be killed.
    for (;;) {
      acknowledged = structuredClone(markers);
      const backup = startDure(source, ['backup', location, '--rate', '512KiB']);
      await backup.waitForOutput(/\d+% /);
      if (backup.ended) continue;
      await source.kill(2);
      const { code, stderr } = await backup.finished();
      assert.equal(code, 0, stderr);
      break;
    }
  } finally {
    isRunning = false;
    await Promise.all(clients);
    admin.close();
  }
  await source.stop();

  target = await TestCluster.start({ nodes: 2, hasLongTimeouts: true });
  await runDureOk(target, ['restore', location, '--policies']);
  const reader = await connectTo(target.port);
  context.after(() => reader.close());
  assert.equal(await ask(reader, 'EXISTS', ...fillers), fillers.length);
  for (const [at, { database, accounts }] of banks.entries()) {
    await ask(reader, 'SELECT', database);
    const balances = ((await ask(reader, 'MGET', ...accounts)) as string[]).map(Number);
    const label = `${accounts[0]} in database ${database}: ${balances}`;
    assert.equal(
      balances.reduce((sum, balance) => sum + balance),
      opening * accounts.length,
      label,
    );
    assert.ok(
      balances.some((balance) => balance !== opening),
      label,
    );
    assert.equal(await ask(reader, 'EXISTS', ...acknowledged[at]!), acknowledged[at]!.length, label);
  }
});
