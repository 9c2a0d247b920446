/**
 * The HTTP server under random requests and malformed bytes (test/fuzz/http-fuzz.ts). It has no internal error, answers
 * every request, never blocks the event loop, and still serves afterwards.
 */

import assert from 'node:assert/strict';
import { test } from 'node:test';
import * as fc from 'fast-check';
import { bytesOf } from '../../src/base/bytes.ts';
import { brokenBytes, checkBytes, checkPipeline, randomRequest } from '../fuzz/http-fuzz.ts';
import { IterationCpuTime } from '../support/cpu-time.ts';
import { FakeNode } from '../support/fake-node.ts';
import { type HttpApi, putSiblings, withHttpApi } from '../support/http-api.ts';
import { sendRaw } from '../support/http-raw.ts';

/** The most CPU time for which a request may block the event loop. */
const blockedMsMax = 500;
/** A reply that takes this long counts as missing, even on a busy machine. */
const timeoutMs = 60_000;

async function fuzz(run: (api: HttpApi) => Promise<void>): Promise<void> {
  const node = new FakeNode(3, 10_240);
  putSiblings(node, 'siblings', [
    [bytesOf('1'), 0],
    [new Uint8Array([0xff]), 0],
  ]);
  await withHttpApi(
    async (api) => {
      const iterations = new IterationCpuTime();
      await run(api).finally(() => iterations.end());
      assert.ok(
        iterations.longestMs < blockedMsMax,
        `the event loop was blocked for ${iterations.longestMs} ms`,
      );
      assert.deepEqual(api.logged, [], 'the server logs no unexpected error');
      const put = await sendRaw(api.port, '/v1/keys/after', { method: 'PUT', body: 'all' });
      assert.equal(put.status, 204);
      assert.equal((await sendRaw(api.port, '/v1/keys/after?as=text')).text, 'all');
    },
    {},
    node,
  );
}

test('the server answers 20,000 random requests without an internal error', () =>
  fuzz(async (api) => {
    const pipeline = fc.array(randomRequest, { minLength: 40, maxLength: 40 });
    await fc.assert(
      fc.property(pipeline, async (requests) => {
        // Listing many keys would dominate the running time.
        if (api.node.rows.size > 100) api.node.rows.clear();
        await checkPipeline(api.port, requests, timeoutMs);
      }),
      { numRuns: 500 },
    );
  }));

test('the server closes 2,000 connections that send malformed bytes, and keeps serving', () =>
  fuzz(async (api) => {
    await fc.assert(
      fc.property(fc.array(brokenBytes, { minLength: 10, maxLength: 10 }), async (all) => {
        await Promise.all(all.map((text) => checkBytes(api.port, text, timeoutMs)));
      }),
      { numRuns: 200 },
    );
  }));
