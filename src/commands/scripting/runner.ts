/**
 * Implements `redis.call`: validates and executes a script's commands, with Redis's
 * error messages.
 */

import { isFatal } from '../../base/assert.ts';
import { type ByteString, byteString } from '../../base/bytes.ts';
import { CodedError } from '../../base/errors.ts';
import { isSteps, type Steps, type Stepwise } from '../../base/steps.ts';
import { KeyNotLoaded, WouldBlock } from '../../node/api/api.ts';
import { TOPIC_CHANNEL, TOPIC_SHARD } from '../../node/api/pubsub.ts';
import {
  SCRIPT_RESULT_BYTES_MAX,
  type ScriptEngine,
  type ScriptHost,
  ScriptTimeout,
} from '../../ports/scripts.ts';
import { type ErrorReply, OK, type RespValue } from '../../resp/value.ts';
import { databaseOf, databasePrefix } from '../../ring/databases.ts';
import { isInternalKey } from '../../ring/internal-keys.ts';
import { slotOf } from '../../ring/slots.ts';
import { crossSlotError, ERROR_DB_INDEX, errorReply } from '../error-replies.ts';
import type { OutboxMessage } from '../execution/outbox.ts';
import {
  type Command,
  type CommandLookup,
  findCommand,
  type Handler,
  matchesArity,
} from '../table/command.ts';
import { ERROR_RESERVED_KEY, keysOf, parseDatabase, storedKeysOf } from '../table/key-specs.ts';
import type { ScriptResult, ScriptRun } from './codec.ts';
import { LISTING_COMMANDS, ListingNeeded } from './listings.ts';
import { keylessHandlerOf } from './server-commands.ts';

/** Checks and executes a script's commands on behalf of its user. */
export interface ScriptCommands {
  /** See `KeysApi`. */
  readonly mayCrossSlots: boolean;
  /** Executes a command on keys that passed all checks. */
  perform(
    command: Command,
    args: readonly Uint8Array[],
    keys: readonly ByteString[],
    database: number,
  ): Stepwise<RespValue>;
  /** Executes a keyless command with the handler that it uses in scripts. */
  performKeyless(
    command: Command,
    args: readonly Uint8Array[],
    handler: Handler,
    database: number,
  ): Stepwise<RespValue>;
  /** Executes KEYS, SCAN or DBSIZE. @throws ListingNeeded */
  list(command: Command, args: readonly Uint8Array[], database: number): RespValue;
  /** Returns an error if the user may not run a command, and records the denial in ACL LOG. */
  permissionErrorOf(args: readonly Uint8Array[]): ErrorReply | undefined;
  /** Returns true if the user may run a command. Nothing is logged. */
  permits(command: Command, args: readonly Uint8Array[]): boolean;
}

const errorUnknown = errorReply('ERR Unknown Redis command called from script');
const errorArity = errorReply('ERR Wrong number of args calling Redis command from script');
const errorNotAllowed = errorReply('ERR This Redis command is not allowed from script');
const errorReadOnly = errorReply('ERR Write commands are not allowed from read-only scripts.');
export const ERROR_SCRIPT_SLOT: ErrorReply = crossSlotError('a script', true);

/**
 * After a script has hit a key that is not loaded, it may run this many more commands to discover other keys
 * it needs.
 */
const discoveryCallsMax = 1000;
/** What a message that waits for the end of its script takes beside its bytes. */
const messageBytes = 160;

class CommandHost implements ScriptHost<RespValue> {
  readonly #table: CommandLookup;
  /** SELECT changes it for the rest of the script, but not for the caller's connection. */
  #database: number;
  readonly #isReadOnly: boolean;
  readonly #commands: ScriptCommands;
  /**
   * Set once the script accesses a key that is not loaded. The rest of the run only discovers which other
   * keys it needs.
   */
  unknown: KeyNotLoaded | undefined = undefined;
  #callsLeft = discoveryCallsMax;
  #slot: number | undefined;
  readonly published: OutboxMessage[] = [];
  #publishedBytes = 0;

  constructor(table: CommandLookup, run: ScriptRun, commands: ScriptCommands) {
    this.#table = table;
    this.#database = run.database;
    this.#isReadOnly = run.isReadOnly;
    this.#commands = commands;
    const [key] = run.keys;
    this.#slot = key === undefined ? undefined : slotOf(databasePrefix(run.database) + key);
  }

