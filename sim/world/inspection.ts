/** Reads the current contents of a cluster's disks for the oracles, without sending requests to any node. */

import { type ByteString, equalBytes, readU48 } from '../../src/base/bytes.ts';
import { withoutDead } from '../../src/causality/version-set.ts';
import { Identity } from '../../src/node/cluster/identity/identity.ts';
import { databaseOf } from '../../src/ring/databases.ts';
import type { Table } from '../../src/ring/table.ts';
import { isFeedRowKey, timestampAt } from '../../src/rows/feed-rows.ts';
import {
  isRowKey,
  META_PREFIX,
  type RowKey,
  rowKeyOf,
  rowKeySlot,
  rowKeyUserKey,
} from '../../src/rows/key.ts';
import { mergeRows } from '../../src/rows/merge.ts';
import {
  compareRowTimestamp,
  compareRowTimestamps,
  compareTimestamps,
  isRowIntact,
  isRowLive,
  type Row,
  rowDeathTime,
  rowTime,
  rowTimestamp,
  TIMESTAMP_BYTES,
  TIMESTAMP_NONE,
  type Timestamp,
} from '../../src/rows/row.ts';
import { isAliveIn, isSiblingsRow, rowOfVersions, versionsOfRow } from '../../src/rows/siblings.ts';
import { Visibility } from '../../src/rows/visibility.ts';
import type { Topology } from '../../src/topology/topology.ts';
import { FLUSH_MARK_KEY, FLUSH_MARKS_KEY, formatTimestamp, HINT_PREFIX } from '../monitors/history.ts';
import { keyOf } from '../plans/keys.ts';
import type { Cluster, Machine } from './cluster.ts';
import { loggedRows } from './stored-logs.ts';

/**
 * One replica's stored row for a key. A damaged row counts as missing, and so does a flushed one of a database other than 0,
 * or one below the floor of the change feed.
 */
export interface ReplicaState {
  readonly node: string;
  readonly row: Row | undefined;
  readonly damaged: boolean;
}

/** The current stored state of a key. */
export interface KeyState {
  /** The key's name as clients see it. */
  readonly name: ByteString;
  /**
   * `other` is a row of a collection or of a key that is written together with another. Several rows may
   * share one name.
   */
  readonly kind: 'register' | 'counter' | 'other';
  /** The key's number in the plan; -1 for `other`. */
  readonly key: number;
  readonly rowKey: RowKey;
  readonly replicas: readonly ReplicaState[];
  /** The merge of all intact copies on any disk, including hints: the newest row, or all siblings. */
  readonly copy: Row | undefined;
  /**
   * The greatest tombstone horizon of the key's partition on any disk. Dead rows up to it may have been
   * collected.
   */
  readonly horizonMs: number;
  /** The greatest timestamp offset on any disk. */
  readonly offsetMs: number;
}

/** Returns the state of the first `keys` registers and counters, and of every other stored row. */
export function inspectKeys(cluster: Cluster, table: Table, keys: number): KeyState[] {
  const copies = intactCopies(cluster, wantedKeys(keys));
  const offsetMs = Math.max(0, ...cluster.present.map(inspectOffset));
  const states: KeyState[] = [];
  // A node of an earlier release has no feed.
  const feedFloors = cluster.present.flatMap(({ node }) => node?.changes?.status?.floor ?? []);
  // The oracles know only the flush mark of database 0.
  const isFlushedElsewhere = (rowKey: RowKey, row: Row): boolean => {
    if (isFeedRowKey(rowKey))
      return feedFloors.some((floor) => compareRowTimestamp(row, timestampAt(floor)) <= 0);
    const database = databaseOf(rowKeyUserKey(rowKey));
    return (
      database !== 0 &&
      cluster.present.some(({ disk }) => compareRowTimestamp(row, flushMarkOn(disk, database)) <= 0)
    );
  };
  const inspect = (kind: KeyState['kind'], key: number, rowKey: RowKey): void => {
    const slot = rowKeySlot(rowKey);
    const replicas = table.preferenceList(slot).map((node) => {
      // A replica that is permanently lost but not yet removed holds nothing.
      const row = cluster.present.find((machine) => machine.id === node)?.disk.peek(rowKey);
      const damaged = row !== undefined && !isRowIntact(rowKey, row);
      const isFlushed = row !== undefined && !damaged && isFlushedElsewhere(rowKey, row);
      return { node, row: damaged || isFlushed ? undefined : row, damaged };
    });
    const horizonMs = horizonOf(cluster, table.partitionOfSlot(slot));
    const name = rowKeyUserKey(rowKey);
    states.push({ name, kind, key, rowKey, replicas, copy: copies.get(rowKey), horizonMs, offsetMs });
  };
  for (let key = 0; key < keys; key++) inspect('register', key, rowKeyOf(keyOf('read', key)));
  for (let key = 0; key < keys; key++) inspect('counter', key, rowKeyOf(keyOf('incr', key)));
  const known = new Set(states.map(({ rowKey }) => rowKey));
  for (const { disk } of cluster.present) {
    for (const [rowKey] of disk.entries()) {
      if (known.has(rowKey) || !isRowKey(rowKey)) continue;
      known.add(rowKey);
      inspect('other', -1, rowKey);
    }
  }
  return states;
}

