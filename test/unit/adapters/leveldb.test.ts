/** The LevelDB of an earlier release is converted completely, or the loss is reported. The original stays readable. */

import assert from 'node:assert/strict';
import {
  mkdirSync,
  mkdtempSync,
  readdirSync,
  readFileSync,
  renameSync,
  rmSync,
  statSync,
  truncateSync,
  writeFileSync,
} from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { after, describe, it } from 'node:test';
import { SecureRandom } from '../../../src/adapters/random.ts';
import { DiskStorage } from '../../../src/adapters/storage/disk-storage.ts';
import { readLoss } from '../../../src/adapters/storage/loss-marker.ts';
import { Prng } from '../../../src/base/prng.ts';
import { type ConvertOptions, convert } from '../../../src/migrate/format-1/convert.ts';
import { hasLevelDb, LevelDbReader } from '../../../src/migrate/format-1/database.ts';
import { LOG_SILENT } from '../../../src/ports/log.ts';
import type { StorageEntry } from '../../../src/ports/storage.ts';
import { makeLevelDb, writeDurableSequence } from '../../support/leveldb.ts';

const root = mkdtempSync(join(tmpdir(), 'dure-leveldb-'));
after(() => rmSync(root, { recursive: true }));
let directories = 0;

function rowsOf(count: number): StorageEntry[] {
  const prng = new Prng(1);
  const rows = Array.from({ length: count }, (_, i) => ({
    key: `${String.fromCharCode(i >> 8, i & 255)}key ${i}\x00\x00`,
    value: new Uint8Array(prng.pick([0, 5, 300, 2000])).fill(i),
  }));
  return [...rows, { key: '\xffidentity', value: new Uint8Array([1]) }];
}

async function database(rows: readonly StorageEntry[], isKilled = true): Promise<string> {
  const directory = join(root, `${directories++}`);
  await makeLevelDb(directory, rows, isKilled);
  return directory;
}

async function converted(dataDir: string, options: Partial<ConvertOptions> = {}): Promise<LevelDbReader> {
  const reader = await LevelDbReader.open(dataDir);
  try {
    await convert({
      dataDir,
      database: reader,
      random: new SecureRandom(),
      log: LOG_SILENT,
      isCounted: () => true,
      acceptLoss: false,
      ...options,
    });
  } finally {
    await reader.close();
  }
  return reader;
}

async function contentOf(dataDir: string): Promise<{ rows: StorageEntry[]; loss: string | undefined }> {
  const storage = new DiskStorage(dataDir, {
    random: new SecureRandom(),
    log: LOG_SILENT,
    durability: 'always',
  });
  const { loss } = storage;
  const rows = storage.readRange({ from: '', to: '\xff\xff', limit: 10_000 });
  await new Promise((resolve) => storage.close(resolve));
  return { rows, loss };
}

describe('a database of an earlier release', () => {
  for (const isKilled of [true, false]) {
    it(`is converted completely after its process ${isKilled ? 'was killed' : 'exited'}`, async () => {
      const rows = rowsOf(2000);
      const directory = await database(rows, isKilled);
      assert.ok(hasLevelDb(directory));
      await converted(directory);
      assert.deepEqual(await contentOf(directory), { rows, loss: undefined });
      // The earlier release can still read it.
      const reader = await LevelDbReader.open(directory);
      assert.deepEqual([reader.commit, reader.loss], [rows.length, undefined]);
      assert.deepEqual(reader.get(rows[7]!.key), Buffer.from(rows[7]!.value));
      await reader.close();
    });
  }

  it('is converted again if it was written after an interrupted conversion', async () => {
    const rows = rowsOf(100);
    const directory = await database(rows);
    mkdirSync(join(directory, 'store-of-commit-5'));
    writeFileSync(join(directory, 'store-of-commit-5', 'keys-1'), 'older rows');
    await converted(directory);
    assert.deepEqual((await contentOf(directory)).rows, rows);
    assert.ok(!readdirSync(directory).some((name) => name.startsWith('store-of')));
  });

  it('reports a loss for every kind of damage to its log', async () => {
    const rows = rowsOf(300);
    const flipBit = (log: string, at: number): void => {
      const bytes = readFileSync(log);
      bytes[at]! ^= 0x10;
      writeFileSync(log, bytes);
    };
    const damages: Record<string, (log: string, size: number) => void> = {
      truncated: (log, size) => truncateSync(log, size - 5000),
      emptied: (log) => truncateSync(log, 0),
      deleted: (log) => rmSync(log),
      'a bit flipped in the middle': (log, size) => flipBit(log, size >>> 1),
      'a bit flipped in its first batch': (log) => flipBit(log, 500),
    };
    for (const [name, damage] of Object.entries(damages)) {
      const directory = await database(rows);
      const log = readdirSync(join(directory, 'rows')).find((file) => file.endsWith('.log'))!;
      const path = join(directory, 'rows', log);
      damage(path, statSync(path).size);
      const { loss } = await converted(directory);
      assert.ok(loss !== undefined, name);
      const content = await contentOf(directory);
      assert.equal(content.loss, loss, name);
      assert.ok(content.rows.length < rows.length, name);
    }
  });

  it('reports a loss if its durable sequence is absent or ahead of its commits, and is refused without CURRENT', async () => {
    const directory = await database(rowsOf(10));
    writeDurableSequence(directory, 20);
    const short = await LevelDbReader.open(directory);
    await short.close();
    assert.match(short.loss ?? '', /commits 12 to 20 were durable but are missing/);
    rmSync(join(directory, 'durable-sequence'));
    const without = await LevelDbReader.open(directory);
    await without.close();
    assert.match(without.loss ?? '', /durable-sequence is absent/);
    rmSync(join(directory, 'rows', 'CURRENT'));
    writeFileSync(join(directory, 'rows', '000099.ldb'), 'a table');
    await assert.rejects(LevelDbReader.open(directory), { code: 'corrupt', message: /CURRENT is missing/ });
  });

  it('is refused with corrupted tables, or yields the readable rows if the loss is accepted', async () => {
    const rows = rowsOf(2000);
    const directory = await database(rows, false);
    // A conversion that was interrupted at its very end, before the corruption.
    await converted(directory);
    renameSync(join(directory, 'store'), join(directory, `store-of-commit-${rows.length}`));
    const tables = readdirSync(join(directory, 'rows')).filter((name) => name.endsWith('.ldb'));
    assert.ok(tables.length > 0);
    const path = join(directory, 'rows', tables[0]!);
    const bytes = readFileSync(path);
    // A block that cannot be decompressed.
    bytes.fill(0xff, 4000, 9000);
    writeFileSync(path, bytes);
    await assert.rejects(converted(directory), { code: 'corrupt' });
    assert.ok(!readdirSync(directory).some((name) => name.startsWith('store')), 'no partial copy remains');
    await assert.rejects(converted(directory), { code: 'corrupt' });
    assert.equal(readLoss(directory), undefined);
    await converted(directory, { acceptLoss: true });
    const { rows: salvaged, loss } = await contentOf(directory);
    assert.match(loss ?? '', /damaged/);
    assert.ok(salvaged.length > 1000 && salvaged.length < rows.length, `${salvaged.length} rows`);
  });
});
