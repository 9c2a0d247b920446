/**
 * Transactions and locks without the Redis protocol, on three real processes. Money moves between accounts over HTTP
 * and through the client, and every reader sees the same total. Two clients compete for a lock while nodes are killed
 * and frozen: they never both hold it, and each holder gets a greater fencing token than the previous ones.
 */

import assert from 'node:assert/strict';
import { after, before, describe, it } from 'node:test';
import { fileURLToPath } from 'node:url';
import { connect } from '../../client/index.ts';
import { loadMutant } from '../../sim/mutants/load.ts';
import { byteString } from '../../src/base/bytes.ts';
import { TestCluster } from '../support/cluster.ts';
import { run } from '../support/process.ts';
import { RedisClient } from '../support/redis-client.ts';
import { delay, until } from '../support/wait.ts';

type Library = typeof import('../../client/index.ts');

const ttlMs = 2000;
const deadlineMs = 20_000;

/** The resource that the lock protects. It records each holder's fencing token, and any overlap of holders. */
class Resource {
  readonly tokens: number[] = [];
  readonly holders: Set<string> = new Set();
  readonly overlaps: string[] = [];
  lost = 0;

  enter(holder: string, token: number): void {
    if (this.holders.size > 0) this.overlaps.push(`${holder} overlaps with ${[...this.holders]}`);
    this.holders.add(holder);
    this.tokens.push(token);
  }
}

/** Acquires and releases the lock repeatedly until `ends` is aborted. */
async function compete(
  { connect, DureError }: Library,
  cluster: TestCluster,
  holder: string,
  resource: Resource,
  ends: AbortSignal,
): Promise<void> {
  const nodes = [0, 1, 2].map((index) => `127.0.0.1:${cluster.respPort(index)}`);
  await using client = await connect({ nodes, deadlineMs });
  for (let round = 0; !ends.aborted; round++) {
    try {
      await using lock = await client.lock('prize', { ttlMs, waitMs: deadlineMs });
      resource.enter(holder, lock.fence);
      lock.signal.addEventListener('abort', () => {
        resource.lost += 1;
        resource.holders.delete(holder);
      });
      // Sometimes hold the lock for so long that it must be renewed.
      await delay(round % 24 === 12 ? 1.5 * ttlMs : 10);
      resource.holders.delete(holder);
    } catch (error) {
      if (!(error instanceof DureError)) throw error;
      assert.notEqual(error.outcome, 'none', String(error));
    }
  }
}

/** Returns the replicas of the lock's key, with its primary first. */
async function replicasOf(cluster: TestCluster): Promise<readonly number[]> {
  const client = new RedisClient(cluster.respPort(0));
  try {
    const reply = (await client.ask(['DURE.TOPOLOGY', 'KEY', 'lock:{prize}'])) as readonly unknown[];
    const names = reply.map((each) => (each instanceof Uint8Array ? byteString(each) : each));
    const replicas = names[names.indexOf('owners') + 1] as readonly Uint8Array[];
    return replicas.map((replica) => Number(byteString(replica).slice(1)) - 1);
  } finally {
    client.end();
  }
}

const accounts = ['{bank}a', '{bank}b', '{bank}c', '{bank}d'];
const deposit = 100;

/** Returns the accounts and the amount of a transfer. */
function transferOf(round: number): { readonly from: string; readonly to: string; readonly amount: number } {
  const from = round % accounts.length;
  const to = (from + 1 + (round % (accounts.length - 1))) % accounts.length;
  return { from: accounts[from]!, to: accounts[to]!, amount: 1 + (round % 7) };
}

