/** The backup repository on a store in memory: reuse, damage, failed runs, and retention. */

import assert from 'node:assert/strict';
import { hash } from 'node:crypto';
import { describe, it } from 'node:test';
import { bytesOf } from '../../../src/base/bytes.ts';
import { summaryOf } from '../../../src/transfer/backup/catalog.ts';
import { readVerified } from '../../../src/transfer/backup/integrity.ts';
import { nextId } from '../../../src/transfer/backup/layout.ts';
import { LEASE_MS } from '../../../src/transfer/backup/lease.ts';
import { openStore } from '../../../src/transfer/backup/open-store.ts';
import { openBackup } from '../../../src/transfer/backup/repository.ts';
import { type Verification, verifyBackups } from '../../../src/transfer/backup/verify.ts';
import { TransferError } from '../../../src/transfer/errors.ts';
import { backUp, keys, MemoryStore, pruneTo, readBack, snapshotOf } from '../../support/backups.ts';

const limits = { fileBytes: 300, recordBytes: 1000 };

function failsWith(promise: Promise<unknown>, ...parts: string[]): Promise<void> {
  return assert.rejects(promise, (error: Error) => {
    assert.ok(error instanceof TransferError, error.stack);
    for (const part of parts) assert.ok(error.message.includes(part), `${error.message} lacks ${part}`);
    return true;
  });
}

function verify(
  store: MemoryStore,
  id?: string,
  warn: (text: string) => void = assert.fail,
): Promise<Verification> {
  return verifyBackups(store, id, () => {}, warn);
}

function change(store: MemoryStore, name: string, edit: (content: Buffer) => Buffer): void {
  const object = store.objects.get(name)!;
  object.content = edit(object.content);
}

const damages: Record<string, (store: MemoryStore, name: string) => void> = {
  missing: (store, name) => void store.objects.delete(name),
  truncated: (store, name) => change(store, name, (content) => content.subarray(0, -5)),
  damaged: (store, name) => change(store, name, (content) => content.fill(content[12]! ^ 1, 12, 13)),
};

describe('a later backup', () => {
  it('stores at most a tenth after 1 % of the keys changed, even if values compress to nothing', async () => {
    const store = new MemoryStore();
    const contents = keys(5000, 'x'.repeat(100));
    const storedBytes = (): number =>
      [...store.objects.values()].reduce((sum, o) => sum + o.content.length, 0);
    await backUp(store, contents);
    const first = storedBytes();
    for (const [i, key] of [...contents.keys()].entries()) if (i % 100 === 7) contents.set(key, 'changed');
    await backUp(store, contents);
    assert.ok(storedBytes() - first <= first / 10, `${storedBytes() - first} of ${first} bytes`);
    assert.deepEqual(await readBack(store), contents);
  });

  it('reuses an unchanged large value, unless it is a full backup', async () => {
    const store = new MemoryStore();
    const contents = keys(3).set('0/key00001', 'x'.repeat(5000));
    assert.equal((await backUp(store, contents, { limits })).files.length, 2);
    assert.equal(summaryOf(await backUp(store, contents, { limits })).newBytes, 0);
    const full = summaryOf(await backUp(store, contents, { limits, isFull: true }));
    assert.equal(full.newBytes, full.bytes);
    assert.deepEqual(await readBack(store), contents);
  });

  it('notices a change of only the expiry or a sibling', async () => {
    const store = new MemoryStore();
    const base = { position: 'p', database: 3, key: 'k', expireAt: 0, content: bytesOf('v') };
    const siblings = [{ value: bytesOf('older'), expireAt: 77 }];
    for (const extra of [{}, { expireAt: 4e12 }, { expireAt: 4e12, siblings }]) {
      async function* pages() {
        yield [{ ...base, ...extra }];
      }
      await backUp(store, new Map(), { withSnapshot: (use) => use({ time: 1, progress: 0, pages }) });
      const found = [];
      for await (const pieces of (await openBackup(store)).readFile(0)) found.push(...pieces);
      assert.deepEqual(
        found.map((piece) => [
          piece.database,
          piece.expireAt,
          piece.siblings?.map(({ expireAt }) => expireAt),
        ]),
        [[3, extra.expireAt ?? 0, extra.siblings && [77]]],
      );
    }
  });

  it('stops using a file that is mostly garbage', async () => {
    const store = new MemoryStore();
    const first = await backUp(store, keys(100));
    await backUp(store, keys(40));
    const third = await backUp(store, keys(40));
    assert.ok(third.files.every(({ stem }) => !stem.startsWith(first.id)));
    assert.deepEqual(await readBack(store), keys(40));
  });

  it('is refused if the location belongs to another cluster', async () => {
    const store = new MemoryStore();
    await backUp(store, keys(1));
    const names = store.names();
    await failsWith(
      backUp(store, keys(2), { cluster: 'other', isFull: true }),
      'holds backups of cluster test',
    );
    assert.deepEqual(store.names(), names);
  });

  it('sorts after one from a clock that is ahead', () => {
    assert.match(nextId('20991231T235959Z-ffffff'), /^21000101T000000Z-/);
  });
});

