/** The JSON form of a record's commands, which `XREAD`, server-sent events and `dure changes follow` share. */

import { bytesOf } from '../../base/bytes.ts';
import { escapeControls } from '../../base/control-characters.ts';
import { strictUtf8Text } from '../../base/utf8.ts';
import { type FeedCommand, keyOfCommand } from '../../node/api/changes.ts';

/** An ASCII control character other than a tab or a line end. Its escape would take six times its size. */
const controlCharacter = /[^\t\n\r -~\x80-\uffff]/;

/** Returns a string for text, and `{"base64":"…"}` for any other bytes. */
function bytesJson(bytes: Uint8Array): string {
  const text = strictUtf8Text(bytes);
  const isText = text !== undefined && !controlCharacter.test(text);
  return isText ? escapeControls(JSON.stringify(text)) : `{"base64":"${bytes.toBase64()}"}`;
}

function commandJson(command: FeedCommand): string {
  const { database, name, args } = command;
  const key = keyOfCommand(command);
  const keyField = key === undefined ? '' : `"key":${bytesJson(bytesOf(key))},`;
  return `{"db":${database},"name":"${name}",${keyField}"args":[${args.map(bytesJson).join(',')}]}`;
}

export function commandsJson(commands: readonly FeedCommand[]): string {
  return `[${commands.map(commandJson).join(',')}]`;
}
