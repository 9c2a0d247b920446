/** Digests of the keys of an RDB file, for the comparison: of a uniform sample while the file is loaded, or of all keys. */

import type { KeyPiece } from '../../rdb/items.ts';
import { RdbError } from '../../rdb/rdb.ts';
import { ValueDecoder } from '../../rdb/values.ts';
import type { DatabaseKey } from './database-key.ts';
import { addPiece, KeyDigest, TYPE_UNREADABLE } from './key-digest.ts';

export interface DigestedKey extends DatabaseKey {
  readonly digest: KeyDigest;
}

/** Digests consecutive pieces, as a file has them. */
export class PieceDigester {
  #current: readonly [KeyDigest, ValueDecoder] | undefined;

  /** Returns the key's digest with its last piece. */
  add(piece: KeyPiece): DigestedKey | undefined {
    const { database, key, expireAt } = piece;
    if (piece.index === 0) this.#current = [new KeyDigest('', expireAt), new ValueDecoder()];
    const [digest, decoder] = this.#current!;
    try {
      addPiece(digest, decoder, piece);
    } catch (error) {
      // Dure cannot hold the value either, so the loader reports the key.
      if (!(error instanceof RdbError)) throw error;
      digest.type = TYPE_UNREADABLE;
    }
    return piece.isLast ? { database, key, digest } : undefined;
  }
}

/** Reservoir sampling (Vitter's algorithm R). */
export class FileSample {
  readonly keys: DigestedKey[] = [];
  readonly #size: number;
  readonly #digester = new PieceDigester();
  #seen = 0;
  /** The place of the current key, if it is below `#size`. */
  #place = 0;

  constructor(size: number) {
    this.#size = size;
  }

  add(piece: KeyPiece): void {
    if (piece.index === 0) {
      this.#seen++;
      this.#place = this.keys.length < this.#size ? this.keys.length : Math.floor(Math.random() * this.#seen);
    }
    const digested = this.#place < this.#size ? this.#digester.add(piece) : undefined;
    if (digested !== undefined) this.keys[this.#place] = digested;
  }
}
