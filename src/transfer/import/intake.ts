/** Takes the items of an RDB or of DUMP payloads: counts the keys by database and type, and passes on those that are to be imported. */

import { type ByteString, byteString } from '../../base/bytes.ts';
import { kindName } from '../../commands/keys/type-names.ts';
import { isExpiringHash } from '../../rdb/codes.ts';
import { AUX_MODULE_DATA, type AuxiliaryField, type KeyPiece, type RdbItem } from '../../rdb/items.ts';
import { kindOfType } from '../../rdb/values.ts';
import { DATABASE_COUNT } from '../../ring/databases.ts';
import { KIND_JSON } from '../../rows/names.ts';
import type { DatabaseKey } from './database-key.ts';
import { droppedOfPiece } from './dropped-state.ts';
import { droppedOfSource, type Findings } from './findings.ts';
import { type KeyCount, type Master, ownsKey } from './source.ts';

/** Writes keys and function libraries to Dure, or only checks them. */
export interface Sink {
  add(pieces: readonly KeyPiece[]): Promise<void>;
  /** Gives up a key whose last piece will not come. */
  abort(database: number, key: ByteString): void;
  addLibrary(source: Uint8Array): Promise<void>;
}

export const TYPE_NAMES = ['string', 'list', 'hash', 'set', 'zset', 'stream', 'json', 'other'] as const;
type TypeName = (typeof TYPE_NAMES)[number];

export interface DatabaseTally extends KeyCount {
  readonly byType: Record<TypeName, number>;
}

export class Intake {
  /** Without the keys that have expired. */
  readonly databases: Map<number, DatabaseTally> = new Map();
  readonly libraries: Set<ByteString> = new Set();
  keys = 0;
  bytes = 0;
  readonly #sink: Sink;
  readonly #findings: Findings;
  readonly #database: number | undefined;
  /** The last piece passed on, if more of its key are to come. */
  #unfinished: KeyPiece | undefined;

  /** @param database the only database to import; undefined for all */
  constructor(sink: Sink, findings: Findings, database: number | undefined) {
    this.#sink = sink;
    this.#findings = findings;
    this.#database = database;
  }

  /** @param master the server that sent the items, if any */
  async add(items: readonly RdbItem[], master?: Master): Promise<void> {
    const pieces: KeyPiece[] = [];
    const now = Date.now();
    for (const item of items) {
      if (item.type === 'aux') this.#noteField(item);
      else if (item.type === 'function') {
        // Every master of a cluster has the same libraries.
        const text = byteString(item.source);
        if (!this.libraries.has(text)) await this.#sink.addLibrary(item.source);
        this.libraries.add(text);
      } else if (this.#accepts(item, master, now) && item.type === 'key') {
        pieces.push(item);
        this.#unfinished = item.isLast ? undefined : item;
      } else if (this.#unfinished !== undefined) {
        await this.#sink.add(pieces.splice(0));
        this.abortUnfinished();
      }
    }
    if (pieces.length > 0) await this.#sink.add(pieces);
  }

  /** Returns true if a key would be passed on, whatever its value. */
  wants({ database, key }: DatabaseKey, master: Master): boolean {
    return (this.#database ?? database) === database && database < DATABASE_COUNT && ownsKey(master, key);
  }

  /** Records something of the source that belongs to no key, and is not read. */
  drop(detail: string): void {
    this.#findings.drop(droppedOfSource(detail));
  }

  /** Removes the part of a collection whose rest cannot be read. */
  abortUnfinished(): void {
    if (this.#unfinished !== undefined) this.#sink.abort(this.#unfinished.database, this.#unfinished.key);
    this.#unfinished = undefined;
  }

  #noteField({ name, value }: AuxiliaryField): void {
    if (name === AUX_MODULE_DATA)
      this.drop(`data of the module type ${byteString(value)} outside values, such as indexes`);
  }

  #accepts(item: Extract<RdbItem, { key: ByteString }>, master: Master | undefined, now: number): boolean {
    const { database, key } = item;
    if (this.#database !== undefined && database !== this.#database) return false;
    const isLast = item.type !== 'key' || item.isLast;
    const isExpired = item.type === 'key' && item.expireAt !== 0 && item.expireAt <= now;
    if (item.type === 'key') this.bytes += item.payload.length;
    if (isLast && !isExpired) this.#count(item);
    let problem = item.type === 'key' ? undefined : { reason: item.reason, detail: item.detail };
    if (database >= DATABASE_COUNT)
      problem = { reason: 'unsupported', detail: `Dure has only databases 0 to ${DATABASE_COUNT - 1}` };
    else if (master !== undefined && !ownsKey(master, key))
      problem = { reason: 'unsupported', detail: `a copy at ${master.name}, which does not own its slot` };
    if (problem !== undefined && isLast && !isExpired) this.#findings.add({ database, key, ...problem });
    if (problem === undefined && item.type === 'key' && !isExpired)
      for (const state of droppedOfPiece(item)) this.#findings.drop(state);
    return problem === undefined;
  }

  #count(item: Extract<RdbItem, { key: ByteString }>): void {
    let tally = this.databases.get(item.database);
    if (tally === undefined) {
      tally = {
        keys: 0,
        expiring: 0,
        byType: { string: 0, list: 0, hash: 0, set: 0, zset: 0, stream: 0, json: 0, other: 0 },
      };
      this.databases.set(item.database, tally);
    }
    const rdbType = item.type === 'key' ? item.payload[0]! : -1;
    this.keys++;
    tally.keys++;
    const kind = item.type === 'unsupported' && item.isBinaryDocument ? KIND_JSON : kindOfType(rdbType);
    tally.byType[kind === undefined ? 'other' : kind === KIND_JSON ? 'json' : (kindName(kind) as TypeName)]++;
    if (item.type === 'key' && (item.expireAt !== 0 || isExpiringHash(rdbType))) tally.expiring++;
  }
}
