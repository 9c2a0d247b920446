/**
 * The disk port on a file system directory.
 *
 * A write to the page cache takes 3 µs on the event loop. In the thread pool it costs ten times the CPU and
 * queues behind fsyncs. Writes are therefore synchronous, and only fsyncs use the pool. But the kernel
 * throttles writers when there are too many dirty pages, so after a slow write, writes also go to the pool
 * for a while, where they block nothing else.
 */

import {
  close,
  fdatasync,
  fstatSync,
  fsync,
  ftruncateSync,
  open,
  openSync,
  readdirSync,
  readSync,
  statfsSync,
  unlink,
  write,
  writeSync,
} from 'node:fs';
import { join } from 'node:path';
import { performance } from 'node:perf_hooks';
import { assert } from '../../base/assert.ts';
import { CodedError } from '../../base/errors.ts';
import type { Disk, DiskDone, DiskFile } from '../../ports/disk.ts';
import { PREFETCHES } from './prefetch-queue.ts';
import { PRIVATE_FILE } from './private-files.ts';
import { ReadLatency } from './read-latency.ts';

/** A write slower than this was throttled by the kernel; a normal one takes a few microseconds. */
const slowMsDefault = 20;
/** How long writes go to the thread pool after a slow one. */
const poolFallbackMs = 1000;
/** A larger write would block the event loop for more than a millisecond, so it goes to the thread pool. */
const syncBytesMax = 2 * 1024 * 1024;

/** Error codes of systems that cannot fsync a directory: Windows and some network drives. */
const directorySyncUnsupported: readonly (string | undefined)[] = ['EPERM', 'EISDIR', 'EINVAL', 'ENOTSUP'];

export class DirectoryDisk implements Disk {
  readonly #directory: string;
  readonly #slowMs: number;
  readonly #reads: ReadLatency = new ReadLatency(() => performance.now());

  /**
   * @param directory must exist and be used only by this process
   * @param slowMs after a write slower than this, writes go to the thread pool for a second
   */
  constructor(directory: string, slowMs: number = slowMsDefault) {
    this.#directory = directory;
    this.#slowMs = slowMs;
  }

  get hasSlowReads(): boolean {
    return this.#reads.isSlow;
  }

  list(): string[] {
    return this.#try('list files', '', () =>
      readdirSync(this.#directory, { withFileTypes: true })
        .filter((entry) => entry.isFile())
        .map((entry) => entry.name)
        .sort(),
    );
  }

  open(name: string): DiskFile {
    return this.#file(name, 'r+');
  }

  create(name: string): DiskFile {
    return this.#file(name, 'wx+');
  }

