/**
 * The update functions that apply to a key of any type (deletion and expiry), and their keyspace events. Their names and argument layouts
 * are part of the peer protocol.
 *
 * RENAME, COPY and MOVE consist of several updates, and emit their own events.
 */

import { byteString, equalBytes } from '../../base/bytes.ts';
import type { UpdateContext, UpdateFunction, UpdateResult } from '../../node/api/api.ts';
import type { RowBody } from '../../rows/row.ts';
import { type Args, keep, NO_EVENTS, numberOf, remove, removeUnseen } from './update-results.ts';

/** `del`. Replies 1 if the key existed. */
function del(current: RowBody | undefined): UpdateResult {
  return current === undefined ? removeUnseen(0) : remove(1);
}

/** `delsame value expireAt`: deletes the key only if its value and expiry time match. Replies 1 if it did. */
function delsame(current: RowBody | undefined, args: Args): UpdateResult {
  if (current === undefined) return removeUnseen(0);
  if (current.expireAt !== numberOf(args[1])) return keep(0);
  return equalBytes(current.value, args[0]!) ? remove(1) : keep(0);
}

/**
 * Returns true if the key's causal context still equals `seen`. An empty context matches only by identity.
 * The option `X` also requires the key to exist: expiry does not change the context, so a client that read a
 * value passes it.
 */
export function matchesContext(
  current: RowBody | undefined,
  seen: Uint8Array,
  options: Uint8Array | undefined,
  context: UpdateContext,
): boolean {
  if (current === undefined && options !== undefined && byteString(options).includes('X')) return false;
  const now = context.contextOf();
  return now === seen || (seen.length > 0 && equalBytes(now, seen));
}

/** `delmatch context [options]`: like `putmatch`, but deletes the key. */
function delmatch(current: RowBody | undefined, args: Args, context: UpdateContext): UpdateResult {
  if (!matchesContext(current, args[0]!, args[1], context)) return keep(0);
  return current === undefined ? keep(1) : remove(1);
}

/** `expire expireAt conditions`, with any of `NX XX GT LT`. Replies 1 if the expiry was set. */
function expire(current: RowBody | undefined, args: Args, context: UpdateContext): UpdateResult {
  const at = numberOf(args[0]);
  if (current === undefined) return at <= context.wall && args[1]!.length === 0 ? removeUnseen(0) : keep(0);
  const conditions = byteString(args[1]!).split(' ');
  const old = current.expireAt;
  if (conditions.includes('NX') && old !== 0) return keep(0);
  if (conditions.includes('XX') && old === 0) return keep(0);
  if (conditions.includes('GT') && (old === 0 || at <= old)) return keep(0);
  if (conditions.includes('LT') && old !== 0 && at >= old) return keep(0);
  if (at <= context.wall) return remove(1);
  return { reply: 1, body: { kind: current.kind, value: current.value, expireAt: at } };
}

/** `persist`. Replies 1 if the key had an expiry time. */
function persist(current: RowBody | undefined): UpdateResult {
  if (current === undefined || current.expireAt === 0) return keep(0);
  return { reply: 1, body: { kind: current.kind, value: current.value, expireAt: 0 } };
}

export const KEY_UPDATES: ReadonlyMap<string, UpdateFunction> = new Map<string, UpdateFunction>([
  ['del', del],
  ['delsame', delsame],
  ['delmatch', delmatch],
  ['expire', expire],
  ['persist', persist],
]);

/** Returns the keyspace events of one of `KEY_UPDATES` that has written, and none for any other operation. */
export function keyUpdateEvents(operation: string, args: Args, wall: number): readonly string[] {
  switch (operation) {
    case 'expire':
      return [numberOf(args[0]) <= wall ? 'del' : 'expire'];
    case 'persist':
      return ['persist'];
    case 'del':
    case 'delsame':
    case 'delmatch':
      return ['del'];
    default:
      return NO_EVENTS;
  }
}
