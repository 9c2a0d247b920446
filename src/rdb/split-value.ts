/** Cuts one serialized value, such as the reply of DUMP, into the same pieces as `file-parser.ts` does. */

import type { ByteString } from '../base/bytes.ts';
import { ChunkedInput, type Steps } from './chunked-input.ts';
import { OPCODE } from './codes.ts';
import { DROPPED, type KeyPiece, type UnsupportedKey, type ValuePiece } from './items.ts';
import { dumpVersionOf, isKnownVersion, openDump, RdbError } from './rdb.ts';
import { isKnownType, newerTypeOf, PIECE_BYTES, type ValueProblem, ValueScanner } from './value-scanner.ts';

/** How much of the value is scanned before its pieces are yielded. */
const stepBytes = 64 * 1024;

function* scanValue(
  version: number,
  input: ChunkedInput,
  scanner: ValueScanner,
): Steps<ValueProblem | undefined> {
  let type = (yield* input.read(1))[0]!;
  if (type === OPCODE.noEviction) {
    scanner.dropped.add(DROPPED.noEviction);
    type = (yield* input.read(1))[0]!;
  }
  if (isKnownType(version, type)) return yield* scanner.value(version, type);
  const detail =
    type === OPCODE.keyMetadata
      ? 'a key with metadata of a module'
      : `a value of the unknown RDB type ${type}`;
  return { reason: 'unsupported', detail: newerTypeOf(version, type) ?? detail };
}

/** Yields the pieces of a value, and returns why it was skipped if it was. */
export function* scanPieces(
  version: number,
  value: Uint8Array,
  pieceBytes: number,
): Generator<ValuePiece, ValueProblem | undefined> {
  const input = new ChunkedInput();
  const found: Iterable<ValuePiece>[] = [];
  const scanner = new ValueScanner(input, pieceBytes, (pieces) => found.push(pieces));
  const steps = scanValue(version, input, scanner);
  for (let at = 0; at < value.length; at += stepBytes) {
    input.feed(value.subarray(at, at + stepBytes));
    const step = steps.next();
    for (const pieces of found.splice(0)) for (const piece of pieces) yield scanner.withDropped(piece);
    if (step.done === true) return step.value;
    input.release();
  }
  throw new RdbError('truncated');
}

/** Yields the pieces of a key from the reply of DUMP. A dump that cannot be read yields an `UnsupportedKey`. */
export function* piecesOfDump(
  database: number,
  key: ByteString,
  expireAt: number,
  dump: Uint8Array,
): Generator<KeyPiece | UnsupportedKey> {
  const unreadable = (detail: string): UnsupportedKey => ({
    type: 'unsupported',
    database,
    key,
    reason: 'unsupported',
    detail,
  });
  const opened = openDump(dump);
  if (opened === undefined) {
    const version = dumpVersionOf(dump);
    const isNewer = version !== undefined && !isKnownVersion(version);
    yield unreadable(
      isNewer ? `a dump of the unknown RDB version ${version}` : 'a dump with a wrong checksum',
    );
    return;
  }
  const { version, content } = opened;
  const pieces = scanPieces(version, content, PIECE_BYTES);
  try {
    let step = pieces.next();
    for (let index = 0; step.done !== true; index++, step = pieces.next())
      yield { type: 'key', database, key, expireAt, version, index, ...step.value };
    if (step.value !== undefined) yield { type: 'unsupported', database, key, ...step.value };
  } catch (error) {
    if (!(error instanceof RdbError)) throw error;
    yield unreadable(`a malformed dump (${error.message})`);
  }
}
