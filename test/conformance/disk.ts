/**
 * The conformance suite of the disk port, for real and simulated disks.
 *
 * An operation may complete before its call returns, in a later event-loop iteration, or only when virtual time advances.
 * The suite waits by calling `settle`.
 */

import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import * as fc from 'fast-check';
import { byteString, bytesOf } from '../../src/base/bytes.ts';
import type { Disk, DiskDone, DiskFile } from '../../src/ports/disk.ts';

export interface OpenedDisk {
  readonly disk: Disk;
  /** Opens the same files again, as the next process would. */
  reopen(): Disk;
  /** Releases what `open` created. */
  close(): Promise<void>;
}

type Settle = () => void | Promise<void>;

const nextIteration: Settle = () => new Promise((resolve) => setImmediate(resolve));

/** Declares the suite. @param open returns an empty disk */
export function diskConformance(
  name: string,
  open: () => Promise<OpenedDisk>,
  settle: Settle = nextIteration,
): void {
  /** Waits for a completion, and throws its error. */
  async function done(start: (done: DiskDone) => void): Promise<void> {
    let calls = 0;
    let failure: unknown;
    start((error) => {
      calls++;
      failure = error;
    });
    for (let i = 0; calls === 0; i++) {
      assert.ok(i < 1_000_000, 'the operation completes');
      await settle();
    }
    assert.equal(calls, 1, 'the operation completes once');
    if (failure !== undefined) throw failure;
  }

  const write = (file: DiskFile, at: number, text: string): Promise<void> =>
    done((end) => file.write(at, bytesOf(text), end));

  async function withDisk(body: (disk: Disk, opened: OpenedDisk) => Promise<void>): Promise<void> {
    const opened = await open();
    try {
      await body(opened.disk, opened);
    } finally {
      await opened.close();
    }
  }

  describe(`disk conformance: ${name}`, () => {
    it('creates, lists, opens and removes files', () =>
      withDisk(async (disk, opened) => {
        assert.deepEqual(disk.list(), []);
        for (const name of ['log-2', 'keys-1', 'log-1']) {
          const file = disk.create(name);
          assert.equal(file.size, 0);
          await write(file, 0, name);
          file.close();
        }
        assert.deepEqual(disk.list(), ['keys-1', 'log-1', 'log-2']);
        await done((end) => disk.remove('log-1', end));
        await done((end) => disk.syncNames(end));
        const next = opened.reopen();
        assert.deepEqual(next.list(), ['keys-1', 'log-2']);
        const file = next.open('log-2');
        assert.equal(textAt(file, 0, 100), 'log-2');
        file.close();
      }));

    it('completes many prefetches, also past the end of a file that is closed meanwhile', () =>
      withDisk(async (disk) => {
        const file = disk.create('a');
        await write(file, 0, 'x'.repeat(300_000));
        const all = Array.from({ length: 1100 }, (_, i) =>
          done((end) => file.prefetch(i * 300, i % 100 === 0 ? 400_000 : 100, end)),
        );
        file.close();
        await Promise.all(all);
      }));

    it('reports free space', () => withDisk(async (disk) => assert.ok(disk.freeBytes() > 1_000_000)));

    it('keeps a removed file readable while it is open', () =>
      withDisk(async (disk) => {
        const file = disk.create('a');
        await write(file, 0, 'kept');
        await done((end) => disk.remove('a', end));
        await done((end) => disk.syncNames(end));
        assert.deepEqual([disk.list(), textAt(file, 0, 10)], [[], 'kept']);
        file.close();
      }));

    it('refuses to create an existing file, and to open or remove a missing one', () =>
      withDisk(async (disk) => {
        const file = disk.create('a');
        await write(file, 0, 'kept');
        file.close();
        assert.throws(() => disk.create('a'), { name: 'CodedError', code: 'storage-failed' });
        assert.throws(() => disk.open('b'), { name: 'CodedError', code: 'storage-failed' });
        await assert.rejects(
          done((end) => disk.remove('b', end)),
          { name: 'CodedError', code: 'storage-failed' },
        );
        const again = disk.open('a');
        assert.equal(textAt(again, 0, 10), 'kept');
        again.close();
      }));

    it('reads zeros in a hole, and no bytes past the end', () =>
      withDisk(async (disk) => {
        const file = disk.create('a');
        await write(file, 5, 'end');
        assert.equal(file.size, 8);
        assert.equal(textAt(file, 0, 100), '\0\0\0\0\0end');
        assert.equal(textAt(file, 6, 1), 'n');
        assert.equal(textAt(file, 8, 5), '');
        assert.equal(textAt(file, 800, 5), '');
        file.truncate(6);
        await write(file, 7, '!');
        assert.equal(textAt(file, 0, 100), '\0\0\0\0\0e\0!');
        file.close();
      }));

    it('completes concurrent writes and syncs, even after the file is closed', () =>
      withDisk(async (disk, opened) => {
        const file = disk.create('a');
        let left = 0;
        const end: DiskDone = (error) => {
          assert.equal(error, undefined);
          left--;
        };
        for (let i = 0; i < 50; i++) {
          left += 2;
          file.write(i * 3000, bytesOf(String.fromCharCode(65 + i).repeat(3000)), end);
          file.sync(end);
        }
        file.close();
        while (left > 0) await settle();
        const again = opened.reopen().open('a');
        assert.equal(again.size, 150_000);
        for (let i = 0; i < 50; i++)
          assert.equal(textAt(again, i * 3000 + 2999, 1), String.fromCharCode(65 + i));
        again.close();
      }));

    it('agrees with an array of bytes on any sequence of operations', async () => {
      const at = fc.integer({ min: 0, max: 3000 });
      const step = fc.oneof(
        fc.record({ kind: fc.constant('write'), at, length: fc.integer({ min: 0, max: 1500 }) }),
        fc.record({ kind: fc.constant('truncate'), at, length: fc.constant(0) }),
        fc.record({ kind: fc.constant('sync'), at, length: fc.constant(0) }),
        fc.record({ kind: fc.constant('read'), at, length: fc.integer({ min: 0, max: 3000 }) }),
      );
      await fc.assert(
        fc.property(fc.array(step, { maxLength: 30 }), (steps) =>
          withDisk(async (disk) => {
            const file = disk.create('a');
            let model = '';
            for (const [i, { kind, at, length }] of steps.entries()) {
              if (kind === 'write') {
                const text = String.fromCharCode(1 + i).repeat(length);
                await write(file, at, text);
                if (length > 0) model = model.padEnd(at, '\0').slice(0, at) + text + model.slice(at + length);
              } else if (kind === 'truncate') {
                file.truncate(at);
                model = model.slice(0, at);
              } else if (kind === 'sync') await done((end) => file.sync(end));
              else assert.equal(textAt(file, at, length), model.slice(at, at + length));
              assert.equal(file.size, model.length);
            }
            assert.equal(textAt(file, 0, 10_000), model);
            file.close();
          }),
        ),
        { numRuns: 40 },
      );
    });
  });
}

function textAt(file: DiskFile, at: number, length: number): string {
  const into = new Uint8Array(length).fill(0x3f);
  const count = file.read(at, into);
  assert.ok(
    into.subarray(count).every((byte) => byte === 0x3f),
    'the rest of the buffer is unchanged',
  );
  return byteString(into, 0, count);
}