describe('damage', () => {
  for (const [state, damage] of Object.entries(damages)) {
    it(`a ${state} data file is named, and a new backup can avoid it`, async () => {
      const store = new MemoryStore();
      const { id } = await backUp(store, keys(50), { limits });
      const name = `data/${id}-1.rdb.zst`;
      damage(store, name);
      const problem = `memory/${name} is ${state}`;
      await failsWith(
        (await openBackup(store)).verify(() => {}),
        problem,
      );
      await failsWith(readBack(store), problem);
      const warnings: string[] = [];
      // A listing shows a wrong size, but not wrong content.
      await backUp(store, keys(50), {
        limits,
        isFull: state === 'damaged',
        warn: (text) => warnings.push(text),
      });
      assert.equal(warnings.filter((text) => text.startsWith(problem)).length, state === 'damaged' ? 0 : 1);
      assert.deepEqual(await readBack(store), keys(50));
      const { backups } = await verify(store);
      assert.deepEqual(
        backups.map(({ problems }) => problems.map((text) => text.startsWith(problem))),
        [[], [true]],
      );
    });
  }

  it('found by verify is avoided by later backups and by prune, until the file is repaired', async () => {
    const store = new MemoryStore();
    const good = await backUp(store, keys(5, 'old'));
    const name = `data/${(await backUp(store, keys(5))).id}-0.rdb.zst`;
    const warnings: string[] = [];
    const warn = (text: string): void => void warnings.push(text);
    damages.damaged!(store, name);
    await verify(store);
    for (const _ of [1, 2]) assert.equal((await pruneTo(store, 1, { warn })).kept.at(-1)!.id, good.id);
    await backUp(store, keys(5), { warn });
    assert.deepEqual(await readBack(store), keys(5));
    assert.equal(warnings.filter((text) => text.includes(`${name} is damaged`)).length, 3);
    // This flips the same bit back.
    damages.damaged!(store, name);
    await verify(store);
    assert.equal((await pruneTo(store, 3)).kept.length, 3);
  });

  it('is reported even if the store is read-only', async () => {
    const store = new MemoryStore();
    damages.damaged!(store, `data/${(await backUp(store, keys(5))).id}-0.rdb.zst`);
    store.write = () => Promise.reject(new TransferError('read-only'));
    const warnings: string[] = [];
    const { backups } = await verify(store, undefined, (text) => warnings.push(text));
    assert.deepEqual([backups[0]!.problems.length, warnings.length], [1, 1]);
  });

  it('damaged fingerprints do not prevent a restore, and are not used', async () => {
    const store = new MemoryStore();
    const { id } = await backUp(store, keys(50), { limits });
    damages.damaged!(store, `data/${id}-0.fingerprints`);
    await (await openBackup(store)).verify(() => {});
    const warnings: string[] = [];
    const second = await backUp(store, keys(50), { limits, warn: (text) => warnings.push(text) });
    assert.equal(warnings.length, 1);
    assert.match((await verify(store, id)).backups[0]!.problems.join(), /-0\.fingerprints is damaged/);
    assert.deepEqual((await verify(store, second.id)).backups[0]!.problems, []);
    assert.deepEqual(await readBack(store), keys(50));
  });

  it('the end of a large file is withheld if its checksum is wrong', async () => {
    const store = new MemoryStore();
    const chunk = new Uint8Array(8 * 1024 * 1024);
    store.read = async function* () {
      yield* [chunk, chunk, chunk, chunk];
    };
    let delivered = 0;
    const reading = async (): Promise<void> => {
      const object = { name: 'large', bytes: 4 * chunk.length, sha256: hash('sha256', '') };
      for await (const _ of readVerified(store, object)) delivered++;
    };
    await failsWith(reading(), 'memory/large is damaged');
    assert.equal(delivered, 1);
  });

  for (const [defect, edit] of Object.entries({
    'is truncated': (text: string) => text.slice(0, -20),
    'is damaged: its checksum': (text: string) => text.replace('"records": 2', '"records": 1'),
    'has format 2': (text: string) => text.replace('"format": 1', '"format": 2'),
  })) {
    it(`a manifest that ${defect} is not skipped, and stops prune`, async () => {
      const store = new MemoryStore();
      const first = await backUp(store, keys(1));
      const name = `backups/${(await backUp(store, keys(2, 'new'))).id}.json`;
      change(store, name, (content) => Buffer.from(edit(content.toString())));
      const names = store.names();
      await failsWith(openBackup(store), `${name} ${defect}`);
      await failsWith(pruneTo(store, 1), name);
      assert.deepEqual(store.names(), names);
      assert.deepEqual(await readBack(store, first.id), keys(1));
    });
  }
});

