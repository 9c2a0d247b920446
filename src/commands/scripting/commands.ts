/**
 * EVAL, its variants and SCRIPT: Lua scripts.
 *
 * The source is sent with each request, so the executing node does not need to have it cached. A script
 * that declares no keys starts on this node. If it accesses a key anyway, it is forwarded to that key's leader
 * and restarted.
 */

import { BYTES_EMPTY, type ByteString, byteString, bytesOf } from '../../base/bytes.ts';
import { CodedError } from '../../base/errors.ts';
import { runToEnd, type Steps, stepsOf } from '../../base/steps.ts';
import { KeyNotLoaded, type KeysApi, WouldBlock } from '../../node/api/api.ts';
import type { Script } from '../../ports/scripts.ts';
import { ErrorReply, OK } from '../../resp/value.ts';
import { databasePrefix } from '../../ring/databases.ts';
import { isWord, refuse } from '../arguments.ts';
import { afterSteps } from '../collections/long-commands.ts';
import { ERROR_TOO_FEW_KEYS, errorReply } from '../error-replies.ts';
import { gather, publishInTurn } from '../execution/node-requests.ts';
import { areInOneSlot, isIndivisible, maySpanSlots, withSpan } from '../execution/transaction-scope.ts';
import { type QueuedCommand, TRANSACTION_BYTES_MAX } from '../session/queued-commands.ts';
import type { Session } from '../session/session.ts';
import type { Call, HandlerTable } from '../table/command.ts';
import { keyCountOf, keysOf } from '../table/key-specs.ts';
import { FixedInputs } from '../transactions/fixed-inputs.ts';
import { readOnlyOptions } from '../transactions/read-only.ts';
import type { CallerPermissions } from './caller.ts';
import {
  decodeScriptResult,
  encodeScript,
  SCRIPT_TRANSACTION,
  type ScriptResult,
  type ScriptRun,
} from './codec.ts';
import { packFunction } from './libraries.ts';
import { ERROR_SCRIPT_SLOT } from './runner.ts';
import { readScript } from './shebang.ts';

const errorNoScript = errorReply('NOSCRIPT No matching script. Please use EVAL.');
const errorKeysNegative = errorReply("ERR Number of keys can't be negative");
const errorNotBusy = errorReply('NOTBUSY No scripts in execution right now.');
const errorNotCached = errorReply('NOSCRIPT No matching script.');
const errorFlush = errorReply('ERR SCRIPT FLUSH only support SYNC|ASYNC option');
const errorDebug = errorReply('ERR Use SCRIPT DEBUG YES/SYNC/NO');
const errorNoDebugger = errorReply(
  'ERR script debugging is not supported; debug the script on a Redis server',
);
const errorFull = errorReply('OOM too many scripts are loaded; SCRIPT FLUSH drops them all');
const errorTooLarge = errorReply(
  `ERR a script, its keys and arguments may have at most ${TRANSACTION_BYTES_MAX} bytes in total; nothing was done`,
);

/**
 * Returns a `KeysApi` for a script whose slot is not yet known. It reports each key access to `use` and
 * throws `KeyNotLoaded`.
 */
function keyProbe(call: Call, inputs: FixedInputs, use: (key: ByteString) => void): KeysApi {
  const found = (key: ByteString): never => {
    use(key);
    throw new KeyNotLoaded();
  };
  return {
    view: { get: found, peek: found, chunks: found, chunksToChange: found, versions: found, put: found },
    keyspace: {
      // Only a leader can lock a database. Its empty key takes the script there.
      lock: (database) => {
        const key = databasePrefix(database);
        if (call.isInTransaction || isIndivisible(call, [key])) found(key);
      },
      flush: (database) => found(databasePrefix(database)),
      flushed: undefined,
      countChange: () => 0,
      get requests() {
        return call.node;
      },
      memo: new Map(),
      writtenKeys: () => [],
      writtenKind: () => undefined,
    },
    pairBytesMax: call.data.pairBytesMax,
    mayCrossSlots: call.data.mayCrossSlots,
    eventClasses: 0,
    notifyKeyspaceEvent: () => {},
    wall: () => call.data.wall(),
    fixedTime: () => inputs.timeOr(call.data.wall()),
    read: found,
    readVersions: found,
    readCollection: found,
    write: found,
    update: found,
    runSteps: runToEnd,
  };
}

function run(call: Call, { sha, source }: Script, mayWrite: boolean): void {
  const { body, isReadOnly } = readScript(source);
  runScriptOf(call, { script: { sha, source: body }, name: '', isReadOnly: isReadOnly || !mayWrite });
}

