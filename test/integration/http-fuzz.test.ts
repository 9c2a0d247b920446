/**
 * Random requests and malformed bytes (test/fuzz/http-fuzz.ts) against the HTTP servers of real processes. No node
 * exits, hangs or logs a failure, other requests are answered meanwhile, and the cluster still serves afterwards.
 */

import assert from 'node:assert/strict';
import { after, before, test } from 'node:test';
import * as fc from 'fast-check';
import { brokenBytes, checkBytes, checkPipeline, randomRequest } from '../fuzz/http-fuzz.ts';
import { TestCluster } from '../support/cluster.ts';
import { sendRaw } from '../support/http-raw.ts';
import { isAlive } from '../support/process.ts';
import { delay } from '../support/wait.ts';

const timeoutMs = 20_000;
let cluster: TestCluster;

before(async () => {
  cluster = await TestCluster.start();
});

after(() => cluster?.close());

/** Polls the liveness endpoint. The returned function stops that, and returns the longest latency in milliseconds. */
function pollLiveness(port: number): () => Promise<number> {
  let stopped = false;
  let longest = 0;
  const done = (async () => {
    while (!stopped) {
      const at = performance.now();
      assert.equal((await sendRaw(port, '/health/live')).status, 200);
      longest = Math.max(longest, performance.now() - at);
      await delay(20);
    }
  })();
  return async () => {
    stopped = true;
    await done;
    return longest;
  };
}

test('three nodes keep serving through 3,000 random requests and 600 connections with malformed bytes', async () => {
  const ports = [0, 1, 2].map((i) => cluster.node(i).httpPort);
  const stop = pollLiveness(ports[0]!);
  let count = 0;
  let longest: number;
  try {
    await fc.assert(
      fc.property(
        fc.array(fc.array(randomRequest, { minLength: 1, maxLength: 40, size: 'max' }), {
          minLength: 3,
          maxLength: 3,
        }),
        fc.array(brokenBytes, { minLength: 9, maxLength: 9 }),
        async (pipelines, bytes) => {
          count += pipelines.flat().length;
          await Promise.all([
            ...pipelines.map((requests, i) => checkPipeline(ports[i]!, requests, timeoutMs)),
            ...bytes.map((text, i) => checkBytes(ports[i % 3]!, text, timeoutMs)),
          ]);
        },
      ),
      { numRuns: 70, endOnFailure: true },
    );
  } finally {
    longest = await stop();
  }
  assert.ok(count >= 3000, `${count} requests`);
  assert.ok(longest < 3000, `a liveness check took ${Math.round(longest)} ms`);

  for (let i = 0; i < 3; i++) assert.ok(isAlive(cluster.node(i).pid), `node ${i} is still running`);
  const output = cluster.dev.stdout + cluster.dev.stderr;
  assert.doesNotMatch(output, /http-(request|batch)-failed|uncaught|unhandled|assert/i);
  const key = '/v1/keys/after?consistency=PC/EC';
  assert.equal((await sendRaw(ports[0]!, key, { method: 'PUT', body: 'all' })).status, 204);
  for (const port of ports) assert.equal((await sendRaw(port, `${key}&as=text`)).text, 'all');
});
