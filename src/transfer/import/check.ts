/** The sink of `dure import --check`: records the keys and libraries that an import would leave out, and writes nothing. */

import { LuaScripts } from '../../adapters/lua/scripts.ts';
import { type ByteString, byteString } from '../../base/bytes.ts';
import { CodedError, caught } from '../../base/errors.ts';
import { replyOrRefusal } from '../../commands/error-replies.ts';
import type { LoadLimits } from '../../commands/load/step-encoder.ts';
import { LibraryRegistry, libraryNameOf } from '../../commands/scripting/libraries.ts';
import { REDIS_VERSION } from '../../commands/server/versions.ts';
import { LOG_SILENT } from '../../ports/log.ts';
import { SCRIPT_LIMITS_DEFAULT } from '../../ports/scripts.ts';
import type { KeyPiece } from '../../rdb/items.ts';
import { ErrorReply } from '../../resp/value.ts';
import { problemOfPiece } from '../load-limits.ts';
import { fieldOf, listOf, textOf } from '../replies.ts';
import { readDigests } from './digest-reader.ts';
import { type DigestedKey, PieceDigester } from './file-sample.ts';
import { type Findings, LIBRARIES } from './findings.ts';
import type { Sink } from './intake.ts';
import { differenceOf } from './key-digest.ts';
import type { SizeEstimate } from './size-estimate.ts';
import type { Target } from './target.ts';

export interface CheckOptions {
  readonly limits: LoadLimits;
  readonly size: SizeEstimate | undefined;
  /** Undefined if the cluster is unknown. */
  readonly target: Target | undefined;
  /** The databases in which Dure has keys that the import would keep. */
  readonly used: readonly number[];
  readonly replace: boolean;
}

const batchKeysMax = 1000;

export class CheckSink implements Sink {
  readonly #options: CheckOptions;
  readonly #findings: Findings;
  readonly #digester = new PieceDigester();
  /** The keys that have yet to be looked up in Dure. */
  readonly #batch: DigestedKey[] = [];
  readonly #lua = new LuaScripts(SCRIPT_LIMITS_DEFAULT, REDIS_VERSION, LOG_SILENT);

  constructor(options: CheckOptions, findings: Findings) {
    this.#options = options;
    this.#findings = findings;
  }

  async add(pieces: readonly KeyPiece[]): Promise<void> {
    const { limits, size, used } = this.#options;
    const now = Date.now();
    for (const piece of pieces) {
      if (piece.expireAt !== 0 && piece.expireAt <= now) continue;
      const problem = problemOfPiece(piece, limits);
      if (problem === undefined) size?.add(piece);
      else this.#findings.add({ database: piece.database, key: piece.key, ...problem });
      const digested = used.includes(piece.database) ? this.#digester.add(piece) : undefined;
      if (digested !== undefined) this.#batch.push(digested);
    }
    if (this.#batch.length >= batchKeysMax) await this.flush();
  }

  abort(): void {}

  /** Finds the keys that Dure has with another value. Call it after the last key too. */
  async flush(): Promise<void> {
    for (const [database, own] of Map.groupBy(this.#batch.splice(0), ({ database }) => database)) {
      const target = this.#options.target!;
      const digests = new Map(own.map(({ key, digest }) => [key, digest]));
      const existing = await target.existing(database, [...digests.keys()]);
      const inDure = await readDigests(target, database, existing, {
        hasExpireTime: true,
        elementsMax: Infinity,
      });
      for (const [at, key] of existing.entries()) {
        const difference = differenceOf(digests.get(key)!, inDure[at]!, 0);
        if (difference !== undefined && inDure[at]!.type !== 'none')
          this.#findings.add({ reason: 'exists', database, key, detail: `the key exists: ${difference}` });
      }
    }
  }

  async addLibrary(source: Uint8Array): Promise<void> {
    const detail = await this.#problemOfLibrary(source);
    const key = byteString(source).split('\n', 1)[0]!;
    if (detail !== undefined) this.#findings.add({ reason: 'function', database: LIBRARIES, key, detail });
  }

  async #problemOfLibrary(source: Uint8Array): Promise<string | undefined> {
    const name = replyOrRefusal(() => libraryNameOf(source));
    if (name instanceof ErrorReply) return name.text;
    const functions = this.#functionsOf(source);
    if (typeof functions === 'string') return functions;
    const { target, replace } = this.#options;
    const [libraries] = (await target?.sessionOf(0, '').attempt(0, [['FUNCTION', 'LIST', 'WITHCODE']])) ?? [];
    for (const library of listOf(libraries)) {
      if (textOf(fieldOf(library, 'library_name')) === name) {
        if (replace || textOf(fieldOf(library, 'library_code')) === byteString(source)) continue;
        return 'Dure has a library of this name with other code';
      }
      const names = listOf(fieldOf(library, 'functions')).map((each) => textOf(fieldOf(each, 'name')));
      const taken = names.find((each) => functions.has(each.toLowerCase()));
      if (taken !== undefined) return `another library in Dure has the function ${taken}`;
    }
    return undefined;
  }

  /** Returns the names of a library's functions in lower case, or why it does not load. */
  #functionsOf(source: Uint8Array): Set<ByteString> | string {
    const loaded = caught(() => this.#lua.functionsOf(new LibraryRegistry(this.#lua).scriptOf(source)));
    if (loaded instanceof CodedError) return loaded.message;
    if ('functions' in loaded) return new Set(loaded.functions.map(({ name }) => name.toLowerCase()));
    return loaded.problem instanceof ErrorReply ? loaded.problem.text : 'it does not load';
  }
}