/** Returns the caller's permissions, which are sent with a script so that any node can enforce them. */
export function callerPermissionsOf(session: Session): CallerPermissions | undefined {
  const { permissions } = session.account;
  return permissions === undefined ? undefined : { rules: permissions.encode(), client: session };
}

/**
 * Runs a script at the leader of its keys, and replies. The call's arguments are: command name, script,
 * numkeys, keys, script arguments.
 */
export function runScriptOf(call: Call, callable: Pick<ScriptRun, 'script' | 'name' | 'isReadOnly'>): void {
  const { keys, args, command, context, session } = call;
  if (!areInOneSlot(keys) && !(call.isInTransaction ? call.data.mayCrossSlots : maySpanSlots(call)))
    refuse(ERROR_SCRIPT_SLOT);
  const script: ScriptRun = {
    script: callable.script,
    name: callable.name,
    isReadOnly: callable.isReadOnly,
    keys: session.database === 0 ? keys : keysOf(command, args),
    args: args.slice(3 + keys.length),
    database: session.database,
    seed: call.seed(),
    time: call.data.fixedTime?.(),
    discoveredKey: '',
    eventClasses: call.data.eventClasses,
    permissions: callerPermissionsOf(session),
  };
  const [key] = keys;
  if (key !== undefined) {
    send(call, key, script);
    return;
  }
  const inputs = new FixedInputs(context.scripts, script.seed, script.time);
  afterSteps(call, runWithoutKeys(call, script, inputs), (result) => {
    if (typeof result !== 'string') publishAndReply(call, result);
    else send(call, result, { ...script, discoveredKey: result, time: timeToSend(call, inputs) });
  });
}

/**
 * Returns the time by which a script may have named its first key, if it could not reach the slot of another. Otherwise the
 * leader's clock is better, because the scripts of a key then see their times in order.
 */
function timeToSend(call: Call, { time }: FixedInputs): number | undefined {
  return call.isInTransaction || !call.data.mayCrossSlots ? time : undefined;
}

/** Runs a script on this node. Returns its result, or the first key that it accessed. */
function* runWithoutKeys(
  call: Call,
  script: ScriptRun,
  inputs: FixedInputs,
): Steps<ScriptResult | ByteString> {
  let discoveredKey: ByteString | undefined;
  const data = keyProbe(call, inputs, (used) => {
    discoveredKey ??= used;
  });
  for (let isLong = false; ;) {
    try {
      return yield* stepsOf(call.context.scripts.run(data, script, isLong));
    } catch (error) {
      if (discoveredKey !== undefined) return discoveredKey;
      if (error instanceof WouldBlock) isLong = true;
      else if (!(error instanceof KeyNotLoaded)) throw error;
    }
  }
}

/**
 * Publishes the script's messages and replies. The writes are already acknowledged, so subscribers can read
 * them.
 */
function publishAndReply(call: Call, { reply, published }: ScriptResult): void {
  const { outbox } = call.context;
  if (outbox === undefined) publishInTurn(call, published, () => call.reply(reply));
  else {
    for (const one of published) outbox.push(one);
    call.reply(reply);
  }
}

function send(call: Call, key: ByteString, script: ScriptRun): void {
  const { data, requestOptions, session } = call;
  const encoded = encodeScript(script);
  if (encoded.reduce((sum, { length }) => sum + length + 4, 0) > TRANSACTION_BYTES_MAX) refuse(errorTooLarge);
  const options = script.isReadOnly ? readOnlyOptions(requestOptions) : requestOptions;
  data.update(key, SCRIPT_TRANSACTION, encoded, withSpan(options, [call]), (error, reply, progress) => {
    if (progress !== undefined) session.recordWrite(progress);
    try {
      if (error !== undefined) call.fail(error);
      else if (reply instanceof Uint8Array) publishAndReply(call, decodeScriptResult(reply));
      else
        call.fail(new CodedError('protocol', 'unknown', 'the node that ran the script returned no result'));
    } catch (thrown) {
      call.abort(thrown);
    }
  });
  call.sent();
}

/** Validates numkeys. @param error the reply if it is not an integer */
export function checkKeys(call: Call, error?: ErrorReply): void {
  const count = keyCountOf(call.args, 2, error);
  if (count > call.args.length - 3) refuse(ERROR_TOO_FEW_KEYS);
  if (count < 0) refuse(errorKeysNegative);
}

function evaluate(mayWrite: boolean): (call: Call) => void {
  return (call) => {
    checkKeys(call);
    const source = call.args[1]!;
    checkSource(source);
    const sha = call.context.scripts.engine.sha1(source);
    // In a transaction, the node that received EXEC has already cached the script.
    if (call.context.outbox === undefined) call.node.scripts.note({ sha, source });
    run(call, { sha, source }, mayWrite);
  };
}

