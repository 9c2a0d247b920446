/**
 * Decides whether a replica can hold a key, a command or a library. A replica exits on a file that it cannot load. It only logs a command
 * that fails, and its offset advances, so DURE.WAITREPLICAS would confirm a write that it has skipped. Each check throws `ReplicaRefused`.
 */

import { type ByteString, byteString } from '../../base/bytes.ts';
import type { FeedCommand } from '../../node/api/changes.ts';
import { isTooDeepForRedis, REDIS_DEPTH_MAX } from '../../rdb/documents.ts';
import {
  describeLibraryMismatch,
  describeMismatch,
  type ExportOptions,
  type FileFormat,
  type FileMismatch,
  nameOfKey,
} from '../../rdb/export-encoder.ts';
import { databasePrefix } from '../../ring/databases.ts';
import type { Library } from '../scripting/libraries.ts';
import { formatOfReplica, type Handshake } from './handshake.ts';
import { type Obstacle, ReplicaRefused } from './refusals.ts';

const nameVersion =
  'Redis does not state its version, so name it at the replica, as in CONFIG SET replica-announce-ip redis-8.8';

const obstacles: Readonly<Record<FileMismatch | 'document' | 'library', Obstacle>> = {
  'field-expiry': {
    cause: 'a hash has fields that expire',
    action: `the replica must be Redis 7.4, Valkey 9.0 or later; ${nameVersion}`,
  },
  'back-length': { cause: "a stream's encoding depends on the replica's version", action: nameVersion },
  'document-depth': {
    cause: `a JSON document has more than ${REDIS_DEPTH_MAX} levels of nesting`,
    action: 'flatten or delete that document, or use Valkey as the replica',
  },
  document: {
    cause: 'the cluster has a JSON document, which only a replica with a JSON module can load',
    action:
      'if MODULE LIST at the replica shows a JSON module, say so there with CONFIG SET replica-announce-ip json, or with a version, as in redis-8.8-json',
  },
  library: {
    cause: 'a function library uses a name that Redis lacks',
    action: 'load that library again with "redis" for "server", or use Valkey as the replica',
  },
};

/** One step of a path in the feed, whose names have no escapes (`document-effects.ts`). */
const pathStep = /\[(?:"[^"]*"|[\d:]+)\]/g;

interface Key {
  readonly database: number;
  readonly key: ByteString;
}

/** Why a library does not suit Redis, if it does not. A refused replica asks once a second. */
const libraryMismatches: WeakMap<Library, string | undefined> = new WeakMap();

export class Compatibility {
  /** Differs between replicas to which the checks apply differently. */
  readonly declaration: string;
  readonly exportOptions: ExportOptions;
  readonly #format: FileFormat;
  readonly #hasJson: boolean;

  constructor(handshake: Readonly<Handshake>) {
    this.#format = formatOfReplica(handshake);
    this.#hasJson = handshake.hasJson;
    this.declaration = JSON.stringify([this.#format, this.#hasJson]);
    this.exportOptions = {
      format: this.#format,
      onMismatch: refuseMismatch,
      onDocument: (key) => this.#checkHasJson(key),
    };
  }

  checkLibraries(libraries: readonly Library[]): void {
    if (this.#format.isValkey) return;
    for (const library of libraries) {
      const detail = libraryMismatches.getOrInsertComputed(library, () =>
        describeLibraryMismatch(this.#format, library.source),
      );
      if (detail !== undefined) throw new ReplicaRefused(obstacles.library, detail);
    }
  }

  checkCommand({ name, database, args }: FeedCommand): void {
    if (name !== 'HPEXPIREAT' && !name.startsWith('JSON.')) return;
    const key = { database, key: byteString(args[0]!) };
    if (name === 'HPEXPIREAT') {
      if (this.#format.target.fieldExpiry === undefined) refuseMismatch('field-expiry', key);
      return;
    }
    this.#checkHasJson(key);
    if (this.#format.isValkey || (name !== 'JSON.SET' && name !== 'JSON.ARRINSERT')) return;
    const steps = byteString(args[1]!).match(pathStep)?.length ?? 0;
    const [depth, values] = name === 'JSON.SET' ? [steps, args.slice(2)] : [steps + 1, args.slice(3)];
    if (values.some((value) => isTooDeepForRedis(value, depth))) refuseMismatch('document-depth', key);
  }

  #checkHasJson(key: Key): void {
    if (this.#hasJson) return;
    const detail = `${nameOfKey(key)} is a JSON document, which only a replica with a JSON module can load`;
    throw new ReplicaRefused(obstacles.document, detail, storedKeyOf(key));
  }
}

function refuseMismatch(mismatch: FileMismatch, key: Key): never {
  throw new ReplicaRefused(obstacles[mismatch], describeMismatch(mismatch, key), storedKeyOf(key));
}

function storedKeyOf({ database, key }: Key): ByteString {
  return databasePrefix(database) + key;
}
