/** Engine file names, and buffered, frame-by-frame writing of new files. */

import { ByteWriter } from '../base/bytes.ts';
import type { Disk, DiskFile } from '../ports/disk.ts';
import { FRAME_HEADER_BYTES, type FrameKind, frameBytes, saltOf, sealFrame } from './frame.ts';
import type { Task } from './task.ts';

const writeChunkBytes = 256 * 1024;

export type FileType = 'log' | 'keys' | 'cold';

export function fileName(type: FileType, number: number): string {
  return `${type}-${number}`;
}

/** Returns undefined if the name is not that of a numbered engine file. */
export function parseFileName(name: string): { type: FileType; number: number } | undefined {
  const match = /^(log|keys|cold)-(\d{1,15})$/.exec(name);
  return match === null ? undefined : { type: match[1] as FileType, number: Number(match[2]) };
}

/**
 * Returns the first file number for this type that is at least `least`. WAL files are odd and task output is
 * even, so both threads can create files without coordinating.
 */
export function fileNumberFrom(least: number, type: FileType): number {
  return least % 2 === (type === 'log' ? 1 : 0) ? least : least + 1;
}

/** Creates the output files of one task. */
export class OutputFiles {
  readonly store: number;
  /** Bytes written to those files. */
  bytesWritten = 0;
  readonly #disk: Disk;
  readonly #files: DiskFile[] = [];
  #least: number;

  /** @param least a number above that of every existing task file */
  constructor(disk: Disk, store: number, least: number) {
    this.#disk = disk;
    this.store = store;
    this.#least = least;
  }

  /** @throws CodedError */
  create(type: FileType): { readonly number: number; readonly file: DiskFile } {
    const number = fileNumberFrom(this.#least, type);
    this.#least = number + 1;
    const file = this.#disk.create(fileName(type, number));
    this.#files.push(file);
    return { number, file };
  }

  close(): void {
    for (const file of this.#files.splice(0)) file.close();
  }
}

export class FileOutput {
  readonly number: number;
  readonly file: DiskFile;
  readonly salt: number;
  /** Bytes appended so far, including buffered ones. */
  size = 0;
  readonly #files: OutputFiles;
  readonly #buffer = new ByteWriter();

  /** @throws CodedError if the file cannot be created */
  constructor(files: OutputFiles, type: FileType) {
    const { number, file } = files.create(type);
    this.#files = files;
    this.number = number;
    this.file = file;
    this.salt = saltOf(files.store, number);
  }

  /** Appends a frame, and returns its offset and size. */
  add(kind: FrameKind, number: number, payload: Uint8Array): { at: number; bytes: number } {
    const bytes = frameBytes(payload.length);
    const out = this.#buffer;
    out.reserve(bytes);
    out.bytes.set(payload, out.length + FRAME_HEADER_BYTES);
    const at = this.size;
    sealFrame(out.bytes, out.length, payload.length, { salt: this.salt, at, kind, number });
    out.length += bytes;
    this.size += bytes;
    return { at, bytes };
  }

  /** Writes out the buffer if it holds at least `bytesMin`. */
  *drain(bytesMin: number = writeChunkBytes): Task {
    const out = this.#buffer;
    if (out.length < bytesMin || out.length === 0) return;
    yield (done) => this.file.write(this.size - out.length, out.view(), done);
    this.#files.bytesWritten += out.length;
    out.clear();
    yield 20;
  }

  /** Writes the rest and fsyncs the file, but not the directory. */
  *finish(): Task {
    yield* this.drain(1);
    yield (done) => this.file.sync(done);
  }
}
