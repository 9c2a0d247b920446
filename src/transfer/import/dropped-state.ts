/** Finds the state that Dure cannot hold in the keys and commands of a source. `simple-commands.ts` replays the commands without it. */

import { BYTES_EMPTY, byteString } from '../../base/bytes.ts';
import { isWord } from '../../commands/arguments.ts';
import { numberText } from '../../json/canonical.ts';
import { DOCUMENT_BYTES_MAX } from '../../json/splices.ts';
import { TYPE } from '../../rdb/codes.ts';
import { readDocumentText } from '../../rdb/documents.ts';
import { DROPPED, type KeyPiece } from '../../rdb/items.ts';
import { RdbError, RdbReader } from '../../rdb/rdb.ts';
import { piecesOfDump } from '../../rdb/split-value.ts';
import type { LoggedCommand } from './append-only/command-parser.ts';
import type { DroppedState } from './findings.ts';
import { streamOptionsOf } from './simple-commands.ts';

/** This many digits identify any double. */
const doubleDigitsMax = 17;
const stringOrNumber = /"[\s\S]*?(?<!\\)(?:\\\\)*"|(-?[\d.]+)([eE][+-]?\d+)?/g;

export function droppedOfPiece({ database, key, payload, dropped = [] }: KeyPiece): DroppedState[] {
  const details =
    payload[0] === TYPE.module && losesDigits(documentIn(payload)) ? [...dropped, DROPPED.digits] : dropped;
  return details.map((detail) => ({ database, key, detail }));
}

/** Returns nothing for a document that cannot be read, whose key the loader reports. */
function documentIn(payload: Uint8Array): Uint8Array {
  try {
    return readDocumentText(new RdbReader(payload.subarray(1), DOCUMENT_BYTES_MAX));
  } catch (error) {
    if (error instanceof RdbError) return BYTES_EMPTY;
    throw error;
  }
}

/** Returns true if a JSON text has a number that neither a 64-bit integer nor a double holds. valkey-json keeps all its digits. */
export function losesDigits(json: Uint8Array): boolean {
  const text = byteString(json);
  if (!/[\d.]{18}/.test(text)) return false;
  return text.matchAll(stringOrNumber).some(([number, digits = '']) => {
    if (/^-?\d{1,20}$/.test(number) && byteString(numberText(BigInt(number))) === number) return false;
    const significant = /[1-9](?:\d*[1-9])?/.exec(digits.replace('.', ''))?.[0] ?? '';
    return significant.length > doubleDigitsMax;
  });
}

export function droppedBy({ name, args, database }: LoggedCommand): DroppedState[] {
  const of = (keyAt: number, detail: string): DroppedState[] => [
    { database, key: byteString(args[keyAt]!), detail },
  ];
  if (args.length < 3) return [];
  if (name === 'bless' && isWord(args[1]!, 'SET')) return of(2, DROPPED.noEviction);
  if (name === 'xcfgset' || name === 'xidmprecord' || (name === 'xadd' && streamOptionsOf(args).isIdempotent))
    return of(1, DROPPED.producers);
  if (name !== 'restore' || args.length < 4) return [];
  return piecesOfDump(database, byteString(args[1]!), 0, args[3]!)
    .flatMap((piece) => (piece.type === 'key' ? droppedOfPiece(piece) : []))
    .toArray();
}