describe('a backup that does not complete', () => {
  it('leaves nothing behind, whichever write fails', async () => {
    const store = new MemoryStore();
    await backUp(store, keys(5));
    const names = store.names();
    for (let failing = 0; ; failing++) {
      let writes = 0;
      store.before = (operation) => {
        if (operation === 'write' && writes++ === failing) throw new TransferError('no space');
      };
      const outcome = await backUp(store, keys(50, 'new'), { limits }).catch((error: Error) => error.message);
      if (writes <= failing) return assert.ok(failing >= 8 && typeof outcome === 'object');
      assert.equal(outcome, 'no space');
      assert.deepEqual(await readBack(store), keys(5));
      assert.deepEqual((await pruneTo(store, 1)).running, []);
      assert.deepEqual(store.names(), names);
    }
  });

  it('deletes its files when it is interrupted', async () => {
    const store = new MemoryStore();
    const controller = new AbortController();
    const onProgress = (): void => controller.abort(new TransferError('interrupted'));
    await failsWith(
      backUp(store, keys(100), { limits, signal: controller.signal, onProgress }),
      'interrupted',
    );
    assert.deepEqual(store.names(), []);
    await failsWith(openBackup(store), 'no complete backup');
  });

  it('keeps no outdated file of a snapshot that was lost', async () => {
    const store = new MemoryStore();
    async function* pages() {
      yield* snapshotOf(keys(100, 'lost')).pages();
      throw new Error('lost');
    }
    await backUp(store, new Map(), {
      limits,
      withSnapshot: (use) => use({ time: 1, progress: 0, pages }).catch(() => use(snapshotOf(keys(3)))),
    });
    assert.deepEqual(await readBack(store), keys(3));
    assert.equal(store.names('data').length, 2);
  });

  it('reuses the unchanged records of a snapshot that was lost, and counts the snapshots', async () => {
    const store = new MemoryStore();
    async function* pages() {
      yield* snapshotOf(keys(90)).pages();
      throw new Error('lost');
    }
    const contents = keys(100).set('0/key00003', 'changed');
    contents.delete('0/key00005');
    let early: readonly string[] = [];
    const snapshots = new Set<number>();
    const { files } = await backUp(store, new Map(), {
      limits,
      isFull: true,
      onProgress: (progress) => snapshots.add(progress.snapshots),
      withSnapshot: (use) =>
        use({ time: 1, progress: 0, pages }).catch(() => {
          early = store.names('data');
          return use(snapshotOf(contents));
        }),
    });
    assert.deepEqual(await readBack(store), contents);
    assert.deepEqual([...snapshots], [1, 2]);
    assert.ok(early.length > 0 && early.every((name) => store.objects.has(name)));
    // Only the changed key and the ten new ones were stored by the second snapshot.
    assert.equal(
      files.reduce((sum, { records }) => sum + records, 0),
      90 + 1 + 10,
    );
  });

  it('fails if a file that it reuses disappears, even while the manifest is written', async () => {
    for (const folder of ['data', 'backups']) {
      const store = new MemoryStore();
      const name = `data/${(await backUp(store, keys(10))).id}-0.rdb.zst`;
      store.before = (operation, target) =>
        operation === 'write' && target.startsWith(folder) && store.objects.delete(name);
      await failsWith(backUp(store, keys(11)), `${name} is missing`);
      assert.equal(store.names('backups').length, 1);
    }
  });

  it('fails if its lease may have expired', async (t) => {
    t.mock.timers.enable({ apis: ['Date'], now: Date.now() });
    const store = new MemoryStore();
    await failsWith(backUp(store, keys(1), { onProgress: () => t.mock.timers.tick(LEASE_MS) }), 'lease');
    assert.deepEqual(store.names(), []);
  });

  it('does not fail after hours, if it can renew its lease', async (t) => {
    t.mock.timers.enable({ apis: ['Date', 'setInterval'], now: Date.now() });
    const store = new MemoryStore();
    async function* pages() {
      for await (const page of snapshotOf(keys(100), 1).pages()) {
        t.mock.timers.tick(60_000);
        assert.equal((await pruneTo(store, 1)).running.length, 1);
        yield page;
      }
    }
    await backUp(store, new Map(), { withSnapshot: (use) => use({ time: 1, progress: 0, pages }) });
    assert.deepEqual(await readBack(store), keys(100));
  });
});

