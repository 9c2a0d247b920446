/**
 * Three processes of one application share a cache without a cache server. Each process is a cluster member
 * that holds a replica of the cache and reads it from its own memory.
 *
 * `node examples/shared-cache.ts` starts three processes. Then, in another terminal:
 *
 * ```
 * curl localhost:3001/page/42          rendered here: 250 ms
 * curl localhost:3002/page/42          from the cache, read locally in process 2
 * curl -X DELETE localhost:3003/page/42
 * curl localhost:3001/cached/42        null, since this only looks the page up
 * curl localhost:3001/page/42          rendered again
 * curl localhost:3002/stats
 * ```
 *
 * Kill one process with kill -9: the other two keep the whole cache and continue. Restart it with
 * `node examples/shared-cache.ts --process 1`, and it rebuilds its replica from the others.
 *
 * The policy is `PA/EL`: one replica answers a read or acknowledges a write, and writes reach the others in
 * about a millisecond. Local reads are fast, but may miss another process's latest write. That suits a cache
 * whose entries expire (`TTL`). Where a stale read is not acceptable, read with `{consistency: 'PC/EC'}`,
 * which also asks a second process.
 */

import { type ChildProcess, spawn } from 'node:child_process';
import { createServer, type IncomingMessage, type ServerResponse } from 'node:http';
import { setTimeout as delay } from 'node:timers/promises';
import { fileURLToPath } from 'node:url';
import { parseArgs } from 'node:util';
// In your own project, import from 'dure'.
import { createNode, DureError, type EmbeddedNode, type LocalSpace } from '../embed/index.ts';

const { values: flags } = parseArgs({
  options: {
    /** 1 to 3. If omitted, all three are started as child processes. */
    process: { type: 'string' },
    /** The base port: HTTP uses this + 1 to 3, and peer traffic this + 11 to 13. */
    port: { type: 'string', default: '3000' },
  },
});
const port = Number(flags.port);
const members = [1, 2, 3].map((n) => ({ id: `app${n}`, peerPort: port + 10 + n }));

interface Page {
  readonly html: string;
  readonly madeBy: string;
}

/** Simulates an expensive computation that is worth caching. */
async function makePage(id: string, madeBy: string): Promise<Page> {
  await delay(250);
  return { html: `<h1>Page ${id}</h1>`, madeBy };
}

async function pageOf(pages: LocalSpace<Page>, id: string, madeBy: string): Promise<Page & { from: string }> {
  const cached = await pages.get(id);
  if (cached !== undefined) return { ...cached, from: 'cache' };
  const page = await makePage(id, madeBy);
  await pages.put(id, page);
  return { ...page, from: 'made' };
}

async function answer(
  node: EmbeddedNode<unknown>,
  pages: LocalSpace<Page>,
  { method, url = '/' }: IncomingMessage,
): Promise<unknown> {
  const [, what, id = ''] = url.split('/');
  if (what === 'page' && method === 'GET') return pageOf(pages, id, node.id);
  if (what === 'page' && method === 'DELETE') {
    await pages.delete(id);
    return { deleted: id };
  }
  if (what === 'cached') return { page: (await pages.get(id)) ?? null };
  if (what === 'stats') {
    const { localReads, requests, failures } = node.metrics();
    const live = node.members().filter((member) => member.live);
    return { id: node.id, localReads, requests, failures, live: live.map((member) => member.id) };
  }
  return undefined;
}

/** Runs one process of the application. */
async function runApplication(n: number): Promise<void> {
  const node = await createNode({
    nodeId: `app${n}`,
    clusterName: 'shared-cache',
    members,
    memory: true,
    storage: { memoryBytesMax: '64MiB', evictionPolicy: 'allkeys-lru' },
    policy: 'PA/EL TTL=1h',
  });
  node.on('member', ({ id, live, reason }) =>
    console.log(`app${n}: ${id} is ${live ? 'there' : 'gone'} (${reason})`),
  );
  // A failed node never exits its process. This application can work without the cache, so it continues.
  node.on('failed', ({ reason }) => console.error(`app${n}: the cache is off: ${reason}`));
  const pages = node.space<Page>('page:');

  const reply = async (request: IncomingMessage, response: ServerResponse): Promise<void> => {
    try {
      const body = await answer(node, pages, request);
      response.writeHead(body === undefined ? 404 : 200, { 'content-type': 'application/json' });
      response.end(`${JSON.stringify(body ?? { error: 'no such thing' })}\n`);
    } catch (error) {
      if (!(error instanceof DureError)) throw error;
      response.writeHead(503, { 'content-type': 'application/json' });
      response.end(`${JSON.stringify({ error: error.message, code: error.code, outcome: error.outcome })}\n`);
    }
  };
  const server = createServer(reply).listen(port + n, '127.0.0.1', () => {
    console.log(`app${n}: http://127.0.0.1:${port + n}/page/42, process ${process.pid}`);
  });
  const stop = async (): Promise<void> => {
    server.close();
    server.closeAllConnections();
    await node.close();
  };
  for (const signal of ['SIGTERM', 'SIGINT'] as const) process.once(signal, stop);
}

/** Starts all three processes, and forwards termination signals to them. */
function runAll(): void {
  const script = fileURLToPath(import.meta.url);
  const children: ChildProcess[] = [1, 2, 3].map((n) =>
    spawn(process.execPath, [script, '--process', String(n), '--port', String(port)], { stdio: 'inherit' }),
  );
  for (const signal of ['SIGTERM', 'SIGINT'] as const) {
    process.on(signal, () => {
      for (const child of children) child.kill(signal);
    });
  }
}

if (flags.process === undefined) runAll();
else await runApplication(Number(flags.process));
