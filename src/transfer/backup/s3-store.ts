/**
 * An object store in an S3 bucket, through the AWS SDK. Objects are written and read in parts of 8 MiB, so that
 * memory is bounded and a failed request repeats only one part.
 */

import { getFips, hash } from 'node:crypto';
import type * as S3 from '@aws-sdk/client-s3';
import { isLoopbackHost } from '../../base/loopback.ts';
import { InvalidAddress, TransferError } from '../errors.ts';
import {
  type Chunks,
  concatenated,
  MissingObject,
  type ObjectStore,
  pathOf,
  type S3Addressing,
  type StoredObject,
  type UnfinishedWrite,
} from './store.ts';

/** S3 requires at least 5 MiB in every part of an upload but the last. */
const partBytes = 8 * 1024 * 1024;
const connectTimeoutMs = 10_000;
const idleTimeoutMs = 60_000;
/** The limit for the body of one ranged read. */
const bodyTimeoutMs = 5 * 60_000;
const attemptsDefault = 8;
/** The SDK retries a request only until the response headers arrive. */
const bodyAttempts = 4;
const deletesInFlight = 16;

type SdkError = Error & { code?: string; $metadata?: { httpStatusCode?: number } };

export interface S3Address {
  readonly bucket: string;
  /** Without a leading or trailing slash; may be empty. */
  readonly prefix: string;
  /** The URL of a server other than AWS. */
  readonly endpoint: string | undefined;
  readonly addressing: S3Addressing;
  /** True if an `http://` endpoint may be on another machine. */
  readonly allowsHttp: boolean;
}

export async function openS3Store(address: S3Address, hasAttemptsVariable: boolean): Promise<ObjectStore> {
  const sdk = await loadSdk();
  const config: S3.S3ClientConfig = {
    ...(address.endpoint === undefined ? {} : { endpoint: address.endpoint }),
    forcePathStyle: address.addressing === 'path',
    ...(hasAttemptsVariable ? {} : { maxAttempts: attemptsDefault }),
    followRegionRedirects: true,
    // Many S3-compatible servers reject the optional checksums. All accept Content-MD5.
    requestChecksumCalculation: 'WHEN_REQUIRED',
    responseChecksumValidation: 'WHEN_REQUIRED',
    requestHandler: { connectionTimeout: connectTimeoutMs, socketTimeout: idleTimeoutMs },
  };
  const client = new sdk.S3(config);
  // The SDK also finds an endpoint in its own configuration files.
  if (!address.allowsHttp)
    checkEncrypted(address.endpoint ?? (await client.config.serviceConfiguredEndpoint?.()));
  const region = await client.config.region().catch(() => undefined);
  return new S3Store(region === undefined ? new sdk.S3({ ...config, region: 'us-east-1' }) : client, address);
}

/** @throws InvalidAddress if requests would leave this machine in plain text */
function checkEncrypted(endpoint: string | undefined): void {
  const url = URL.parse(endpoint ?? '');
  if (url?.protocol !== 'http:' || isLoopbackHost(url.hostname.replace(/^\[(.*)\]$/, '$1'))) return;
  throw new InvalidAddress(
    `the S3 endpoint at ${url.host} uses http://, so the data, the password hashes and any session token would cross the network in ` +
      'plain text; nothing was sent. Use https://, or pass --s3-allow-http on a network that you trust',
  );
}

/** Loads the SDK. It is large and only needed here, so users install it separately. */
async function loadSdk(): Promise<typeof S3> {
  try {
    return await import('@aws-sdk/client-s3');
  } catch (error) {
    if ((error as NodeJS.ErrnoException).code !== 'ERR_MODULE_NOT_FOUND') throw error;
    throw new TransferError(
      'the S3 client is optional and is not installed: run "npm install @aws-sdk/client-s3@3" where Dure is installed',
    );
  }
}

class S3Store implements ObjectStore {
  readonly location: string;
  readonly #client: S3.S3;
  readonly #bucket: string;
  /** Empty, or ends with a slash. */
  readonly #prefix: string;

