/**
 * The HTTP server over wild requests and broken bytes (test/fuzz/http-fuzz.ts): never a failure of its own, never
 * silence, never an event loop that stands still; and afterwards it serves as before.
 */

import assert from 'node:assert/strict';
import { test } from 'node:test';
import fc from 'fast-check';
import { bytesOf } from '../../src/base/bytes.ts';
import { brokenBytes, checkBytes, checkPipeline, randomRequest } from '../fuzz/http-fuzz.ts';
import { IterationCpuTime } from '../support/cpu-time.ts';
import { FakeNode } from '../support/fake-node.ts';
import { type HttpApi, putSiblings, withHttpApi } from '../support/http-api.ts';
import { sendRaw } from '../support/http-raw.ts';

/** No request keeps the others waiting for so long, milliseconds of CPU time. */
const blockedMsMax = 500;
/** For silence: no answer to wait for takes so long, on a busy machine either. */
const timeoutMs = 60_000;

async function fuzz(run: (api: HttpApi) => Promise<void>): Promise<void> {
  const node = new FakeNode(3, 10_240);
  putSiblings(node, 'siblings', [
    [bytesOf('1'), 0],
    [new Uint8Array([0xff]), 0],
  ]);
  await withHttpApi(
    async (api) => {
      const turns = new IterationCpuTime();
      await run(api).finally(() => turns.end());
      assert.ok(turns.longestMs < blockedMsMax, `the event loop stood still for ${turns.longestMs} ms`);
      assert.deepEqual(api.logged, [], 'no error that nobody expected');
      const put = await sendRaw(api.port, '/v1/keys/after', { method: 'PUT', body: 'all' });
      assert.equal(put.status, 204);
      assert.equal((await sendRaw(api.port, '/v1/keys/after?as=text')).text, 'all');
    },
    {},
    node,
  );
}

test('20,000 wild requests: each is answered, none with a failure', () =>
  fuzz(async (api) => {
    const conversation = fc.array(randomRequest, { minLength: 40, maxLength: 40 });
    await fc.assert(
      fc.asyncProperty(conversation, async (requests) => {
        // A listing of many keys would be what takes the time.
        if (api.node.rows.size > 100) api.node.rows.clear();
        await checkPipeline(api.port, requests, timeoutMs);
      }),
      { numRuns: 500 },
    );
  }));

test('2,000 connections with broken bytes: closed, and nothing else is touched', () =>
  fuzz(async (api) => {
    await fc.assert(
      fc.asyncProperty(fc.array(brokenBytes, { minLength: 10, maxLength: 10 }), async (all) => {
        await Promise.all(all.map((text) => checkBytes(api.port, text, timeoutMs)));
      }),
      { numRuns: 200 },
    );
  }));
