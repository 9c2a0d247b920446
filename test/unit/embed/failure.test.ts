/**
 * A storage failure in an embedded node: the application is notified, its calls are rejected, and the other nodes
 * continue.
 */

import assert from 'node:assert/strict';
import fs, { mkdtempSync, rmSync } from 'node:fs';
import { syncBuiltinESMExports } from 'node:module';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { test } from 'node:test';
import { createNode, DureError, type EmbeddedNode, type NodeOptions } from '../../../embed/index.ts';
import { createNodeWith } from '../../../embed/node.ts';
import { resolveOptions } from '../../../embed/options.ts';
import { SecureRandom } from '../../../src/adapters/random.ts';
import { MemoryStorage } from '../../../src/adapters/storage/memory-storage.ts';
import { CodedError } from '../../../src/base/errors.ts';
import type { Storage } from '../../../src/ports/storage.ts';
import { freePortBase } from '../../support/ports.ts';
import { until } from '../../support/wait.ts';

/** An engine that can be made to fail like `DiskStorage`: it reports the failure, and fails every later write. */
function breakable(onFail: (failure: string) => void): { storage: Storage; break: () => void } {
  const memory = new MemoryStorage({
    random: new SecureRandom(),
  });
  let broken = false;
  const failure = (): CodedError => new CodedError('storage-failed', 'unknown', 'an fsync failed (EIO)');
  const write: Storage['write'] = (batch, durability, done) => {
    if (!broken) {
      memory.write(batch, durability, done);
      return;
    }
    onFail('an fsync failed (EIO)');
    setImmediate(() => done(failure()));
  };
  const close: Storage['close'] = (done) => (broken ? done(failure()) : memory.close(done));
  const storage: Storage = {
    engine: 'breakable',
    durable: true,
    get: (key) => memory.get(key),
    range: (query, done) => memory.range(query, done),
    snapshot: () => memory.snapshot(),
    stats: () => memory.stats(),
    write,
    close,
  };
  return {
    storage,
    break: () => {
      broken = true;
    },
  };
}

async function outcomeOf(promise: Promise<unknown>): Promise<string> {
  try {
    await promise;
    return 'ok';
  } catch (error) {
    assert.ok(error instanceof DureError, `a DureError, not ${error}`);
    return `${error.code} ${error.outcome}`;
  }
}

test('after a storage failure the node emits an event, rejects calls and closes, and the process continues', async () => {
  const base = await freePortBase(3);
  const members = [0, 1, 2].map((i) => ({ id: `m${i + 1}`, peerPort: base + 1000 + i }));
  const options = (nodeId: string): NodeOptions<unknown> => ({ nodeId, members, memory: true });
  let breakStorage = (): void => {};
  const [one, ...others] = await Promise.all([
    createNodeWith(resolveOptions(options('m1')), {
      openStorage: async (onFail) => {
        const disk = breakable(onFail);
        breakStorage = disk.break;
        return disk.storage;
      },
    }),
    createNode(options('m2')),
    createNode(options('m3')),
  ]);
  const events: string[] = [];
  one.on('failed', ({ reason }) => events.push(`failed: ${reason}`));
  one.on('closed', ({ reason }) => events.push(`closed: ${reason}`));
  try {
    for (const node of [one, ...others]) assert.equal(await node.linked(), true);
    for (let i = 0; i < 20; i++) await one.put(`k${i}`, i);
    breakStorage();
    const writes = await Promise.all([0, 1, 2, 3].map((i) => outcomeOf(one.put(`k${i}`, 'new'))));
    // The other two nodes are a quorum, so a write may have been applied. None may report a definite failure.
    for (const write of writes) assert.match(write, /^(ok|storage-failed unknown)$/);
    await until(() => events.length > 0, 'the failure is emitted');
    assert.deepEqual(events[0], 'failed: an fsync failed (EIO)');
    assert.equal(await outcomeOf(one.get('k5')), 'storage-failed none');
    assert.equal(await outcomeOf(one.put('k5', 1)), 'storage-failed fail');
    assert.throws(() => one.peek('k5'), { code: 'storage-failed' });
    await until(() => events.length > 1, 'the node closes itself');
    assert.match(events[1]!, /^closed: its storage failed/);

    for (const node of others) {
      await until(
        () => node.members().some(({ id, live }) => id === 'm1' && !live),
        'the peer sees m1 as down',
      );
      for (let i = 0; i < 20; i++) assert.notEqual(await node.get(`k${i}`), undefined, `k${i}`);
      assert.equal(await outcomeOf(node.put('after', true)), 'ok');
    }
    // Its ports are free, so the application can create the node again.
    await one.close();
    const restarted = await createNode(options('m1'));
    assert.equal(await restarted.linked(), true);
    assert.equal(await restarted.get('k7', { consistency: 'PC/EC' }), 7);
    await restarted.close();
  } finally {
    await Promise.all([one, ...others].map((node) => node.close({ graceMs: 0 })));
  }
});

