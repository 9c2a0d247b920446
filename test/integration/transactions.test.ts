/**
 * Transactions of programs that do not speak Redis, on three real processes. Money moves between accounts over HTTP and
 * through the client, and whoever looks sees all of it. Two clients fight for a lock while nodes are killed and frozen: never do
 * two hold it, and each holder has a greater number than those before.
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

/** What the lock protects: it notes who comes, and when two do. */
class Protected {
  readonly fences: number[] = [];
  readonly holders: Set<string> = new Set();
  readonly overlaps: string[] = [];
  lost = 0;

  enter(who: string, fence: number): void {
    if (this.holders.size > 0) this.overlaps.push(`${who} beside ${[...this.holders]}`);
    this.holders.add(who);
    this.fences.push(fence);
  }
}

/** Takes the lock again and again until `ends`. */
async function fight(
  { connect, DureError }: Library,
  cluster: TestCluster,
  who: string,
  place: Protected,
  ends: AbortSignal,
): Promise<void> {
  const nodes = [0, 1, 2].map((index) => `127.0.0.1:${cluster.respPort(index)}`);
  await using client = await connect({ nodes, deadlineMs });
  for (let turn = 0; !ends.aborted; turn++) {
    try {
      await using lock = await client.lock('prize', { ttlMs, waitMs: deadlineMs });
      place.enter(who, lock.fence);
      lock.signal.addEventListener('abort', () => {
        place.lost += 1;
        place.holders.delete(who);
      });
      // Now and then for so long that the lock has to be renewed.
      await delay(turn % 24 === 12 ? 1.5 * ttlMs : 10);
      place.holders.delete(who);
    } catch (error) {
      if (!(error instanceof DureError)) throw error;
      assert.notEqual(error.outcome, 'none', String(error));
    }
  }
}

/** The nodes that hold the lock's key, the one that leads its slot first. */
async function ownersOf(cluster: TestCluster): Promise<readonly number[]> {
  const client = new RedisClient(cluster.respPort(0));
  try {
    const told = (await client.ask(['DURE.TOPOLOGY', 'KEY', 'lock:{prize}'])) as readonly unknown[];
    const names = told.map((each) => (each instanceof Uint8Array ? byteString(each) : each));
    const owners = names[names.indexOf('owners') + 1] as readonly Uint8Array[];
    return owners.map((owner) => Number(byteString(owner).slice(1)) - 1);
  } finally {
    client.end();
  }
}

const accounts = ['{bank}a', '{bank}b', '{bank}c', '{bank}d'];
const deposit = 100;

/** Two accounts, and what goes from one to the other. */
function transferOf(turn: number): { readonly from: string; readonly to: string; readonly amount: number } {
  const from = turn % accounts.length;
  const to = (from + 1 + (turn % (accounts.length - 1))) % accounts.length;
  return { from: accounts[from]!, to: accounts[to]!, amount: 1 + (turn % 7) };
}

describe('transactions without Redis', () => {
  let cluster: TestCluster;

  before(async () => {
    cluster = await TestCluster.start({ hasLongTimeouts: true });
  });

  after(() => cluster.close());

  async function transact(index: number, operations: readonly object[]): Promise<readonly number[]> {
    const url = `http://127.0.0.1:${cluster.port + 2000 + index}/v1/transactions?consistency=PC/EC`;
    const headers = { 'content-type': 'application/json' };
    const response = await fetch(url, { method: 'POST', headers, body: JSON.stringify({ operations }) });
    const text = await response.text();
    assert.equal(response.status, 200, text);
    return (JSON.parse(text) as { results: { value: number }[] }).results.map(({ value }) => value);
  }

  it('move money over HTTP and through the client, and nobody sees half of it', async () => {
    const nodes = [`127.0.0.1:${cluster.respPort(0)}`];
    // However long others are in the way: the machine may be busy.
    await using client = await connect({ nodes, consistency: 'PC/EC', deadlineMs: 60_000 });
    await client.transaction(accounts.map((put) => ({ put, value: deposit })));
    const turns = Array.from({ length: 40 }, (_, turn) => turn);
    const byHttp = async (index: number): Promise<void> => {
      for (const turn of turns) {
        const { from, to, amount } = transferOf(turn + index);
        await transact(index, [
          { op: 'increment', key: from, by: -amount },
          { op: 'increment', key: to, by: amount },
        ]);
      }
    };
    const byClient = async (shift: number): Promise<void> => {
      for (const turn of turns) {
        const { from, to, amount } = transferOf(turn + shift);
        await client.transaction(async (transaction) => {
          const [one, other] = await Promise.all([transaction.get(from), transaction.get(to)]);
          transaction.put(from, (one as number) - amount);
          transaction.put(to, (other as number) + amount);
        });
      }
    };
    const sums = new Set<number>();
    let isOver = false;
    const look = async (): Promise<void> => {
      while (!isOver) {
        const values = await transact(
          2,
          accounts.map((key) => ({ op: 'get', key })),
        );
        sums.add(values.reduce((sum, value) => sum + value, 0));
      }
    };
    const looking = look();
    await Promise.all([byHttp(1), byHttp(2), byClient(0), byClient(3)]).finally(() => {
      isOver = true;
    });
    await looking;
    assert.deepEqual([...sums], [accounts.length * deposit]);
  });

  it('sell each seat once in examples/tickets.ts, and one program counts the money', async () => {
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
    // Not patient: the others are to take over from a node that is frozen.
    cluster = await TestCluster.start();
  });

  after(() => cluster.close());

  async function watch(library: Library, during: (place: Protected) => Promise<void>): Promise<Protected> {
    const place = new Protected();
    const end = new AbortController();
    const fights = ['a', 'b'].map((who) => fight(library, cluster, who, place, end.signal));
    try {
      await during(place);
    } finally {
      end.abort();
      await Promise.all(fights);
    }
    return place;
  }

  const more = (place: Protected, count: number): Promise<void> => {
    const wanted = place.fences.length + count;
    return until(
      () => place.fences.length >= wanted || place.overlaps.length > 0,
      `${count} more holders`,
      60_000,
    );
  };

  it('is held by one at a time while the node that leads its slot is killed, and frozen', async () => {
    const owners = await ownersOf(cluster);
    assert.equal(owners.length, 3);
    const place = await watch(await import('../../client/index.ts'), async (seen) => {
      for (const index of owners.slice(0, 2)) {
        await more(seen, 8);
        await cluster.kill(index);
        await more(seen, 8);
        const { pid } = await cluster.restart(index);
        await more(seen, 8);
        // It goes on with what it was about to do, long after others took over.
        process.kill(pid, 'SIGSTOP');
        await more(seen, 8);
        process.kill(pid, 'SIGCONT');
      }
    });
    assert.deepEqual(place.overlaps, []);
    assert.ok(place.fences.length >= 64, `${place.fences.length} holders`);
    const sorted = [...new Set(place.fences)].toSorted((a, b) => a - b);
    assert.deepEqual(place.fences, sorted, 'each number is greater than those before');
  });

  it('mutant lock-taken-over: two hold it', async () => {
    const broken = await loadMutant<Library>('lock-taken-over', 'client/index.ts');
    const place = await watch(broken, (seen) => until(() => seen.overlaps.length > 0, 'two hold it'));
    assert.ok(place.overlaps.length > 0);
  });
});
