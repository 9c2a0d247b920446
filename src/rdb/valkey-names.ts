/**
 * Finds the names in a function library that Valkey and Dure have, and Redis lacks. Redis exits on a file with a library that fails to
 * load, and a Redis replica skips one. Running the library would not find them all, because a function uses its names only when it is called.
 */

import { byteString } from '../base/bytes.ts';

/** The tokens of Lua 5.1: a long comment or string, a short comment or string, a word or number, or an operator. */
const luaToken =
  /(?:--)?\[(=*)\[[\s\S]*?\]\1\]|--[^\r\n]*|(["'])[\s\S]*?(?<!\\)(?:\\\\)*\2|\w+|\.\.+|[=~<>]=|\S/g;
/** Fields of the table `redis`. In Redis, reading one is an error while the library loads, and gives nil in a function. */
const valkeyFields: ReadonlySet<string> = new Set(['SERVER_NAME', 'VALKEY_VERSION', 'VALKEY_VERSION_NUM']);

interface Block {
  readonly isFunction: boolean;
  /** A local variable or parameter named `server` hides the global one. */
  hidesServer: boolean;
}

/** Returns the first such name, or undefined. @param source of a library that compiles */
export function valkeyNameIn(source: Uint8Array): string | undefined {
  const body = byteString(source, source.indexOf(0x0a) + 1);
  const tokens = (body.match(luaToken) ?? []).filter((token) => !token.startsWith('--'));
  const blocks: Block[] = [{ isFunction: false, hidesServer: false }];
  /** The variables of a `for` belong to the block that its `do` opens. */
  let loopHidesServer = false;
  for (let at = 0; at < tokens.length; at++) {
    const token = tokens[at]!;
    if (token === 'server') {
      const isHidden = blocks.some(({ hidesServer }) => hidesServer);
      if (isVariableAt(tokens, at) ? !isHidden : tokens[at - 2] === '_G') return token;
    } else if (valkeyFields.has(token)) {
      if (tokens[at - 2] === 'redis' && !blocks.some(({ isFunction }) => isFunction)) return token;
    } else if (token === 'local' && tokens[at + 1] === 'function') {
      blocks.at(-1)!.hidesServer ||= tokens[at + 2] === 'server';
    } else if (token === 'local' || token === 'for') {
      const names = namesAt(tokens, at + 1);
      at += 2 * names.length - 1;
      if (token === 'for') loopHidesServer = names.includes('server');
      // In `local server = server`, the value is still the global one.
      else if (names.includes('server') && !isUsedInValues(tokens, at + 1)) blocks.at(-1)!.hidesServer = true;
    } else if (token === 'function') {
      at = Math.max(at, tokens.indexOf('(', at));
      blocks.push({ isFunction: true, hidesServer: namesAt(tokens, at + 1).includes('server') });
    } else if (token === 'do' || token === 'if' || token === 'repeat') {
      blocks.push({ isFunction: false, hidesServer: token === 'do' && loopHidesServer });
      loopHidesServer = false;
    } else if (token === 'else' || token === 'elseif') blocks.at(-1)!.hidesServer = false;
    else if ((token === 'end' || token === 'until') && blocks.length > 1) blocks.pop();
  }
  return undefined;
}

/** Returns the names of a list that is separated by commas. */
function namesAt(tokens: readonly string[], start: number): string[] {
  const names = [tokens[start] ?? ''];
  for (let at = start + 1; tokens[at] === ','; at += 2) names.push(tokens[at + 1] ?? '');
  return names;
}

/** Returns true if the token is the variable `server`, and not a field or the key of a table. */
function isVariableAt(tokens: readonly string[], at: number): boolean {
  return tokens[at] === 'server' && !['.', ':'].includes(tokens[at - 1]!) && tokens[at + 1] !== '=';
}

/** Returns true if the values after a `=` use that variable. They end where a word follows an operand, and begins the next statement. */
function isUsedInValues(tokens: readonly string[], start: number): boolean {
  for (let at = start + 1; tokens[start] === '=' && at < tokens.length; at++) {
    const followsOperand = /^(?!(and|or|not)$)([\w"')\]}]|\[.)/.test(tokens[at - 1]!);
    if (followsOperand && /^(?!(and|or)$)[\w;]/.test(tokens[at]!)) return false;
    if (isVariableAt(tokens, at)) return true;
  }
  return false;
}
