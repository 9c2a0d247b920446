/**
 * How the events of updates are called: what Redis says of the commands that are made of them.
 *
 * RENAME, COPY and MOVE are made of several updates, and say their events themselves.
 */

import { byteString } from '../../base/bytes.ts';
import { UpdateError, type UpdateReply } from '../../node/api/api.ts';

const none: readonly string[] = [];

/** Of a value that was set. One whose time is past is gone at once. */
function ofSet(expireAt: Uint8Array | undefined, wall: number): readonly string[] {
  const at = timeOf(expireAt);
  if (at === 0) return ['set'];
  return at <= wall ? ['set', 'expire', 'expired'] : ['set', 'expire'];
}

function timeOf(bytes: Uint8Array | undefined): number {
  return bytes === undefined ? 0 : Number(byteString(bytes));
}

/** See `EventsOf`. */
export function eventsOf(
  operation: string,
  args: readonly Uint8Array[],
  reply: UpdateReply,
  hasWritten: boolean,
  wall: number,
): readonly string[] {
  if (reply instanceof UpdateError) return none;
  switch (operation) {
    case 'set': {
      const miss = reply === null && byteString(args[1]!).includes('G') ? ['keymiss'] : none;
      return hasWritten ? [...miss, ...ofSet(args[2], wall)] : miss;
    }
    case 'getex': {
      if (reply === null) return ['keymiss'];
      const at = timeOf(args[0]);
      if (at === 0) return hasWritten ? ['persist'] : none;
      return [at <= wall ? 'del' : 'expire'];
    }
    case 'getdel':
      return [reply === null ? 'keymiss' : 'del'];
    case 'append':
      return ['append'];
    case 'bits': {
      // Where all would overflow nothing was set.
      const steps = args.map((step) => byteString(step)).filter((step) => !step.startsWith('O'));
      const isSet = (step: string, at: number): boolean =>
        !step.startsWith('G') && (reply as readonly UpdateReply[])[at] !== null;
      return hasWritten && steps.some(isSet) ? ['setbit'] : none;
    }
    case 'setrange':
      return args[1]!.length > 0 ? ['setrange'] : none;
    case 'incr':
      return ['incrby'];
    case 'incrbyfloat':
      return ['incrbyfloat'];
    case 'expire':
      if (!hasWritten) return none;
      return [timeOf(args[0]) <= wall ? 'del' : 'expire'];
    case 'persist':
      return hasWritten ? ['persist'] : none;
    case 'putmatch':
      return hasWritten ? ofSet(args[2], wall) : none;
    case 'del':
    case 'delsame':
    case 'delmatch':
      return hasWritten ? ['del'] : none;
    default:
      return none;
  }
}
