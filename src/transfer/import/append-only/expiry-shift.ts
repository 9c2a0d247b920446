/**
 * Keeps keys and hash fields from expiring during a replay.
 *
 * Redis expires nothing while it loads an append-only file: `SET k v PXAT past` followed by `PERSIST k` leaves a key, and
 * followed by `APPEND k w` leaves none. A node expires by the clock. So all absolute times are moved far into the future on
 * their way into the node, and back on their way out.
 */

import { byteString, bytesOf } from '../../../base/bytes.ts';
import { isWord } from '../../../commands/arguments.ts';
import { isExpiringHash, TYPE } from '../../../rdb/codes.ts';
import type { KeyPiece } from '../../../rdb/items.ts';
import { RdbError, RdbReader, RdbWriter } from '../../../rdb/rdb.ts';
import { payloadOf } from '../../../rdb/repack.ts';
import { ValueDecoder } from '../../../rdb/values.ts';
import { EXPIRE_AT_MAX } from '../../../rows/row.ts';
import type { LoggedCommand } from './command-parser.ts';

/** 158 years. An earlier time in the node comes from a relative expiry, which counts from the load as in Redis. */
const shiftMs = 5e12;
/** An RDB version that has `TYPE.absoluteExpiryHash`. */
const versionExpiringHash = 12;

export function shifted(time: number): number {
  return Math.min(Math.max(1, time) + shiftMs, EXPIRE_AT_MAX);
}

export function unshifted(time: number): number {
  return time <= shiftMs || time === EXPIRE_AT_MAX ? time : time - shiftMs;
}

/** Converts the expiry of a piece's key, and those of its fields. */
export function withExpiries(piece: KeyPiece, convert: (time: number) => number): KeyPiece {
  const { version, payload, expireAt } = piece;
  const converted = expireAt === 0 ? piece : { ...piece, expireAt: convert(expireAt) };
  if (!isExpiringHash(payload[0]!)) return converted;
  const writer = new RdbWriter(payload.length);
  let count = 0;
  try {
    for (const field of new ValueDecoder().decode(version, new RdbReader(payload, Infinity)).elements) {
      writer.length(field.expireAt ? convert(field.expireAt) : 0);
      writer.text(field.name);
      writer.string(field.value);
      count++;
    }
  } catch (error) {
    // The loader reports the key.
    if (error instanceof RdbError) return converted;
    throw error;
  }
  return {
    ...converted,
    version: versionExpiringHash,
    payload: payloadOf(TYPE.absoluteExpiryHash, count, writer.take()),
  };
}

/** Returns the arguments of a command, with its absolute expiry time shifted. */
export function withShiftedExpiry({ name, args }: LoggedCommand): readonly Uint8Array[] {
  const shift = (at: number, unitMs: number): readonly Uint8Array[] => {
    const time = args[at] === undefined ? Number.NaN : Number(byteString(args[at]));
    if (Number.isNaN(time)) return args;
    return args.with(at, bytesOf(String(Math.ceil(shifted(time * unitMs) / unitMs))));
  };
  const optionAt = (word: string): number => args.findIndex((arg, at) => at >= 3 && isWord(arg, word));
  if (name === 'pexpireat' || name === 'hpexpireat') return shift(2, 1);
  if (name === 'expireat') return shift(2, 1000);
  if (name === 'restore' && optionAt('ABSTTL') > 0 && !isWord(args[2]!, '0')) return shift(2, 1);
  if (name !== 'set') return args;
  if (optionAt('PXAT') > 0) return shift(optionAt('PXAT') + 1, 1);
  return optionAt('EXAT') > 0 ? shift(optionAt('EXAT') + 1, 1000) : args;
}
