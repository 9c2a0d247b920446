/**
 * Restores a backup into a cluster.
 *
 * 1. Check, writing nothing: the cluster's id, its policies and users, permissions, checksums, and existing keys.
 * 2. Set the policies, function libraries and users, so that no key is ever less protected than in the backup.
 * 3. Load the keys, and ask the nodes whether they have evicted any.
 *
 * No progress is recorded anywhere, so none can be stale after a flush, or lost with a container. To resume, the loader compares
 * each key with the cluster: it leaves an equal key as it is, and completes a collection that an earlier run left unfinished.
 */

import type { ByteString } from '../../base/bytes.ts';
import type { Backup } from '../backup/repository.ts';
import { allowedExcess, type Evictions, readCapacities, watchEvictions } from '../capacity.ts';
import type { Cluster } from '../cluster.ts';
import type { DatabaseKey } from '../import/database-key.ts';
import { readLoadLimits, type SkippedKey } from '../load-limits.ts';
import { Loader } from '../loader.ts';
import { type KeyPage, selectedKeys } from './backup-keys.ts';
import { findExistingKeys } from './existing-keys.ts';
import { planMetadata } from './metadata-plan.ts';
import { type MetadataListener, MetadataWriter, type SectionResult } from './metadata-writer.ts';
import { type RestoreOptions, type Section, UnmatchedPrefixes } from './options.ts';
import { keysLosingSiblings } from './siblings.ts';
import { checkTarget } from './target.ts';

export interface KeyCounts {
  /** Written, or equal already. */
  readonly loaded: number;
  /** The size of their values. */
  readonly bytes: number;
  /** Not written, because they have expired since the backup. */
  readonly expired: number;
  /** Not written, because they exist with another value. */
  readonly skipped: number;
  /** Not written for another reason, such as a size limit. */
  readonly failed: number;
  /** With `--at`: deleted, because they did not exist at that time or have expired since. */
  readonly deleted?: number;
  /** With `--at`: left as they are, because they exist with another value and the change feed does not cover them. */
  readonly uncovered?: number;
}

export type RestoreProgress =
  | {
      readonly phase: 'verifying' | 'checking' | 'reading' | 'comparing' | 'confirming';
      readonly share: number;
    }
  | { readonly phase: 'loading'; readonly share: number; readonly keys: KeyCounts };

export interface RestoreListener extends MetadataListener {
  onProgress(progress: RestoreProgress): void;
  /** The checks have passed, and writing begins. */
  onWriting(): void;
  onSkipped(key: SkippedKey): void;
}

export interface RestoreResult {
  readonly keys: KeyCounts;
  readonly evictions: Evictions | undefined;
  /** The selected prefixes that no key has. */
  readonly unmatched: readonly ByteString[];
  /** For the sections that were restored. */
  readonly sections: Partial<Record<Section, SectionResult>>;
}

/** Some of the keys to restore exist. Nothing was written. */
export class KeysExist extends Error {
  readonly keys: readonly DatabaseKey[];

  constructor(keys: readonly DatabaseKey[]) {
    super('keys of the backup exist');
    this.keys = keys;
  }
}

const detailSiblings =
  'it has siblings, which its policy here would discard; add --policies, or set a SIBLINGS policy';
const noKeys: KeyCounts = { loaded: 0, bytes: 0, expired: 0, skipped: 0, failed: 0 };

/** @throws KeysExist, TransferError */
export async function restoreBackup(
  cluster: Cluster,
  backup: Backup,
  options: RestoreOptions,
  listener: RestoreListener,
): Promise<RestoreResult> {
  const { selection, existing } = options;
  const kind = await checkTarget(cluster, backup, options);
  const plan = await planMetadata(cluster, backup.metadata, kind, options, listener.warn);
  if (selection !== undefined) {
    await readLoadLimits(cluster);
    await backup.verify((share) => listener.onProgress({ phase: 'verifying', share }));
    if (existing === 'refuse') {
      const onProgress = (share: number): void => listener.onProgress({ phase: 'checking', share });
      const found = await findExistingKeys(cluster, backup, selection, onProgress);
      if (found.length > 0) throw new KeysExist(found);
    }
  }

  listener.onWriting();
  const writer = new MetadataWriter(cluster, options, listener);
  try {
    const sections = await writer.write(plan);
    if (selection === undefined) return { keys: noKeys, evictions: undefined, unmatched: [], sections };
    const evictionsSince = await watchEvictions(cluster);
    const unmatched = new UnmatchedPrefixes(selection);
    const pages = matching(selectedKeys(backup, selection), unmatched);
    const keys = await loadKeys(cluster, backup, pages, existing === 'replace', listener);
    return { keys, evictions: await evictionsSince(), unmatched: unmatched.remaining, sections };
  } finally {
    await writer.finish();
  }
}

/** Passes the pages on, and matches their keys. */
export async function* matching(
  pages: AsyncIterable<KeyPage>,
  unmatched: UnmatchedPrefixes,
): AsyncGenerator<KeyPage> {
  for await (const page of pages) {
    for (const piece of page.pieces) unmatched.match(piece);
    yield page;
  }
}

export async function loadKeys(
  cluster: Cluster,
  backup: Pick<Backup, 'fill'>,
  pages: AsyncIterable<KeyPage>,
  replace: boolean,
  listener: Pick<RestoreListener, 'onProgress' | 'onSkipped'>,
): Promise<KeyCounts> {
  let skipped = 0;
  let failed = 0;
  const onSkipped = (key: SkippedKey): void => {
    if (key.reason === 'exists') skipped++;
    else failed++;
    listener.onSkipped(key);
  };
  const excessBytesMax = allowedExcess(backup.fill, await readCapacities(cluster));
  const loader = new Loader(cluster, { replace, excessBytesMax, onSkipped });
  const counts = (): KeyCounts => ({
    loaded: loader.keys,
    bytes: loader.bytes,
    expired: loader.expired,
    skipped,
    failed,
  });
  try {
    for await (const { pieces, share } of pages) {
      const losing = new Set(await keysLosingSiblings(cluster, pieces));
      for (const { database, key } of losing)
        onSkipped({ database, key, reason: 'unsupported', detail: detailSiblings });
      await loader.add(losing.size === 0 ? pieces : pieces.filter((piece) => !losing.has(piece)));
      listener.onProgress({ phase: 'loading', share, keys: counts() });
    }
  } finally {
    // Also if a file cannot be read, so that no request is still being retried when the connections close.
    await loader.flush();
  }
  return counts();
}
