/**
 * Refuses increments of a key that several sites write. Each site would add to its own copy, and the latest sum would
 * silently replace the others.
 */

import { type ByteString, byteString } from '../../base/bytes.ts';
import { CodedError } from '../../base/errors.ts';
import type { KeysView } from '../../node/api/api.ts';

const increments: ReadonlySet<string> = new Set([
  ...['incr', 'incrby', 'decr', 'decrby', 'incrbyfloat'],
  ...['hincrby', 'hincrbyfloat', 'zincrby', 'pfadd'],
]);

/** The commands that increment only with an option, and how many arguments after the key may be that option. */
const optionalIncrements: ReadonlyMap<string, readonly [option: string, count: number]> = new Map([
  ['zadd', ['incr', 4]],
  ['bitfield', ['incrby', Number.POSITIVE_INFINITY]],
]);

/** @param name the command's name in lower case */
export function isIncrement(name: string, args: readonly Uint8Array[]): boolean {
  const [option, count] = optionalIncrements.get(name) ?? ['', 0];
  // The last two arguments are never options.
  const options = args.slice(2, Math.min(2 + count, args.length - 2));
  return increments.has(name) || options.some((arg) => byteString(arg).toLowerCase() === option);
}

/** @throws CodedError `invalid` */
export function checkIncrement(view: Pick<KeysView, 'isWrittenBySeveralSites'>, key: ByteString): void {
  if (!view.isWrittenBySeveralSites(key)) return;
  const message =
    'increments of this key at different sites would overwrite each other: give its prefix HOME=site or PC/EC (DURE.POLICY SET); nothing was written';
  throw new CodedError('invalid', 'fail', message);
}
