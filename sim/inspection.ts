/**
 * Inspection: what the disks of a cluster hold at a moment. For oracles: no node is asked.
 */

import { type ByteString, equalBytes, readU48 } from '../src/base/bytes.ts';
import { Identity } from '../src/node/shared/identity.ts';
import { REDO_PREFIX, rowsOfNote } from '../src/replica/redo-records.ts';
import type { Table } from '../src/ring/table.ts';
import { isRowKey, META_PREFIX, type RowKey, rowKeyOf, rowKeySlot, rowKeyUserKey } from '../src/rows/key.ts';
import { mergeRows } from '../src/rows/merge.ts';
import {
  compareRowStamp,
  compareRowStamps,
  compareStamps,
  isRowIntact,
  isRowLive,
  type Row,
  rowDeathTime,
  rowStamp,
  rowTime,
  STAMP_BYTES,
  STAMP_NONE,
  type Stamp,
} from '../src/rows/row.ts';
import type { Topology } from '../src/topology/topology.ts';
import type { Cluster, Machine } from './cluster.ts';
import { FLOOR_KEY, FLOORS_KEY, HINT_PREFIX, stampText } from './history.ts';
import { keyOf } from './keys.ts';

/** A replica of a key, and what its disk holds. A damaged row counts as none. */
export interface ReplicaState {
  readonly node: string;
  readonly row: Row | undefined;
  readonly damaged: boolean;
}

/** A key at a moment. */
export interface KeyState {
  /** As clients call it. */
  readonly name: ByteString;
  /** `other`: of a collection, or written together with another key. There may be several rows of one name. */
  readonly kind: 'register' | 'counter' | 'other';
  /** Its number; -1 for others. */
  readonly key: number;
  readonly rowKey: RowKey;
  readonly replicas: readonly ReplicaState[];
  /** All intact copies on any disk in any form, hints for others included, merged: the greatest, or all siblings. */
  readonly copy: Row | undefined;
  /** The greatest tombstone horizon of its partition on any disk: dead rows up to it may be gone. */
  readonly horizonMs: number;
  /** The greatest timestamp offset on any disk. */
  readonly offsetMs: number;
}

