/**
 * Abbreviations keep the long fields and members of a large collection out of memory. The index holds a prefix and a
 * collision-resistant digest instead, so a lookup reads no row. See "Long names" in docs/internals/collections.md.
 *
 * Two names that differ within the prefix sort as their abbreviations do. Otherwise only the full names can tell.
 */

import type { ByteString } from '../base/bytes.ts';
import { murmur3 } from '../base/murmur3.ts';
import { KIND_HASH, KIND_SET, KIND_SORTED_SET } from './names.ts';
import type { Entry, Part } from './part.ts';

export interface AbbreviationOptions {
  /** Names of at least this length are abbreviated. It must exceed `prefixBytes`. */
  readonly nameBytesMin: number;
  readonly prefixBytes: number;
  /** Returns a cryptographic hash of at least 16 bytes. */
  digestOf(name: ByteString): Uint8Array;
}

/** Follows the prefix. It is not a byte, so no name equals an abbreviation. */
const marker = 0x100;
const digestBytes = 16;

/** An entry whose `name` is an abbreviation. */
export class AbbreviatedEntry implements Entry {
  readonly name: ByteString;
  value: Entry['value'];
  part: Part | undefined;
  /** Undefined once a part row has it, unless the entry is pinned. */
  fullName: ByteString | undefined;
  /** True if its order depends on the full name. Its row may lose that name before the entry leaves the index. */
  isPinned = false;
  /** See `hashOfEntry`. Signed, so that V8 stores it inline. */
  readonly hash: number;

  constructor(name: ByteString, fullName: ByteString, value: Entry['value'], part: Part | undefined) {
    this.name = name;
    this.value = value;
    this.part = part;
    this.fullName = fullName;
    this.hash = murmur3(fullName) | 0;
  }
}

/** Returns the name of an entry that is in the head row, or is not written yet. */
export function fullNameOf(entry: Entry): ByteString {
  return entry instanceof AbbreviatedEntry ? entry.fullName! : entry.name;
}

/** Returns the hash of an entry's full name, which is its position in a scan. */
export function hashOfEntry(entry: Entry): number {
  return entry instanceof AbbreviatedEntry ? entry.hash >>> 0 : murmur3(entry.name);
}

export class Abbreviations {
  readonly #options: AbbreviationOptions;
  /** A command usually looks a name up several times. */
  #lastName: ByteString = '';
  #lastAbbreviation: ByteString = '';

  constructor(options: AbbreviationOptions) {
    this.#options = options;
  }

  /** Returns the name as the index has it. Lists and streams depend on the order of their names, and keep them. */
  keyOf(name: ByteString, kind: number): ByteString {
    const { nameBytesMin, prefixBytes, digestOf } = this.#options;
    if (name.length < nameBytesMin || (kind !== KIND_HASH && kind !== KIND_SET && kind !== KIND_SORTED_SET))
      return name;
    if (name === this.#lastName) return this.#lastAbbreviation;
    // Built from character codes, because a slice would retain the whole name.
    const codes: number[] = [];
    for (let at = 0; at < prefixBytes; at++) codes.push(name.charCodeAt(at));
    codes.push(marker);
    const digest = digestOf(name);
    for (let at = 0; at < digestBytes; at += 2) codes.push((digest[at]! << 8) | digest[at + 1]!);
    this.#lastName = name;
    this.#lastAbbreviation = String.fromCharCode(...codes);
    return this.#lastAbbreviation;
  }

  prefixOf(name: ByteString): ByteString {
    return name.slice(0, this.#options.prefixBytes);
  }

  /** Returns true if two entries have different names, and their order depends on a full name. */
  areTied(one: Entry, other: Entry): boolean {
    if (!(one instanceof AbbreviatedEntry) && !(other instanceof AbbreviatedEntry)) return false;
    for (let at = 0; at < this.#options.prefixBytes; at++)
      if (one.name.charCodeAt(at) !== other.name.charCodeAt(at)) return false;
    return one.name !== other.name;
  }
}
