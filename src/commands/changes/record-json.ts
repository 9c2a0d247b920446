/** The JSON form of a record's commands, which `XREAD`, server-sent events and `dure changes follow` share. */

import { utf8Bytes } from '../../base/bytes.ts';
import { escapeControls } from '../../base/control-characters.ts';
import { memoizedSteps } from '../../base/memoized.ts';
import type { Steps } from '../../base/steps.ts';
import { strictUtf8Text } from '../../base/utf8.ts';
import { type FeedCommand, type FeedRecord, keyArgumentOf } from '../../node/api/changes.ts';
import { encodedBulk } from '../../resp/long-reply.ts';
import type { EncodedReply } from '../../resp/value.ts';

/** The input of one step. It is a multiple of 3, so that base64 needs no padding in between, and longer than a character. */
const jsonPieceBytes = 48 * 1024;

/** An ASCII control character other than a tab or a line end. Its escape would take six times its size. */
const controlCharacter = /[^\t\n\r -~\x80-\uffff]/;

function textOf(bytes: Uint8Array): string | undefined {
  const text = strictUtf8Text(bytes);
  return text === undefined || controlCharacter.test(text) ? undefined : text;
}

/** Returns a string for text, and `{"base64":"…"}` for any other bytes. */
function bytesJson(bytes: Uint8Array): string {
  const text = textOf(bytes);
  return text === undefined ? `{"base64":"${bytes.toBase64()}"}` : escapeControls(JSON.stringify(text));
}

/** Like `bytesJson`, in pieces. It yields empty ones while it finds out whether the bytes are text. */
function* longBytesJson(bytes: Uint8Array): Generator<string> {
  const slices: Uint8Array[] = [];
  for (let at = 0, end = 0; at < bytes.length; at = end) {
    end = at + jsonPieceBytes;
    // A slice must not end within a character, which has up to three continuation bytes.
    for (let left = 3; left > 0 && ((bytes[end] ?? 0) & 0xc0) === 0x80; left--) end--;
    slices.push(bytes.subarray(at, end));
    if (textOf(slices.at(-1)!) === undefined) return yield* longBase64Json(bytes);
    yield '';
  }
  yield '"';
  for (const slice of slices) yield bytesJson(slice).slice(1, -1);
  yield '"';
}

function* longBase64Json(bytes: Uint8Array): Generator<string> {
  yield '{"base64":"';
  for (let at = 0; at < bytes.length; at += jsonPieceBytes)
    yield bytes.subarray(at, at + jsonPieceBytes).toBase64();
  yield '"}';
}

/** Yields the JSON in pieces, each of which takes a bounded time. */
export function* commandsJsonPieces(commands: readonly FeedCommand[]): Generator<string> {
  let text = '[';
  for (const [index, { database, name, args }] of commands.entries()) {
    const key = keyArgumentOf(name, args);
    const keyField = key === undefined ? '' : `"key":${bytesJson(key)},`;
    text += `${index === 0 ? '' : ','}{"db":${database},"name":"${name}",${keyField}"args":[`;
    for (let at = 0; at < args.length; at++) {
      const arg = args[at]!;
      if (at > 0) text += ',';
      if (text.length + arg.length > jsonPieceBytes) {
        yield text;
        text = '';
      }
      if (arg.length > jsonPieceBytes) yield* longBytesJson(arg);
      else text += bytesJson(arg);
    }
    text += ']}';
  }
  yield `${text}]`;
}

export function commandsJson(commands: readonly FeedCommand[]): string {
  return [...commandsJsonPieces(commands)].join('');
}

/** Returns the JSON of a record's commands as a bulk string, in one chunk. All readers of the record share it. */
export const commandsBulk: (record: FeedRecord) => Steps<EncodedReply> = memoizedSteps(function* ({
  commands,
}) {
  const parts: Uint8Array[] = [];
  for (const piece of commandsJsonPieces(commands)) {
    if (piece !== '') parts.push(utf8Bytes(piece));
    yield;
  }
  return yield* encodedBulk(parts);
});
