/**
 * Connection commands: the handshake (HELLO, AUTH), PING, ECHO, and commands that change connection state.
 */

import { type ByteString, byteString, utf8Text } from '../../base/bytes.ts';
import {
  type ErrorReply,
  type MapReply,
  mapReply,
  OK,
  PONG,
  RESET,
  type RespValue,
} from '../../resp/value.ts';
import { DATABASE_COUNT } from '../../ring/databases.ts';
import { DEFAULT_USER } from '../../users/account.ts';
import { recordDenial } from '../acl/authorization.ts';
import { clampedIntegerOf, integer32Of, isWord, refuse, syntaxError } from '../arguments.ts';
import {
  arityError,
  ERROR_DB_INDEX,
  ERROR_PROTOCOL_VERSION,
  ERROR_WRONG_PASSWORD,
  errorReply,
  replyOrRefusal,
} from '../error-replies.ts';
import { isInSubscribedMode } from '../pubsub/commands.ts';
import { MODULES_REPLY, REDIS_VERSION } from '../server/versions.ts';
import type { Call, HandlerTable } from '../table/command.ts';
import { checkName, setName } from './client.ts';

const errorVersionText = errorReply('ERR Protocol version is not an integer or out of range');
const errorHelloAuth = errorReply(
  'NOAUTH HELLO must be called with the client already authenticated, otherwise the HELLO <proto> AUTH <user> <pass> option can be used to authenticate the client and select the RESP protocol version at the same time',
);
const errorNoPassword = errorReply(
  'ERR AUTH <password> called without any password configured for the default user. Are you sure your configuration is correct?',
);

const errorThrottled = errorReply(
  'TRYAGAIN too many failed logins from this address; the password was not checked; try again later',
);

/**
 * Runs a command that checks passwords as soon as the throttle allows it. The connection is not read meanwhile.
 * @param run returns the reply, or throws it as a CommandError
 */
function throttled(call: Call, credentials: readonly Uint8Array[], run: () => RespValue): void {
  const { session } = call;
  const { users } = call.context;
  const check = (failed: () => void): void => {
    session.blocked = false;
    const reply = session.closed ? errorThrottled : replyOrRefusal(run);
    if (reply === ERROR_WRONG_PASSWORD) failed();
    call.reply(reply);
  };
  const host = session.address.replace(/:\d+$|[[\]]/g, '');
  session.blocked = true;
  if (users.throttle.submit({ host, digest: () => users.digestOf(credentials), check })) return;
  session.blocked = false;
  refuse(errorThrottled);
}

/** Authenticates the session, or returns the error. */
function authenticate(call: Call, user: ByteString, password: Uint8Array): ErrorReply | undefined {
  const { session, context } = call;
  const account = context.users.authenticate(user, password);
  if (account === undefined) {
    const where = session.queued === undefined ? 'toplevel' : 'multi';
    recordDenial(call, { reason: 'auth', object: call.text(0) }, where, user);
    context.audit?.logAction({ user, from: session.address }, 'auth', '', 'WRONGPASS');
    return ERROR_WRONG_PASSWORD;
  }
  session.authenticated = true;
  session.account = account;
  return undefined;
}

function auth(call: Call): void {
  const { args } = call;
  if (args.length > 3) syntaxError();
  if (args.length === 2 && call.context.users.default.isOpen) refuse(errorNoPassword);
  const user = args.length === 3 ? byteString(args[1]!) : DEFAULT_USER;
  throttled(call, args.slice(1), () => authenticate(call, user, args[args.length - 1]!) ?? OK);
}

function hello(call: Call): void {
  const { args } = call;
  const credentials = args.flatMap((arg, at) => (isWord(arg, 'AUTH') ? args.slice(at + 1, at + 3) : []));
  if (credentials.length === 0) call.reply(handshake(call));
  else throttled(call, credentials, () => handshake(call));
}

function handshake(call: Call): MapReply {
  const { args, session } = call;
  const version = args.length > 1 ? clampedIntegerOf(args[1]!, errorVersionText) : session.protocol;
  if (version !== 2 && version !== 3) refuse(ERROR_PROTOCOL_VERSION);
  // All options are checked before any takes effect.
  let login: readonly [user: Uint8Array, password: Uint8Array] | undefined;
  let name: Uint8Array | undefined;
  for (let at = 2; at < args.length; at++) {
    const more = args.length - 1 - at;
    if (isWord(args[at]!, 'AUTH') && more >= 2) {
      login = [args[at + 1]!, args[at + 2]!];
      at += 2;
    } else if (isWord(args[at]!, 'SETNAME') && more >= 1) {
      name = args[++at]!;
      checkName(name);
    } else {
      refuse(errorReply(`ERR Syntax error in HELLO option '${utf8Text(args[at]!)}'`));
    }
  }
  const error = login === undefined ? undefined : authenticate(call, byteString(login[0]), login[1]);
  if (error !== undefined) refuse(error);
  if (!session.authenticated) refuse(errorHelloAuth);
  if (name !== undefined) setName(session, name);
  session.protocol = version;
  return helloReply(call);
}

/**
 * Builds the HELLO reply. `mode` is `cluster` even for a single node, so that cluster clients work at any
 * cluster size.
 */
function helloReply({ session }: Call): MapReply {
  return mapReply({
    server: 'redis',
    version: REDIS_VERSION,
    proto: session.protocol,
    id: session.id,
    mode: 'cluster',
    role: 'master',
    modules: MODULES_REPLY,
  });
}

function ping(call: Call): void {
  if (call.args.length > 2) refuse(arityError(call.command));
  if (isInSubscribedMode(call.session)) call.reply(['pong', call.args[1] ?? '']);
  else call.reply(call.args[1] ?? PONG);
}

function select(call: Call): void {
  const index = integer32Of(call.args[1]!);
  if (index < 0 || index >= DATABASE_COUNT) refuse(ERROR_DB_INDEX);
  call.session.database = index;
  call.reply(OK);
}

function reset(call: Call): void {
  const { session } = call;
  const finish = (): void => {
    session.reset(call.context.users.default.isOpen);
    call.muted = false;
    call.reply(RESET);
  };
  if (session.subscriptions === undefined) finish();
  else session.subscriptions.leave(finish);
}

function quit(call: Call): void {
  call.reply(OK);
  call.session.link.close('after-replies');
}

export const CONNECTION_HANDLERS: HandlerTable = {
  auth,
  hello,
  ping,
  echo: (call) => call.reply(call.args[1]!),
  select,
  reset,
  quit,
  readonly: (call) => {
    call.session.readOnly = true;
    call.reply(OK);
  },
  readwrite: (call) => {
    call.session.readOnly = false;
    call.reply(OK);
  },
  // A no-op: any node serves any key, with or without ASKING.
  asking: (call) => call.reply(OK),
};
