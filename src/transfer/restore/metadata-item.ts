/** The result of comparing a section of a backup, such as its users, with a cluster. */

import type { Argument } from '../resp-connection.ts';

/** A policy, library or user of the backup. */
export interface MetadataItem {
  /** For messages, such as `user "shop"`. */
  readonly label: string;
  /** Its counterpart in the cluster. One that is `different` is overwritten only on request. */
  readonly target: 'absent' | 'equal' | 'different';
  /** True if the keys may be less protected than in the backup for as long as it is not set. */
  readonly isProtective: boolean;
  /** Sets it, or says why that is impossible. */
  readonly change:
    | { readonly command: readonly Argument[]; readonly database?: number }
    | { readonly problem: string };
  /** What the operator must be told once it is set. */
  readonly note?: string | undefined;
}

export interface SectionPlan {
  /** In the order in which to apply them. */
  readonly items: readonly MetadataItem[];
  /** True if anything in this section has been set in the cluster at run time. */
  readonly hasOwn: boolean;
  /** The labels of what only the cluster has, and may leave the keys less protected. A restore never deletes them. */
  readonly extras: readonly string[];
  /** Explains the parts of the backup that are not among the items, because the cluster's own are at least as safe. */
  readonly notes: readonly string[];
}