  constructor(client: S3.S3, { bucket, prefix }: S3Address) {
    this.location = prefix === '' ? `s3://${bucket}` : `s3://${bucket}/${prefix}`;
    this.#client = client;
    this.#bucket = bucket;
    this.#prefix = prefix === '' ? '' : `${prefix}/`;
  }

  async list(folder: string, after?: string): Promise<StoredObject[]> {
    const request = {
      Bucket: this.#bucket,
      Prefix: `${this.#prefix}${folder}/`,
      Delimiter: '/',
      StartAfter: after && this.#prefix + after,
    };
    const objects: StoredObject[] = [];
    let token: string | undefined;
    do {
      const page = await this.#client
        .listObjectsV2({ ...request, ContinuationToken: token })
        .catch(this.#fail('list', folder));
      for (const { Key, Size, LastModified } of page.Contents ?? [])
        objects.push({ name: this.#nameOf(Key!), bytes: Size!, modifiedAt: LastModified!.getTime() });
      token = page.NextContinuationToken;
      if (page.IsTruncated && !token)
        throw new TransferError(`cannot list ${pathOf(this, folder)}: the server lacks ListObjectsV2`);
    } while (token);
    return objects;
  }

  async listUnfinished(folder: string): Promise<UnfinishedWrite[]> {
    const prefix = `${this.#prefix}${folder}/`;
    // One page of 1,000 is enough, because the next prune finds the rest.
    const list = async (filter: { Prefix?: string }): Promise<S3.MultipartUpload[]> => {
      const { Uploads = [] } = await this.#client.listMultipartUploads({ Bucket: this.#bucket, ...filter });
      return Uploads.filter(({ Key }) => Key?.startsWith(prefix));
    };
    let uploads = await list({ Prefix: prefix }).catch(this.#fail('list the unfinished uploads in', folder));
    // MinIO takes a prefix for a whole key, and lists all uploads only without one. Other servers may deny that request.
    if (uploads.length === 0) uploads = await list({}).catch(() => []);
    return uploads.map(({ Key, UploadId }) => {
      const name = this.#nameOf(Key!);
      const discard = async (): Promise<void> => {
        await this.#client
          .abortMultipartUpload({ ...this.#object(name), UploadId })
          .catch(ignoreMissing)
          .catch(this.#fail('abort the upload of', name));
      };
      return { name, discard };
    });
  }

  async *read(name: string): AsyncGenerator<Uint8Array> {
    for (let offset = 0, size = 1; offset < size;) {
      const range = await this.#readRange(name, offset).catch(this.#fail('read', name));
      if (range.bytes.length === 0) return;
      yield range.bytes;
      offset += range.bytes.length;
      size = range.size;
    }
  }

  async write(name: string, chunks: Chunks): Promise<void> {
    const object = this.#object(name);
    const fail = this.#fail('write', name);
    const parts: S3.CompletedPart[] = [];
    let uploadId: string | undefined;
    try {
      for await (const { body, isLast } of partsOf(chunks)) {
        if (isLast && uploadId === undefined) {
          await this.#client.putObject({ ...object, ...contentOf(body) }).catch(fail);
          return;
        }
        uploadId ??= (await this.#client.createMultipartUpload(object).catch(fail)).UploadId;
        const part = { ...object, UploadId: uploadId, PartNumber: parts.length + 1, ...contentOf(body) };
        const { ETag } = await this.#client.uploadPart(part).catch(fail);
        parts.push({ ETag, PartNumber: part.PartNumber });
      }
      await this.#client
        .completeMultipartUpload({ ...object, UploadId: uploadId, MultipartUpload: { Parts: parts } })
        .catch(fail);
    } catch (error) {
      if (uploadId !== undefined)
        await this.#client.abortMultipartUpload({ ...object, UploadId: uploadId }).catch(() => {});
      throw error;
    }
  }

  async remove(names: readonly string[]): Promise<void> {
    // DeleteObjects requires a checksum header on which the SDK and many S3-compatible servers disagree.
    for (let at = 0; at < names.length; at += deletesInFlight) {
      await Promise.all(
        names
          .slice(at, at + deletesInFlight)
          .map((name) =>
            this.#client
              .deleteObject(this.#object(name))
              .catch(ignoreMissing)
              .catch(this.#fail('delete', name)),
          ),
      );
    }
  }

  [Symbol.dispose](): void {
    this.#client.destroy();
  }

  /** Returns up to one part, and the size of the whole object. */
  async #readRange(name: string, offset: number): Promise<{ bytes: Uint8Array; size: number }> {
    const request = { ...this.#object(name), Range: `bytes=${offset}-${offset + partBytes - 1}` };
    for (let attempt = 1; ; attempt++) {
      let response: S3.GetObjectCommandOutput;
      try {
        response = await this.#client.getObject(request, { abortSignal: AbortSignal.timeout(bodyTimeoutMs) });
      } catch (error) {
        // An empty object has no satisfiable range.
        if ((error as Error).name === 'InvalidRange') return { bytes: new Uint8Array(0), size: offset };
        throw error;
      }
      try {
        const bytes = await concatenated(response.Body as AsyncIterable<Uint8Array>, partBytes);
        if (bytes === undefined) throw new Error('the server does not support ranged reads');
        return { bytes, size: Number(response.ContentRange?.split('/')[1] ?? bytes.length) };
      } catch (error) {
        if (attempt === bodyAttempts) throw error;
      }
    }
  }

  #object(name: string): { Bucket: string; Key: string } {
    return { Bucket: this.#bucket, Key: this.#prefix + name };
  }

  #nameOf(key: string): string {
    return key.slice(this.#prefix.length);
  }

  /** Returns a handler that rethrows an error of the SDK as a `TransferError`. */
  #fail(action: string, name: string): (error: Error) => never {
    return (error) => {
      if (error.name === 'NoSuchKey') throw new MissingObject(pathOf(this, name));
      throw new TransferError(`cannot ${action} ${pathOf(this, name)}: ${causeOf(error)}`);
    };
  }
}

/** A bucket with Object Lock refuses an object or a part without a checksum. In FIPS mode, Node.js has no MD5. */
function contentOf(body: Buffer): { Body: Buffer; ContentMD5?: string } {
  return getFips() ? { Body: body } : { Body: body, ContentMD5: hash('md5', body, 'base64') };
}

/**
 * Google Cloud Storage answers the deletion of a missing object with 404, where S3 succeeds. Any server does so for a
 * missing upload. The SDK's retry meets that if the first response was lost.
 */
function ignoreMissing(error: SdkError): void {
  if (error.$metadata?.httpStatusCode !== 404 || error.name === 'NoSuchBucket') throw error;
}

function causeOf(error: SdkError): string {
  if (error.name === 'CredentialsProviderError')
    return 'found no S3 credentials; set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, or AWS_PROFILE';
  if (error.name === 'NoSuchBucket') return 'the bucket does not exist; create it first';
  // Alibaba OSS and Tencent COS.
  if (error.name === 'SecondLevelDomainForbidden' || error.name === 'PathStyleDomainForbidden')
    return 'the server needs the bucket in its host name; add --s3-addressing virtual';
  const status = error.$metadata?.httpStatusCode;
  const message = error.message.split('\n')[0] || (error.code ?? error.name);
  return status === undefined ? message : `${message} (HTTP ${status}, ${error.name})`;
}

/** Regroups chunks into parts of equal size, which some servers require. Only the last may be shorter. */
async function* partsOf(chunks: Chunks): AsyncGenerator<{ body: Buffer; isLast: boolean }> {
  let pending: Uint8Array[] = [];
  let bytes = 0;
  for await (let chunk of chunks) {
    while (bytes + chunk.length > partBytes) {
      const room = partBytes - bytes;
      const body = Buffer.concat([...pending, chunk.subarray(0, room)]);
      chunk = chunk.subarray(room);
      pending = [];
      bytes = 0;
      yield { body, isLast: false };
    }
    pending.push(chunk);
    bytes += chunk.length;
  }
  yield { body: Buffer.concat(pending), isLast: true };
}
