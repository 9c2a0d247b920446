/**
 * Creates databases in the format of earlier releases: LevelDB with numbered commits, and the file `durable-sequence`.
 */

import { cpSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { ClassicLevel } from 'classic-level';
import { writeU32, writeU48 } from '../../src/base/bytes.ts';
import { crc32Short } from '../../src/base/crc32.ts';

/** Records the number of the last durable commit. */
export function writeDurableSequence(directory: string, commit: number): void {
  const record = new Uint8Array(16);
  writeU32(record, 0, 0x4453_5131);
  writeU48(record, 4, commit);
  writeU32(record, 12, crc32Short(record, 0, 12, 0));
  writeFileSync(join(directory, 'durable-sequence'), record);
}

/**
 * Creates a database with one commit for each row.
 * @param isKilled if true, all rows are in the log, as after a kill; otherwise some are in SSTables
 */
export async function makeLevelDb(
  directory: string,
  rows: readonly { readonly key: string; readonly value: Uint8Array }[],
  isKilled: boolean,
): Promise<void> {
  const live = isKilled ? `${directory}-live` : directory;
  const database = new ClassicLevel<Uint8Array, Uint8Array>(join(live, 'rows'), {
    keyEncoding: 'buffer',
    valueEncoding: 'buffer',
    writeBufferSize: isKilled ? 64 << 20 : 100_000,
  });
  await database.open();
  for (const [i, { key, value }] of rows.entries()) {
    const commit = new Uint8Array(6);
    writeU48(commit, 0, i + 1);
    const batch = database.batch();
    batch.put(Buffer.from(key, 'latin1'), value).put(Buffer.from('\xff\x00commit', 'latin1'), commit);
    await batch.write({ sync: i === rows.length - 1 });
  }
  writeDurableSequence(live, rows.length);
  if (isKilled) cpSync(live, directory, { recursive: true });
  await database.close();
}
