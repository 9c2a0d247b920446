/**
 * Converts the database of an earlier release on a disk that has no space for the copy, and again after freeing space.
 * Prints the results as one line of JSON.
 *
 * Usage: `node convert-on-full-disk.ts DIRECTORY`, where DIRECTORY is a separate file system of about 48 MiB.
 */

import { readdirSync, rmSync, statfsSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { SecureRandom } from '../../src/adapters/random.ts';
import { DiskStorage } from '../../src/adapters/storage/disk-storage.ts';
import type { CodedError } from '../../src/base/errors.ts';
import { Prng } from '../../src/base/prng.ts';
import { convert } from '../../src/migrate/format-1/convert.ts';
import { LevelDbReader } from '../../src/migrate/format-1/database.ts';
import { makeLevelDb } from './leveldb.ts';

const directory = process.argv[2]!;
const dataDir = join(directory, 'data');
const ballast = join(directory, 'ballast');
const prng = new Prng(1);
const random = new SecureRandom();
const events: string[] = [];
const log = { write: (_level: string, event: string) => void events.push(event) };

const rows = Array.from({ length: 2000 }, (_, i) => ({
  key: `key ${1000 + i}`,
  value: Uint8Array.from({ length: 2000 }, () => prng.u32()),
}));
await makeLevelDb(dataDir, rows, false);
const database = await LevelDbReader.open(dataDir);
const converted = (): Promise<CodedError | undefined> =>
  convert({ dataDir, database, random, log, isCounted: () => true, acceptLoss: false }).then(
    () => undefined,
    (error: CodedError) => error,
  );

const { bavail, frsize } = statfsSync(directory);
writeFileSync(ballast, new Uint8Array(bavail * frsize - 1024 * 1024));
const before = readdirSync(dataDir);
const refusal = await converted();
const after = readdirSync(dataDir);
rmSync(ballast);
const later = await converted();
await database.close();

const storage = new DiskStorage(dataDir, { random, log, durability: 'always' });
const missing = rows.filter(({ key, value }) => !Buffer.from(value).equals(storage.get(key) ?? Buffer.of()));
await new Promise((resolve) => storage.close(resolve));
const report = {
  code: refusal?.code,
  message: refusal?.message,
  before,
  after,
  later,
  missing: missing.length,
  events,
};
process.stdout.write(`${JSON.stringify(report)}\n`);
