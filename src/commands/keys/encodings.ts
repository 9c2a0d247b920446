/**
 * The encoding that Redis 7.2 would use for a value, for tools that call OBJECT ENCODING. It is derived from
 * the value alone, with the default limits of Redis.
 */

import { type ByteString, bytesOf } from '../../base/bytes.ts';
import { parseInteger } from '../../resp/number.ts';
import type { Collection } from '../../rows/collection.ts';
import { KIND_HASH, KIND_JSON, KIND_LIST, KIND_SET, KIND_SORTED_SET, KIND_STREAM } from '../../rows/names.ts';

/** The longest string with the `embstr` encoding. */
const embeddedBytesMax = 44;
const integerCharsMax = 20;
/**
 * The limits of the compact encodings: element counts, the size of one element, and the total size of a list.
 */
const hashSizeMax = 512;
const setSizeMax = 128;
const integersMax = 512;
const valueBytesMax = 64;
const listBytesMax = 8192;

function isInteger(bytes: Uint8Array): boolean {
  return bytes.length <= integerCharsMax && parseInteger(bytes) !== undefined;
}

/** Stops at the first mismatch, because long names are read from storage. */
function everyName(collection: Collection, matches: (name: ByteString) => boolean): boolean {
  for (let rank = 0; rank < collection.size; rank++) if (!matches(collection.nameAt(rank)!)) return false;
  return true;
}

function fitsListpack(collection: Collection, sizeMax: number): boolean {
  const isShort = (name: ByteString): boolean =>
    name.length <= valueBytesMax && collection.get(name)!.value.length <= valueBytesMax;
  return collection.size <= sizeMax && everyName(collection, isShort);
}

export function encodingOf(content: Uint8Array | Collection): string {
  if (content instanceof Uint8Array) {
    if (isInteger(content)) return 'int';
    return content.length <= embeddedBytesMax ? 'embstr' : 'raw';
  }
  switch (content.kind) {
    case KIND_LIST: {
      if (2 * content.size > listBytesMax) return 'quicklist';
      let bytes = 0;
      everyName(content, (name) => {
        bytes += content.get(name)!.value.length + 2;
        return bytes <= listBytesMax;
      });
      return bytes <= listBytesMax ? 'listpack' : 'quicklist';
    }
    case KIND_HASH:
      return fitsListpack(content, hashSizeMax) ? 'listpack' : 'hashtable';
    case KIND_SET:
      if (content.size <= integersMax && everyName(content, (name) => isInteger(bytesOf(name))))
        return 'intset';
      return fitsListpack(content, setSizeMax) ? 'listpack' : 'hashtable';
    case KIND_SORTED_SET:
      return fitsListpack(content, setSizeMax) ? 'listpack' : 'skiplist';
    // Redis reports this for the value of any module.
    case KIND_JSON:
      return 'raw';
    default:
      return content.kind === KIND_STREAM ? 'stream' : 'unknown';
  }
}
