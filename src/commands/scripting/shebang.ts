/**
 * Parses a script's optional shebang line, which names the language and the script's flags.
 *
 * ```
 * #!lua flags=no-writes
 * ```
 */

import { byteString } from '../../base/bytes.ts';
import { SCRIPT_FLAGS } from '../../ports/scripts.ts';
import { splitInline } from '../../resp/inline.ts';
import { ErrorReply } from '../../resp/value.ts';
import { refuse } from '../arguments.ts';
import { errorReply } from '../error-replies.ts';

export interface Shebang {
  /** The source from the end of the shebang line on, which preserves line numbers. */
  readonly body: Uint8Array;
  /** The `name=value` tokens after the engine name. */
  readonly options: readonly string[];
}

const engine = '#!lua';

/** Parses the shebang line, or returns undefined if there is none. @throws CommandError */
function shebangOf(source: Uint8Array): Shebang | undefined {
  if (source[0] !== 0x23 || source[1] !== 0x21) return undefined;
  const end = source.indexOf(0x0a);
  if (end < 0) refuse(errorReply('ERR Invalid script shebang'));
  const tokens = splitInline(source, 0, end);
  if (tokens === undefined) refuse(errorReply('ERR Invalid engine in script shebang'));
  const [name, ...options] = tokens.map((word) => byteString(word));
  if (name !== engine) refuse(ErrorReply.ofLine(`ERR Unexpected engine in script shebang: ${name}`));
  return { body: source.subarray(end), options };
}

/** Returns true if the flags include `no-writes`. @throws CommandError for an unknown flag */
function hasNoWritesFlag(flags: readonly string[]): boolean {
  for (const flag of flags) {
    if (!SCRIPT_FLAGS.includes(flag))
      refuse(ErrorReply.ofLine(`ERR Unexpected flag in script shebang: ${flag}`));
  }
  return flags.includes('no-writes');
}

/** Returns the body of an EVAL script, and whether it is read-only. @throws CommandError */
export function readScript(source: Uint8Array): { readonly body: Uint8Array; readonly isReadOnly: boolean } {
  const shebang = shebangOf(source);
  if (shebang === undefined) return { body: source, isReadOnly: false };
  const { body, options } = shebang;
  let isReadOnly = false;
  for (const option of options) {
    if (!option.startsWith('flags=')) refuse(ErrorReply.ofLine(`ERR Unknown lua shebang option: ${option}`));
    const flags = option.slice(6).split(',');
    if (hasNoWritesFlag(flags.filter((flag) => flag !== ''))) isReadOnly = true;
  }
  return { body, isReadOnly };
}
