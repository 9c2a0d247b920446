/**
 * The cluster state and its decrees, as immutable values, and their encodings.
 *
 * The state is the cluster's id and version, and a map of named entries: policies, users, function libraries and settings. A *decree*
 * is one change of it, chosen by Paxos (`../agreement/`). Nodes apply decrees in order, or copy the whole state if they missed one.
 *
 *   state   u8 format · head · u32 revision · numbers: recent decrees · entries (`src/wire/state-messages.ts`)
 *   decree  u8 128, which no topology begins with · head · u32 revision · u8 1 if it is complete · u48 its id · entries
 *   head    text cluster id · u16 version · u32 epoch · numbers: confirmed runs
 */

import { ByteReader, type ByteString, ByteWriter, equalBytes } from '../../../base/bytes.ts';
import { CodedError } from '../../../base/errors.ts';
import type { ClusterId } from '../../../ports/cluster-check.ts';
import { type EntryChanges, readEntries, writeEntries } from '../../../wire/state-messages.ts';
import type { Position } from '../agreement/position.ts';

/** Values by name, the most recently written last. */
export type Entries = ReadonlyMap<ByteString, Uint8Array>;

/** What a decree and the state that it leads to have in common. */
interface Head extends Position {
  readonly clusterId: ClusterId;
  /** The protocol version that every member speaks. */
  readonly version: number;
  /** The run numbers of the voters that the decree confirms (`../agreement/votes.ts`). */
  readonly confirmed: readonly number[];
}

export interface ClusterState extends Head {
  /** The ids of the latest decrees, one for each revision. A proposer that copies the state finds its own there. */
  readonly recent: readonly number[];
  readonly entries: Entries;
}

export interface Decree extends Head {
  /** 48 random bits. */
  readonly id: number;
  /**
   * True if `changes` are all entries, and so replace any earlier state. That is the case if the decree founds the cluster, or if the
   * previous revision is on no member's disk.
   */
  readonly isComplete: boolean;
  readonly changes: EntryChanges;
}

const stateFormat = 1;
const decreeTag = 128;
const recentMax = 64;

export function isSameValue(a: Uint8Array | undefined, b: Uint8Array | undefined): boolean {
  return a === b || (a !== undefined && b !== undefined && equalBytes(a, b));
}

export function withChanges(entries: Entries, changes: EntryChanges): Entries {
  if (changes.size === 0) return entries;
  const changed = new Map(entries);
  for (const [name, value] of changes) {
    changed.delete(name);
    if (value !== undefined) changed.set(name, value);
  }
  return changed;
}

/** Returns the state after a decree, or undefined if the decree does not follow this state. */
export function applyDecree(state: ClusterState | undefined, decree: Decree): ClusterState | undefined {
  const { id, isComplete, changes, ...head } = decree;
  const previous = isComplete ? undefined : state;
  if (!isComplete && previous?.revision !== head.revision - 1) return undefined;
  const earlier = previous?.recent ?? [];
  const entries = withChanges(previous?.entries ?? new Map(), changes);
  return { ...head, recent: [...earlier, id].slice(-recentMax), entries };
}

/** Returns the id of the decree that led to a revision, or undefined if the state does not remember it. */
export function decreeIdAt({ recent, revision }: ClusterState, at: number): number | undefined {
  return recent[recent.length - 1 - (revision - at)];
}

export function isDecree(value: Uint8Array): boolean {
  return value[0] === decreeTag;
}

export function encodeState(state: ClusterState): Uint8Array {
  const writer = writerOf(stateFormat, state);
  writeNumbers(writer, state.recent);
  writeEntries(writer, state.entries);
  return writer.take();
}

/** @throws CodedError `protocol` */
export function decodeState(bytes: Uint8Array): ClusterState {
  const reader = new ByteReader(bytes);
  const head = readHead(reader, stateFormat);
  return { ...head, recent: readNumbers(reader), entries: withChanges(new Map(), readEntries(reader)) };
}

export function encodeDecree(decree: Decree): Uint8Array {
  const writer = writerOf(decreeTag, decree);
  writer.u8(Number(decree.isComplete));
  writer.u48(decree.id);
  writeEntries(writer, decree.changes);
  return writer.take();
}

/** @throws CodedError `protocol` */
export function decodeDecree(bytes: Uint8Array): Decree {
  const reader = new ByteReader(bytes);
  const head = readHead(reader, decreeTag);
  return { ...head, isComplete: reader.u8() === 1, id: reader.u48(), changes: readEntries(reader) };
}

function writerOf(first: number, head: Head): ByteWriter {
  const writer = new ByteWriter(1024);
  writer.u8(first);
  writer.text(head.clusterId);
  writer.u16(head.version);
  writer.u32(head.epoch);
  writeNumbers(writer, head.confirmed);
  writer.u32(head.revision);
  return writer;
}

function readHead(reader: ByteReader, first: number): Head {
  if (reader.u8() !== first) throw new CodedError('protocol', 'none', 'a cluster state of an unknown format');
  return {
    clusterId: reader.text(),
    version: reader.u16(),
    epoch: reader.u32(),
    confirmed: readNumbers(reader),
    revision: reader.u32(),
  };
}

function writeNumbers(writer: ByteWriter, numbers: readonly number[]): void {
  writer.u16(numbers.length);
  for (const number of numbers) writer.u48(number);
}

function readNumbers(reader: ByteReader): number[] {
  return Array.from({ length: reader.u16() }, () => reader.u48());
}
