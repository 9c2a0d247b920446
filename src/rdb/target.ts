/**
 * The server that a dump is written for. One payload suits Redis and Valkey alike, with two exceptions:
 *
 * - Hash fields with an expiry: Redis 7.4 and Valkey 9 each added an encoding, and neither reads the other's.
 * - Listpack entries of a boundary length (`listpack.ts`): Redis 8.8 and Valkey 9.1 shortened their back-length by one byte.
 *   RESTORE does not validate listpacks by default, so a server accepts the other form and crashes when it reads the entry.
 */

import type { NamedValue } from '../rows/collection.ts';

export interface DumpTarget {
  /** Whose encoding of field expiry the server reads; undefined if it has no field expiry. */
  readonly fieldExpiry: 'redis' | 'valkey' | undefined;
  /** The back-length of a listpack entry of a boundary length. */
  readonly backLength: 'long' | 'short';
  /** False for DUMP, whose payload may reach any server. */
  readonly isKnown: boolean;
  /** Whether to write the active times of stream consumers, which needs Redis 7.2. Set for files only. */
  readonly hasActiveTimes?: boolean;
}

/**
 * Why a value does not suit a target: it is a hash with field expiry, which the target lacks, or a stream with a
 * string of a boundary length, and the target is unknown.
 */
export type Mismatch = 'field-expiry' | 'back-length';

export interface WriteOptions {
  /** Returns the value of a hash's field by its rank, if the caller has read them all. */
  readonly valueAt?: ((rank: number) => NamedValue) | undefined;
  readonly target: DumpTarget;
  /** Writes the RDB type byte, and whatever precedes the value. Called once, before any other output. */
  begin(rdbType: number): void;
  /** May throw. If it returns, field expiry is omitted, and a stream is marked (`stream-writer.ts`). */
  onMismatch(mismatch: Mismatch): void;
}

/**
 * Writes a value, and returns the RDB version of a dump of it. It yields after a bounded amount of work, so that
 * the caller can take the output so far.
 */
export type WriteSteps = Generator<void, number>;

/** A step ends after this many elements, or once the writer holds this many bytes. */
export const STEP_ELEMENTS = 256;
export const STEP_BYTES: number = 256 * 1024;

export const ANY_SERVER: DumpTarget = { fieldExpiry: 'redis', backLength: 'long', isKnown: false };

/**
 * Returns the target for a server, or undefined if the version is malformed.
 * @param version as the server reports it, such as `9.1.0`
 */
export function dumpTargetOf(server: 'redis' | 'valkey', version: string): DumpTarget | undefined {
  const match = /^(\d+)\.(\d+)(?:\.\d+)?$/.exec(version);
  if (match === null) return undefined;
  const major = Number(match[1]);
  const minor = Number(match[2]);
  const isAtLeast = (leastMajor: number, leastMinor: number): boolean =>
    major > leastMajor || (major === leastMajor && minor >= leastMinor);
  const hasFieldExpiry = server === 'redis' ? isAtLeast(7, 4) : isAtLeast(9, 0);
  const isShort = server === 'redis' ? isAtLeast(8, 8) : isAtLeast(9, 1);
  return {
    fieldExpiry: hasFieldExpiry ? server : undefined,
    backLength: isShort ? 'short' : 'long',
    isKnown: true,
  };
}
