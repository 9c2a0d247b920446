/** Helpers that the update functions of all data types use to read their arguments and build their results. */

import { byteString } from '../../base/bytes.ts';
import { UpdateError, type UpdateReply, type UpdateResult } from '../../node/api/api.ts';
import { BODY_DELETE_UNSEEN, BODY_TOMBSTONE } from '../../rows/row.ts';

export const WRONG_TYPE = 'WRONGTYPE Operation against a key holding the wrong kind of value';

export const NO_EVENTS: readonly string[] = [];

export type Args = readonly Uint8Array[];

export function keep(reply: UpdateReply): UpdateResult {
  return { reply };
}

export function fail(message: string): UpdateResult {
  return { reply: new UpdateError(message) };
}

export function remove(reply: UpdateReply): UpdateResult {
  return { reply, body: BODY_TOMBSTONE };
}

/** Deletes a key that is absent here, because another replica may hold it. */
export function removeUnseen(reply: UpdateReply): UpdateResult {
  return { reply, body: BODY_DELETE_UNSEEN };
}

export function numberOf(arg: Uint8Array | undefined): number {
  return arg === undefined ? 0 : Number(byteString(arg));
}
