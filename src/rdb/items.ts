/** What an RDB file contains, as `file-parser.ts` reports it. */

import type { ByteString } from '../base/bytes.ts';

/** An older value of a key under the `siblings` policy. */
export interface OlderSibling {
  readonly value: Uint8Array;
  readonly expireAt: number;
}

/** The state of a key that Dure cannot hold, for the user. The key is loaded without it. */
export const DROPPED = {
  noEviction: 'its protection from eviction (BLESS)',
  producers: 'its idempotent producers and their settings (IDMP)',
  released: 'the release of pending entries (XNACK), which now belong to the consumer with the empty name',
  digits: 'the digits of a JSON number beyond the precision of a double',
} as const;

/** A whole value, or a part of a large one; see `KeyPiece`. */
export interface ValuePiece {
  /** The RDB type byte and the value. */
  readonly payload: Uint8Array;
  readonly isLast: boolean;
  readonly dropped?: readonly string[];
}

/**
 * A key's whole value, or a consecutive run of the elements of a large collection. Each piece is a well-formed
 * RDB value of the key's data type, though not all need have the same type byte.
 * Only the last piece of a stream has its metadata and consumer groups; in the
 * others those fields are zero.
 */
export interface KeyPiece {
  readonly type: 'key';
  readonly database: number;
  /** Without a database prefix. */
  readonly key: ByteString;
  /** Unix milliseconds; 0 for never. */
  readonly expireAt: number;
  /** The RDB version of the file, on which the meaning of some type bytes depends. */
  readonly version: number;
  /** The RDB type byte and the value, without the footer of a dump. */
  readonly payload: Uint8Array;
  /** Counts the pieces of a key from 0. */
  readonly index: number;
  readonly isLast: boolean;
  /** On the last piece, the texts of `DROPPED` that apply to the key, if any. */
  readonly dropped?: readonly string[];
  /** Newest first. Only backups have them. */
  readonly siblings?: readonly OlderSibling[];
}

/** A key that cannot be loaded, such as a module's value. Pieces of it may have preceded this item. */
export interface UnsupportedKey {
  readonly type: 'unsupported';
  readonly database: number;
  readonly key: ByteString;
  readonly reason: 'unsupported' | 'too-large';
  /** For the user, such as `a value of the module type vectorset`. */
  readonly detail: string;
  /** A JSON document that only its server can decode (`documents.ts`). */
  readonly isBinaryDocument?: true;
}

export interface FunctionLibrary {
  readonly type: 'function';
  readonly source: Uint8Array;
}

/** The name of the auxiliary fields that hold the older siblings of the next key. */
export const AUX_SIBLING = 'dure-sibling';
/**
 * The name under which the parser reports that it skipped a module's data outside any value, such as the
 * definition of a search index. The field's value is the name of the module type.
 */
export const AUX_MODULE_DATA = 'dure-module-data';

/** An auxiliary field, such as `redis-ver` or `repl-stream-db`. */
export interface AuxiliaryField {
  readonly type: 'aux';
  readonly name: ByteString;
  readonly value: Uint8Array;
}

export type RdbItem = KeyPiece | UnsupportedKey | FunctionLibrary | AuxiliaryField;