/** What the disks hold of keys 0 to `keys`, as registers and as counters, and of whatever else lies there. */
export function inspectKeys(cluster: Cluster, table: Table, keys: number): KeyState[] {
  const copies = intactCopies(cluster, wantedKeys(keys));
  const offsetMs = Math.max(0, ...cluster.present.map(inspectOffset));
  const states: KeyState[] = [];
  const inspect = (kind: KeyState['kind'], key: number, rowKey: RowKey): void => {
    const slot = rowKeySlot(rowKey);
    const replicas = table.preferenceList(slot).map((node) => {
      // An owner that was lost for good, and is not removed yet, holds nothing.
      const row = cluster.present.find((machine) => machine.id === node)?.disk.peek(rowKey);
      const damaged = row !== undefined && !isRowIntact(rowKey, row);
      return { node, row: damaged ? undefined : row, damaged };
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

/** All intact copies of each row key on any disk, merged: under whatever storage key they are kept, or in a redo record. */
function intactCopies(cluster: Cluster, rowKeys: readonly RowKey[]): Map<RowKey, Row> {
  const copies = new Map<RowKey, Row>();
  const add = (rowKey: RowKey | undefined, value: Row): void => {
    if (rowKey === undefined || !isRowIntact(rowKey, value)) return;
    const known = copies.get(rowKey);
    copies.set(rowKey, known === undefined ? value : mergeRows(rowKey, known, value));
  };
  for (const { disk } of cluster.present) {
    for (const [storageKey, value] of disk.entries()) {
      if (storageKey.startsWith(REDO_PREFIX)) {
        for (const [rowKey, row] of rowsOfNote(value)) if (rowKeys.includes(rowKey)) add(rowKey, row);
      } else {
        add(
          rowKeys.find((one) => storageKey.endsWith(one)),
          value,
        );
      }
    }
  }
  return copies;
}

function horizonOf(cluster: Cluster, partition: number): number {
  return Math.max(0, ...cluster.present.map((machine) => inspectHorizon(machine, partition)));
}

/** The timestamp offset on one disk, milliseconds. */
export function inspectOffset({ disk }: Machine): number {
  const identity = new Identity();
  identity.loadOffset({ get: (key) => disk.peek(key) });
  return identity.offset.ms;
}

/** The horizon of a partition on one disk, milliseconds. Its note is two times, the fence and the horizon. */
export function inspectHorizon({ disk }: Machine, partition: number): number {
  const note = disk.peek(`${META_PREFIX}horizon${String.fromCharCode(partition >> 8, partition & 0xff)}`);
  return note !== undefined ? readU48(note, 6) : 0;
}

/** Hints on a disk, for whomever. */
export function inspectHints({ disk }: Machine): number {
  let count = 0;
  for (const [key] of disk.entries()) if (key.startsWith(HINT_PREFIX)) count++;
  return count;
}

/** Redo records on a disk whose rows may not lie among those of the replicas yet. */
export function inspectRecords({ disk }: Machine): number {
  let count = 0;
  for (const [key, note] of disk.entries())
    if (key.startsWith(REDO_PREFIX) && rowsOfNote(note).size > 0) count++;
  return count;
}

/** What each running node takes for the topology. */
export function inspectTopologies(cluster: Cluster): { node: string; topology: Topology }[] {
  return cluster.present.flatMap(({ id, node }) =>
    node === undefined ? [] : [{ node: id, topology: node.topology }],
  );
}

/** Rows on the disks of nodes that own them by no table of the latest topology, as sentences. */
export function inspectStrays(cluster: Cluster): string[] {
  const { topology } = cluster;
  if (topology === undefined) return [];
  return cluster.present.flatMap(({ id, disk }) => {
    const strays = [...disk.entries()].filter(
      ([key]) => isRowKey(key) && !topology.isHolder(topology.read.partitionOfSlot(rowKeySlot(key)), id),
    );
    return strays.length === 0 ? [] : [`${id} holds ${strays.length} rows of slots that others own`];
  });
}

/**
 * Why the topology is not at rest, as sentences: a change is under way, a node does not know the latest epoch, or
 * one that is a member does not run.
 */
export function unsettledTopology(cluster: Cluster): string[] {
  const { topology } = cluster;
  if (topology === undefined) return ['nobody runs'];
  const ills: string[] = [];
  const { epoch, phase, change } = topology;
  if (phase !== 'steady')
    ills.push(`the ${change?.kind} of ${change?.nodes.join(', ')} is in phase ${phase}`);
  // The next pages take them out of the tables, by themselves.
  if (topology.ghosts.length > 0) ills.push(`the table still names ${topology.ghosts.join(', ')}`);
  for (const { id, node } of cluster.present) {
    if (node !== undefined && node.topology.epoch !== epoch)
      ills.push(`${id} knows epoch ${node.topology.epoch} of ${epoch}`);
    if (!topology.has(id)) ills.push(`${id} is no member, and has not ended`);
  }
  for (const id of topology.members.map((member) => member.id)) {
    if (!cluster.present.some((machine) => machine.id === id))
      ills.push(`${id} is a member and does not run`);
  }
  return [...ills, ...inspectStrays(cluster)];
}

/** The floor of the last flush on each disk. */
export function inspectFloors(cluster: Cluster): { node: string; floor: Stamp }[] {
  return cluster.present.map(({ id, disk }) => ({ node: id, floor: floorOn(disk) }));
}

/** Up to when database 0, which has all keys of a run, was flushed. */
export function floorOn(disk: { peek(key: ByteString): Uint8Array | undefined }): Stamp {
  const notes = [disk.peek(FLOOR_KEY), disk.peek(FLOORS_KEY)];
  return greatestFloor(notes.map((note) => ({ floor: note?.subarray(0, STAMP_BYTES) ?? STAMP_NONE })));
}

/** The greatest of them. */
export function greatestFloor(floors: readonly { readonly floor: Stamp }[]): Stamp {
  return floors.reduce<Stamp>((a, { floor }) => (compareStamps(a, floor) > 0 ? a : floor), STAMP_NONE);
}

/** Whether a row counts as none: dead by a flush, or dead since before the horizon. */
export function isGone(
  row: Row,
  floor: Stamp,
  { horizonMs, offsetMs }: Pick<KeyState, 'horizonMs' | 'offsetMs'>,
): boolean {
  return (
    compareRowStamp(row, floor) <= 0 ||
    (rowTime(row) <= horizonMs && rowDeathTime(row, offsetMs) <= horizonMs)
  );
}

/**
 * How the replicas of a key differ at wall time `wall`, in words; undefined if they are equal.
 * @param damageAside a damaged row is no difference: nobody has read it yet, so nobody can know.
 */
export function differenceOf(
  state: KeyState,
  floor: Stamp,
  wall: number,
  damageAside: boolean,
): string | undefined {
  const rows = state.replicas.map(({ row }) =>
    row === undefined || isGone(row, floor, state) ? undefined : row,
  );
  const damaged = !damageAside && state.replicas.some((replica) => replica.damaged);
  const counted = rows.filter((_, i) => !(damageAside && state.replicas[i]!.damaged));
  if (!damaged && counted.every((row) => equalRows(row, counted[0], wall))) return undefined;
  const held = state.replicas.map((replica, i) => {
    const row = rows[i];
    return `${replica.node} ${replica.damaged ? 'damaged' : row ? stampText(rowStamp(row)) : 'nothing'}`;
  });
  return `${state.name}: ${held.join(', ')}`;
}

/** Equal to the byte, or the same write and dead: an expired row shrinks to a tombstone in its own time. */
function equalRows(a: Row | undefined, b: Row | undefined, wall: number): boolean {
  if (a === undefined || b === undefined) return a === b;
  if (equalBytes(a, b)) return true;
  return compareRowStamps(a, b) === 0 && !isRowLive(a, wall) && !isRowLive(b, wall);
}
