/**
 * Redis → import → backup → restore into a cluster of another size → export → Redis must keep every value.
 * `DURE_TEST_ELEMENTS` sets the size of the large hash and sorted set, 100,000 by default. The time and the peak
 * memory of each command are reported.
 */

import assert from 'node:assert/strict';
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { it, type TestContext } from 'node:test';
import { fileURLToPath } from 'node:url';
import { Prng } from '../../src/base/prng.ts';
import type { RespValue } from '../../src/resp/value.ts';
import { TestCluster } from '../support/cluster.ts';
import { LIBRARY, randomBytes, randomKeys, writeKeys } from '../support/import-data.ts';
import { run } from '../support/process.ts';
import { show } from '../support/redis-client.ts';
import { RedisServer } from '../support/redis-server.ts';
import { seed } from '../support/seed.ts';
import { skipWithout } from '../support/tools.ts';
import { askAt, send } from '../support/transfer.ts';

/** With a million elements the chain takes several minutes, so CI uses a tenth. */
const elements = Number(process.env.DURE_TEST_ELEMENTS ?? 100_000);
const keyCount = Math.min(Math.max(Math.ceil(elements / 100), 24), 480);
const stepMs = 900_000;
const residentMiBMax = 300;

/** The executable, unlike `cli.ts`, limits V8's young generation. */
const executable = fileURLToPath(new URL('../../src/main/bin.mjs', import.meta.url));
const reportPeak = `data:text/javascript,process.on('exit', () => console.error('peak', process.resourceUsage().maxRSS))`;

/** Fields of XINFO STREAM FULL that describe Redis's memory layout. */
const layoutFields = ['"radix-tree-keys"', '"radix-tree-nodes"'];

function streamState(reply: RespValue): string[] {
  const items = (reply as RespValue[]).map(show);
  return items.filter((_, at) => !layoutFields.includes(items[at - (at % 2)]!));
}

async function dure(t: TestContext, cluster: TestCluster, words: readonly string[]): Promise<void> {
  const startedAt = performance.now();
  const { code, stdout, stderr } = await run(
    [process.execPath, '--import', reportPeak, executable, ...words, '--data-dir', cluster.directory],
    // An inherited limit would keep the executable from applying its own.
    { timeoutMs: stepMs, env: { NODE_OPTIONS: '' } },
  );
  assert.equal(code, 0, stdout + stderr);
  const peakMiB = Math.ceil(Number(/^peak (\d+)$/m.exec(stderr)![1]) / 1024);
  const report = `${words[0]}: ${((performance.now() - startedAt) / 1000).toFixed(1)} s, peak RSS ${peakMiB} MiB`;
  t.diagnostic(report);
  assert.ok(peakMiB < residentMiBMax, report);
}

it('import, backup, restore and export keep the digest of Redis', {
  skip: skipWithout('redis-server'),
}, async (t) => {
  const directory = mkdtempSync(join(tmpdir(), 'dure-chain-'));
  t.after(() => rmSync(directory, { recursive: true, force: true }));
  const debug = ['--enable-debug-command', 'local'];
  const source = await RedisServer.start([...debug, '--repl-diskless-sync-delay', '0']);
  t.after(() => source.end());

  const random = new Prng(seed);
  const databases = new Map(
    [0, 1, 15].map((database) => [database, randomKeys(random, database === 0 ? keyCount : 16)]),
  );
  for (const [database, keys] of databases) await writeKeys(source.port, database, keys);
  await send(source.port, [
    ['SET', 'large string', randomBytes(random, 2_000_000)],
    ['SET', '', ''],
    ['FUNCTION', 'LOAD', LIBRARY],
  ]);
  for (let from = 0; from < elements; from += 10_000) {
    const indexes = Array.from({ length: Math.min(10_000, elements - from) }, (_, at) => from + at);
    await send(source.port, [
      ['HSET', 'large hash', ...indexes.flatMap((at) => [`field ${at}`, randomBytes(random, 12)])],
      ['ZADD', 'large sorted set', ...indexes.flatMap((at) => [String(random.unit() * 1e6), `member ${at}`])],
    ]);
  }

  const backup = join(directory, 'backup');
  const first = await TestCluster.start({ nodes: 3, hasLongTimeouts: true });
  try {
    await dure(t, first, ['import', `redis://127.0.0.1:${source.port}`]);
    await dure(t, first, ['backup', backup]);
  } finally {
    await first.close();
  }
  const second = await TestCluster.start({ nodes: 4, hasLongTimeouts: true });
  try {
    await dure(t, second, ['restore', backup, '--functions']);
    await dure(t, second, ['export', join(directory, 'dump.rdb')]);
  } finally {
    await second.close();
  }

  const copy = await RedisServer.start([...debug, '--dir', directory]);
  t.after(() => copy.end());
  // DEBUG DIGEST covers neither expiry times nor consumer groups.
  for (const [database, keys] of databases) {
    const streams = keys.filter(({ type }) => type === 'stream');
    const [expected, actual] = await Promise.all(
      [source, copy].map(async ({ port }) => {
        const select = ['SELECT', database];
        const times = await send(port, [select, ...keys.map(({ key }) => ['PEXPIRETIME', key])]);
        const infos = await send(port, [
          select,
          ...streams.map(({ key }) => ['XINFO', 'STREAM', key, 'FULL', 'COUNT', 0]),
        ]);
        return { times: times.slice(1), streams: infos.slice(1).map(streamState) };
      }),
    );
    assert.deepEqual(actual, expected);
  }
  assert.equal(await askAt(copy.port, ['DEBUG', 'DIGEST']), await askAt(source.port, ['DEBUG', 'DIGEST']));
  assert.equal(await askAt(copy.port, ['HLEN', 'large hash']), String(elements));
  assert.equal(await askAt(copy.port, ['FCALL', 'greet', 0]), '"hello"');
});