  permits(args: readonly Uint8Array[]): boolean | undefined {
    const command = findCommand(this.#table, args);
    return command === undefined ? undefined : this.#commands.permits(command, args);
  }

  call(args: readonly Uint8Array[]): Stepwise<RespValue> {
    const command = findCommand(this.#table, args);
    if (command === undefined) return errorUnknown;
    const { spec, flags, fullName } = command;
    if (!matchesArity(command, args)) return errorArity;
    if (flags.has('noscript')) return errorNotAllowed;
    const refusal = this.#commands.permissionErrorOf(args);
    if (refusal !== undefined) return refusal;
    if (this.#isReadOnly && flags.has('write')) return errorReadOnly;
    if (fullName === 'select') return this.#select(args[1]!);
    if (fullName === 'publish' || fullName === 'spublish') return this.#publish(fullName, args);
    if (spec.keys === undefined) return this.#callKeyless(command, args);
    const named = keysOf(command, args);
    // A name with the internal prefix of a database would reach a key of that database.
    const mayBeStoredAsIs = this.#database === 0 || command.namesDatabase;
    if (mayBeStoredAsIs && named.some((key) => databaseOf(key) !== 0)) return ERROR_SCRIPT_SLOT;
    const stored = storedKeysOf(command, args, this.#database, named);
    for (const key of stored) {
      if (isInternalKey(key)) return ERROR_RESERVED_KEY;
      if (!this.#mayAccess(key)) return ERROR_SCRIPT_SLOT;
    }
    return this.#execute(command, args, stored);
  }

  #mayAccess(key: ByteString): boolean {
    if (this.#commands.mayCrossSlots) return true;
    const slot = slotOf(key);
    this.#slot ??= slot;
    return slot === this.#slot;
  }

  #callKeyless(command: Command, args: readonly Uint8Array[]): Stepwise<RespValue> {
    if (LISTING_COMMANDS.has(command.fullName)) {
      this.#countCall();
      return this.#commands.list(command, args, this.#database);
    }
    const handler = keylessHandlerOf(command);
    if (handler === undefined) return refusalOf(command);
    this.#countCall();
    return this.#commands.performKeyless(command, args, handler, this.#database);
  }

  #countCall(): void {
    if (this.unknown !== undefined && --this.#callsLeft < 0) throw this.unknown;
  }

  #execute(command: Command, args: readonly Uint8Array[], keys: readonly ByteString[]): Stepwise<RespValue> {
    this.#countCall();
    try {
      const reply = this.#commands.perform(command, args, keys, this.#database);
      return isSteps(reply) ? this.#finish(reply) : reply;
    } catch (error) {
      return this.#onThrown(error);
    }
  }

  *#finish(steps: Steps<RespValue>): Steps<RespValue> {
    try {
      return yield* steps;
    } catch (error) {
      return this.#onThrown(error);
    }
  }

  #onThrown(error: unknown): null {
    // The interpreter would report a handler's `RangeError` as the script's lack of memory, which only a stack overflow is.
    if (error instanceof RangeError && !error.message.includes('call stack')) throw new Error(error.stack);
    if (!(error instanceof KeyNotLoaded)) throw error;
    this.unknown = error;
    return null;
  }

  /** @throws KeyNotLoaded if the run only discovered keys */
  resultOf(reply: RespValue): ScriptResult {
    if (this.unknown !== undefined) throw this.unknown;
    return { reply, published: this.published };
  }

  /** Queues the message and returns 0: the number of receivers is not known until it is published. */
  #publish(name: string, [, channel, message]: readonly Uint8Array[]): RespValue {
    if (this.#isReadOnly) return errorReadOnly;
    const kind = name === 'publish' ? TOPIC_CHANNEL : TOPIC_SHARD;
    this.#publishedBytes += messageBytes + channel!.length + message!.length;
    if (this.#publishedBytes > SCRIPT_RESULT_BYTES_MAX) {
      const problem = `Script killed: its messages take more than ${SCRIPT_RESULT_BYTES_MAX} bytes; nothing was written or published`;
      throw new CodedError('invalid', 'fail', problem);
    }
    this.published.push({ kind, channel: byteString(channel!), message: message! });
    return 0;
  }

  #select(index: Uint8Array): RespValue {
    const database = parseDatabase(index);
    if (database === undefined) return ERROR_DB_INDEX;
    this.#database = database;
    return OK;
  }
}

function refusalOf({ fullName, takesPolicy }: Command): ErrorReply {
  const name = fullName.toUpperCase().replace('|', ' ');
  if (!takesPolicy)
    return errorReply(`ERR ${name} is not allowed from script; send it as a separate command`);
  return errorReply(
    `ERR ${name} is not allowed from script: it operates on all keys, which are spread over the cluster`,
  );
}

/**
 * Runs a script, with its commands executed by `commands`.
 * @throws KeyNotLoaded if the script needed a key or a listing that was not loaded yet
 * @throws WouldBlock if it must run again with `isLong`
 */
export function runScript(
  engine: ScriptEngine<RespValue>,
  table: CommandLookup,
  run: ScriptRun,
  isLong: boolean,
  commands: ScriptCommands,
): Stepwise<ScriptResult> {
  const { script, keys, args, seed } = run;
  const host = new CommandHost(table, run, commands);
  const name = run.name === '' ? undefined : run.name;
  const { long } = engine;
  if (isLong && long !== undefined) return finishLong(host, long.run(script, keys, args, seed, host, name));
  try {
    return host.resultOf(engine.run(script, keys, args, seed, host, name));
  } catch (error) {
    if (isFatal(error)) throw error;
    if (error instanceof ListingNeeded && host.unknown === undefined) return error.load;
    throw host.unknown ?? (error instanceof ScriptTimeout && long !== undefined ? new WouldBlock() : error);
  }
}

function* finishLong(host: CommandHost, steps: Steps<RespValue>): Steps<ScriptResult> {
  try {
    return host.resultOf(yield* steps);
  } catch (error) {
    if (isFatal(error)) throw error;
    if (error instanceof ListingNeeded && host.unknown === undefined) return yield* error.load;
    throw host.unknown ?? error;
  }
}
