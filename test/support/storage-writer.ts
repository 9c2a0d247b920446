/**
 * Writes rows until it is killed, and prints the number of each acknowledged row.
 * Usage: `node storage-writer.ts DIRECTORY DURABILITY`
 */

import { writeSync } from 'node:fs';
import { SecureRandom } from '../../src/adapters/random.ts';
import { DiskStorage } from '../../src/adapters/storage/disk-storage.ts';
import { LOG_SILENT } from '../../src/ports/log.ts';
import type { Durability } from '../../src/ports/storage.ts';

const [directory, durability] = process.argv.slice(2);
const storage = new DiskStorage(directory!, {
  random: new SecureRandom(),
  log: LOG_SILENT,
  durability: durability as Durability,
  // Small, so that the kill may interrupt a memtable flush.
  logBytes: 1024 * 1024,
  syncIntervalMs: 50,
});

let next = 0;
function writeOne(): void {
  const n = next++;
  const key = String.fromCharCode((n >> 8) & 0x3f, n & 0xff) + String(n).padStart(8, '0');
  const value = new Uint8Array(200 + (n % 1000)).fill(n & 0xff);
  storage.write([{ key, value }], durability as Durability, (error) => {
    if (error !== undefined) throw error;
    // A synchronous write, so that the output survives the kill.
    writeSync(1, `${n}\n`);
    writeOne();
  });
}
for (let i = 0; i < 16; i++) writeOne();
