/**
 * The keyspace events of the update functions in `updates.ts`, as Redis names them for the corresponding commands. Bitmap and key updates
 * name their own.
 */

import { byteString } from '../../base/bytes.ts';
import { UpdateError, type UpdateReply } from '../../node/api/api.ts';
import { bitsEvents } from '../bitmaps/updates.ts';
import { keyUpdateEvents } from '../core/key-updates.ts';
import { NO_EVENTS, numberOf } from '../core/update-results.ts';

/** Returns the events of a written value. A value with a past expiry time expires at once. */
function setEvents(expireAt: Uint8Array | undefined, wall: number): readonly string[] {
  const at = numberOf(expireAt);
  if (at === 0) return ['set'];
  return at <= wall ? ['set', 'expire', 'expired'] : ['set', 'expire'];
}

/** See `EventsOf`. */
export function eventsOf(
  operation: string,
  args: readonly Uint8Array[],
  reply: UpdateReply,
  hasWritten: boolean,
  wall: number,
): readonly string[] {
  if (reply instanceof UpdateError) return NO_EVENTS;
  switch (operation) {
    case 'set': {
      const miss = reply === null && byteString(args[1]!).includes('G') ? ['keymiss'] : NO_EVENTS;
      return hasWritten ? [...miss, ...setEvents(args[2], wall)] : miss;
    }
    case 'getex': {
      if (reply === null) return ['keymiss'];
      const at = numberOf(args[0]);
      if (at === 0) return hasWritten ? ['persist'] : NO_EVENTS;
      return [at <= wall ? 'del' : 'expire'];
    }
    case 'getdel':
      return [reply === null ? 'keymiss' : 'del'];
    case 'append':
      return ['append'];
    case 'bits':
      return hasWritten ? bitsEvents(args, reply as readonly UpdateReply[]) : NO_EVENTS;
    case 'setrange':
      return args[1]!.length > 0 ? ['setrange'] : NO_EVENTS;
    case 'incr':
      return ['incrby'];
    case 'incrbyfloat':
      return ['incrbyfloat'];
    case 'putmatch':
      return hasWritten ? setEvents(args[2], wall) : NO_EVENTS;
    default:
      return hasWritten ? keyUpdateEvents(operation, args, wall) : NO_EVENTS;
  }
}
