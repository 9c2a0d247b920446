/**
 * Rewrites the commands that Redis 8 and Valkey 9 replicate and log as simpler ones with the same effect.
 *
 * A server passes a command on only if it took effect, so its conditions held and are dropped. The import then has to
 * find expiry times only in SET and HPEXPIREAT. The state of idempotent producers (Redis 8.6) and of BLESS (Redis 8.12) is
 * dropped, as it is from an RDB file; `dropped-state.ts` reports that.
 */

import { byteString, bytesOf } from '../../base/bytes.ts';
import { isWord } from '../../commands/arguments.ts';

type Args = readonly Uint8Array[];

/** Returns the commands that replace a command. */
type Rewrite = (args: Args) => Args[];

const rewrites: ReadonlyMap<string, Rewrite> = new Map<string, Rewrite>([
  ['set', (args) => [withoutComparison(args)]],
  ['msetex', setsOf],
  ['delex', (args) => [[bytesOf('DEL'), args[1]!]]],
  ['delifeq', (args) => [[bytesOf('DEL'), args[1]!]]],
  ['hsetex', hashSetsOf],
  ['hgetdel', (args) => [[bytesOf('HDEL'), args[1]!, ...args.slice(4)]]],
  ['xadd', withoutStreamOptions],
  ['xtrim', withoutStreamOptions],
  ['bless', () => []],
  ['xcfgset', () => []],
  ['xidmprecord', () => []],
]);

/** Returns the commands to replay for one of the source, which may be none. */
export function simplified<Command extends { readonly name: string; readonly args: Args }>(
  command: Command,
): Command[] {
  const rewrite = command.args.length < 2 ? undefined : rewrites.get(command.name);
  if (rewrite === undefined) return [command];
  return rewrite(command.args).map((args) =>
    args === command.args ? command : { ...command, name: byteString(args[0]!).toLowerCase(), args },
  );
}

function isAnyWord(arg: Uint8Array, words: readonly string[]): boolean {
  return words.some((word) => isWord(arg, word));
}

function withoutComparison(args: Args): Args {
  const at = args.findIndex((arg, index) => index >= 3 && isAnyWord(arg, ['IFEQ', 'IFNE', 'IFDEQ', 'IFDNE']));
  return at < 0 ? args : withoutComparison(args.toSpliced(at, 2));
}

/** MSETEX becomes one SET for each key. */
function setsOf(args: Args): Args[] {
  const end = 2 + 2 * Number(byteString(args[1]!));
  if (!(end > 2 && end <= args.length)) return [args];
  const expiry = args.slice(end).filter((arg) => !isAnyWord(arg, ['NX', 'XX']));
  const sets: Args[] = [];
  for (let at = 2; at < end; at += 2) sets.push([bytesOf('SET'), args[at]!, args[at + 1]!, ...expiry]);
  return sets;
}

/** HSETEX becomes HSET and HPEXPIREAT. It remains under KEEPTTL, because HSET removes the expiry of a field. */
function hashSetsOf(args: Args): Args[] {
  const key = args[1]!;
  let pairs: Args = [];
  let expireAt: number | undefined;
  let keepsExpiry = false;
  for (let at = 2; at < args.length; at++) {
    const arg = args[at]!;
    const number = at + 1 < args.length ? Number(byteString(args[at + 1]!)) : Number.NaN;
    if (isWord(arg, 'FIELDS') && number > 0) {
      pairs = args.slice(at + 2, at + 2 + 2 * number);
      at += 1 + pairs.length;
    } else if (isAnyWord(arg, ['PXAT', 'EXAT'])) {
      expireAt = isWord(arg, 'EXAT') ? number * 1000 : number;
      at++;
    } else if (isWord(arg, 'KEEPTTL')) keepsExpiry = true;
    else if (!isAnyWord(arg, ['NX', 'XX', 'FNX', 'FXX'])) return [args];
  }
  const fields = pairs.filter((_, at) => at % 2 === 0);
  const count = ['FIELDS', String(fields.length)].map(bytesOf);
  if (keepsExpiry) return [[args[0]!, key, bytesOf('KEEPTTL'), ...count, ...pairs]];
  const set = [bytesOf('HSET'), key, ...pairs];
  if (expireAt === undefined) return [set];
  return [set, [bytesOf('HPEXPIREAT'), key, bytesOf(String(expireAt)), ...count, ...fields]];
}

/**
 * Removes IDMP, IDMPAUTO and LIMIT from XADD or XTRIM. A server replaces `~` with the exact result but keeps LIMIT,
 * which its replicas ignore and which a client may not combine with `=`.
 */
function withoutStreamOptions(args: Args): Args[] {
  const { kept, end, isIdempotent } = streamOptionsOf(args);
  // Redis also passes on an XADD that it recognized as a duplicate, and leaves its ID as `*`.
  if (isIdempotent && end < args.length && byteString(args[end]!) === '*') return [];
  return [kept.length === end ? args : [...kept, ...args.slice(end)]];
}

/** Reads the options of XADD or XTRIM. `kept` has the arguments before `end` that Dure takes. */
export function streamOptionsOf(args: Args): { kept: Args; end: number; isIdempotent: boolean } {
  const kept = args.slice(0, 2);
  let isIdempotent = false;
  let at = 2;
  while (at < args.length) {
    const arg = args[at]!;
    if (isAnyWord(arg, ['IDMP', 'IDMPAUTO'])) {
      isIdempotent = true;
      at += isWord(arg, 'IDMP') ? 3 : 2;
    } else if (isWord(arg, 'LIMIT')) at += 2;
    else if (isAnyWord(arg, ['MAXLEN', 'MINID'])) {
      const hasSign = at + 1 < args.length && ['=', '~'].includes(byteString(args[at + 1]!));
      const end = at + (hasSign ? 3 : 2);
      kept.push(...args.slice(at, end));
      at = end;
    } else if (isAnyWord(arg, ['NOMKSTREAM', 'KEEPREF', 'DELREF', 'ACKED'])) kept.push(args[at++]!);
    else break;
  }
  return { kept, end: at, isIdempotent };
}
