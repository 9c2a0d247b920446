/** CLIENT: inspects, configures and closes connections. */

import { type ByteString, byteString, bytesOf, utf8Text } from '../../base/bytes.ts';
import { memoized } from '../../base/memoized.ts';
import { TOPIC_CHANNEL, TOPIC_PATTERN, TOPIC_SHARD, type TopicKind } from '../../node/api/pubsub.ts';
import { parseSafeInteger } from '../../resp/number.ts';
import { OK, VerbatimReply } from '../../resp/value.ts';
import { clampedIntegerOf, isWord, refuse, syntaxError } from '../arguments.ts';
import { errorReply, subcommandError } from '../error-replies.ts';
import type { Session } from '../session/session.ts';
import type { Call, CommandContext, HandlerTable } from '../table/command.ts';
import { CLIENT_TRACKING_HANDLERS, trackingRedirectOf } from './client-tracking.ts';

const errorName = errorReply('ERR Client names cannot contain spaces, newlines or special characters.');
/** Limits the CLIENT LIST reply, because names can be long and an id can be repeated. */
const listBytesMax = 128 * 1024 * 1024;
const errorListLong = errorReply(
  `ERR the list would be more than ${listBytesMax} bytes; ask for fewer clients by ID`,
);
const errorNoClient = errorReply('ERR No such client');
const errorClientId = errorReply('ERR Invalid client ID');
const errorKillId = errorReply('ERR client-id should be greater than 0');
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
  const age = Math.max(0, Math.floor((wall - session.createdAt) / 1000));
  const idle = session.lastCommandAt === 0 ? age : Math.floor((monotonic - session.lastCommandAt) / 1000);
  const { link, subscriptions: listener } = session;
  const subscriptions = (kind: TopicKind): number => listener?.names[kind]?.size ?? 0;
  const { tracking } = session;
  const letters: readonly (readonly [string, boolean | undefined])[] = [
    ['O', session.isMonitor],
    ['P', isSubscriber(session)],
    ['b', session.blocked],
    ['t', tracking !== undefined],
    ['R', tracking?.isRedirectBroken],
    ['B', tracking?.options.isBroadcast],
    ['r', session.readOnly],
    ['e', session.noEvict],
    ['T', session.noTouch],
  ];
  const flags = letters.map(([letter, isOn]) => (isOn === true ? letter : '')).join('');
  return [
    `id=${session.id}`,
    `addr=${session.address}`,
    `laddr=${session.localAddress}`,
    `name=${session.name}`,
    `age=${age}`,
    `idle=${idle}`,
    `flags=${flags === '' ? 'N' : flags}`,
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

function isSubscriber({ subscriptions }: Session): boolean {
  return subscriptions !== undefined && subscriptions.size > 0;
}

/**
 * Returns the filter for a client type. Sessions with subscriptions are `pubsub`, and all others are
 * `normal`.
 */
function filterOfType(type: Uint8Array): Filter {
  if (isWord(type, 'NORMAL')) return (session) => !isSubscriber(session);
  if (isWord(type, 'PUBSUB')) return isSubscriber;
  for (const other of ['MASTER', 'SLAVE', 'REPLICA']) if (isWord(type, other)) return () => false;
  return refuse(errorReply(`ERR Unknown client type '${utf8Text(type)}'`));
}

function list(call: Call): void {
  const { args } = call;
  const sessions = [...call.context.server.sessions()];
  let selected: readonly Session[] = sessions;
  if (args.length === 4 && isWord(args[2]!, 'TYPE')) {
    selected = sessions.filter(filterOfType(args[3]!));
  } else if (args.length > 3 && isWord(args[2]!, 'ID')) {
    const byId = new Map(sessions.map((session) => [session.id, session]));
    selected = args.slice(3).flatMap((arg) => byId.get(parseSafeInteger(arg) ?? refuse(errorClientId)) ?? []);
  } else if (args.length !== 2) {
    syntaxError();
  }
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

type Filter = (session: Session) => boolean;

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
  const filters: Filter[] = [];
  let skipsMe = true;
  for (let at = 2; at < args.length; at += 2) {
    const value = args[at + 1];
    if (value === undefined) syntaxError();
    if (isWord(args[at]!, 'SKIPME')) {
      if (!isWord(value, 'YES') && !isWord(value, 'NO')) syntaxError();
      skipsMe = isWord(value, 'YES');
    } else {
      filters.push(filterOf(call.context, args[at]!, value));
    }
  }
  const victims = sessions.filter(
    (candidate) => filters.every((filter) => filter(candidate)) && !(skipsMe && candidate === session),
  );
  call.reply(victims.length);
  for (const victim of victims) close(victim, session);
}

function filterOf({ users }: CommandContext, word: Uint8Array, value: Uint8Array): Filter {
  const text = byteString(value);
  if (isWord(word, 'ID')) {
    const id = parseSafeInteger(value);
    if (id === undefined || id < 1) refuse(errorKillId);
    return (candidate) => candidate.id === id;
  }
  if (isWord(word, 'TYPE')) return filterOfType(value);
  if (isWord(word, 'ADDR')) return (candidate) => candidate.address === text;
  if (isWord(word, 'LADDR')) return (candidate) => candidate.localAddress === text;
  if (isWord(word, 'USER')) {
    const account = users.find(text);
    if (account === undefined) refuse(errorReply(`ERR No such user '${utf8Text(value)}'`));
    return (candidate) => candidate.authenticated && candidate.account === account;
  }
  return syntaxError();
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
