/**
 * Inspects the replicated logs and the WAL in data directories of 0.4.0 or later. It uses the modules of their release, so it
 * does not depend on how the present code stores them.
 */

import assert from 'node:assert/strict';
import { randomInt } from 'node:crypto';
import { existsSync } from 'node:fs';
import { join } from 'node:path';
import { mock } from 'node:test';
import { pathToFileURL } from 'node:url';
import type { ReleasedPackage } from './package.ts';

/** The parts of the release's types that are used. */
interface Rows {
  readonly rows?: readonly { readonly rowKey: string }[];
}

interface Entry {
  readonly index: number;
  readonly content: Rows & { readonly changes: readonly Rows[] };
}

export interface LogContents {
  /** The row keys of the entries that the node has stored and not applied. */
  readonly unapplied: string[];
  /** The parts of the group state that are not empty after the last entry. */
  readonly state: string[];
}

function load({ root }: ReleasedPackage, name: string) {
  return import(pathToFileURL(join(root, `dist/src/${name}.js`)).href);
}

async function openStorage(installed: ReleasedPackage, directory: string) {
  const { DiskStorage } = await load(installed, 'adapters/storage/disk-storage');
  const ports = { random: { u32: () => randomInt(2 ** 32) }, log: { write: () => {} } };
  return new DiskStorage(directory, { ...ports, durability: 'always' });
}

/** Counts what a stopped node of 0.5.0 or later holds of data format 4: references in its WAL, and rows of chunked strings. */
export async function format4CountsOf(
  installed: ReleasedPackage,
  directory: string,
): Promise<{ references: number; chunkedRows: number }> {
  const { Memtable } = await load(installed, 'engine/memtable');
  const { KIND_CHUNKED } = await load(installed, 'rows/names');
  const { rowKind } = await load(installed, 'rows/row');
  const { META_PREFIX } = await load(installed, 'rows/key');
  // Opening replays the WAL into memtables, which get the offset of each reference as their fifth argument.
  const put = mock.method(Memtable.prototype, 'put');
  const storage = await openStorage(installed, directory);
  put.mock.restore();
  const references = put.mock.calls.filter(
    (call: { arguments: unknown[] }) => call.arguments[4] !== undefined,
  ).length;
  const snapshot = storage.snapshot();
  const rows: { value: Uint8Array }[] = snapshot.range({ from: '', to: META_PREFIX, limit: 1_000_000 });
  const chunkedRows = rows.filter(({ value }) => rowKind(value) === KIND_CHUNKED).length;
  snapshot.close();
  assert.ifError(await new Promise((done) => storage.close(done)));
  return { references, chunkedRows };
}

/** Returns what all logs of a stopped node hold. */
export async function logContentsOf(installed: ReleasedPackage, directory: string): Promise<LogContents> {
  const folder = existsSync(join(installed.root, 'dist/src/node/logged')) ? 'logged' : 'groups';
  const { LOG_PREFIX, LogStore } = await load(installed, `node/${folder}/replica/log-store`);
  const { GroupState } = await load(installed, `node/${folder}/replica/group-state`);
  const storage = await openStorage(installed, directory);
  const snapshot = storage.snapshot();
  const query = { from: LOG_PREFIX, to: `${LOG_PREFIX}${'\xff'.repeat(7)}`, limit: 1_000_000 };
  const groupOf = ({ key }: { key: string }): number =>
    Buffer.from(key, 'latin1').readUIntBE(LOG_PREFIX.length, 6);
  const groups = new Set<number>(snapshot.range(query).map(groupOf));
  snapshot.close();
  const contents: LogContents = { unapplied: [], state: [] };
  for (const group of groups) {
    const { header, checkpoint, entries } = new LogStore(storage, group).load();
    const state = new GroupState(checkpoint.content);
    for (const { index, content } of entries as Entry[]) {
      if (index > checkpoint.position.index) state.apply(content);
      if (index <= header.applied) continue;
      // The rows of borrowed keys are in deliveries, which are changes.
      for (const { rows = [] } of [content, ...content.changes])
        contents.unapplied.push(...rows.map(({ rowKey }) => rowKey));
    }
    contents.state.push(...['deliveries', 'loans', 'receipts'].filter((part) => state[part].size > 0));
  }
  assert.ifError(await new Promise((done) => storage.close(done)));
  return contents;
}
