/**
 * This node's copy of the cluster state, and the metadata records of that state and of the node's affiliation.
 *
 * A chosen state is in force as soon as it arrives, so that a full or hung disk delays no revocation. It is fsynced regardless of the
 * configured durability, and a write that fails is repeated.
 */

import { type ByteString, byteString, bytesOf } from '../../../base/bytes.ts';
import { verifiedBody, withChecksum } from '../../../base/checksummed-record.ts';
import type { ClusterId } from '../../../ports/cluster-check.ts';
import type { Storage } from '../../../ports/storage.ts';
import { readMetadata } from '../../../replica/stored-bytes.ts';
import { META_PREFIX } from '../../../rows/key.ts';
import type { AgreementContext } from '../agreement/dependencies.ts';
import { affiliationIn, identityKey } from '../identity/identity.ts';
import { type ClusterState, decodeState, encodeState } from './cluster-state.ts';

export const stateKey: ByteString = `${META_PREFIX}cluster-state`;
/** Holds the cluster's id, or one of the two words below. A directory of release 0.5.0 or earlier has no such record. */
export const affiliationKey: ByteString = `${META_PREFIX}affiliation`;

/** What the record of the affiliation says instead of an id: the node has none yet, or has joined a cluster that has none. */
export const NO_CLUSTER = 'empty';
export const UNNAMED_CLUSTER = 'unnamed';

const retryMs = 500;

type StorageReader = Pick<Storage, 'get'>;

/** Returns undefined if there is no state, or it is damaged. @throws CodedError if storage cannot be read */
export function storedState(storage: StorageReader): ClusterState | undefined {
  const body = verifiedBody(readMetadata(storage, stateKey) ?? new Uint8Array());
  return body === undefined ? undefined : decodeState(body);
}

function clusterIdOfIdentity(storage: StorageReader): ClusterId | undefined {
  const text = affiliationIn(readMetadata(storage, identityKey));
  return text === NO_CLUSTER ? undefined : text;
}

/** Returns true if a state was stored, and now fails its checksum or is missing. @throws CodedError if storage cannot be read */
export function isStateDamaged(storage: StorageReader): boolean {
  const wasStored = (readMetadata(storage, stateKey) ?? clusterIdOfIdentity(storage)) !== undefined;
  return wasStored && storedState(storage) === undefined;
}

/** Returns the affiliation, or undefined if none is recorded. A damaged record counts as `NO_CLUSTER`. */
export function storedAffiliation(storage: StorageReader): string | undefined {
  const clusterId = clusterIdOfIdentity(storage);
  if (clusterId !== undefined) return clusterId;
  const record = readMetadata(storage, affiliationKey);
  if (record === undefined) return affiliationIn(readMetadata(storage, identityKey));
  const body = verifiedBody(record);
  return body === undefined ? NO_CLUSTER : byteString(body);
}

export function affiliationRecord(text: string): Uint8Array {
  return withChecksum(bytesOf(text));
}

/** Returns the id of the cluster to which a database belongs, if it has one. @throws CodedError if storage cannot be read */
export function storedClusterId(storage: StorageReader): ClusterId | undefined {
  const text = storedState(storage)?.clusterId ?? storedAffiliation(storage);
  return text === NO_CLUSTER || text === UNNAMED_CLUSTER ? undefined : text;
}

export class StateStore {
  readonly #context: AgreementContext;
  readonly #onStored: () => void;
  /** Undefined until the cluster is founded, and until a new node has received the state. */
  state: ClusterState | undefined;
  #stored: ClusterState | undefined;
  /** Monotonic time at which to repeat a write that has failed. */
  #retryAt: number = Number.POSITIVE_INFINITY;
  readonly isDamaged: boolean;

  /** @throws CodedError if storage cannot be read */
  constructor(context: AgreementContext, storage: StorageReader, onStored: () => void) {
    this.#context = context;
    this.#onStored = onStored;
    this.state = this.#stored = storedState(storage);
    this.isDamaged = this.state === undefined && isStateDamaged(storage);
    context.identity.affiliation = this.state?.clusterId ?? clusterIdOfIdentity(storage);
  }

  get revision(): number {
    return this.state?.revision ?? 0;
  }

  get storedRevision(): number {
    return this.#stored?.revision ?? 0;
  }

  set(state: ClusterState): void {
    this.state = state;
    this.write();
  }

  /** Adds the state to the open write batch, unless it is durable already. */
  write(): void {
    if (this.state !== this.#stored) this.rewrite();
  }

  /** Adds the state to the open write batch. Call it if storage has lost records. */
  rewrite(): void {
    const { state } = this;
    if (state === undefined) return;
    const { replica, identity, now } = this.#context;
    this.#retryAt = Number.POSITIVE_INFINITY;
    const stored = (error: unknown): void => {
      if (error !== undefined) this.#retryAt = now() + retryMs;
      else if (this.#stored !== state) {
        this.#stored = state;
        this.#onStored();
      }
    };
    if (this.#stored === undefined) {
      // Other records have the id too, so that a node whose state is damaged still knows its cluster.
      replica.writeMetadata(affiliationKey, affiliationRecord(state.clusterId), { stored: () => {} });
      identity.affiliation = state.clusterId;
      // Otherwise a write of the identity is still to come, or is in flight and will be repeated with the id.
      if (identity.isDurable) identity.persist(replica, () => {});
    }
    replica.writeMetadata(stateKey, withChecksum(encodeState(state)), { stored }, true);
  }

  tick(now: number): void {
    if (now >= this.#retryAt) this.rewrite();
  }
}
