/** What a restore loads, and how it treats what the cluster already has. */

import type { ByteString } from '../../base/bytes.ts';

/** The parts of a backup besides its keys. */
export const SECTIONS = ['policies', 'functions', 'users'] as const;
export type Section = (typeof SECTIONS)[number];

export interface KeySelection {
  /** Undefined for all databases. */
  readonly database: number | undefined;
  readonly prefix: ByteString;
}

export interface RestoreOptions {
  /** Undefined for no keys. */
  readonly selection: KeySelection | undefined;
  readonly sections: readonly Section[];
  /** The restore counts as complete even if the cluster evicts keys. */
  readonly allowsEviction: boolean;
  /**
   * | Value | A key, policy, library or user that exists with other contents |
   * |---|---|
   * | `report` | is kept, and counts as left out |
   * | `refuse` | likewise, but nothing is written if any selected key exists at the start |
   * | `skip` | is kept, as requested |
   * | `replace` | is overwritten |
   */
  readonly existing: 'refuse' | 'report' | 'skip' | 'replace';
}
