/**
 * The `redis` table of scripts (`server` in Valkey): `redis.call`, and the other helpers and constants that
 * Redis defines.
 *
 * https://redis.io/docs/latest/develop/interact/programmability/lua-api/
 */

import { hash } from 'node:crypto';
import { type ByteString, bytesOf, utf8Text } from '../../base/bytes.ts';
import { isSteps, type Steps } from '../../base/steps.ts';
import type { Log } from '../../ports/log.ts';
import type { ScriptHost } from '../../ports/scripts.ts';
import { formatDouble } from '../../resp/number.ts';
import { ErrorReply, type RespValue } from '../../resp/value.ts';
import { NUMBER, STRING } from './exports.ts';
import type { LuaFunction, LuaState } from './state.ts';
import { type LuaValues, truncateAtNul } from './values.ts';

/** Log levels, indexed by the level argument of `redis.log`. */
const levels = ['debug', 'debug', 'info', 'warn'] as const;

const constants: Readonly<Record<string, number>> = {
  LOG_DEBUG: 0,
  LOG_VERBOSE: 1,
  LOG_NOTICE: 2,
  LOG_WARNING: 3,
  REPL_NONE: 0,
  REPL_AOF: 1,
  REPL_SLAVE: 2,
  REPL_REPLICA: 2,
  REPL_ALL: 3,
};

const invalidArgumentsMessage = 'Lua redis lib command arguments must be strings or integers';
const stepsPerCommand = 2000;
const notLoadingMessage = 'redis.register_function can only be called on FUNCTION LOAD command';
const noArgumentsMessage = 'Please specify at least one argument for this redis lib call';

export function sha1Of(bytes: Uint8Array): string {
  return hash('sha1', bytes);
}

export class LuaRedis {
  readonly #lua: LuaState;
  readonly #values: LuaValues;
  readonly #log: Log;
  /** Executes the commands of the running script. */
  host: ScriptHost<RespValue> | undefined = undefined;

  constructor(lua: LuaState, values: LuaValues, log: Log) {
    this.#lua = lua;
    this.#values = values;
    this.#log = log;
  }