describe('transactions over HTTP and through the client', () => {
  let cluster: TestCluster;

  before(async () => {
    cluster = await TestCluster.start({ hasLongTimeouts: true });
  });

  after(() => cluster.close());

  async function transact(index: number, operations: readonly object[]): Promise<readonly number[]> {
    const url = `http://127.0.0.1:${cluster.port + 2000 + index}/v1/transactions`;
    const headers = { 'content-type': 'application/json' };
    const response = await fetch(url, { method: 'POST', headers, body: JSON.stringify({ operations }) });
    const text = await response.text();
    assert.equal(response.status, 200, text);
    return (JSON.parse(text) as { results: { value: number }[] }).results.map(({ value }) => value);
  }

  it('move money atomically, so that every reader sees the same total', async () => {
    const nodes = [`127.0.0.1:${cluster.respPort(0)}`];
    // A long deadline, because conflicts may cause many retries on a busy machine.
    await using client = await connect({ nodes, deadlineMs: 60_000 });
    await client.transaction(accounts.map((put) => ({ put, value: deposit })));
    const rounds = Array.from({ length: 40 }, (_, round) => round);
    const byHttp = async (index: number): Promise<void> => {
      for (const round of rounds) {
        const { from, to, amount } = transferOf(round + index);
        await transact(index, [
          { op: 'increment', key: from, by: -amount },
          { op: 'increment', key: to, by: amount },
        ]);
      }
    };
    const byClient = async (shift: number): Promise<void> => {
      for (const round of rounds) {
        const { from, to, amount } = transferOf(round + shift);
        await client.transaction(async (transaction) => {
          const [one, other] = await Promise.all([transaction.get(from), transaction.get(to)]);
          transaction.put(from, (one as number) - amount);
          transaction.put(to, (other as number) + amount);
        });
      }
    };
    const sums = new Set<number>();
    let isOver = false;
    const readTotals = async (): Promise<void> => {
      while (!isOver) {
        const values = await transact(
          2,
          accounts.map((key) => ({ op: 'get', key })),
        );
        sums.add(values.reduce((sum, value) => sum + value, 0));
      }
    };
    const reading = readTotals();
    await Promise.all([byHttp(1), byHttp(2), byClient(0), byClient(3)]).finally(() => {
      isOver = true;
    });
    await reading;
    assert.deepEqual([...sums], [accounts.length * deposit]);
  });

  it('sell each seat once in examples/tickets.ts, and exactly one program counts the money', async () => {
    const nodes = [0, 1, 2].map((index) => `127.0.0.1:${cluster.respPort(index)}`);
    const script = fileURLToPath(new URL('../../examples/tickets.ts', import.meta.url));
    const shows = Array.from({ length: 3 }, () => run([process.execPath, script, 'hamlet', ...nodes]));
    const printed = (await Promise.all(shows)).map(({ stdout, stderr }) => {
      const [, sold, by] =
        /^sold here: (.*)\n240 in the till, counted (here|by another)\n$/.exec(stdout) ?? [];
      assert.ok(sold !== undefined, `${stdout}${stderr}`);
      return { seats: sold === 'none' ? [] : sold.split(' ').map(Number), by };
    });
    const seats = printed.flatMap((each) => each.seats).toSorted((a, b) => a - b);
    assert.deepEqual(
      seats,
      Array.from({ length: 20 }, (_, i) => i + 1),
    );
    assert.equal(printed.filter(({ by }) => by === 'here').length, 1);
  });
});

describe('a lock of the client', () => {
  let cluster: TestCluster;

  before(async () => {
    // Default timeouts, so that the other nodes take over from a frozen one.
    cluster = await TestCluster.start();
  });

  after(() => cluster.close());

  async function competeDuring(
    library: Library,
    during: (resource: Resource) => Promise<void>,
  ): Promise<Resource> {
    const resource = new Resource();
    const end = new AbortController();
    const competitors = ['a', 'b'].map((holder) => compete(library, cluster, holder, resource, end.signal));
    try {
      await during(resource);
    } finally {
      end.abort();
      await Promise.all(competitors);
    }
    return resource;
  }

  const more = (resource: Resource, count: number): Promise<void> => {
    const wanted = resource.tokens.length + count;
    return until(
      () => resource.tokens.length >= wanted || resource.overlaps.length > 0,
      `${count} more holders`,
      60_000,
    );
  };

  it('has one holder at a time and increasing tokens while replicas of its key are killed and frozen', async () => {
    const replicas = await replicasOf(cluster);
    assert.equal(replicas.length, 3);
    const resource = await competeDuring(await import('../../client/index.ts'), async (seen) => {
      for (const index of replicas.slice(0, 2)) {
        await more(seen, 8);
        await cluster.kill(index);
        await more(seen, 8);
        const { pid } = await cluster.restart(index);
        await more(seen, 8);
        // After it thaws, the node resumes its pending work, long after the others have taken over.
        process.kill(pid, 'SIGSTOP');
        await more(seen, 8);
        process.kill(pid, 'SIGCONT');
      }
    });
    assert.deepEqual(resource.overlaps, []);
    assert.ok(resource.tokens.length >= 64, `${resource.tokens.length} holders`);
    const sorted = [...new Set(resource.tokens)].toSorted((a, b) => a - b);
    assert.deepEqual(resource.tokens, sorted, 'each fencing token is greater than the previous ones');
  });

  it('has two holders with the mutant lock-taken-over', async () => {
    const mutated = await loadMutant<Library>('lock-taken-over', 'client/index.ts');
    const resource = await competeDuring(mutated, (seen) =>
      until(() => seen.overlaps.length > 0, 'two clients hold the lock'),
    );
    assert.ok(resource.overlaps.length > 0);
  });
});
