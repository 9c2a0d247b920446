/** Backups without a cluster: an object store in memory, snapshots of given keys, and a reader. */

import assert from 'node:assert/strict';
import { type ByteString, byteString, bytesOf } from '../../src/base/bytes.ts';
import { RdbReader } from '../../src/rdb/rdb.ts';
import type { SnapshotKey } from '../../src/rows/snapshot-key.ts';
import { type BackupSource, type CreateOptions, createBackup } from '../../src/transfer/backup/create.ts';
import type { Manifest } from '../../src/transfer/backup/manifest.ts';
import { type PruneOptions, type PruneResult, prune } from '../../src/transfer/backup/prune.ts';
import { openBackup } from '../../src/transfer/backup/repository.ts';
import {
  type Chunks,
  concatenated,
  MissingObject,
  type ObjectStore,
  pathOf,
  type StoredObject,
  type UnfinishedWrite,
} from '../../src/transfer/backup/store.ts';
import type { Snapshot } from '../../src/transfer/snapshot.ts';

export class MemoryStore implements ObjectStore {
  readonly location = 'memory';
  readonly objects: Map<string, { content: Buffer; modifiedAt: number }> = new Map();
  /** Runs before each operation takes effect. It may fail or delay the operation. */
  before: (operation: 'list' | 'read' | 'write' | 'remove', name: string) => unknown = () => {};

  names(folder = ''): string[] {
    return [...this.objects.keys()].filter((name) => name.startsWith(folder)).sort();
  }

  async list(folder: string, after = ''): Promise<StoredObject[]> {
    await this.before('list', folder);
    return this.names(`${folder}/`)
      .filter((name) => name > after)
      .map((name) => {
        const { content, modifiedAt } = this.objects.get(name)!;
        return { name, bytes: content.length, modifiedAt };
      });
  }

  async *read(name: string): AsyncGenerator<Uint8Array> {
    await this.before('read', name);
    const object = this.objects.get(name);
    if (object === undefined) throw new MissingObject(pathOf(this, name));
    yield object.content;
  }

  async write(name: string, chunks: Chunks): Promise<void> {
    const content = (await concatenated(chunks, Number.POSITIVE_INFINITY))!;
    await this.before('write', name);
    this.objects.set(name, { content, modifiedAt: Date.now() });
  }

  async remove(names: readonly string[]): Promise<void> {
    for (const name of names) {
      await this.before('remove', name);
      this.objects.delete(name);
    }
  }

  async listUnfinished(): Promise<UnfinishedWrite[]> {
    return [];
  }

  [Symbol.dispose](): void {}
}

/** String values by `database/key`, which also serves as the position. */
export type Contents = ReadonlyMap<ByteString, ByteString>;

/** Returns numbered keys with one value. */
export function keys(count: number, value = 'value'): Map<string, string> {
  return new Map(Array.from({ length: count }, (_, i) => [`0/key${String(i).padStart(5, '0')}`, value]));
}

export function snapshotOf(contents: Contents, batchKeys = 1000): Snapshot {
  const keys = [...contents.keys()].sort().map((position): SnapshotKey => {
    const slash = position.indexOf('/');
    const [database, key] = [Number(position.slice(0, slash)), position.slice(slash + 1)];
    return { position, database, key, expireAt: 0, content: bytesOf(contents.get(position)!) };
  });
  return {
    time: Date.now(),
    progress: 0,
    async *pages() {
      for (let at = 0; at < keys.length; at += batchKeys) yield keys.slice(at, at + batchKeys);
    },
  };
}

export function backUp(
  store: ObjectStore,
  contents: Contents,
  options: Partial<CreateOptions & BackupSource> = {},
): Promise<Manifest> {
  const source: BackupSource = {
    cluster: 'test',
    clusterId: undefined,
    version: '0.0.0',
    metadata: { policies: [], configuredPolicies: [], users: null, functions: [] },
    omissions: [],
    withSnapshot: (use) => use(snapshotOf(contents)),
  };
  const defaults = {
    isFull: false,
    signal: new AbortController().signal,
    warn: assert.fail,
    onProgress() {},
  };
  return createBackup(store, { ...source, ...options }, { ...defaults, ...options });
}

export function pruneTo(
  store: ObjectStore,
  keep: number,
  options: Partial<PruneOptions> = {},
): Promise<PruneResult> {
  const keepSince = Number.POSITIVE_INFINITY;
  return prune(store, { keep, keepSince, isDryRun: false, warn: assert.fail, ...options });
}

/** Reads a backup of strings, and asserts that each key occurs once. */
export async function readBack(store: ObjectStore, id?: string): Promise<Contents> {
  const backup = await openBackup(store, id);
  const contents = new Map<ByteString, ByteString>();
  for (let index = 0; index < backup.fileCount; index++) {
    for await (const pieces of backup.readFile(index)) {
      for (const { database, key, payload } of pieces) {
        assert.ok(!contents.has(`${database}/${key}`), `${key} occurs twice`);
        contents.set(`${database}/${key}`, byteString(new RdbReader(payload.subarray(1), 0).string()));
      }
    }
  }
  assert.equal(contents.size, backup.keys);
  return contents;
}
