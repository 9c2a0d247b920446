/** Machines that recover from a hung process, new disks and a total loss. Both scenarios run at once: one mostly waits. */

import assert from 'node:assert/strict';
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { after, before, describe, it } from 'node:test';
import { lockOwner } from '../../src/adapters/storage/directory-lock.ts';
import type { TopologyResponse } from '../../src/http/api/topology-json.ts';
import { httpCall, readBodyText } from '../../src/http/client/http-call.ts';
import { type RespValue, SimpleString } from '../../src/resp/value.ts';
import { freePortBase } from '../support/ports.ts';
import { DURE, TestProcess } from '../support/process.ts';
import { RedisClient } from '../support/redis-client.ts';
import { until } from '../support/wait.ts';

const directory = mkdtempSync(join(tmpdir(), 'dure-test-'));
const running: Map<number, TestProcess> = new Map();
const keys = Array.from({ length: 100 }, (_, at) => `key${at}`);
let base = 0;

const portOf = (machine: number): number => base + machine - 1;
const httpOf = (machine: number): string => `127.0.0.1:${portOf(machine) + 2000}`;
const dataOf = (machine: number): string => join(directory, `n${machine}`);

function start(machine: number, processes: number, ...flags: string[]): TestProcess {
  const started = new TestProcess([
    ...[...DURE, 'start', '--node-id', `n${machine}`, '--data-dir', dataOf(machine), '--partitions', '32'],
    ...['--ports-resp', `${portOf(machine)}`, '--processes', `${processes}`],
    ...['--limits-request-timeout-ms', '20s', ...flags],
  ]);
  running.set(machine, started);
  return started;
}

/** Starts a machine of the memory cluster. Each has `join`, and none has `members`. */
function startJoining(machine: number, processes: number, ...flags: string[]): TestProcess {
  const other = httpOf(machine === 1 ? 2 : 1);
  return start(machine, processes, '--join', other, '--storage-engine', 'memory', ...flags);
}

async function get(machine: number, path: string): Promise<{ status: number; text: string }> {
  const response = await httpCall(httpOf(machine), path, { timeoutMs: 20_000 });
  return { status: response.status, text: await readBodyText(response) };
}

/** Waits until no change is in progress, these are the members, and their machines are ready and rebuilt. */
async function steady(members: string): Promise<void> {
  const machines = [...members.matchAll(/n(\d)(?!~)/g)].map(([, digit]) => Number(digit));
  const isSteady = async (): Promise<boolean> => {
    const topology = JSON.parse((await get(machines.at(-1)!, '/v1/topology')).text) as TopologyResponse;
    const ids = topology.members.map(({ id, live }) => (live ? id : `(${id})`)).join(' ');
    const ready = await Promise.all(machines.map((machine) => get(machine, '/health/ready?rebuilt=true')));
    return topology.phase === 'steady' && ids === members && ready.every(({ status }) => status === 200);
  };
  const logs = (): string =>
    machines
      .map((machine) => running.get(machine)!)
      .map((each) => each.stdout.slice(-6000) + each.stderr)
      .join('\n');
  await until(
    () => isSteady().catch(() => false),
    () => `${members}:\n${logs()}`,
  );
}

async function ask(machine: number, ...words: string[]): Promise<RespValue> {
  const client = new RedisClient(portOf(machine));
  try {
    return await client.ask(words);
  } finally {
    client.end();
  }
}

/** A busy machine may make a node seem down for a moment, so an error is retried. */
async function keyCount(machine: number): Promise<number> {
  let count: RespValue | undefined;
  await until(async () => {
    count = await ask(machine, 'EXISTS', ...keys);
    return typeof count === 'number';
  }, 'EXISTS is answered');
  return count as number;
}

async function writeKeys(machine: number): Promise<void> {
  const words = ['MSET', ...keys.flatMap((key) => [key, key])];
  await until(async () => (await ask(machine, ...words)) instanceof SimpleString, 'the keys are written');
}

before(async () => {
  base = await freePortBase(31);
});

after(async () => {
  await Promise.all([...running.values()].map((each) => each.end()));
  rmSync(directory, { recursive: true, force: true, maxRetries: 3 });
});

describe('machines', { concurrency: true }, () => {
  it('a hung process gets no connections, fails liveness, and is restarted', async () => {
    const machine = start(4, 2);
    await steady('n4 n4~2');
    await writeKeys(4);
    process.kill(lockOwner(join(dataOf(4), 'process-2'))!, 'SIGSTOP');
    await until(async () => (await get(4, '/health/live')).status === 503, 'n4 fails liveness');
    await Promise.all([1, 2, 3, 4].map(() => ask(4, 'PING')));
    await machine.waitForOutput(/n4~2 was killed by SIGKILL/);
    await until(async () => (await get(4, '/health/live')).status === 200, 'n4 is live again');
    await steady('n4 n4~2');
    assert.equal(await keyCount(4), keys.length);
    await machine.end();
  });

  describe('of one cluster, in order', { concurrency: false }, () => {
    it('of empty nodes that all have join and --new-cluster, only the first creates a cluster', async () => {
      await startJoining(1, 1, '--new-cluster').waitForOutput(/node-ready/);
      await startJoining(2, 1, '--new-cluster').waitForOutput(/--new-cluster is ignored/);
      await steady('n1 n2');
    });

    it('a memory cluster starts again after a full stop, even if the node that had joined comes first', async () => {
      await Promise.all([1, 2].map((machine) => running.get(machine)!.end()));
      startJoining(3, 1);
      await startJoining(2, 1).waitForOutput(/--new-cluster.*"joining"/);
      await startJoining(1, 3).waitForOutput(/cluster-created/);
      await steady('n1 n1~2 n1~3 n2 n3');
      await writeKeys(2);
    });

    for (const processes of [2, 1]) {
      it(`a machine with a new disk decommissions the process beyond its ${processes}`, async () => {
        await running.get(1)!.end();
        rmSync(dataOf(1), { recursive: true });
        await startJoining(1, processes).waitForOutput(/process-ended/);
        await steady(processes === 2 ? 'n1 n1~2 n2 n3' : 'n1 n2 n3');
        assert.equal(await keyCount(1), keys.length);
      });
    }

    it('the supervisor of such a machine stops on a signal', async () => {
      assert.equal((await running.get(1)!.end()).code, 0);
      assert.equal(lockOwner(dataOf(1)), undefined);
    });
  });
});
