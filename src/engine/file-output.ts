/** A new file that is written frame by frame, in large pieces. */

import { ByteWriter } from '../base/bytes.ts';
import type { DiskFile } from '../ports/disk.ts';
import { FRAME_HEAD_BYTES, type FrameKind, frameBytes, saltOf, sealFrame } from './frame.ts';
import type { Job } from './job.ts';

const pieceBytes = 256 * 1024;

export type FileType = 'log' | 'keys' | 'cold';

export function fileName(type: FileType, number: number): string {
  return `${type}-${number}`;
}

/** Undefined for what is no numbered file of the engine. */
export function parseFileName(name: string): { type: FileType; number: number } | undefined {
  const match = /^(log|keys|cold)-(\d{1,15})$/.exec(name);
  return match === null ? undefined : { type: match[1] as FileType, number: Number(match[2]) };
}

/** Who makes new files for jobs, and takes care of them if a job fails. */
export interface FileMaker {
  readonly store: number;
  /** Bytes that were written to files made here. */
  bytesWritten: number;
  /** @throws CodedError */
  makeFile(type: FileType): { readonly number: number; readonly file: DiskFile };
}

export class FileOutput {
  readonly number: number;
  readonly file: DiskFile;
  readonly salt: number;
  /** Bytes of the frames so far. */
  size = 0;
  readonly #maker: FileMaker;
  readonly #waiting = new ByteWriter();

  /** @throws CodedError if the file cannot be made */
  constructor(maker: FileMaker, type: FileType) {
    const { number, file } = maker.makeFile(type);
    this.#maker = maker;
    this.number = number;
    this.file = file;
    this.salt = saltOf(maker.store, number);
  }

  /** Appends a frame. @returns where it lies */
  add(kind: FrameKind, number: number, payload: Uint8Array): { at: number; bytes: number } {
    const bytes = frameBytes(payload.length);
    const out = this.#waiting;
    out.reserve(bytes);
    out.bytes.set(payload, out.length + FRAME_HEAD_BYTES);
    const at = this.size;
    sealFrame(out.bytes, out.length, payload.length, { salt: this.salt, at, kind, number });
    out.length += bytes;
    this.size += bytes;
    return { at, bytes };
  }

  /** Hands what has gathered to the disk, if it is enough to be worth a call. */
  *drain(bytesMin: number = pieceBytes): Job {
    const out = this.#waiting;
    if (out.length < bytesMin || out.length === 0) return;
    yield (done) => this.file.write(this.size - out.length, out.view(), done);
    this.#maker.bytesWritten += out.length;
    out.clear();
    yield 20;
  }

  /** Writes the rest and makes the content durable; the name is not yet. */
  *finish(): Job {
    yield* this.drain(1);
    yield (done) => this.file.sync(done);
  }
}