function wantedKeys(keys: number): RowKey[] {
  const kinds = ['read', 'incr'] as const;
  return kinds.flatMap((kind) => Array.from({ length: keys }, (_, key) => rowKeyOf(keyOf(kind, key))));
}

/**
 * Merges all intact copies of each row key on any disk, whether stored as a row, a hint or in a log.
 */
function intactCopies(cluster: Cluster, rowKeys: readonly RowKey[]): Map<RowKey, Row> {
  const copies = new Map<RowKey, Row>();
  const add = (rowKey: RowKey | undefined, value: Row): void => {
    if (rowKey === undefined || !isRowIntact(rowKey, value)) return;
    const known = copies.get(rowKey);
    copies.set(rowKey, known === undefined ? value : mergeRows(rowKey, known, value));
  };
  for (const { disk } of cluster.present) {
    for (const [storageKey, value] of disk.entries()) {
      const rowKey = rowKeys.find((one) => storageKey.endsWith(one));
      add(rowKey, value);
      for (const logged of loggedRows(storageKey, value))
        if (rowKeys.includes(logged.rowKey)) add(logged.rowKey, logged.row);
    }
  }
  return copies;
}

function horizonOf(cluster: Cluster, partition: number): number {
  return Math.max(0, ...cluster.present.map((machine) => inspectHorizon(machine, partition)));
}

/** Returns the timestamp offset on one disk, in milliseconds. */
export function inspectOffset({ disk }: Machine): number {
  const identity = new Identity();
  identity.loadOffset({ get: (key) => disk.peek(key) });
  return identity.offset.ms;
}

/**
 * Returns a partition's horizon on one disk, in milliseconds. The metadata record holds two times: the fence,
 * then the horizon.
 */
export function inspectHorizon({ disk }: Machine, partition: number): number {
  const metadata = disk.peek(`${META_PREFIX}horizon${String.fromCharCode(partition >> 8, partition & 0xff)}`);
  return metadata !== undefined ? readU48(metadata, 6) : 0;
}

/** Counts the hints on a disk, for all targets. */
export function inspectHints({ disk }: Machine): number {
  let count = 0;
  for (const [key] of disk.entries()) if (key.startsWith(HINT_PREFIX)) count++;
  return count;
}

/** Returns true if a record of a log on the disk still holds rows. */
export function hasLoggedRows({ disk }: Machine): boolean {
  return [...disk.entries()].some(([key, value]) => loggedRows(key, value).length > 0);
}

/** Returns each running node's view of the topology. */
export function inspectTopologies(cluster: Cluster): { node: string; topology: Topology }[] {
  return cluster.present.flatMap(({ id, node }) =>
    node === undefined ? [] : [{ node: id, topology: node.topology }],
  );
}

/**
 * Returns a message for each node that stores orphaned rows, which no table of the latest topology assigns to
 * it.
 */
export function inspectOrphans(cluster: Cluster): string[] {
  const { topology } = cluster;
  if (topology === undefined) return [];
  return cluster.present.flatMap(({ id, disk }) => {
    const orphans = [...disk.entries()].filter(
      ([key]) => isRowKey(key) && !topology.isHolder(topology.read.partitionOfSlot(rowKeySlot(key)), id),
    );
    return orphans.length === 0 ? [] : [`${id} holds ${orphans.length} orphaned rows`];
  });
}

/**
 * Returns the reasons why the topology is not stable, such as a change in progress, a node behind the latest
 * epoch, or a member that is not running.
 */
export function unsettledTopology(cluster: Cluster): string[] {
  const { topology } = cluster;
  if (topology === undefined) return ['no node is running'];
  const problems: string[] = [];
  const { epoch, phase, change } = topology;
  if (phase !== 'steady')
    problems.push(`the ${change?.kind} of ${change?.nodes.join(', ')} is in phase ${phase}`);
  // Later epochs remove them from the tables automatically.
  if (topology.departedReplicas.length > 0)
    problems.push(`the table still names ${topology.departedReplicas.join(', ')}`);
  for (const { id, node } of cluster.present) {
    if (node !== undefined && node.topology.epoch !== epoch)
      problems.push(`${id} is at epoch ${node.topology.epoch}, not ${epoch}`);
    if (!topology.has(id)) problems.push(`${id} is not a member but is still running`);
  }
  for (const id of topology.members.map((member) => member.id)) {
    if (!cluster.present.some((machine) => machine.id === id))
      problems.push(`${id} is a member but is not running`);
  }
  return [...problems, ...inspectOrphans(cluster)];
}