  remove(name: string, done: DiskDone): void {
    const path = join(this.#directory, name);
    unlink(path, (error) => done(error ? diskError('remove', path, error) : undefined));
  }

  syncNames(done: DiskDone): void {
    const path = this.#directory;
    const end = (error: NodeJS.ErrnoException | null): void =>
      done(
        error && !directorySyncUnsupported.includes(error.code) ? diskError('sync', path, error) : undefined,
      );
    open(path, 'r', (openError, descriptor) => {
      if (openError) end(openError);
      else fsync(descriptor, (error) => close(descriptor, () => end(error)));
    });
  }

  freeBytes(): number {
    return freeBytesOf(this.#directory);
  }

  #file(name: string, flags: string): DiskFile {
    const path = join(this.#directory, name);
    return this.#try(
      'open',
      name,
      () => new DirectoryFile(path, openSync(path, flags, PRIVATE_FILE), this.#slowMs, this.#reads),
    );
  }

  #try<T>(action: string, name: string, run: () => T): T {
    try {
      return run();
    } catch (error) {
      throw diskError(action, join(this.#directory, name), error);
    }
  }
}

class DirectoryFile implements DiskFile {
  readonly #path: string;
  readonly #descriptor: number;
  readonly #slowMs: number;
  readonly #reads: ReadLatency;
  #size: number;
  /**
   * Operations pending in the thread pool. The descriptor must stay open until they end, or its number could
   * be reused.
   */
  #inFlight = 0;
  #closed = false;
  /** Writes go to the thread pool until this time. */
  #slowUntil = 0;

  constructor(path: string, descriptor: number, slowMs: number, reads: ReadLatency) {
    this.#path = path;
    this.#descriptor = descriptor;
    this.#slowMs = slowMs;
    this.#reads = reads;
    this.#size = fstatSync(descriptor).size;
  }

  get size(): number {
    return this.#size;
  }

  read(at: number, into: Uint8Array): number {
    assert(!this.#closed, 'a closed file is not read');
    const began = performance.now();
    let count = 0;
    try {
      while (count < into.length) {
        const got = readSync(this.#descriptor, into, count, into.length - count, at + count);
        if (got === 0) break;
        count += got;
      }
    } catch (error) {
      throw diskError('read', this.#path, error);
    }
    this.#reads.sample(count, performance.now() - began);
    return count;
  }

  prefetch(at: number, bytes: number, done: () => void): void {
    assert(!this.#closed, 'a closed file is not read');
    this.#inFlight++;
    const finished = (): void => {
      this.#finished();
      done();
    };
    PREFETCHES.add({ descriptor: this.#descriptor, at, bytes, done: finished });
  }

  write(at: number, bytes: Uint8Array, done: DiskDone): void {
    assert(!this.#closed, 'a closed file is not written');
    const began = performance.now();
    if (began < this.#slowUntil || bytes.length > syncBytesMax) {
      this.#inFlight++;
      this.#writeInPool(at, bytes, 0, (error) => {
        this.#finished();
        done(error);
      });
      return;
    }
    let failure: CodedError | undefined;
    try {
      let count = 0;
      while (count < bytes.length) {
        count += writeSync(this.#descriptor, bytes, count, bytes.length - count, at + count);
        this.#size = Math.max(this.#size, at + count);
      }
    } catch (error) {
      failure = diskError('write', this.#path, error);
    }
    const ended = performance.now();
    if (ended - began > this.#slowMs) this.#slowUntil = ended + poolFallbackMs;
    done(failure);
  }

  truncate(size: number): void {
    assert(!this.#closed, 'a closed file is not truncated');
    if (size >= this.#size) return;
    try {
      ftruncateSync(this.#descriptor, size);
      this.#size = size;
    } catch (error) {
      throw diskError('truncate', this.#path, error);
    }
  }

  sync(done: DiskDone): void {
    assert(!this.#closed, 'a closed file is not synced');
    this.#inFlight++;
    fdatasync(this.#descriptor, (error) => {
      this.#finished();
      done(error ? diskError('sync', this.#path, error) : undefined);
    });
  }

  close(): void {
    assert(!this.#closed, 'a file is closed once');
    this.#closed = true;
    this.#closeIfIdle();
  }

  #writeInPool(at: number, bytes: Uint8Array, from: number, done: DiskDone): void {
    write(this.#descriptor, bytes, from, bytes.length - from, at + from, (error, count) => {
      if (error) {
        done(diskError('write', this.#path, error));
        return;
      }
      this.#size = Math.max(this.#size, at + from + count);
      if (from + count < bytes.length) this.#writeInPool(at, bytes, from + count, done);
      else done();
    });
  }

  #finished(): void {
    this.#inFlight--;
    this.#closeIfIdle();
  }

  /** Closing a removed file frees its space, which takes milliseconds. Only fsync reports write errors reliably. */
  #closeIfIdle(): void {
    if (this.#closed && this.#inFlight === 0) close(this.#descriptor, () => {});
  }
}

/** Maps a system error to an error of the disk port. */
function diskError(action: string, path: string, error: unknown): CodedError {
  const { code, message } = error as NodeJS.ErrnoException;
  if (code === 'ENOSPC' || code === 'EDQUOT') {
    return new CodedError('storage-full', 'unknown', `no space left to ${action} ${path}; free some space`);
  }
  if (code === 'EIO' && action === 'read') {
    return new CodedError(
      'corrupt',
      'none',
      `the disk cannot read part of ${path} (${message}); the disk may be failing`,
    );
  }
  return new CodedError(
    'storage-failed',
    'unknown',
    `could not ${action} ${path} (${message}); check the disk and its permissions`,
  );
}

/** Returns the bytes that this process may still write to a directory's file system, or 0 if that is unknown. */
export function freeBytesOf(directory: string): number {
  try {
    const { bavail, frsize } = statfsSync(directory);
    // Blocks are counted in `frsize`. `bsize` is the preferred size of a transfer, and can be far larger, as on virtiofs.
    return bavail * frsize;
  } catch {
    return 0;
  }
}
