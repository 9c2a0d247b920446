/** What a restore loads, and how it treats what the cluster already has. */

import type { ByteString } from '../../base/bytes.ts';
import type { DatabaseKey } from '../import/database-key.ts';

/** The parts of a backup besides its keys. */
export const SECTIONS = ['policies', 'functions', 'users'] as const;
export type Section = (typeof SECTIONS)[number];

export interface KeySelection {
  /** Undefined for all databases. */
  readonly database: number | undefined;
  /** A key must begin with one of these, unless there are none. */
  readonly prefixes: readonly ByteString[];
}

export function isSelected({ database, prefixes }: KeySelection, key: DatabaseKey): boolean {
  if (database !== undefined && key.database !== database) return false;
  return prefixes.length === 0 || prefixes.some((prefix) => key.key.startsWith(prefix));
}

/** The prefixes of a selection that no key has matched so far. One that remains suggests a typing error. */
export class UnmatchedPrefixes {
  remaining: readonly ByteString[];

  constructor({ prefixes }: KeySelection) {
    this.remaining = prefixes;
  }

  match({ key }: DatabaseKey): void {
    if (this.remaining.length > 0)
      this.remaining = this.remaining.filter((prefix) => !key.startsWith(prefix));
  }
}

export interface RestoreOptions {
  /** Undefined for no keys. */
  readonly selection: KeySelection | undefined;
  /** True to restore a section, and false to leave it out. `metadata-plan.ts` decides on the others. */
  readonly sections: Readonly<Partial<Record<Section, boolean | undefined>>>;
  /** An earlier run of this restore was interrupted. */
  readonly isResumed: boolean;
  /** The cluster may be another than the one that was backed up, although it has keys. */
  readonly allowsOtherCluster: boolean;
  /** The restore counts as complete even if the cluster evicts keys. */
  readonly allowsEviction: boolean;
  /**
   * | Value | A key, policy, library or user that exists with other contents |
   * |---|---|
   * | `report` | is kept, and counts as left out |
   * | `refuse` | likewise, but nothing is written if any selected key exists at the start |
   * | `skip` | is kept, as requested |
   * | `replace` | is overwritten |
   *
   * Under the first two, no key is loaded if a policy or user would be kept.
   */
  readonly existing: 'refuse' | 'report' | 'skip' | 'replace';
}
