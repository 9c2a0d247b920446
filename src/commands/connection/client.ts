/** CLIENT: inspects, configures and closes connections. */

import { type ByteString, byteString, bytesOf, utf8Text } from '../../base/bytes.ts';
import { memoized } from '../../base/memoized.ts';
import { TOPIC_CHANNEL, TOPIC_PATTERN, TOPIC_SHARD, type TopicKind } from '../../node/api/pubsub.ts';
import { parseSafeInteger } from '../../resp/number.ts';
import { OK, VerbatimReply } from '../../resp/value.ts';
import { clampedIntegerOf, isWord, refuse, syntaxError } from '../arguments.ts';
import { errorReply, subcommandError } from '../error-replies.ts';
import type { Session } from '../session/session.ts';
import type { Call, HandlerTable } from '../table/command.ts';
import { ageOf, filterOf, flagsOf, idleTimeOf, isFilterWord } from './client-filters.ts';
import { CLIENT_TRACKING_HANDLERS, trackingRedirectOf } from './client-tracking.ts';

const errorName = errorReply('ERR Client names cannot contain spaces, newlines or special characters.');
/** Limits the CLIENT LIST reply, because names can be long and an id can be repeated. */
const listBytesMax = 128 * 1024 * 1024;
const errorListLong = errorReply(
  `ERR the list would be more than ${listBytesMax} bytes; ask for fewer clients by ID`,
);
const errorNoClient = errorReply('ERR No such client');
const errorClientId = errorReply('ERR Invalid client ID');
const errorUnblock = errorReply('ERR CLIENT UNBLOCK reason should be TIMEOUT or ERROR');

/** Returns true for printable ASCII without spaces, which keeps CLIENT LIST parseable. */
function isPrintable(bytes: Uint8Array): boolean {
  return bytes.every((byte) => byte > 0x20 && byte < 0x7f);
}

/** @throws CommandError if this is not a valid client name */
export function checkName(name: Uint8Array): void {
  if (!isPrintable(name)) refuse(errorName);
}

/** Sets the client name. An empty name clears it. */
export function setName(session: Session, name: Uint8Array): void {
  checkName(name);
  session.name = byteString(name);
}

function setinfo(call: Call): void {
  const { args, session } = call;
  const isName = isWord(args[2]!, 'LIB-NAME');
  if (!isName && !isWord(args[2]!, 'LIB-VER')) {
    refuse(errorReply(`ERR Unrecognized option '${utf8Text(args[2]!)}'`));
  }
  if (!isPrintable(args[3]!)) {
    const field = isName ? 'lib-name' : 'lib-ver';
    refuse(errorReply(`ERR ${field} cannot contain spaces, newlines or special characters.`));
  }
  if (isName) session.libraryName = byteString(args[3]!);
  else session.libraryVersion = byteString(args[3]!);
  call.reply(OK);
}

/** Formats one line of CLIENT LIST. Fields that Dure does not track are omitted. */
export function describeSession(session: Session, wall: number, monotonic: number): ByteString {
  const { link, subscriptions: listener } = session;
  const subscriptions = (kind: TopicKind): number => listener?.names[kind]?.size ?? 0;
  return [
    `id=${session.id}`,
    `addr=${session.address}`,
    `laddr=${session.localAddress}`,
    `name=${session.name}`,
    `age=${ageOf(session, wall)}`,
    `idle=${idleTimeOf(session, wall, monotonic)}`,
    `flags=${flagsOf(session)}`,
    `db=${session.database}`,
    `sub=${subscriptions(TOPIC_CHANNEL)}`,
    `psub=${subscriptions(TOPIC_PATTERN)}`,
    `ssub=${subscriptions(TOPIC_SHARD)}`,
    'multi=-1',
    `qbuf=${link.inputBytesQueued}`,
    `obl=${link.outputBytesQueued}`,
    `omem=${link.outputBytesQueued}`,
    `cmd=${session.lastCommand === '' ? 'NULL' : session.lastCommand}`,
    `user=${session.authenticated ? session.account.name : '(superuser)'}`,
    `redir=${trackingRedirectOf(session)}`,
    `resp=${session.protocol}`,
    `lib-name=${session.libraryName}`,
    `lib-ver=${session.libraryVersion}`,
    `tot-net-in=${link.inputBytes}`,
    `tot-net-out=${link.outputBytes}`,
    `tot-cmds=${session.commandCount}`,
  ].join(' ');
}

