/**
 * Dure's own data commands: reading siblings with their causal context, writing with a context, conditional
 * transactions (DURE.TRANSACT), the policy of a connection, and the end of its wait.
 */

import { assertInCommand } from '../../base/assert.ts';
import { decodeBase64Url, encodeBase64Url } from '../../base/base64.ts';
import { BYTES_EMPTY, type ByteString, byteString, bytesOf } from '../../base/bytes.ts';
import { CodedError } from '../../base/errors.ts';
import { type Steps, stepsOf } from '../../base/steps.ts';
import { strictUtf8Text } from '../../base/utf8.ts';
import { WorkBudget } from '../../json/budget.ts';
import { JsonError } from '../../json/error.ts';
import { type Pointer, parsePointer } from '../../json/pointer.ts';
import { policyText, requestPolicyFromText } from '../../policy/policy-text.ts';
import { ErrorReply, MapReply, OK, type RespValue, SimpleString } from '../../resp/value.ts';
import { CONTEXT_BYTES_MAX } from '../../rows/causal-context.ts';
import { KIND_JSON } from '../../rows/names.ts';
import { BODY_TOMBSTONE, KIND_STRING, type RowBody } from '../../rows/row.ts';
import {
  EXPIRE_UNITS,
  expireTimeError,
  integerOf,
  isWord,
  positiveExpireAt,
  refuse,
  syntaxError,
} from '../arguments.ts';
import { readVersionsAsJson } from '../collection-json.ts';
import { afterSteps, replyAfterSteps, valuesReply } from '../collections/long-commands.ts';
import { errorReply } from '../error-replies.ts';
import { countLookup } from '../execution/lookups.ts';
import { writeBody } from '../execution/node-requests.ts';
import { withSpan } from '../execution/transaction-scope.ts';
import { kindName } from '../keys/type-names.ts';
import { NotJson, partOf } from '../objects/stored-json.ts';
import { idempotencyRecordOf, optionsOfSteps } from '../once/exec-steps.ts';
import { performOnce } from '../once/perform.ts';
import { type TransactOnceDone, transactOnce } from '../once/transactions.ts';
import type { Call, HandlerTable, RequestId } from '../table/command.ts';
import { collectionCommandOf, STEP_NAMES, type Step, transact } from '../transactions/conditional.ts';
import { BACKUP_HANDLERS } from './backup.ts';

/** The longest causal context in base64url characters. */
const contextTextMax = Math.ceil((CONTEXT_BYTES_MAX * 4) / 3);

const connectionDefault = new SimpleString('DEFAULT');

/** Parses the option `PATH`. @throws CommandError; CodedError `invalid` */
function pathOf({ args }: Call): Pointer | undefined {
  if (args.length === 2) return undefined;
  if (args.length !== 4 || !isWord(args[2]!, 'PATH')) syntaxError();
  return parsePointer(strictUtf8Text(args[3]!) ?? refuse(errorReply('ERR the path is not UTF-8')));
}

/** Returns the value of each version at a path, or null where it has none. */
function* partsOf(call: Call, versions: readonly RowBody[], path: Pointer): Steps<RespValue> {
  const budget = new WorkBudget();
  const parts: (Uint8Array | null)[] = [];
  try {
    for (const version of versions) parts.push((yield* partOf(version, path, undefined, budget)) ?? null);
  } catch (error) {
    if (!(error instanceof JsonError)) throw error;
    refuse(new ErrorReply(error instanceof NotJson ? 'WRONGTYPE' : 'ERR', error.message));
  }
  return yield* stepsOf(valuesReply(call, parts));
}

function getVersions(call: Call): void {
  const path = pathOf(call);
  readVersionsAsJson(call.data, call.key, call.requestOptions, (error, read) => {
    if (read === undefined) {
      call.fail(error!);
      return;
    }
    countLookup(call, read.versions.length > 0);
    const values = read.versions.map(({ value }) => value);
    // DURE.SET would turn a document into a string, so a caller that writes the value back must know of one.
    const isDocument = path === undefined && read.versions[0]?.kind === KIND_JSON;
    const answer = (listed: RespValue): void =>
      replyAfterSteps(
        call,
        new MapReply([
          // Sent as base64url, because clients that decode replies as UTF-8 would corrupt raw bytes.
          ['context', encodeBase64Url(read.context)],
          ['values', listed],
          ...(isDocument ? [['type', kindName(KIND_JSON)] as const] : []),
        ]),
      );
    afterSteps(
      call,
      path === undefined ? valuesReply(call, values) : partsOf(call, read.versions, path),
      answer,
    );
  });
  // A collection or a chunked string needs a second read. `dure/client` shares its connections among unrelated calls, and needs
  // only the order of each key.
  if (call.session.isDureClient) call.sent('sent-tentatively');
}

/** Decodes a context returned by DURE.GET. @throws CodedError `invalid` */
function contextOf(text: Uint8Array): Uint8Array {
  const isPossible = text.length > 0 && text.length <= contextTextMax;
  const bytes = !isPossible ? undefined : decodeBase64Url(byteString(text));
  if (bytes !== undefined) return bytes;
  const message = 'the causal context was not returned by DURE.GET; nothing was written; read the key again';
  throw new CodedError('invalid', 'fail', message);
}

/** Parses the options from index `first` on. Each may appear once, in any order. */
function optionsOf(call: Call, first: number): { context: Uint8Array | undefined; expireAt: number } {
  const { args } = call;
  let context: Uint8Array | undefined;
  let expireAt = 0;
  for (let i = first; i < args.length; i += 2) {
    const word = args[i]!;
    const value = args[i + 1];
    if (value === undefined) syntaxError();
    if (isWord(word, 'CONTEXT') && context === undefined) {
      context = value;
      continue;
    }
    const unit = EXPIRE_UNITS.get(byteString(word).toUpperCase());
    if (unit === undefined || expireAt !== 0 || first < 3) syntaxError();
    expireAt = positiveExpireAt('dure.set', value, unit, call.data.wall());
  }
  return { context: context === undefined ? undefined : contextOf(context), expireAt };
}