/**
 * Makes every file sync in this process fail, as on a failing disk.
 * @returns a function that undoes this
 */
function breakSyncs(): () => void {
  const { fdatasync } = fs;
  const set = (sync: typeof fs.fdatasync): void => {
    fs.fdatasync = sync;
    syncBuiltinESMExports();
  };
  const failing = (_: number, done: (error: Error) => void): void => {
    setImmediate(done, Object.assign(new Error('EIO: i/o error, fdatasync'), { code: 'EIO' }));
  };
  set(Object.assign(failing, fdatasync));
  return () => set(fdatasync);
}

test('a node closes after a failed fsync, and can be recreated on the same directory in the same process', async () => {
  const dataDir = mkdtempSync(join(tmpdir(), 'dure-embed-'));
  const base = await freePortBase(3);
  const members = [0, 1, 2].map((i) => ({ id: `m${i + 1}`, peerPort: base + 1000 + i }));
  const onDisk: NodeOptions<unknown> = {
    nodeId: 'm1',
    members,
    dataDir,
    storage: { syncIntervalMs: '50ms' },
  };
  const nodes: EmbeddedNode<unknown>[] = await Promise.all([
    createNode(onDisk),
    createNode({ nodeId: 'm2', members, memory: true }),
    createNode({ nodeId: 'm3', members, memory: true }),
  ]);
  let restoreSyncs = (): void => {};
  try {
    const one = nodes[0]!;
    for (const node of nodes) assert.equal(await node.linked(), true);
    for (let i = 0; i < 20; i++) await one.put(`k${i}`, i);
    const events: string[] = [];
    one.on('failed', ({ reason }) => events.push(reason));
    one.on('alarm', ({ event }) => events.push(event));
    let closed = false;
    one.on('closed', () => {
      closed = true;
    });
    restoreSyncs = breakSyncs();
    await outcomeOf(one.put('k0', 'new'));
    await until(
      () => closed,
      () => `the node closes itself; events: ${events}`,
    );
    assert.ok(events.includes('storage-failed'), 'the alarm is emitted');
    assert.ok(
      events.some((reason) => /could not sync .*EIO/.test(reason)),
      `${events}`,
    );
    restoreSyncs();
    const restarted = await createNode(onDisk);
    nodes.push(restarted);
    assert.equal(await restarted.linked(), true);
    for (let i = 1; i < 20; i++) assert.equal(await restarted.get(`k${i}`, { consistency: 'PC/EC' }), i);
    assert.equal(await outcomeOf(restarted.put('k0', 'newer')), 'ok');
  } finally {
    restoreSyncs();
    await Promise.all(nodes.map((node) => node.close({ graceMs: 0 })));
    rmSync(dataDir, { recursive: true, force: true, maxRetries: 3 });
  }
});

test('close waits for calls in flight, and emits one event', async () => {
  const node = await createNode({ nodeId: 'solo', memory: true });
  let closed = 0;
  node.on('closed', () => {
    closed += 1;
  });
  const writes = Array.from({ length: 200 }, (_, i) => outcomeOf(node.put(`k${i}`, i)));
  await Promise.all([node.close(), node.close()]);
  assert.ok((await Promise.all(writes)).every((outcome) => outcome === 'ok'));
  assert.equal(closed, 1);
  assert.equal(await outcomeOf(node.get('k1')), 'closed none');
});

test('a node adds no listener to the process, and leaves no timer once it is closed', async () => {
  const before = process.getActiveResourcesInfo().filter((name) => name === 'Timeout').length;
  const events = process.eventNames().filter((name) => process.listenerCount(name) > 0);
  const counts = events.map((name) => process.listenerCount(name));
  const node = await createNode({ nodeId: 'solo', memory: true });
  assert.deepEqual(
    events.map((name) => process.listenerCount(name)),
    counts,
  );
  assert.deepEqual(
    process.eventNames().filter((name) => process.listenerCount(name) > 0),
    events,
  );
  await node.close();
  assert.ok(process.getActiveResourcesInfo().filter((name) => name === 'Timeout').length <= before);
});
