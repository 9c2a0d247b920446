/**
 * The sources of the rows that a replica merges, and the rules that differ between them. `row-merger.ts` applies the
 * rules. It never tests the source itself.
 */

/**
 * - `request`: a client write, a hint or an untrusted read repair. The message may have been delayed by an hour.
 * - `log`: a committed entry. It includes all earlier logged versions of its key.
 * - `sync`: anti-entropy, from a replica that holds the row now and whose horizon is not below ours.
 * - `read-repair`: read repair, from a replica that held the row when it was read; see `read-repair-write.ts`.
 * - `replace-damaged`: a read quorum's replacement for a damaged row; see `RowMerger.replaceDamaged`.
 */
export type MergeSource = 'request' | 'log' | 'sync' | 'read-repair' | 'replace-damaged';

export interface MergeRules {
  /**
   * The row belongs to a committed entry, which the replica may not refuse. This has five consequences:
   * - Backpressure does not apply. The group limits the bytes that it applies in one write batch.
   * - A read error fails the whole write batch, which may already hold other rows of the entry.
   * - A row at or below the horizon is skipped, and its waiter is not called. All replicas were equal up to the
   *   horizon, so the row is here already or was deleted.
   * - The row does not count in `Replica.unloggedChanges`.
   * - If the local row is not the row's base, the type watcher is notified. The log orders its own writes, so the local
   *   row is a concurrent write. An unlogged change with a base comes directly from its writer, and a plain write has
   *   merely overtaken it.
   */
  readonly isLogged: boolean;
  /**
   * What happens to a row at or below its partition's fence, if it would change the local row (`horizons.ts`).
   * - `reject`: the row may have been in transit while its key was deleted and the tombstone was collected. Storing it
   *   would resurrect the key.
   * - `accept`: the row is stored, unless it died before the horizon.
   * - `accept-read-repair`: the same, and it counts in `Horizons.readRepairsBehindFence`.
   */
  readonly behindFence: 'reject' | 'accept' | 'accept-read-repair';
  /**
   * When the row replaces a local row that fails its checksum.
   * - `if-not-older`: only a last-write-wins row that is not older does. This replica has acknowledged the damaged row,
   *   and would otherwise serve an earlier version, or only some of the siblings, as if it were intact.
   * - `always`: the source includes the earlier versions of the key.
   */
  readonly replacesDamaged: 'if-not-older' | 'always';
  /**
   * Siblings from before the horizon that the local row lacks are removed from the row, because they were overwritten
   * (`Horizons.withoutSettledValues`). The replacement of a damaged row keeps them: there is no local row to compare with.
   */
  readonly dropsSettledValues: boolean;
}

export const MERGE_RULES: Readonly<Record<MergeSource, MergeRules>> = {
  request: {
    isLogged: false,
    behindFence: 'reject',
    replacesDamaged: 'if-not-older',
    dropsSettledValues: true,
  },
  log: {
    isLogged: true,
    behindFence: 'accept',
    replacesDamaged: 'always',
    dropsSettledValues: true,
  },
  sync: {
    isLogged: false,
    behindFence: 'accept',
    replacesDamaged: 'if-not-older',
    dropsSettledValues: true,
  },
  'read-repair': {
    isLogged: false,
    behindFence: 'accept-read-repair',
    replacesDamaged: 'if-not-older',
    dropsSettledValues: true,
  },
  'replace-damaged': {
    isLogged: false,
    behindFence: 'accept',
    replacesDamaged: 'always',
    dropsSettledValues: false,
  },
};