describe('prune', () => {
  it('keeps backups by age, and the last good one behind damaged ones', async () => {
    const store = new MemoryStore();
    const ids: string[] = [];
    for (const time of [10, 20, 30, 40]) {
      const snapshot = { ...snapshotOf(keys(2, `${time}`)), time };
      ids.unshift((await backUp(store, new Map(), { withSnapshot: (use) => use(snapshot) })).id);
    }
    const names = store.names();
    const plan = await pruneTo(store, 1, { keepSince: 20, isDryRun: true });
    assert.deepEqual([plan.deleted.map(({ id }) => id), plan.files, store.names()], [[ids[3]], 2, names]);
    assert.deepEqual(await pruneTo(store, 1, { keepSince: 20 }), plan);
    damages.truncated!(store, `data/${ids[0]}-0.rdb.zst`);
    const { kept } = await pruneTo(store, 1, { keepSince: 1000, warn() {} });
    assert.deepEqual(
      kept.map(({ id }) => id),
      ids.slice(0, 2),
    );
    assert.deepEqual(await readBack(store, ids[1]), keys(2, '30'));
  });

  it('deletes the files of a killed backup once its lease has expired, and no foreign file', async () => {
    const store = new MemoryStore();
    const foreign = ['backups/notes.json', 'data/dump.rdb.zst', 'leases/flat.lease'];
    const killed = '20200101T000000Z-abcdef';
    for (const name of [...foreign, `data/${killed}-0.rdb.zst`, `leases/${killed}.lease`])
      await store.write(name, []);
    assert.deepEqual((await pruneTo(store, 1)).running, [killed]);
    assert.equal(store.names().length, 5);
    for (const object of store.objects.values()) object.modifiedAt -= LEASE_MS;
    await pruneTo(store, 1);
    assert.deepEqual(store.names(), foreign);
  });
});

it('a location is a directory or an s3:// URL, and errors do not repeat credentials', async () => {
  assert.equal((await openStore('/a/b/../c/', {})).location, '/a/c');
  for (const [location, s3Endpoint] of [
    ['', undefined],
    ['gs://bucket', undefined],
    ['s3:/bucket', undefined],
    ['s3://key:secret@bucket/x', undefined],
    ['s3://bucket', 'localhost:9000'],
    ['s3://bucket', 'http://key:secret@localhost'],
  ] as const) {
    await assert.rejects(
      openStore(location, { s3Endpoint }),
      (error) => error instanceof TransferError && !error.message.includes('secret'),
    );
  }
});