function checkSource({ length }: Uint8Array): void {
  if (length > TRANSACTION_BYTES_MAX) refuse(errorTooLarge);
}

function evaluateSha(mayWrite: boolean): (call: Call) => void {
  return (call) => {
    const sha = parseSha(call.args[1]!);
    // In a transaction, the node that received EXEC has already inlined every source it could find.
    if (sha === undefined || call.context.outbox !== undefined) refuse(errorNoScript);
    checkKeys(call);
    call.node.scripts.find(
      sha,
      call.guarded((script) => {
        if (script === undefined) refuse(errorNoScript);
        run(call, script, mayWrite);
      }),
    );
  };
}

function parseSha(name: Uint8Array): string | undefined {
  return name.length === 40 ? byteString(name).toLowerCase() : undefined;
}

/**
 * Inlines the sources of scripts and functions that queued commands refer to by hash or name, because the
 * leader may not have them.
 */
export function inlineSources(
  { context, node }: Call,
  queued: readonly Pick<QueuedCommand, 'index' | 'args'>[],
  then: (commands: readonly (readonly Uint8Array[])[]) => void,
): void {
  const commands = queued.map(({ args }) => args);
  let waiting = 1;
  const found = (): void => {
    if (--waiting === 0) then(commands);
  };
  for (const [at, { index, args }] of queued.entries()) {
    const { fullName } = context.table.all[index]!;
    if (fullName.startsWith('fcall')) {
      const [name = BYTES_EMPTY, called = BYTES_EMPTY, ...others] = args;
      const found = context.scripts.libraries
        .of(node.metadata)
        .functions.get(byteString(called).toLowerCase());
      commands[at] = [name, found === undefined ? BYTES_EMPTY : packFunction(found), ...others];
      continue;
    }
    if (!fullName.startsWith('eval')) continue;
    const [, script = BYTES_EMPTY, ...rest] = args;
    const sha = fullName.startsWith('evalsha') ? parseSha(script) : undefined;
    if (sha === undefined) {
      node.scripts.note({ sha: context.scripts.engine.sha1(script), source: script });
      continue;
    }
    waiting++;
    node.scripts.find(sha, (known) => {
      if (known !== undefined) commands[at] = [bytesOf(fullName.replace('sha', '')), known.source, ...rest];
      found();
    });
  }
  found();
}

function load(call: Call): void {
  const { engine } = call.context.scripts;
  const source = call.args[2]!;
  checkSource(source);
  const problem = engine.problemOf(readScript(source).body);
  if (problem instanceof ErrorReply) refuse(problem);
  const sha = engine.sha1(source);
  call.node.scripts.load({ sha, source }, (isLoaded) => call.reply(isLoaded ? sha : errorFull));
}

/** A client that is told that a script exists does not load it, so the script is loaded in its place. */
function exists(call: Call): void {
  const { scripts } = call.node;
  const names = call.args.slice(2).map((name) => byteString(name).toLowerCase());
  gather<boolean>(
    call,
    names,
    (sha, _, done) =>
      scripts.find(sha, (script) => {
        if (script === undefined) done(undefined, false);
        else scripts.load(script, () => done(undefined, true));
      }),
    (found) => call.reply(found.map((isCached) => (isCached ? 1 : 0))),
  );
}

function show(call: Call): void {
  call.node.scripts.find(call.text(2).toLowerCase(), (script) =>
    call.reply(script?.source ?? errorNotCached),
  );
}

function flush(call: Call): void {
  const { args } = call;
  const isKnown = args.length === 2 || isWord(args[2]!, 'SYNC') || isWord(args[2]!, 'ASYNC');
  if (args.length > 3 || !isKnown) refuse(errorFlush);
  call.node.scripts.flush((error) => (error === undefined ? call.reply(OK) : call.fail(error)));
}

/** Unlike in Redis, a script that has written can be killed too, because its writes are not committed yet. */
export function killScript(call: Call): void {
  call.reply(call.context.scripts.engine.long?.kill() === true ? OK : errorNotBusy);
}

function debug(call: Call): void {
  const mode = call.args[2]!;
  if (isWord(mode, 'NO')) call.reply(OK);
  else refuse(isWord(mode, 'YES') || isWord(mode, 'SYNC') ? errorNoDebugger : errorDebug);
}

export const SCRIPTING_HANDLERS: HandlerTable = {
  eval: evaluate(true),
  eval_ro: evaluate(false),
  evalsha: evaluateSha(true),
  evalsha_ro: evaluateSha(false),
  'script|load': load,
  'script|exists': exists,
  'script|show': show,
  'script|flush': flush,
  'script|kill': killScript,
  'script|debug': debug,
};
