/** Reads text, lists and fields from RESP2 replies, without checking their types. */

import { type ByteString, byteString } from '../base/bytes.ts';
import { ErrorReply, type RespValue, SimpleString } from '../resp/value.ts';
import { TransferError } from './errors.ts';

export function textOf(reply: RespValue | undefined): ByteString {
  if (reply instanceof Uint8Array) return byteString(reply);
  return reply instanceof SimpleString ? reply.text : String(reply ?? '');
}

/** Returns a field of an INFO reply. */
export function infoField(info: string, name: string): string | undefined {
  return new RegExp(`^${name}:(.*?)\r?$`, 'm').exec(info)?.[1];
}

export function listOf(reply: RespValue | undefined): readonly RespValue[] {
  return Array.isArray(reply) ? reply : [];
}

/** Returns a field of a reply that alternates names and values. */
export function fieldOf(reply: RespValue, name: string): RespValue | undefined {
  const items = listOf(reply);
  const at = items.findIndex((item, index) => index % 2 === 0 && textOf(item) === name);
  return at < 0 ? undefined : items[at + 1];
}

/** Unlike `listOf`, it checks the type. @param failure begins the message @throws TransferError */
export function itemsOf(reply: RespValue | undefined, failure: string): readonly RespValue[] {
  if (Array.isArray(reply)) return reply;
  throw new TransferError(`${failure}: ${reply instanceof ErrorReply ? reply.text : 'unexpected reply'}`);
}