function line(call: Call, session: Session): string {
  return `${describeSession(session, call.node.wall(), call.node.monotonic())}\n`;
}

function list(call: Call): void {
  const { args } = call;
  const sessions = [...call.context.server.sessions()];
  // Redis reports the surplus argument before an unknown type.
  if (args.length === 5 && isWord(args[2]!, 'TYPE')) syntaxError();
  let selected: readonly Session[];
  if (args.length > 3 && isWord(args[2]!, 'ID') && !args.slice(4).some(isFilterWord)) {
    // Redis lists these in the order of the arguments.
    const byId = new Map(sessions.map((session) => [session.id, session]));
    selected = args.slice(3).flatMap((arg) => byId.get(parseSafeInteger(arg) ?? refuse(errorClientId)) ?? []);
  } else selected = sessions.filter(filterOf(call, false));
  const lines = selected.map(memoized((session: Session) => line(call, session)));
  if (lines.reduce((sum, { length }) => sum + length, 0) > listBytesMax) refuse(errorListLong);
  call.reply(new VerbatimReply(bytesOf(lines.join(''))));
}

function reply(call: Call): void {
  const { session } = call;
  const mode = call.args[2]!;
  if (isWord(mode, 'ON')) {
    session.replyMode = 'on';
    call.muted = false;
    call.reply(OK);
  } else if (isWord(mode, 'OFF')) {
    session.replyMode = 'off';
    call.silent();
  } else if (isWord(mode, 'SKIP')) {
    if (session.replyMode === 'on') session.replyMode = 'skip-next';
    call.silent();
  } else syntaxError();
}

function unblock(call: Call): void {
  const { args, context } = call;
  const [, , client, reason] = args;
  if (args.length > 4) refuse(subcommandError('CLIENT', 'UNBLOCK'));
  const isError = reason !== undefined && isWord(reason, 'ERROR');
  if (reason !== undefined && !isError && !isWord(reason, 'TIMEOUT')) refuse(errorUnblock);
  const id = clampedIntegerOf(client!);
  const end = [...context.server.sessions()].find((session) => session.id === id)?.unblock;
  end?.(isError);
  call.reply(end === undefined ? 0 : 1);
}

function kill(call: Call): void {
  const { args, session } = call;
  const sessions = [...call.context.server.sessions()];
  if (args.length === 3) {
    const address = byteString(args[2]!);
    const found = sessions.find((candidate) => candidate.address === address);
    if (found === undefined) refuse(errorNoClient);
    call.reply(OK);
    close(found, session);
    return;
  }
  const victims = sessions.filter(filterOf(call, true));
  call.reply(victims.length);
  for (const victim of victims) close(victim, session);
}

/** Closes a connection. The caller's own connection is closed after its reply has been sent. */
function close(victim: Session, self: Session): void {
  victim.link.close(victim === self ? 'after-replies' : 'at-once');
}

function onOff(call: Call): boolean {
  if (isWord(call.args[2]!, 'ON')) return true;
  return isWord(call.args[2]!, 'OFF') ? false : syntaxError();
}

export const CLIENT_HANDLERS: HandlerTable = {
  ...CLIENT_TRACKING_HANDLERS,
  'client|id': (call) => call.reply(call.session.id),
  'client|getname': (call) => call.reply(call.session.name === '' ? null : bytesOf(call.session.name)),
  'client|setname': (call) => {
    setName(call.session, call.args[2]!);
    call.reply(OK);
  },
  'client|setinfo': setinfo,
  'client|capa': (call) => {
    if (call.args.slice(2).some((name) => isWord(name, 'REDIRECT')))
      call.session.hasRedirectCapability = true;
    call.reply(OK);
  },
  'client|info': (call) => call.reply(new VerbatimReply(bytesOf(line(call, call.session)))),
  'client|list': list,
  'client|reply': reply,
  'client|kill': kill,
  'client|unblock': unblock,
  'client|no-evict': (call) => {
    call.session.noEvict = onOff(call);
    call.reply(OK);
  },
  'client|no-touch': (call) => {
    const { session } = call;
    session.noTouch = onOff(call);
    session.requestOptions = { ...session.requestOptions, isUntouched: session.noTouch };
    call.reply(OK);
  },
};
