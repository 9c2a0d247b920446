/**
 * The checkpoints by which any node maps a replica's id and offset to a position in the change feed. They are stored in an internal key
 * of the cluster, one for each replication id. See docs/internals/replicas.md.
 *
 *   value:  u8 version | text coverage | for each checkpoint: u48 offset | text cursor | u8 database | text digest of the libraries
 */

import { ByteReader, type ByteString, ByteWriter } from '../../base/bytes.ts';
import type { Steps } from '../../base/steps.ts';
import type { NodeApi, RequestOptions } from '../../node/api/api.ts';
import { policyFor } from '../../policy/policy.ts';
import { DATABASE_COUNT, databasePrefix } from '../../ring/databases.ts';
import { idempotencyRecordKeyOf } from '../../ring/internal-keys.ts';
import { type FeedPosition, parsePosition, positionText } from '../../rows/feed-position.ts';
import { KIND_STRING, type Row, rowValue } from '../../rows/row.ts';
import type { Sender } from './sender.ts';

/** From `offset` until the next checkpoint, the stream consists of the records after `cursor`, and perhaps one other unit at the end. */
export interface Checkpoint {
  readonly offset: number;
  readonly cursor: FeedPosition;
  /** The database that the replica has selected at `offset`, and the digest of its function libraries. */
  readonly database: number;
  readonly libraries: string;
}

/** A replica whose checkpoints have another version loads a snapshot. One that has followed version 1 may differ from the cluster. */
const checkpointsVersion = 2;
/** A flush deletes the internal keys of its database, so they are kept in the one that is least likely to be used. */
export const CHECKPOINTS_DATABASE: number = DATABASE_COUNT - 1;

function keyOf(id: string): ByteString {
  return idempotencyRecordKeyOf(databasePrefix(CHECKPOINTS_DATABASE), `R${id}`);
}

function optionsOf({ replicas }: NodeApi): RequestOptions {
  return {
    policy: { ...policyFor('PC/EC', replicas), conflicts: 'last-write-wins', leaderless: false },
    isSilent: true,
    isUntouched: true,
  };
}

/** The checkpoints of one replication id. @throws CodedError */
export function* storeCheckpoints(
  node: NodeApi,
  sender: Sender,
  id: string,
  coverage: string,
  checkpoints: readonly Checkpoint[],
): Steps<void> {
  const writer = new ByteWriter();
  writer.u8(checkpointsVersion);
  writer.text(coverage);
  for (const { offset, cursor, database, libraries } of checkpoints) {
    writer.u48(offset);
    writer.text(positionText(cursor));
    writer.u8(database);
    writer.text(libraries);
  }
  const expireAt = node.wall() + Math.max(node.changes.status?.retentionMs ?? 0, 60_000);
  const body = { kind: KIND_STRING, value: writer.view(), expireAt };
  yield* sender.request((done) => node.write(keyOf(id), body, optionsOf(node), done));
}

/** Returns the last checkpoint at or before an offset, if there is one for this coverage. @throws CodedError */
export function* findCheckpoint(
  node: NodeApi,
  sender: Sender,
  id: string,
  coverage: string,
  offset: number,
): Steps<Checkpoint | undefined> {
  const row = yield* sender.request<Row | undefined>((done) => node.read(keyOf(id), optionsOf(node), done));
  if (row === undefined) return undefined;
  const reader = new ByteReader(rowValue(row));
  if (reader.u8() !== checkpointsVersion || reader.text() !== coverage) return undefined;
  let found: Checkpoint | undefined;
  while (reader.remaining > 0) {
    const checkpoint = {
      offset: reader.u48(),
      cursor: parsePosition(reader.text())!,
      database: reader.u8(),
      libraries: reader.text(),
    };
    if (checkpoint.offset <= offset) found = checkpoint;
  }
  return found;
}
