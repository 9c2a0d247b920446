/**
 * Inspects and deletes the consensus records in data directories of 0.3.0. It uses the modules of that release, so it
 * does not depend on how the present code stores records.
 */

import assert from 'node:assert/strict';
import { randomInt } from 'node:crypto';
import { join } from 'node:path';
import { pathToFileURL } from 'node:url';
import type { Nodes } from './nodes.ts';
import type { ReleasedPackage } from './package.ts';

/** The parts of the release's types that are used. */
interface StoredRecord {
  readonly rows: readonly { readonly rowKey: string }[];
  readonly loan: number;
}

interface StoredEntry {
  readonly key: string;
  readonly value: Uint8Array;
}

const metadata = { from: '\xff', to: '\xff\xff', limit: 1_000_000 };
const recordEntry = /^\xff(site:)?(journal|checkpoint|record|piece)/;
const kindNames: Readonly<Record<string, string>> = {
  journal: 'journal entry',
  checkpoint: 'checkpoint page',
  record: 'slot entry',
  piece: 'piece',
};

/**
 * Deletes the consensus records of stopped nodes, and leaves their rows, hints and promises.
 *
 * @returns sorted, what was deleted: `loan`, `piece`, and each kind of entry that held the latest record of a slot with
 *   a row whose key contains `held`. Those of a site's log begin with `site:`.
 */
export async function deleteRecords({ root }: ReleasedPackage, nodes: Nodes): Promise<string[]> {
  const load = (name: string) => import(pathToFileURL(join(root, `dist/src/${name}.js`)).href);
  const { DiskStorage } = await load('adapters/storage/disk-storage');
  const { decodeEntry, isRecordEntry } = await load('replica/record-entries');
  const { compareRecords, isLent } = await load('replica/consensus-record');
  const found = new Set<string>();

  function inspect(log: string, entries: ReadonlyMap<string, Uint8Array>): void {
    const latest = new Map<number, { record: StoredRecord; kind: string }>();
    for (const [key, value] of entries) {
      const kind = kindNames[recordEntry.exec(key)![2]!]!;
      if (kind === 'piece') found.add(log + kind);
      if (!isRecordEntry(key)) continue;
      for (const [slot, record] of decodeEntry(key, value, (piece: string) => entries.get(piece)))
        if (compareRecords(record, latest.get(slot)?.record) > 0) latest.set(slot, { record, kind });
    }
    for (const { record, kind } of latest.values()) {
      if (isLent(record.loan)) found.add(`${log}loan`);
      if (record.rows.some(({ rowKey }) => rowKey.includes('held'))) found.add(log + kind);
    }
  }

  for (const name of nodes.names) {
    const ports = { random: { u32: () => randomInt(2 ** 32) }, log: { write: () => {} } };
    const storage = new DiskStorage(nodes.dataOf(name), { ...ports, durability: 'always' });
    const snapshot = storage.snapshot();
    const entries = (snapshot.range(metadata) as StoredEntry[]).filter(({ key }) => recordEntry.test(key));
    for (const log of ['', 'site:']) {
      const ofLog = entries.filter(({ key }) => (recordEntry.exec(key)![1] ?? '') === log);
      inspect(log, new Map(ofLog.map(({ key, value }) => [key.replace(log, ''), value])));
    }
    snapshot.close();
    const deletes = entries.map(({ key }) => ({ key, value: undefined }));
    assert.ifError(await new Promise((done) => storage.write(deletes, 'always', done)));
    assert.ifError(await new Promise((done) => storage.close(done)));
  }
  return [...found].sort();
}
