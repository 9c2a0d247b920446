/** Values of 8 MiB during a rolling upgrade, while one of three nodes still runs 0.2.0 with its limit of 256 KiB. */

import assert from 'node:assert/strict';
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { after, before, describe, it } from 'node:test';
import { Redis } from 'ioredis';
import { DURE } from '../support/process.ts';
import { Nodes } from './nodes.ts';
import { installReleased, SECOND_RELEASE } from './package.ts';

describe('a large value beside a node of 0.2.0', () => {
  const directory = mkdtempSync(join(tmpdir(), 'dure-large-upgrade-'));
  const installed = installReleased(SECOND_RELEASE, join(directory, 'program'));
  const limits = { requestTimeoutMs: '20s', silenceMaxMs: '20s' };
  const nodes = new Nodes(directory, ['n1', 'n2', 'n3'], { partitions: 16, limits });
  const value = 'v'.repeat(8 * 1024 * 1024);
  let upgraded: Redis;
  let old: Redis;
  /** A key whose updates n3 coordinates. */
  let key = '';

  before(async () => {
    await nodes.choosePorts();
    for (const name of nodes.names) nodes.spawn(name, name === 'n3' ? installed.command : DURE);
    for (const name of nodes.names) await nodes.ready(name);
    await nodes.settled();
    upgraded = new Redis(nodes.redisPort('n1'), '127.0.0.1');
    old = new Redis(nodes.redisPort('n3'), '127.0.0.1');
    const ranges = (await upgraded.cluster('SLOTS')).filter(
      (range) => range[2]![1] === nodes.redisPort('n3'),
    );
    for (let index = 0; key === ''; index++) {
      const slot = await upgraded.cluster('KEYSLOT', `k${index}`);
      if (ranges.some(([first, last]) => first <= slot && slot <= last)) key = `k${index}`;
    }
  });
  after(async () => {
    upgraded?.disconnect();
    old?.disconnect();
    await nodes.end();
    rmSync(directory, { recursive: true, force: true, maxRetries: 3 });
  });

  it('is stored and served by that node', async () => {
    assert.equal(await upgraded.call('DURE.WITH', 'R=1', 'W=3', 'DO', 'SET', key, value), 'OK');
    assert.ok((await old.call('DURE.WITH', 'R=1', 'W=1', 'DO', 'GET', key)) === value);
    assert.equal(await upgraded.del(key), 1);
  });

  it('is refused as retryable where that node coordinates, and nothing is written', async () => {
    const writes = [
      () => upgraded.set(key, value, 'NX'),
      () => upgraded.set(key, value.slice(0, 300_000), 'NX'),
      () => upgraded.call('DURE.WITH', 'PC/EC', 'DO', 'SET', key, value),
      () => upgraded.hset(key, 'field', value),
      () => upgraded.multi().set(key, value).exec(),
      () => upgraded.eval("return redis.call('SET', KEYS[1], ARGV[1])", 1, key, value),
    ];
    for (const write of writes) {
      const outcome = await write().catch((error: Error) => error.message);
      assert.match(
        String(outcome),
        /^TRYAGAIN n3 coordinates this write, .* until it is upgraded/,
        String(write),
      );
    }
    assert.equal(await upgraded.exists(key), 0);
  });
});
