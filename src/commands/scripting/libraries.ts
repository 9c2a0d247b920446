/**
 * Function libraries: their encoding as cluster metadata entries (`NodeApi.metadata`), and the index from
 * function name to library.
 *
 * The node that receives a library runs it to discover the functions it registers. Other nodes get that list
 * with the entry, and run the library only when one of its functions is called.
 */

import { ByteReader, type ByteString, ByteWriter, byteString, bytesOf } from '../../base/bytes.ts';
import { memoized } from '../../base/memoized.ts';
import { type LibraryFunction, SCRIPT_FLAGS, type Script, type ScriptEngine } from '../../ports/scripts.ts';
import { splitInline } from '../../resp/inline.ts';
import { ErrorReply } from '../../resp/value.ts';
import { refuse } from '../arguments.ts';
import { errorReply } from '../error-replies.ts';

/** Name prefix of the metadata entries that hold libraries. */
export const LIBRARY_PREFIX: ByteString = 'function ';

export interface Library {
  readonly name: ByteString;
  /** The complete source, including the shebang line. */
  readonly source: Uint8Array;
  readonly functions: readonly LibraryFunction[];
}

export function encodeLibrary({ source, functions }: Library): Uint8Array {
  const writer = new ByteWriter(source.length + 64 * functions.length);
  writer.u16(functions.length);
  for (const { name, description, flags } of functions) {
    writer.blob(bytesOf(name));
    writer.u8(description === undefined ? 0 : 1);
    writer.blob(bytesOf(description ?? ''));
    writer.u8(SCRIPT_FLAGS.reduce((sum, flag, at) => sum + (flags.includes(flag) ? 1 << at : 0), 0));
  }
  writer.blob(source);
  return writer.take();
}

function decodeLibrary(name: ByteString, entry: Uint8Array): Library {
  const reader = new ByteReader(entry);
  const functions: LibraryFunction[] = [];
  for (let left = reader.u16(); left > 0; left--) {
    const own = byteString(reader.blob());
    const isDescribed = reader.u8() === 1;
    const description = byteString(reader.blob());
    const bits = reader.u8();
    const flags = SCRIPT_FLAGS.filter((_, at) => (bits & (1 << at)) !== 0);
    functions.push({ name: own, description: isDescribed ? description : undefined, flags });
  }
  return { name, source: reader.blob(), functions };
}

/** A function that can be called. */
export interface Callable {
  readonly name: string;
  readonly isReadOnly: boolean;
  /** The library's source from the end of the shebang line on, which preserves line numbers. */
  readonly script: Script;
}

export interface Libraries {
  /** By name. */
  readonly all: ReadonlyMap<ByteString, Library>;
  /** By lowercase name. If release 0.5.0 stored two libraries with the same function, the later one wins. */
  readonly functions: ReadonlyMap<string, Callable>;
}

/** Decodes the libraries in the cluster metadata, and caches them until it changes. */
export class LibraryRegistry {
  readonly #engine: Pick<ScriptEngine<unknown>, 'sha1'>;
  readonly of: (entries: ReadonlyMap<ByteString, Uint8Array>) => Libraries = memoized((entries) =>
    this.#decodeAll(entries),
  );

  constructor(engine: Pick<ScriptEngine<unknown>, 'sha1'>) {
    this.#engine = engine;
  }

  #decodeAll(entries: ReadonlyMap<ByteString, Uint8Array>): Libraries {
    const all = new Map<ByteString, Library>();
    const functions = new Map<string, Callable>();
    for (const [key, entry] of entries) {
      if (!key.startsWith(LIBRARY_PREFIX)) continue;
      const library = decodeLibrary(key.slice(LIBRARY_PREFIX.length), entry);
      all.set(library.name, library);
      const script = this.scriptOf(library.source);
      for (const { name, flags } of library.functions) {
        functions.set(name.toLowerCase(), { name, isReadOnly: flags.includes('no-writes'), script });
      }
    }
    return { all, functions };
  }

  /** @param source with or without the text of the shebang line */
  scriptOf(source: Uint8Array): Script {
    const body = source.subarray(source.indexOf(0x0a));
    return { sha: this.#engine.sha1(body), source: body };
  }
}

/**
 * Packs a function and its library into one argument, for a transaction's leader, which may not have the
 * library yet.
 */
export function packFunction({ name, isReadOnly, script }: Callable): Uint8Array {
  const header = bytesOf(`${name}${isReadOnly ? ' no-writes' : ''}`);
  const packed = new Uint8Array(header.length + script.source.length);
  packed.set(header);
  packed.set(script.source, header.length);
  return packed;
}

/** Returns true if a packed function has the flag `no-writes`. */
export function isPackedReadOnly(packed: Uint8Array): boolean {
  return packed.subarray(0, Math.max(0, packed.indexOf(0x0a))).includes(0x20);
}

/**
 * Reverses `packFunction`. Returns undefined if no library is attached, which means the function was not
 * found.
 */
export function unpackFunction(packed: Uint8Array, registry: LibraryRegistry): Callable | undefined {
  const end = packed.indexOf(0x0a);
  if (end < 0) return undefined;
  const [name = '', flag] = byteString(packed, 0, end).split(' ');
  return { name, isReadOnly: flag !== undefined, script: registry.scriptOf(packed) };
}

const wrongName =
  'ERR Library names can only contain letters, numbers, or underscores(_) and must be at least one character long';

/** Returns the name in a library's shebang line, `#!lua name=mine`. @throws CommandError */
export function libraryNameOf(source: Uint8Array): ByteString {
  if (source[0] !== 0x23 || source[1] !== 0x21) refuse(errorReply('ERR Missing library metadata'));
  const end = source.indexOf(0x0a);
  if (end < 0) refuse(errorReply('ERR Invalid library metadata'));
  const tokens = splitInline(source, 0, end);
  if (tokens === undefined) refuse(errorReply('ERR Invalid library metadata'));
  const [first = '', ...options] = tokens.map((word) => byteString(word));
  const engine = first.slice(2);
  let name: string | undefined;
  for (const option of options) {
    if (!/^name=/i.test(option)) refuse(ErrorReply.ofLine(`ERR Invalid metadata value given: ${option}`));
    if (name !== undefined) {
      refuse(errorReply('ERR Invalid metadata value, name argument was given multiple times'));
    }
    name = option.slice(5);
  }
  if (name === undefined) refuse(errorReply('ERR Library name was not given'));
  if (!/^\w+$/.test(name)) refuse(errorReply(wrongName));
  if (engine.toLowerCase() !== 'lua') refuse(ErrorReply.ofLine(`ERR Engine '${engine}' not found`));
  return name;
}
