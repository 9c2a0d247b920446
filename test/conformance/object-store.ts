/** The conformance suite of `ObjectStore`. */

import assert from 'node:assert/strict';
import { createCipheriv } from 'node:crypto';
import { it } from 'node:test';
import { concatenated, MissingObject, type ObjectStore } from '../../src/transfer/backup/store.ts';

const mebibyte = 1024 * 1024;

/** Returns reproducible bytes that do not compress. */
export function noise(bytes: number, seed = 0): Buffer {
  return createCipheriv('aes-128-ctr', Buffer.alloc(16, seed), Buffer.alloc(16)).update(Buffer.alloc(bytes));
}

/** @param open returns an empty store */
export function objectStoreTests(open: () => Promise<ObjectStore>): void {
  it('writes, replaces, lists, reads and deletes objects', async () => {
    const store = await open();
    assert.deepEqual(await store.list('data'), []);
    const sizes = [0, 1, 8 * mebibyte, 17 * mebibyte + 3];
    await store.write('data/1', [noise(9)]);
    await store.write('database/other', [noise(9)]);
    for (const size of sizes) {
      const content = noise(size);
      await store.write(`data/${size}`, [content.subarray(0, 1000), content.subarray(1000)]);
      assert.ok(content.equals((await concatenated(store.read(`data/${size}`), size))!), `${size} bytes`);
    }
    const listed = (await store.list('data')).sort((a, b) => a.bytes - b.bytes);
    assert.deepEqual(
      listed.map(({ name, bytes }) => [name, bytes]),
      sizes.map((size) => [`data/${size}`, size]),
    );
    assert.ok(listed.every(({ modifiedAt }) => Math.abs(Date.now() - modifiedAt) < 15 * 60_000));
    const later = (await store.list('data', 'data/1')).map(({ name }) => name);
    assert.ok(later.includes(`data/${sizes[2]}`) && later.includes(`data/${sizes[3]}`));
    await store.remove([...listed.map(({ name }) => name), 'data/missing']);
    assert.deepEqual(await store.list('data'), []);
    await assert.rejects(concatenated(store.read('data/1'), 1), MissingObject);
  });

  it('shows nothing of a write in progress, and leaves nothing of one that fails', async () => {
    const store = await open();
    const failure = new Error('the source failed');
    async function* chunks(): AsyncGenerator<Uint8Array> {
      yield noise(9 * mebibyte);
      assert.deepEqual(await store.list('data'), []);
      assert.deepEqual(
        (await store.listUnfinished('data')).map(({ name }) => name),
        ['data/large'],
      );
      throw failure;
    }
    await assert.rejects(store.write('data/large', chunks()), failure);
    assert.deepEqual([await store.list('data'), await store.listUnfinished('data')], [[], []]);
  });
}
