/**
 * Replays the JSON commands of an append-only file as the module that logged them ran them. Both modules log a command verbatim, and
 * Dure follows Redis's. valkey-json differs from it:
 *
 * - A JSON.SET of the root removes the key's expiry.
 * - A document that JSON.DEL has emptied remains.
 * - JSON.CLEAR also clears strings and booleans, and makes a fraction 0.0.
 * - JSON.MERGE also removes the nulls from an object that it creates.
 * - A whole result of arithmetic is an integer, also of fractions, and a product is computed as a double.
 * - JSON.STRAPPEND cuts a string at U+0000, and a new name with `/` or `~` is taken for a JSON Pointer.
 * - JSON.ARRTRIM does not count a negative index from the end.
 * - Paths that select several values have another grammar and order.
 *
 * The first five are reproduced. Any other difference makes the command fail, so that its key is left out.
 */

import { byteString, bytesOf } from '../../../base/bytes.ts';
import type { AuxiliaryField } from '../../../rdb/items.ts';
import { ErrorReply } from '../../../resp/value.ts';
import type { LoggedCommand } from './command-parser.ts';

/** A file without an RDB preamble does not name its server. A command then fails if the modules would have different results. */
export type Dialect = 'redis' | 'valkey' | 'unknown';

export interface ReplayedCommand extends LoggedCommand {
  /** The request to send in its place, or the reply to assume. */
  readonly instead?: readonly Uint8Array[] | ErrorReply;
}

const advice = 'import the server, or the file that SAVE writes';
const errorPath = new ErrorReply('ERR', `valkey-json may read its path differently; ${advice}`);

/** A step of a path that both modules read alike: a plain or quoted name, an index, or the last element. */
const plainStep = /\.([a-z_]\w*)|\["([^"\\\0]*)"\]|\['([^"'\\\0]*)'\]|\[(0|-1|[1-9]\d{0,8})\]/giy;

/** The commands that need the script, besides a JSON.SET of the root and a JSON.DEL below it. */
const differing = ['CLEAR', 'MERGE', 'ARRTRIM', 'STRAPPEND', 'NUMINCRBY', 'NUMMULTBY'].map(
  (word) => `JSON.${word}`,
);

/** Runs a command whose result depends on the module. ARGV has the dialect, the command's name, a `$` path and the other arguments. */
const script = bytesOf(String.raw`
local key, dialect, name, path = KEYS[1], ARGV[1], ARGV[2], ARGV[3]
local function fail()
  error({ err = 'ERR its result depends on the JSON module that ran it; ${advice}' })
end
local function as_valkey(command, ...)
  if dialect ~= 'valkey' then fail() end
  redis.call(command, key, ...)
end
local function run() return redis.call(name, key, path, unpack(ARGV, 4)) end
local function type_at(place) return redis.call('EXISTS', key) == 1 and redis.call('JSON.TYPE', key, place)[1] end

if name == 'JSON.SET' then
  run()
  if redis.call('PEXPIRETIME', key) >= 0 then as_valkey('PERSIST') end
elseif name == 'JSON.DEL' then
  local root, expiry = type_at('$'), redis.call('PEXPIRETIME', key)
  run()
  if root and redis.call('EXISTS', key) == 0 then
    as_valkey('JSON.SET', '$', root == 'array' and '[]' or '{}')
    if expiry >= 0 then redis.call('PEXPIREAT', key, string.format('%.0f', expiry)) end
  end
elseif name == 'JSON.CLEAR' then
  local cleared = ({ string = '""', boolean = 'false', number = '0.0' })[type_at(path)]
  if cleared then as_valkey('JSON.SET', path, cleared) else run() end
elseif name == 'JSON.MERGE' then
  local is_new = not type_at(path)
  run()
  if is_new and type_at(path) == 'object' then
    local created = redis.call('JSON.GET', key, path)
    run()
    if dialect ~= 'valkey' and redis.call('JSON.GET', key, path) ~= created then fail() end
  end
elseif name == 'JSON.ARRTRIM' then
  if tonumber(ARGV[4]) < 0 or tonumber(ARGV[5]) < 0 then fail() end
  run()
elseif name == 'JSON.STRAPPEND' then
  run()
  if type_at(path) == 'string' and redis.call('JSON.GET', key, path):find('\\u0000', 1, true) then fail() end
else
  local result = run():sub(2, -2)
  local number = tonumber(result)
  local is_exact_sum = name == 'JSON.NUMINCRBY' and result:find('^-?%d+$') and math.abs(number) < 2 ^ 63
  if number and math.abs(number) >= 2 ^ 53 and not is_exact_sum then fail() end
  if result:find('%.0$') then as_valkey('JSON.SET', path, number == 0 and '0' or result:sub(1, -3)) end
end
`);

export function dialectOf(fields: readonly AuxiliaryField[]): Dialect {
  const has = (name: string): boolean => fields.some((field) => field.name === name);
  return has('valkey-ver') ? 'valkey' : has('redis-ver') ? 'redis' : 'unknown';
}

/** Returns the commands to replay for one of the file. */
export function inDialect(command: LoggedCommand, dialect: Dialect): ReplayedCommand[] {
  const { name, args } = command;
  if (dialect === 'redis' || !name.startsWith('json.') || args.length < 2) return [command];
  if (name === 'json.mset') return setsOf(command).flatMap((set) => inDialect(set, dialect));
  const hasPath = args.length > (name === 'json.strappend' ? 3 : 2);
  const steps = hasPath ? stepsOf(byteString(args[2]!)) : [];
  const mayCreate = name === 'json.set' || name === 'json.merge';
  if (steps === undefined || (mayCreate && /[/~]/.test(steps.at(-1) ?? '')))
    return [{ ...command, instead: errorPath }];

  const word = name === 'json.forget' ? 'JSON.DEL' : name.toUpperCase();
  const operands = [bytesOf(`$${steps.join('')}`), ...args.slice(hasPath ? 3 : 2)];
  const dependsOnModule =
    word === 'JSON.SET' || word === 'JSON.DEL'
      ? (steps.length === 0) === (word === 'JSON.SET')
      : differing.includes(word);
  const instead = dependsOnModule
    ? [bytesOf('EVAL'), script, bytesOf('1'), args[1]!, bytesOf(dialect), bytesOf(word), ...operands]
    : [bytesOf(word), args[1]!, ...operands];
  return [{ ...command, instead }];
}

function setsOf({ args, database }: LoggedCommand): LoggedCommand[] {
  const sets: LoggedCommand[] = [];
  for (let at = 1; at < args.length; at += 3)
    sets.push({ name: 'json.set', args: [bytesOf('JSON.SET'), ...args.slice(at, at + 3)], database });
  return sets;
}

/** Returns the steps of a `$` path or a legacy path in brackets, or undefined unless all are plain. */
function stepsOf(path: string): string[] | undefined {
  if (path === '.') return [];
  const rest = path.startsWith('$') ? path.slice(1) : /^[.[]/.test(path) ? path : `.${path}`;
  const matches = [...rest.matchAll(plainStep)];
  if (matches.reduce((length, [step]) => length + step.length, 0) < rest.length) return undefined;
  return matches.map(([, plain, double, single, index]) => `[${index ?? `"${plain ?? double ?? single}"`}]`);
}
