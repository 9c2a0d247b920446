/** The object store that holds backups. `directory-store.ts` and `s3-store.ts` implement it. */

import { TransferError } from '../errors.ts';

export interface StoredObject {
  /** `folder/file`. */
  readonly name: string;
  readonly bytes: number;
  /** Unix milliseconds, by the store's clock. */
  readonly modifiedAt: number;
}

/** A write that has not completed: a temporary file, or a multipart upload. */
export interface UnfinishedWrite {
  /** The name that the object would have had. */
  readonly name: string;
  discard(): Promise<void>;
}

export const S3_ADDRESSINGS = ['path', 'virtual'] as const;

/** Whether a request names the bucket in its path, or in its host name. */
export type S3Addressing = (typeof S3_ADDRESSINGS)[number];

export interface StoreOptions {
  /** The URL of an S3-compatible server. Default: AWS. */
  readonly s3Endpoint?: string | undefined;
  /** Default: `path` with an endpoint, and otherwise `virtual`. */
  readonly s3Addressing?: S3Addressing | undefined;
  /** True if an `http://` endpoint may be on another machine. */
  readonly s3AllowsHttp?: boolean;
  /** True if `AWS_MAX_ATTEMPTS` is set. The SDK reads it, unless it is given a number of attempts. */
  readonly hasS3AttemptsVariable?: boolean;
}

export type Chunks = Iterable<Uint8Array> | AsyncIterable<Uint8Array>;

/** Failures are a `TransferError` that names the object. */
export interface ObjectStore extends Disposable {
  /** An absolute path or an `s3://` URL, without credentials or a trailing slash. */
  readonly location: string;
  /**
   * Lists a folder, without its subfolders. A missing folder is empty.
   * @param after the store may omit the objects whose names do not sort after this one
   */
  list(folder: string, after?: string): Promise<StoredObject[]>;
  /** @throws MissingObject */
  read(name: string): AsyncIterable<Uint8Array>;
  /** Creates or replaces an object, atomically and durably. An error of `chunks` is rethrown unchanged. */
  write(name: string, chunks: Chunks): Promise<void>;
  /** Deletes objects durably. Missing ones are ignored. */
  remove(names: readonly string[]): Promise<void>;
  listUnfinished(folder: string): Promise<UnfinishedWrite[]>;
}

export class MissingObject extends TransferError {
  constructor(path: string) {
    super(`${path} is missing`);
  }
}

/** An object's content is not what was written. */
export class DamagedObject extends TransferError {}

/** Returns the path or URL of an object, for messages. */
export function pathOf(store: ObjectStore, name: string): string {
  return `${store.location}/${name}`;
}

/** Collects chunks into one buffer. Returns undefined if they exceed `bytesMax`. */
export async function concatenated(chunks: Chunks, bytesMax: number): Promise<Buffer | undefined> {
  const parts: Uint8Array[] = [];
  let bytes = 0;
  for await (const chunk of chunks) {
    bytes += chunk.length;
    if (bytes > bytesMax) return undefined;
    parts.push(chunk);
  }
  return Buffer.concat(parts, bytes);
}
