/**
 * A JSON document as a value of the module type `ReJSON-RL`, which Redis's JSON module and valkey-json share.
 *
 * ```
 * value:     length(id), fields…, length(0)
 * id:        the type's name in nine characters of six bits, then its encoding version in ten bits
 * field:     length(5), string · length(2), length(unsigned integer)
 * version 3: the JSON text
 * version 2: the JSON text, an integer, and two strings unless that is 0 (a search index)
 * ```
 *
 * Both modules load version 3. The other versions are *binary*: 0 is that of RedisJSON 1, and Redis 8.8 and later write 4 and above.
 */

import { runToEnd } from '../base/steps.ts';
import { WorkBudget } from '../json/budget.ts';
import { canonicalJson } from '../json/canonical.ts';
import { JsonError } from '../json/error.ts';
import { depthOf, type JsonText } from '../json/spans.ts';
import { checkSize } from '../json/splices.ts';
import { OPCODE, TYPE } from './codes.ts';
import { RdbError, RdbReader, type RdbWriter } from './rdb.ts';

/** `ReJSON-RL`, as the upper 54 bits of an id. */
const typeBits = 0x45e2_5238_df91_2c00n;
const versionMask = 0x3ffn;
const versionText = 3n;
const versionWithIndex = 2n;
const FIELD = { end: 0n, unsigned: 2n, string: 5n } as const;
/** The byte that precedes a length of 64 bits. */
const longLength = 0x81;

/** Redis's module allows one level of nesting less than Dure and valkey-json. It refuses a whole file with a deeper document. */
export const REDIS_DEPTH_MAX = 127;

export const BINARY_DOCUMENT = 'a JSON document in a binary encoding (Redis 8.8 and later, or RedisJSON 1)';

/** A document cannot be stored. The message is meant for the user. */
export class DocumentError extends RdbError {}
export class DocumentTooLarge extends DocumentError {}

/** Returns how a module's value is encoded, or undefined if it is no document. */
export function documentEncodingOf(moduleId: bigint): 'text' | 'binary' | undefined {
  if ((moduleId & ~versionMask) !== typeBits) return undefined;
  const version = moduleId & versionMask;
  return version === versionText || version === versionWithIndex ? 'text' : 'binary';
}

/** @param dump a reply of DUMP */
export function isBinaryDocument(dump: Uint8Array): boolean {
  const at = dump[0] === OPCODE.noEviction ? 1 : 0;
  if (dump[at] !== TYPE.module || dump[at + 1] !== longLength || dump.length < at + 10) return false;
  return documentEncodingOf(new RdbReader(dump.subarray(at + 1), 0).u64()) === 'binary';
}

/** @param depth the number of arrays and objects around the value */
export function isTooDeepForRedis(value: JsonText, depth: number = 0): boolean {
  return depth + depthOf(value, { start: 0, end: value.length }) > REDIS_DEPTH_MAX;
}

/** Writes what follows the type byte. */
export function writeDocument(writer: RdbWriter, text: Uint8Array): void {
  writer.length(typeBits | versionText);
  writer.length(FIELD.string);
  writer.string(text);
  writer.length(FIELD.end);
}

/** Reads what follows the type byte, and returns the canonical text. @throws RdbError */
export function readDocument(reader: RdbReader): JsonText {
  return storedText(readDocumentText(reader));
}

/** Like `readDocument`, but returns the text as its module wrote it. @throws RdbError */
export function readDocumentText(reader: RdbReader): Uint8Array {
  const id = reader.u64();
  const encoding = documentEncodingOf(id);
  if (encoding === undefined) throw new RdbError('unknown module type');
  if (encoding === 'binary')
    throw new DocumentError(`${BINARY_DOCUMENT}; copy it with JSON.GET and JSON.SET, or with dure import`);
  const field = (kind: bigint): RdbReader => {
    if (reader.u64() !== kind) throw new RdbError('invalid module data');
    return reader;
  };
  const text = field(FIELD.string).string();
  if ((id & versionMask) === versionWithIndex && field(FIELD.unsigned).u64() > 0n) {
    field(FIELD.string).string();
    field(FIELD.string).string();
  }
  field(FIELD.end);
  return text;
}

/** Validates a document from outside, and returns its canonical text. @throws DocumentError */
export function storedText(input: Uint8Array): JsonText {
  // The first check bounds the work. A number may be longer in its canonical form.
  failingAs(DocumentTooLarge, () => checkSize(input.length));
  const text = failingAs(DocumentError, () => runToEnd(canonicalJson(input, new WorkBudget())));
  failingAs(DocumentTooLarge, () => checkSize(text.length));
  return text;
}

function failingAs<T>(Failure: typeof DocumentError, work: () => T): T {
  try {
    return work();
  } catch (error) {
    throw error instanceof JsonError ? new Failure(error.message) : error;
  }
}
