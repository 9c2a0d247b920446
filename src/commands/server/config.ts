/**
 * CONFIG: reads and changes this node's parameters at run time. Changes are lost on restart, so permanent
 * settings belong in the configuration file. The exceptions are `notify-keyspace-events` and `cross-slot`, which
 * apply to all nodes and are persisted.
 */

import { byteString, utf8Text } from '../../base/bytes.ts';
import { matchesAll, matchesGlob, PATTERN_CHARS_MAX } from '../../base/glob.ts';
import { type ErrorReply, MapReply, OK, type RespValue } from '../../resp/value.ts';
import { refuse, syntaxError } from '../arguments.ts';
import { errorReply } from '../error-replies.ts';
import type { Call, HandlerTable } from '../table/command.ts';
import type { Setting } from './server-context.ts';

function get(call: Call): void {
  const { settings } = call.context.server;
  const patterns = call.args.slice(2).map((arg) => byteString(arg).toLowerCase());
  const pairs: [RespValue, RespValue][] = [];
  for (const setting of settings) {
    const isMatch = patterns.some(
      (pattern) =>
        matchesAll(pattern) || (pattern.length <= PATTERN_CHARS_MAX && matchesGlob(pattern, setting.name)),
    );
    if (isMatch) pairs.push([setting.name, setting.get()]);
  }
  call.reply(new MapReply(pairs));
}

function failure(name: string, problem: string): ErrorReply {
  return errorReply(`ERR CONFIG SET failed (possibly related to argument '${name}') - ${problem}`);
}

/** Validates all parameters before changing any. */
function set(call: Call): void {
  const { args } = call;
  const { settings } = call.context.server;
  if (args.length % 2 === 1) syntaxError();
  const changes = new Map<Setting, string>();
  for (let at = 2; at < args.length; at += 2) {
    const given = utf8Text(args[at]!);
    const name = given.toLowerCase();
    const setting = settings.find((candidate) => candidate.name === name);
    if (setting === undefined) {
      refuse(errorReply(`ERR Unknown option or number of arguments for CONFIG SET - '${given}'`));
    }
    if (setting.set === undefined) {
      const instead = setting.readOnlyHint === undefined ? '' : `: ${setting.readOnlyHint}`;
      refuse(failure(given, `can't set immutable config${instead}`));
    }
    if (changes.has(setting)) refuse(failure(given, 'duplicate parameter'));
    changes.set(setting, utf8Text(args[at + 1]!));
  }
  for (const [setting, value] of changes) {
    const problem = setting.problem?.(value);
    if (problem !== undefined) refuse(failure(setting.name, problem));
  }
  let waiting = changes.size;
  let refusal: ErrorReply | undefined;
  if (waiting === 0) call.reply(OK);
  for (const [setting, value] of changes) {
    setting.set!(value, (problem) => {
      if (problem !== undefined) refusal ??= failure(setting.name, problem);
      if (--waiting === 0) call.reply(refusal ?? OK);
    });
  }
}

function resetstat(call: Call): void {
  call.context.statistics.reset();
  call.context.server.resetStats();
  call.reply(OK);
}

export const CONFIG_HANDLERS: HandlerTable = {
  'config|get': get,
  'config|set': set,
  'config|resetstat': resetstat,
};
