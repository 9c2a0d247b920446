/**
 * Joins the migrations that need all members into the one service that a node takes. Every node runs it, because a node with an
 * empty disk must wait for the conversion of its peers, and report that it is ready for the compaction.
 */

import type { ByteReader } from '../../base/bytes.ts';
import type { Link } from '../../node/cluster/peers/links.ts';
import type {
  MakeMigration,
  Migration,
  MigrationContext,
  MigrationHost,
} from '../../node/services/migration/migration.ts';
import { type SealDirectory, Upgrade } from './format-2/upgrade.ts';
import { COMPACTION_READY } from './messages.ts';
import { RingCompaction } from './ring-compaction.ts';

export interface OnlineOptions {
  /** Set if the data directory has format 2. */
  readonly sealDirectory?: SealDirectory | undefined;
  /** Returns the free bytes of the data directory's disk. Omitted if the rows are not on a disk. */
  readonly diskFreeBytes?: (() => number) | undefined;
}

export function onlineMigration(options: OnlineOptions = {}): MakeMigration {
  return (context, host) => new OnlineMigration(context, host, options);
}

/** The conversion of format 2, followed by the compaction of the ring. */
class OnlineMigration extends Upgrade implements Migration {
  readonly #compaction: RingCompaction;

  constructor(context: MigrationContext, host: MigrationHost, options: OnlineOptions) {
    super(context, host, options.sealDirectory);
    this.#compaction = new RingCompaction(context, host.node, options.diskFreeBytes);
  }

  get note(): string | undefined {
    return this.#compaction.note;
  }

  override tick(now: number): void {
    super.tick(now);
    if (this.open && !this.isPending) this.#compaction.tick(now);
  }

  override message(link: Link, type: number, id: number, reader: ByteReader): void {
    if (type === COMPACTION_READY) this.#compaction.onReady(link, reader.u32());
    else super.message(link, type, id, reader);
  }

  peerRestarted(link: Link): void {
    this.#compaction.forget(link);
  }
}