/** Writes with a request id. The transaction reads the newest version, which makes the context redundant. */
function writeOnce(call: Call, requestId: RequestId, body: RowBody): void {
  const key = call.args[1]!;
  const expiry = body.expireAt === 0 ? [] : ['pxat', String(body.expireAt)].map(bytesOf);
  const args = body === BODY_TOMBSTONE ? [bytesOf('del'), key] : [bytesOf('set'), key, body.value, ...expiry];
  performOnce(call, requestId, args, (reply) => call.reply(reply instanceof ErrorReply ? reply : OK));
  call.sent();
}

function writeWith(call: Call, body: RowBody, context: Uint8Array | undefined): void {
  const { requestOptions, requestId } = call;
  if (requestId !== undefined) {
    writeOnce(call, requestId, body);
    return;
  }
  writeBody(call, body, context === undefined ? requestOptions : { ...requestOptions, context });
}

function setVersion(call: Call): void {
  const { context, expireAt } = optionsOf(call, 3);
  const isPast = expireAt !== 0 && expireAt <= call.data.wall();
  const body = isPast ? BODY_TOMBSTONE : { kind: KIND_STRING, value: call.args[2]!, expireAt };
  writeWith(call, body, context);
}

/**
 * DURE.DEL. The context is required: under `siblings`, a delete removes only the versions that it has seen.
 */
function deleteVersions(call: Call): void {
  writeWith(call, BODY_TOMBSTONE, optionsOf(call, 2).context);
}

const errorStep = errorReply(
  `ERR expected triples of key, step and argument, where step is one of ${STEP_NAMES.join(', ')}; nothing was done`,
);

/** Parses one step of DURE.TRANSACT. @throws CommandError if it is invalid */
function stepOf(key: ByteString, word: Uint8Array, argument: Uint8Array): Step {
  const step = STEP_NAMES.find((each) => isWord(word, each));
  switch (step) {
    case undefined:
      return refuse(errorStep);
    case 'VERSION':
      return { key, name: step, argument: contextOf(argument) };
    case 'INCRBY':
      integerOf(argument);
      return { key, name: step, argument };
    case 'PEXPIRE':
      if (integerOf(argument) <= 0) refuse(expireTimeError('dure.transact'));
      return { key, name: step, argument };
    case 'COMMAND':
      return collectionCommandOf(argument) === undefined ? refuse(errorStep) : { key, name: step, argument };
    case 'SET':
    case 'SETJSON':
    case 'DOCUMENT':
    case 'VALUE':
    case 'PATCH':
      return { key, name: step, argument };
    default:
      return argument.length === 0 ? { key, name: step, argument: BYTES_EMPTY } : refuse(errorStep);
  }
}

function transactSteps(call: Call): void {
  const { args, keys, node, requestOptions, session } = call;
  if (args.length % 3 !== 1) refuse(errorStep);
  const steps = keys.map((key, at) => stepOf(key, args[3 * at + 2]!, args[3 * at + 3]!));
  const done: TransactOnceDone = (error, transacted, progress) => {
    if (progress !== undefined) session.recordWrite(progress);
    if (error instanceof ErrorReply) call.reply(error);
    else if (error !== undefined) call.fail(error);
    else {
      const { failed, results } = transacted!;
      call.reply(
        new MapReply([
          ['failed', failed],
          ['results', results],
        ]),
      );
    }
  };
  if (call.requestId === undefined) transact(node, steps, withSpan(requestOptions, [call]), done);
  else transactOnce(node, idempotencyRecordOf(call), steps, withSpan(optionsOfSteps([call]), [call]), done);
  call.sent();
}

function consistency(call: Call): void {
  const { session, node, args } = call;
  const text = args
    .slice(1)
    .map((word) => byteString(word))
    .join(' ');
  if (text === '') {
    const { policy } = session.requestOptions;
    call.reply(
      policy === undefined ? connectionDefault : policyText(policy, node.topology.read.replicaCount),
    );
    return;
  }
  if (text.toUpperCase() === 'DEFAULT') {
    const { policy: _, ...rest } = session.requestOptions;
    session.requestOptions = rest;
    call.reply(OK);
    return;
  }
  const policy = requestPolicyFromText(text, node.topology.read.replicaCount);
  session.requestOptions = { ...session.requestOptions, policy };
  call.reply(OK);
}

/** Ends the wait of another connection of the same user, as its timeout would. */
function unblock(call: Call): void {
  const id = integerOf(call.args[1]!);
  const { name } = call.session.account;
  const blocked = [...call.context.server.sessions()].find((session) => session.id === id);
  const end = blocked?.account.name === name ? blocked.unblock : undefined;
  end?.(false);
  call.reply(end === undefined ? 0 : 1);
}

/** Unreachable: the dispatcher strips the prefixes DURE.WITH and DURE.ONCE. */
function prefix(): void {
  assertInCommand(false, 'a prefix is executed by the dispatcher');
}

export const DURE_HANDLERS: HandlerTable = {
  'dure.get': getVersions,
  'dure.set': setVersion,
  'dure.del': deleteVersions,
  'dure.transact': transactSteps,
  'dure.consistency': consistency,
  'dure.unblock': unblock,
  'dure.with': prefix,
  'dure.once': prefix,
  ...BACKUP_HANDLERS,
};