/** Returns the latest flush mark on each disk. */
export function inspectFlushMarks(cluster: Cluster): { node: string; flushMark: Timestamp }[] {
  return cluster.present.map(({ id, disk }) => ({ node: id, flushMark: flushMarkOn(disk) }));
}

/** Returns the flush mark of a database. Database 0 holds the keys of the main workload. */
export function flushMarkOn(
  disk: { peek(key: ByteString): Uint8Array | undefined },
  database = 0,
): Timestamp {
  const records = [
    disk.peek(FLUSH_MARK_KEY),
    disk.peek(FLUSH_MARKS_KEY)?.subarray(database * TIMESTAMP_BYTES),
  ];
  return greatestFlushMark(
    records.map((metadata) => ({ flushMark: metadata?.subarray(0, TIMESTAMP_BYTES) ?? TIMESTAMP_NONE })),
  );
}

export function greatestFlushMark(flushMarks: readonly { readonly flushMark: Timestamp }[]): Timestamp {
  return flushMarks.reduce<Timestamp>(
    (a, { flushMark }) => (compareTimestamps(a, flushMark) > 0 ? a : flushMark),
    TIMESTAMP_NONE,
  );
}

/** Returns true if a row counts as missing: it was flushed, or it died before the horizon. */
export function isGone(
  row: Row,
  flushMark: Timestamp,
  { horizonMs, offsetMs }: Pick<KeyState, 'horizonMs' | 'offsetMs'>,
): boolean {
  return (
    compareRowTimestamp(row, flushMark) <= 0 ||
    (rowTime(row) <= horizonMs && rowDeathTime(row, offsetMs) <= horizonMs)
  );
}

/** Like `isGone`, for the values inside a row. A replica that has yet to collect an expired collection merges it into the key's next one. */
function withoutGoneValues(row: Row, { rowKey, horizonMs, offsetMs }: KeyState): Row {
  if (!isSiblingsRow(row)) return row;
  const set = versionsOfRow(row);
  const isAlive = isAliveIn(set.siblings, new Visibility(horizonMs - offsetMs));
  // `isAlive` rejects every marker by its name, so all values are given an element's name.
  const kept = withoutDead(
    set,
    (event, value) => event.time <= horizonMs && !isAlive({ event, value, name: '' }),
  );
  return kept === set ? row : rowOfVersions(rowKey, kept)!;
}

/**
 * Describes how the replicas of a key differ at wall time `wall`. Returns undefined if they are equal.
 * @param ignoreDamage ignore damaged rows, which cannot be repaired until a read detects them
 */
export function differenceOf(
  state: KeyState,
  flushMark: Timestamp,
  wall: number,
  ignoreDamage: boolean,
): string | undefined {
  const mark = databaseOf(state.name) === 0 ? flushMark : TIMESTAMP_NONE;
  const rows = state.replicas.map(({ row }) =>
    row === undefined || isGone(row, mark, state) ? undefined : row,
  );
  const damaged = !ignoreDamage && state.replicas.some((replica) => replica.damaged);
  const counted = rows.filter((_, i) => !(ignoreDamage && state.replicas[i]!.damaged));
  const areEqual = (all: readonly (Row | undefined)[]): boolean =>
    all.every((row) => equalRows(row, all[0], wall));
  if (!damaged && (areEqual(counted) || areEqual(counted.map((row) => row && withoutGoneValues(row, state)))))
    return undefined;
  const held = state.replicas.map((replica, i) => {
    const row = rows[i];
    return `${replica.node} ${replica.damaged ? 'damaged' : row ? formatTimestamp(rowTimestamp(row)) : 'nothing'}`;
  });
  return `${state.name}: ${held.join(', ')}`;
}

/**
 * Returns true if the rows are identical, or are the same write and dead: replicas shrink an expired row to a
 * tombstone at different times.
 */
function equalRows(a: Row | undefined, b: Row | undefined, wall: number): boolean {
  if (a === undefined || b === undefined) return a === b;
  if (equalBytes(a, b)) return true;
  return compareRowTimestamps(a, b) === 0 && !isRowLive(a, wall) && !isRowLive(b, wall);
}
