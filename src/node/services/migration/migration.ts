/**
 * The optional service that brings the data of earlier releases up to date while the node runs. `src/migrate/` implements it,
 * and the node knows only this interface.
 */

import { CodedError } from '../../../base/errors.ts';
import type { Storage } from '../../../ports/storage.ts';
import type { NodeId } from '../../../ports/transport.ts';
import type { Topology } from '../../../topology/topology.ts';
import { FAMILY_MIGRATION } from '../../../wire/messages.ts';
import type { NodeApi } from '../../api/api.ts';
import type { NodeOptions } from '../../api/options.ts';
import type { PeerRecords } from '../../cluster/identity/peer-records.ts';
import type { TimestampContext } from '../../cluster/identity/timestamps.ts';
import type { FamilyHandler } from '../../cluster/peers/handler.ts';

export interface Migration extends FamilyHandler {
  /** The node sets it while it runs. */
  open: boolean;
  /** While true, the node serves no request, and neither copies nor deletes rows. */
  readonly isPending: boolean;
  /** While true, this node's own data is not ready, so it takes no part in the replicated logs. Implies `isPending`. */
  readonly isConverting: boolean;
  /** See `NodeApi.upgradeWaitsFor`. */
  readonly waitsFor: readonly NodeId[] | undefined;
  /** See `NodeApi.migrationNote`. */
  readonly note: string | undefined;
  tick(now: number): void;
}

export interface MigrationContext extends TimestampContext {
  /** The current epoch. It is replaced at each change, so do not cache it. */
  readonly topology: Topology;
  readonly peerRecords: PeerRecords;
}

export interface MigrationHost {
  /** The node is still being constructed when the migration is, so use it only from the first tick on. */
  readonly node: NodeApi;
  readonly storage: Storage;
  /** Marks the node's replicas incomplete, with the open write batch. */
  markIncomplete(): void;
  /** Call it when `isPending` changes. */
  pendingChanged(): void;
}

export type MakeMigration = (context: MigrationContext, host: MigrationHost) => Migration;

export interface MigratingOptions extends NodeOptions {
  /** All members must have one, or none. */
  readonly migration?: MakeMigration;
}

export function noMigration(): Migration {
  return {
    family: FAMILY_MIGRATION,
    open: false,
    isPending: false,
    isConverting: false,
    waitsFor: undefined,
    note: undefined,
    tick() {},
    message(_link, type) {
      throw new CodedError('protocol', 'none', `message of unknown type ${type}`);
    },
  };
}
