/**
 * Inspects the replicated logs in data directories of 0.4.0. It uses the modules of that release, so it does not depend
 * on how the present code stores logs.
 */

import assert from 'node:assert/strict';
import { randomInt } from 'node:crypto';
import { join } from 'node:path';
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

/** Returns what all logs of a stopped node hold. */
export async function logContentsOf({ root }: ReleasedPackage, directory: string): Promise<LogContents> {
  const load = (name: string) => import(pathToFileURL(join(root, `dist/src/${name}.js`)).href);
  const { DiskStorage } = await load('adapters/storage/disk-storage');
  const { LOG_PREFIX, LogStore } = await load('node/groups/replica/log-store');
  const { GroupState } = await load('node/groups/replica/group-state');
  const ports = { random: { u32: () => randomInt(2 ** 32) }, log: { write: () => {} } };
  const storage = new DiskStorage(directory, { ...ports, durability: 'always' });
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
