/** The expected contents of a release's data directories: `test/fixtures/released/COMMIT/manifest.json`. */

import { createHash } from 'node:crypto';
import { readFileSync } from 'node:fs';
import { replyShown, type Terminal } from '../nemesis/terminal.ts';
import { fixtureOf, RELEASES, type Release } from './package.ts';

/** Printable text, or other bytes in base64. */
export type Key = string | { readonly base64: string };
/** Like `Key`; for a long value, its length and SHA-256. */
export type Bytes = Key | { readonly bytes: number; readonly sha256: string };

export interface Entry {
  readonly key: Key;
  /** Null for a key that is deleted, flushed or expired. */
  readonly value: Bytes | null;
  /** Milliseconds since 1970. */
  readonly expireAt?: number;
  /** All values, sorted, where there are several. */
  readonly siblings?: readonly string[];
  /** The causal context that the release returned with the siblings. */
  readonly context?: string;
}

/** A command, with the reply that the release gave. */
export interface Probe {
  readonly words: readonly string[];
  /** For a reply without a defined order: the number of adjacent elements that are sorted as one. */
  readonly sortBy?: number;
  readonly reply: Bytes;
}

export interface StoredCluster {
  /** Each has a folder of its name in the archive. */
  readonly nodes: readonly string[];
  /** Their settings, except ports and folders. */
  readonly settings: Readonly<Record<string, unknown>>;
  /** The site of each node. */
  readonly sites?: Readonly<Record<string, string>>;
}

export interface Directories extends StoredCluster {
  /** The policies that were set at run time, by prefix, as DURE.POLICY LIST shows them. */
  readonly policies: Readonly<Record<string, string>>;
  /** The strings of database 0. */
  readonly entries: readonly Entry[];
  /** The other keys of database 0. */
  readonly collections?: readonly string[];
  /** Commands that read everything else, in order, on one connection. */
  readonly reads?: readonly Probe[];
  /** The same for keys whose last acknowledged write is stored only in a redo record. */
  readonly unapplied?: readonly Probe[];
  /** Commands that change the data and read it again, with the replies of the release after it had reopened the directories. */
  readonly updates?: readonly Probe[];
}

/** A read of an acknowledged write that only the consensus journal, or a replicated log, holds. */
export interface JournaledProbe extends Probe {
  /** The reply before that write. */
  readonly before: Bytes;
}

/** A request that one client repeated until the kill. Every number in its last reply counts how often it has run. */
export interface Tally {
  readonly request: readonly (readonly string[])[];
  /** One more may have been in flight. */
  readonly acknowledged: number;
}

export interface KilledCluster extends StoredCluster {
  readonly journaled: readonly JournaledProbe[];
  readonly tallies: readonly Tally[];
  /** The journaled writes and their reads once more, with the replies of the release after it had recovered. */
  readonly updates: readonly Probe[];
}

export interface SitesCluster extends StoredCluster {
  readonly policies: Directories['policies'];
  /** The replies once the sites have merged their writes. */
  readonly reads: readonly Probe[];
  readonly journaled: readonly JournaledProbe[];
}

export interface LimitedCluster extends StoredCluster {
  /** Set by CONFIG SET, with the policy `allkeys-lru`. */
  readonly bytesMax: number;
  readonly policies: Directories['policies'];
  readonly protectedKeys: readonly Entry[];
  /** Reads of the other keys. Those that were evicted give `(nil)`. */
  readonly reads: readonly Probe[];
}

/** Two backups of `Manifest.cluster`, by id. */
export interface Backups {
  readonly full: string;
  readonly incremental: string;
  /** The strings that were changed between the two. */
  readonly changes: readonly Entry[];
  /** The collections of database 0 in the incremental backup. */
  readonly reads: readonly Probe[];
}

/** A cluster with JSON documents and the change feed, and the archive that was made of it afterwards. */
export interface FeedCluster extends StoredCluster {
  /** Milliseconds since 1970. The feed keeps its records for a year from then. */
  readonly writtenAt: number;
  readonly clusterId: string;
  /** The id of the feed's last record. */
  readonly lastId: string;
  readonly feedReads: readonly Probe[];
  /** Reads of the keys. */
  readonly reads: readonly Probe[];
  /** Reads of the functions, settings, policies and users. */
  readonly stateReads: readonly Probe[];
  /** It has a backup, later writes, a FLUSHALL and a last write. */
  readonly archive: {
    readonly flushId: string;
    readonly beforeFlush: readonly Probe[];
    readonly latest: readonly Probe[];
  };
}

/** The optional parts exist from 0.3.0 on. */
export interface Manifest {
  readonly lone: Directories;
  readonly cluster: Directories;
  /** Only 0.3.0. */
  readonly journal?: KilledCluster;
  /** From 0.4.0 on. */
  readonly logs?: KilledCluster;
  readonly multiSite?: SitesCluster;
  readonly sizeLimit?: LimitedCluster;
  readonly backups?: Backups;
  /** From 0.6.0 on. */
  readonly feed?: FeedCluster;
}

const longest = 400;

export function keyShown(bytes: Uint8Array): Key {
  const buffer = Buffer.from(bytes);
  const text = buffer.toString('utf8');
  const isText = Buffer.from(text).equals(buffer) && !/[\0-\x1f\x7f]/.test(text);
  return isText ? text : { base64: buffer.toString('base64') };
}

export function shown(bytes: Uint8Array): Bytes {
  if (bytes.length <= longest) return keyShown(bytes);
  return { bytes: bytes.length, sha256: createHash('sha256').update(bytes).digest('hex') };
}

export function keyBytes(key: Key): Buffer {
  return typeof key === 'string' ? Buffer.from(key) : Buffer.from(key.base64, 'base64');
}

/** Sends the command of a probe, and returns the reply in the form that the manifest keeps. */
export async function replyTo(terminal: Terminal, { words, sortBy }: Omit<Probe, 'reply'>): Promise<Bytes> {
  const { reply } = await terminal.ask(...words);
  if (reply instanceof Uint8Array) return shown(reply);
  if (sortBy === undefined || !Array.isArray(reply)) return shown(Buffer.from(replyShown(reply)));
  const groups = Array.from({ length: reply.length / sortBy }, (_, i) =>
    replyShown(reply.slice(i * sortBy, (i + 1) * sortBy)),
  );
  return shown(Buffer.from(groups.sort().join(' ')));
}

export function readManifest(release: Release): Manifest {
  return JSON.parse(readFileSync(fixtureOf(release, 'manifest.json'), 'utf8')) as Manifest;
}

/** Returns the releases that made one of the optional parts. */
export function releasesWith(part: keyof Manifest): Release[] {
  return RELEASES.filter((release) => readManifest(release)[part] !== undefined);
}