  /**
   * Pushes the `redis` table.
   * @param version the Redis version to report
   */
  push(version: string): void {
    const { api, main } = this.#lua;
    api.lua_createtable(main, 0, 32);
    this.#lua.setFunctions(main, {
      call: (L) => this.#call(L, true),
      pcall: (L) => this.#call(L, false),
      error_reply: (L) => this.#errorReply(L),
      status_reply: (L) => this.#statusReply(L),
      sha1hex: (L) => this.#sha1hex(L),
      log: (L) => this.#logLine(L),
      setresp: (L) => this.#setProtocol(L),
      acl_check_cmd: (L) => this.#checkCommand(L),
      replicate_commands: (L) => this.#pushBoolean(L, true),
      set_repl: () => 0,
      breakpoint: (L) => this.#pushBoolean(L, false),
      debug: () => 0,
    });
    this.#setConstants(version, Object.entries(constants));
  }

  /**
   * Pushes the reduced `redis` table that a function library sees while it loads.
   * @param register implements `redis.register_function`
   */
  pushLoading(version: string, register: LuaFunction): void {
    this.#lua.pushTable({
      // A function may have captured it and call it after loading.
      register_function: (L) => (this.host === undefined ? register(L) : this.#raise(L, notLoadingMessage)),
      log: (L) => this.#logLine(L),
    });
    this.#setConstants(
      version,
      Object.entries(constants).filter(([name]) => name.startsWith('LOG_')),
    );
  }

  /** Sets numeric constants and the version fields in the table on top of the stack. */
  #setConstants(version: string, numbers: readonly [string, number][]): void {
    const { api, main } = this.#lua;
    // Valkey began as Redis 7.2.4. Its later versions are numbered independently of those of Redis.
    const valkeyVersion = '7.2.4';
    const versions = {
      REDIS_VERSION_NUM: encodeVersion(version),
      VALKEY_VERSION_NUM: encodeVersion(valkeyVersion),
    };
    for (const [name, value] of [...numbers, ...Object.entries(versions)]) {
      api.lua_pushnumber(main, value);
      api.lua_setfield(main, -2, this.#lua.name(name));
    }
    const texts = { REDIS_VERSION: version, VALKEY_VERSION: valkeyVersion, SERVER_NAME: 'dure' };
    this.#lua.setTexts(main, texts);
  }

  #pushBoolean(L: number, value: boolean): number {
    this.#lua.api.lua_pushboolean(L, value ? 1 : 0);
    return 1;
  }

  /** Returns the arguments of a command, or undefined if one is neither a string nor a number. */
  #arguments(L: number): Uint8Array[] | undefined {
    const { api } = this.#lua;
    const count = api.lua_gettop(L);
    const args: Uint8Array[] = new Array(count);
    for (let at = 1; at <= count; at++) {
      const type = api.lua_type(L, at);
      if (type === STRING) args[at - 1] = this.#lua.bytesAt(L, at);
      else if (type === NUMBER) {
        // Adding 0 turns -0 into 0, as Redis does here.
        args[at - 1] = bytesOf(formatDouble(api.lua_tonumber(L, at) + 0));
      } else return undefined;
    }
    // Clear the stack, which is limited to 8000 values, to leave room for the reply.
    api.lua_settop(L, 0);
    return args;
  }

  /**
   * Implements `redis.call` and `redis.pcall`.
   * @param raises true to raise an error reply as a Lua error, false to return it
   */
  #call(L: number, raises: boolean): number {
    const args = this.#arguments(L);
    if (args === undefined || args.length === 0) {
      return this.#fail(
        L,
        `ERR ${args === undefined ? invalidArgumentsMessage : noArgumentsMessage}`,
        raises,
      );
    }
    const work = this.host!.call(args);
    const reply = isSteps(work) ? this.#runToEnd(work) : work;
    // Commands can be slow, so check the time limit every few commands.
    this.#lua.machine.spend(stepsPerCommand);
    if (reply instanceof ErrorReply) return this.#fail(L, reply.line, raises, true);
    this.#values.push(L, reply);
    return 1;
  }

  /** Runs a long command under the script's time limit. */
  #runToEnd(steps: Steps<RespValue>): RespValue {
    for (;;) {
      const step = steps.next();
      if (step.done === true) return step.value;
      this.#lua.machine.spend(stepsPerCommand);
    }
  }

  /**
   * Raises or returns an error table.
   * @param isCounted true if the command already counted the error in the statistics; Redis marks this with a
   *   field
   */
  #fail(L: number, line: ByteString, raises: boolean, isCounted = false): number {
    this.#pushLine(L, 'err', line);
    if (isCounted) {
      this.#lua.api.lua_pushboolean(L, 1);
      this.#lua.api.lua_setfield(L, -2, this.#lua.name('ignore_error_stats_update'));
    }
    return raises ? this.#lua.api.lua_error(L) : 1;
  }

  /** Raises an `ERR` error for an invalid call. */
  #raise(L: number, message: string): number {
    return this.#fail(L, `ERR ${message}`, true);
  }

  #pushLine(L: number, field: string, line: ByteString): void {
    this.#values.pushField(L, field, () => this.#lua.pushText(L, line));
  }

  /** Returns the argument, or undefined unless there is exactly one and it is a string. */
  #line(L: number): ByteString | undefined {
    const { api } = this.#lua;
    const isLine = api.lua_gettop(L) === 1 && api.lua_type(L, 1) === STRING;
    return isLine ? this.#lua.textAt(L, 1) : undefined;
  }

  #errorReply(L: number): number {
    const given = this.#line(L);
    const line = given === undefined ? undefined : truncateAtNul(given).replace(/^-/, '');
    if (line === undefined) this.#pushLine(L, 'err', 'ERR wrong number or type of arguments');
    else this.#pushLine(L, 'err', line.includes(' ') ? line : `ERR ${line}`);
    return 1;
  }

  #statusReply(L: number): number {
    const line = this.#line(L);
    if (line === undefined) this.#pushLine(L, 'err', 'ERR wrong number or type of arguments');
    else this.#pushLine(L, 'ok', line);
    return 1;
  }

  #sha1hex(L: number): number {
    const { api } = this.#lua;
    if (api.lua_gettop(L) !== 1) return this.#raise(L, 'wrong number of arguments');
    this.#lua.pushText(L, sha1Of(api.lua_isstring(L, 1) === 0 ? new Uint8Array(0) : this.#lua.viewAt(L, 1)));
    return 1;
  }

  #logLine(L: number): number {
    const { api } = this.#lua;
    const count = api.lua_gettop(L);
    if (count < 2) return this.#raise(L, 'redis.log() requires two arguments or more.');
    if (api.lua_isnumber(L, 1) === 0) return this.#raise(L, 'First argument must be a number (log level).');
    const level = levels[Math.trunc(api.lua_tonumber(L, 1))];
    if (level === undefined) return this.#raise(L, 'Invalid debug level.');
    const parts: string[] = [];
    for (let at = 2; at <= count; at++) {
      if (api.lua_isstring(L, at) !== 0) parts.push(utf8Text(this.#lua.viewAt(L, at)));
    }
    this.#log.write(level, 'script', { message: parts.join(' ') });
    return 0;
  }

  #setProtocol(L: number): number {
    const { api } = this.#lua;
    if (api.lua_gettop(L) !== 1) return this.#raise(L, 'redis.setresp() requires one argument.');
    const version = api.lua_tonumber(L, 1);
    if (version !== 2 && version !== 3) return this.#raise(L, 'RESP version must be 2 or 3.');
    this.#values.protocol = version;
    return 0;
  }

  #checkCommand(L: number): number {
    const args = this.#arguments(L);
    if (args === undefined) return this.#raise(L, invalidArgumentsMessage);
    if (args.length === 0) return this.#raise(L, noArgumentsMessage);
    const isPermitted = this.host!.permits(args);
    if (isPermitted === undefined) return this.#raise(L, 'Invalid command passed to redis.acl_check_cmd()');
    return this.#pushBoolean(L, isPermitted);
  }
}

/** Encodes a version as a number: `7.2.4` becomes 0x070204. */
function encodeVersion(version: string): number {
  const [major = 0, minor = 0, patch = 0] = version.split('.').map(Number);
  return major * 65_536 + minor * 256 + patch;
}
