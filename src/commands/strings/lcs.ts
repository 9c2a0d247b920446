/**
 * LCS: the longest common subsequence of two strings, and its positions in each. Ties are broken as in Redis.
 */

import { BYTES_EMPTY } from '../../base/bytes.ts';
import { mapReply, type RespValue } from '../../resp/value.ts';
import { KIND_STRING, type Row, rowKind, rowValue } from '../../rows/row.ts';
import { clampedIntegerOf, isWord, refuse, syntaxError } from '../arguments.ts';
import { errorReply, replyOrRefusal } from '../error-replies.ts';
import { gather, type KeyRequest } from '../execution/node-requests.ts';
import type { Call, HandlerTable } from '../table/command.ts';

const errorKind = errorReply('ERR The specified keys must contain string values');
const errorBoth = errorReply('ERR If you want both the length and indexes, please just use IDX.');
const cellsMax = 32 * 1024 * 1024;
const errorTooLong = errorReply(
  `ERR the strings are too long for LCS: the product of their lengths must be below ${cellsMax} (5791 bytes each)`,
);

/** A common substring. */
interface Match {
  /** Its offset in each string. */
  readonly a: number;
  readonly b: number;
  readonly length: number;
}

interface Options {
  isLength: boolean;
  isIndex: boolean;
  hasLengths: boolean;
  lengthMin: number;
}

function optionsOf(args: readonly Uint8Array[]): Options {
  const options: Options = { isLength: false, isIndex: false, hasLengths: false, lengthMin: 0 };
  for (let at = 3; at < args.length; at++) {
    const word = args[at]!;
    if (isWord(word, 'IDX')) options.isIndex = true;
    else if (isWord(word, 'LEN')) options.isLength = true;
    else if (isWord(word, 'WITHMATCHLEN')) options.hasLengths = true;
    else if (isWord(word, 'MINMATCHLEN') && at + 1 < args.length)
      options.lengthMin = clampedIntegerOf(args[++at]!);
    else syntaxError();
  }
  if (options.isLength && options.isIndex) refuse(errorBoth);
  return options;
}

/** Returns the matches, from last to first. */
function matchesOf(a: Uint8Array, b: Uint8Array): Match[] {
  const width = b.length + 1;
  // The LCS length for each pair of prefixes. `cellsMax` keeps it below 5793, so it fits in 16 bits.
  const lengths = new Uint16Array((a.length + 1) * width);
  for (let i = 1; i <= a.length; i++) {
    const byte = a[i - 1]!;
    for (let at = i * width + 1, j = 0; j < b.length; j++, at++)
      lengths[at] =
        byte === b[j] ? lengths[at - width - 1]! + 1 : Math.max(lengths[at - width]!, lengths[at - 1]!);
  }
  const matches: Match[] = [];
  for (let i = a.length, j = b.length; i > 0 && j > 0;) {
    const end = i;
    while (i > 0 && j > 0 && a[i - 1] === b[j - 1]) {
      i--;
      j--;
    }
    if (i < end) matches.push({ a: i, b: j, length: end - i });
    else if (lengths[(i - 1) * width + j]! > lengths[i * width + j - 1]!) i--;
    else j--;
  }
  return matches;
}

function replyOf(a: Uint8Array, b: Uint8Array, options: Options): RespValue {
  if ((a.length + 1) * (b.length + 1) > cellsMax) refuse(errorTooLong);
  const matches = matchesOf(a, b);
  const total = matches.reduce((sum, { length }) => sum + length, 0);
  if (options.isLength) return total;
  if (!options.isIndex) {
    const common = new Uint8Array(total);
    let end = total;
    for (const { a: from, length } of matches) {
      end -= length;
      common.set(a.subarray(from, from + length), end);
    }
    return common;
  }
  const shown = matches
    .filter(({ length }) => length >= options.lengthMin)
    .map(
      ({ a: inA, b: inB, length }): RespValue => [
        [inA, inA + length - 1],
        [inB, inB + length - 1],
        ...(options.hasLengths ? [length] : []),
      ],
    );
  return mapReply({ matches: shown, len: total });
}

function lcs(call: Call): void {
  const { args, data, keys, requestOptions } = call;
  const readKey: KeyRequest<Row | undefined> = (key, _, done) => data.read(key, requestOptions, done);
  gather<Row | undefined>(call, keys, readKey, (rows) => {
    if (rows.some((row) => row !== undefined && rowKind(row) !== KIND_STRING)) {
      call.reply(errorKind);
      return;
    }
    const [a, b] = rows.map((row) => (row === undefined ? BYTES_EMPTY : rowValue(row)));
    call.reply(replyOrRefusal(() => replyOf(a!, b!, optionsOf(args))));
  });
}

export const LCS_HANDLERS: HandlerTable = { lcs };
