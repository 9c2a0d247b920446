/**
 * The disk port: a flat directory of files with positional reads and writes and explicit fsync.
 *
 * It guarantees only what file systems do. A write is readable at once, but until an fsync completes, a power
 * loss may keep any subset of the unsynced writes, and may lose a new file's directory entry. Every
 * implementation, real or simulated, passes `test/conformance/disk.ts`.
 *
 * Reads are synchronous. Operations that may wait for the device take a callback (`done`), which runs either
 * in a later event-loop iteration or before the call returns; callers must handle both.
 *
 * Errors are `storage-full` (no space left), `corrupt` (the device cannot read the bytes) or
 * `storage-failed`.
 */

import type { CodedError } from '../base/errors.ts';

export type DiskDone = (error?: CodedError) => void;

export interface Disk {
  /** Returns the file names, sorted. */
  list(): string[];
  /** Opens an existing file. @throws CodedError */
  open(name: string): DiskFile;
  /**
   * Creates and opens an empty file, which must not exist. The name is durable after `syncNames`. @throws
   * CodedError
   */
  create(name: string): DiskFile;
  /**
   * Removes a file. If it is open, it stays readable and keeps its space until it is closed. It may reappear after a
   * power loss until `syncNames` completes.
   */
  remove(name: string, done: DiskDone): void;
  /** Fsyncs the directory, making earlier creations and removals durable. */
  syncNames(done: DiskDone): void;
  /** Returns the space left on the device, or 0 if that is unknown. Other programs may take it at any time. */
  freeBytes(): number;
  /** True if recent reads often had to wait for the device. See `DiskFile.prefetch`. */
  readonly hasSlowReads: boolean;
}

export interface FileRange {
  readonly file: DiskFile;
  readonly at: number;
  readonly bytes: number;
}

export interface DiskFile {
  /** The file size in bytes. */
  readonly size: number;
  /**
   * Fills `into` from offset `at`. Sees every completed write.
   * @returns the number of bytes read, which is short only at the end of the file
   * @throws CodedError
   */
  read(at: number, into: Uint8Array): number;
  /** Calls `done` when a `read` of the range is unlikely to wait for the device. It reports no error. */
  prefetch(at: number, bytes: number, done: () => void): void;
  /**
   * Writes at an offset, which may be past the end; the gap reads as zeros. The bytes must not change before
   * `done`, and concurrent writes must not overlap. A failed write may have been applied in part.
   */
  write(at: number, bytes: Uint8Array, done: DiskDone): void;
  /** Truncates the file to at most `size` bytes. No write may be in flight. @throws CodedError */
  truncate(size: number): void;
  /**
   * Fsyncs all completed writes and truncations. After an error any of them may be lost, even though reads
   * still return them and a second fsync may succeed: the file can no longer be trusted.
   */
  sync(done: DiskDone): void;
  /** Closes the file. Operations in flight still complete; no new ones may be started. */
  close(): void;
}
