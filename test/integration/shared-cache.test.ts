/**
 * Three application processes that share a cache (`examples/shared-cache.ts`), with kill -9 of one under load. No read
 * at the others fails, no cached page is lost, and the restarted process gets all pages back.
 */

import assert from 'node:assert/strict';
import { after, before, describe, it } from 'node:test';
import { fileURLToPath } from 'node:url';
import { freePortBase } from '../support/ports.ts';
import { TestProcess } from '../support/process.ts';
import { until } from '../support/wait.ts';

const script = fileURLToPath(new URL('../../examples/shared-cache.ts', import.meta.url));

interface PageAnswer {
  readonly html: string;
  readonly madeBy: string;
  readonly from: 'cache' | 'made';
}

interface Stats {
  readonly localReads: number;
  readonly requests: number;
  readonly failures: number;
  readonly live: readonly string[];
}

describe('three processes that share a cache', () => {
  const processes: TestProcess[] = [];
  let port = 0;

  before(async () => {
    port = await freePortBase(20);
    for (const n of [1, 2, 3]) processes.push(start(n));
    for (const n of [1, 2, 3]) {
      await processes[n - 1]!.waitForOutput(/http:/);
      await until(async () => (await stats(n)).live.length === 3, `process ${n} sees all`);
    }
  });

  after(async () => {
    for (const started of processes) await started.end();
  });

  function start(n: number): TestProcess {
    return new TestProcess([process.execPath, script, '--process', String(n), '--port', String(port)]);
  }

  async function ask<T>(n: number, path: string, method = 'GET'): Promise<T> {
    const response = await fetch(`http://127.0.0.1:${port + n}${path}`, { method });
    const text = await response.text();
    assert.equal(response.status, 200, `${method} ${path} of process ${n}: ${text}`);
    return JSON.parse(text) as T;
  }

  const stats = (n: number): Promise<Stats> => ask<Stats>(n, '/stats');
  const page = (n: number, id: number): Promise<PageAnswer> => ask<PageAnswer>(n, `/page/${id}`);
  // A request for a page that has not arrived yet would render it again, so waiting must only look it up.
  const isCached = async (n: number, id: number): Promise<boolean> =>
    (await ask<{ page: unknown }>(n, `/cached/${id}`)).page !== null;
  const ids = Array.from({ length: 40 }, (_, i) => i);

  it('read from their own memory the pages that one has rendered, and render a deleted page again', async () => {
    await Promise.all(ids.map((id) => page(1, id)));
    for (const n of [2, 3]) {
      for (const id of ids) {
        await until(() => isCached(n, id), `process ${n} has page ${id}`);
        const { madeBy, from } = await page(n, id);
        assert.deepEqual([madeBy, from], ['app1', 'cache']);
      }
    }
    const { localReads, requests } = await stats(2);
    assert.ok(localReads >= 40, `${localReads} reads were local`);
    // Only writes cause requests, and this process has rendered no page.
    assert.ok(requests <= 2, `${requests} requests`);
    await ask(3, '/page/7', 'DELETE');
    await until(async () => !(await isCached(1, 7)), 'the delete has arrived');
    assert.equal((await page(1, 7)).from, 'made');
  });

  it('fail no read and lose no page when one is killed, and that one gets all pages back after its restart', async () => {
    const from = { cache: 0, made: 0 };
    let reads = 0;
    let running = true;
    const load = [2, 3].map(async (n) => {
      for (let i = 0; running; i++) {
        // The previous test deleted page 7, so any process may render it again.
        const id = ids[i % ids.length]!;
        if (id === 7) continue;
        const answer = await page(n, id);
        from[answer.from] += 1;
        reads += 1;
      }
    });
    try {
      await killAndRestart(() => reads);
    } finally {
      running = false;
    }
    await Promise.all(load);
    assert.equal(from.made, 0, 'no page was rendered a second time');
    for (const n of [1, 2, 3]) assert.equal((await stats(n)).failures, 0);
  });

  async function killAndRestart(reads: () => number): Promise<void> {
    await until(() => reads() > 200, 'the load runs');
    await processes[0]!.end('SIGKILL');
    const readsAtKill = reads();
    await until(async () => !(await stats(2)).live.includes('app1'), 'app1 is detected as down');
    assert.equal((await page(2, 1000)).from, 'made');
    await until(() => isCached(3, 1000), 'the new page is shared');
    assert.equal((await page(3, 1000)).madeBy, 'app2');
    await until(() => reads() > readsAtKill + 500, 'the load continues');

    processes[0] = start(1);
    await processes[0].waitForOutput(/http:/);
    for (const n of [1, 2, 3]) {
      await until(async () => (await stats(n)).live.length === 3, `process ${n} sees all again`);
    }
    // The restarted process reads through its peers until it is rebuilt.
    for (const id of [...ids, 1000]) {
      if (id !== 7) assert.equal((await page(1, id)).from, 'cache', `page ${id}`);
    }
    await until(
      async () => {
        const before = await stats(1);
        await page(1, 1000);
        return (await stats(1)).localReads > before.localReads;
      },
      'the restarted process reads from its own memory again',
      30_000,
    );
  }
});
