/**
 * Streams on three processes: blocked readers are woken by a write at another node, and a consumer group survives a
 * killed node.
 */

import assert from 'node:assert/strict';
import { after, before, describe, it } from 'node:test';
import { Redis } from 'ioredis';
import { TestCluster } from '../support/cluster.ts';
import { delay, until } from '../support/wait.ts';

const entryCount = 200;

/** The reply of XREADGROUP. */
type Read = [key: string, entries: [id: string, fields: string[]][]][] | null;

describe('streams', () => {
  let cluster: TestCluster;
  const open: Redis[] = [];

  /** Connects to one node, and to the next one after each disconnection. */
  const connect = (first: number): Redis => {
    let at = first;
    const client = new Redis({
      host: '127.0.0.1',
      port: cluster.respPort(first),
      maxRetriesPerRequest: null,
      retryStrategy: () => {
        client.options.port = cluster.respPort(++at % 3);
        return 50;
      },
    });
    client.on('error', () => {});
    open.push(client);
    return client;
  };

  before(async () => {
    cluster = await TestCluster.start({ hasLongTimeouts: true });
  });

  after(async () => {
    for (const client of open) client.disconnect();
    await cluster.close();
  });

  it('wake all readers that are blocked on the next entry', async () => {
    const readers = [0, 1, 1, 2].map(connect);
    const reads = readers.map((reader) => reader.xread('BLOCK', 20_000, 'STREAMS', 'news', '$'));
    for (const [index, count] of [1, 2, 1].entries()) {
      const observer = connect(index);
      const isWaiting = async (): Promise<boolean> =>
        (await observer.info('clients')).includes(`blocked_clients:${count}\r\n`);
      await until(isWaiting, `${count} clients are blocked at node ${index}`);
    }
    // A reader already counts as blocked while it resolves `$` to the last entry.
    await delay(300);
    const id = await connect(2).xadd('news', '*', 'title', 'rain');
    for (const read of reads) assert.deepEqual(await read, [['news', [[id, ['title', 'rain']]]]]);
  });

  it('deliver every entry to a consumer group while a node is killed', async () => {
    const writer = connect(0);
    await writer.xgroup('CREATE', 'jobs', 'workers', '0', 'MKSTREAM');
    const handled = new Map<string, number>();
    let isOver = false;
    const workers = [0, 1, 2].map(async (node) => {
      const client = connect(node);
      const name = `worker ${node}`;
      while (!isOver) {
        try {
          const read = await client.xreadgroup(
            ...(['GROUP', 'workers', name, 'COUNT', 5, 'BLOCK', 500, 'STREAMS', 'jobs', '>'] as const),
          );
          for (const [id, fields] of (read as Read)?.[0]?.[1] ?? []) {
            handled.set(fields[1]!, (handled.get(fields[1]!) ?? 0) + 1);
            await client.xack('jobs', 'workers', id);
          }
        } catch {
          await delay(20);
        }
      }
    });
    const added: string[] = [];
    for (let job = 0; job < entryCount; job++) {
      if (job === entryCount / 2) await cluster.kill(2);
      try {
        await writer.xadd('jobs', '*', 'job', String(job));
        added.push(String(job));
      } catch {
        // The write was not acknowledged, so the entry may be missing.
      }
    }
    assert.ok(added.length > entryCount * 0.9, `${added.length} entries`);
    // Claim the entries whose delivery was lost with its reply, as real workers do.
    const left = (): string[] => added.filter((job) => !handled.has(job));
    await until(
      async () => {
        const [, entries] = (await writer.xautoclaim('jobs', 'workers', 'rescuer', 1000, '0')) as [
          string,
          [string, string[]][],
        ];
        for (const [id, fields] of entries) {
          handled.set(fields[1]!, (handled.get(fields[1]!) ?? 0) + 1);
          await writer.xack('jobs', 'workers', id);
        }
        return left().length === 0;
      },
      () => `jobs ${left()} are handled`,
      30_000,
    );
    isOver = true;
    await Promise.all(workers);
  });
});
