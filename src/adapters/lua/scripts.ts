/**
 * The Lua implementation of the script engine port (`src/ports/scripts.ts`).
 *
 * One Lua state runs all scripts of a node sequentially, and caches their compiled form. An interrupted
 * script (time limit, out of memory, or a command that needs data that is not loaded yet) leaves the state
 * inconsistent, so the state is then restored from its initial snapshot.
 */

import type { ByteString } from '../../base/bytes.ts';
import { CodedError } from '../../base/errors.ts';
import type { Log } from '../../ports/log.ts';
import {
  type LibraryFunction,
  type LongScripts,
  type Script,
  type ScriptEngine,
  type ScriptHost,
  type ScriptLimits,
  ScriptTimeout,
} from '../../ports/scripts.ts';
import { ErrorReply, type RespValue } from '../../resp/value.ts';
import { cpuTimeMs } from '../cpu-time.ts';
import { bitFunctions } from './bit.ts';
import { MULTIPLE, STRING, TABLE } from './exports.ts';
import { LuaJson } from './json.ts';
import { LuaLibrary } from './library.ts';
import { LuaPanic, LuaTimeout } from './machine.ts';
import { pushMsgpack } from './msgpack.ts';
import { LuaRedis, sha1Of } from './redis.ts';
import { LuaSandbox } from './sandbox.ts';
import { LuaError, LuaState } from './state.ts';
import { structFunctions } from './struct.ts';
import { errorOfLine, LuaValues } from './values.ts';

/** How long a script may block the node before it is moved to `LongScripts`, in milliseconds. */
const blockingMsMax = 50;
/** The time limit for compiling a script or loading a library, which block the node. Redis has the same. */
const loadingMsMax = 500;
/** Maximum number of cached compiled scripts. */
const compiledMax = 1000;
/** `LUA_ERRMEM`, the out-of-memory status of `lua_pcall`. */
const outOfMemoryStatus = 4;
/** Offsets of `subject`, `source` and `currentline` in `lua_Debug`, and its size. */
const debugWhat = 12;
const debugSource = 16;
const debugLine = 20;
const debugBytes = 100;

/** A Lua state with its libraries. It is rebuilt if it must be restored after its memory has grown. */
interface Runtime {
  readonly lua: LuaState;
  readonly values: LuaValues;
  readonly redis: LuaRedis;
  readonly json: LuaJson;
  readonly sandbox: LuaSandbox;
  readonly library: LuaLibrary;
  /**
   * Registry references to compiled functions, keyed by the SHA-1 of the source, followed by the name for a
   * library function.
   */
  readonly compiled: Map<string, number>;
  /** Registry reference to the error handler. */
  readonly handler: number;
}

export class LuaScripts implements ScriptEngine<RespValue> {
  readonly long: LongScripts<RespValue> | undefined;
  readonly #limits: ScriptLimits;
  readonly #version: string;
  readonly #log: Log;
  #runtime: Runtime | undefined;
  /** The last script hashed. Clients that use EVAL send the same source repeatedly. */
  #lastHashed: Script | undefined;
  /** The source location of the last uncaught error, such as `, on @user_script:3.` */
  #errorLocation = '';

  /** @param version the Redis version reported to scripts */
  constructor(limits: ScriptLimits, version: string, log: Log, long?: LongScripts<RespValue>) {
    this.long = limits.timeMs > blockingMsMax ? long : undefined;
    this.#limits = limits;
    this.#version = version;
    this.#log = log;
  }

  /** Creates the Lua state ahead of time (about 50 ms), so that the first script does not wait for it. */
  prepare(): void {
    this.#runtime ??= this.#createRuntime();
  }

  sha1(bytes: Uint8Array): string {
    if (this.#lastHashed === undefined || Buffer.compare(this.#lastHashed.source, bytes) !== 0)
      this.#lastHashed = { sha: sha1Of(bytes), source: new Uint8Array(bytes) };
    return this.#lastHashed.sha;
  }

  problemOf(source: Uint8Array): RespValue | undefined {
    return this.#withRuntime(Math.min(this.#limits.timeMs, loadingMsMax), (runtime) => {
      const { main } = runtime.lua;
      const isFunction = runtime.lua.load(main, source, '@user_script');
      const problem = isFunction ? undefined : this.#compileError(runtime);
      runtime.lua.pop(main);
      return problem;
    });
  }

  functionsOf(
    library: Script,
  ): { readonly functions: readonly LibraryFunction[] } | { readonly problem: RespValue } {
    return this.#withRuntime(Math.min(this.#limits.timeMs, loadingMsMax), (runtime) => {
      runtime.lua.api.lua_settop(runtime.lua.main, 0);
      const problem = this.#loadLibrary(runtime, library);
      if (problem !== undefined) return { problem };
      const functions = [...runtime.library.functions.values()];
      return { functions: functions.map(({ name, description, flags }) => ({ name, description, flags })) };
    });
  }

  run(
    script: Script,
    keys: readonly (Uint8Array | ByteString)[],
    args: readonly Uint8Array[],
    seed: number,
    host: ScriptHost<RespValue>,
    name?: string,
  ): RespValue {
    const timeMs = this.long === undefined ? this.#limits.timeMs : blockingMsMax;
    return this.#withRuntime(timeMs, (runtime) => this.#run(runtime, script, keys, args, seed, host, name));
  }

  /** Runs `use` under the time limit, and restores the state if it is interrupted. */
  #withRuntime<T>(timeMs: number, use: (runtime: Runtime) => T): T {
    this.#runtime ??= this.#createRuntime();
    const runtime = this.#runtime;
    try {
      return runtime.lua.machine.withTimeLimit(timeMs, () => use(runtime));
    } catch (error) {
      runtime.redis.host = undefined;
      runtime.compiled.clear();
      if (!runtime.lua.restore()) this.#runtime = undefined;
      throw error instanceof LuaTimeout ? new ScriptTimeout(timeMs) : this.#translateError(error);
    }
  }

  #translateError(error: unknown): unknown {
    const { memoryBytes } = this.#limits;
    // A Lua panic or a WebAssembly stack overflow is reported as out of memory.
    if (!(error instanceof LuaPanic) && !(error instanceof RangeError)) return error;
    const message = `Script killed: not enough memory, scripts may use ${memoryBytes} bytes; nothing was written`;
    return new CodedError('invalid', 'fail', message);
  }

  #createRuntime(): Runtime {
    const lua = new LuaState(this.#limits.memoryBytes);
    const values = new LuaValues(lua, this.#limits.memoryBytes);
    const redis = new LuaRedis(lua, values, this.#log);
    const sandbox = new LuaSandbox(lua);
    const json = new LuaJson(lua);
    const library = new LuaLibrary(lua);
    sandbox.build({
      redis: () => redis.push(this.#version),
      cjson: () => json.push(),
      cmsgpack: () => pushMsgpack(lua),
      struct: () => lua.pushTable(structFunctions(lua)),
      bit: () => lua.pushTable(bitFunctions(lua)),
      // As in Valkey, `os` has one function: the CPU time in seconds.
      os: () =>
        lua.pushTable({
          clock: (L) => {
            lua.api.lua_pushnumber(L, cpuTimeMs() / 1000);
            return 1;
          },
        }),
    });
    sandbox.buildLoading(() => redis.pushLoading(this.#version, (L) => library.register(L)));
    const debug = lua.api.malloc(debugBytes);
    lua.pushFunction(lua.main, (L) => this.#recordErrorLocation(lua, debug, L));
    const handler = lua.reference(lua.main);
    lua.snapshot();
    return { lua, values, redis, json, sandbox, library, compiled: new Map(), handler };
  }

  /**
   * The error handler: records the error's source location before the stack unwinds, and leaves the error
   * unchanged.
   */
  #recordErrorLocation(lua: LuaState, debug: number, L: number): number {
    const { api, machine } = lua;
    this.#errorLocation = '';
    // If a C function failed, report its caller one level up.
    for (const level of [1, 2]) {
      if (api.lua_getstack(L, level, debug) === 0) return 1;
      api.lua_getinfo(L, lua.name('Sl'), debug);
      const { view } = machine;
      if (level === 1 && lua.cText(view.getUint32(debug + debugWhat, true)) === 'C') continue;
      const source = lua.cText(view.getUint32(debug + debugSource, true));
      this.#errorLocation = `, on ${source}:${view.getInt32(debug + debugLine, true)}.`;
      return 1;
    }
    return 1;
  }

  #compileError({ lua }: Runtime, subject = 'script (new function)'): ErrorReply {
    return errorOfLine(`ERR Error compiling ${subject}: ${lua.textAt(lua.main, -1)}`);
  }

  /** Runs a library and caches the functions that it registers. Returns an error reply on failure. */
  #loadLibrary(runtime: Runtime, { sha, source }: Script): ErrorReply | undefined {
    const { lua, sandbox, library, compiled } = runtime;
    const { api, main: L } = lua;
    library.functions.clear();
    if (!lua.load(L, source, '@user_function')) return this.#compileError(runtime, 'function');
    sandbox.setLoading(true);
    const status = api.lua_pcall(L, 0, 0, 0);
    sandbox.setLoading(false);
    if (status === outOfMemoryStatus) throw new LuaPanic('not enough memory');
    const { functions } = library;
    if (status !== 0) {
      for (const { reference } of functions.values()) lua.unreference(reference);
      return errorOfLine(`ERR Error registering functions: ERR ${lua.describe(L, -1)}`);
    }
    if (compiled.size + functions.size > compiledMax) this.#clearCompiled(runtime);
    for (const { name, reference } of functions.values()) compiled.set(`${sha} ${name}`, reference);
    return undefined;
  }

  #run(
    runtime: Runtime,
    script: Script,
    keys: readonly (Uint8Array | ByteString)[],
    args: readonly Uint8Array[],
    seed: number,
    host: ScriptHost<RespValue>,
    name: string | undefined,
  ): RespValue {
    const { lua, values, redis, json, sandbox, handler } = runtime;
    const { api, main: L } = lua;
    api.lua_settop(L, 0);
    sandbox.resetCollector();
    lua.pushReference(L, handler);
    const problem =
      name === undefined ? this.#pushScript(runtime, script) : this.#pushFunction(runtime, script, name);
    if (problem !== undefined) return problem;
    const isFunction = name !== undefined;
    this.#pushList(runtime, keys);
    if (isFunction) api.lua_pushnil(L);
    sandbox.set(L, 'KEYS');
    this.#pushList(runtime, args);
    if (isFunction) api.lua_pushnil(L);
    sandbox.set(L, 'ARGV');
    sandbox.random.seed(seed);
    values.protocol = 2;
    json.reset();
    redis.host = host;
    const status = api.lua_pcall(L, isFunction ? 2 : 0, MULTIPLE, 1);
    redis.host = undefined;
    if (status === outOfMemoryStatus) throw new LuaPanic('not enough memory');
    if (status !== 0) return this.#errorOf(runtime, name ?? script.sha);
    // The first result is the reply.
    if (api.lua_gettop(L) === 1) return null;
    api.lua_settop(L, 2);
    try {
      return values.popReply(L);
    } catch (error) {
      if (error instanceof LuaError) return new ErrorReply('ERR', error.message);
      throw error;
    }
  }

  /** Pushes the compiled script. Returns an error reply if it does not compile. */
  #pushScript(runtime: Runtime, { sha, source }: Script): ErrorReply | undefined {
    const { lua, compiled } = runtime;
    const known = compiled.get(sha);
    if (known !== undefined) {
      lua.pushReference(lua.main, known);
      return undefined;
    }
    if (!lua.load(lua.main, source, '@user_script')) return this.#compileError(runtime);
    if (compiled.size >= compiledMax) this.#clearCompiled(runtime);
    lua.api.lua_pushvalue(lua.main, -1);
    compiled.set(sha, lua.reference(lua.main));
    return undefined;
  }

  /** Pushes a library function, loading its library if needed. Returns an error reply on failure. */
  #pushFunction(runtime: Runtime, library: Script, name: string): ErrorReply | undefined {
    const { lua, compiled } = runtime;
    const cacheKey = `${library.sha} ${name}`;
    const problem = compiled.has(cacheKey) ? undefined : this.#loadLibrary(runtime, library);
    const known = compiled.get(cacheKey);
    if (known === undefined) return problem ?? new ErrorReply('ERR', 'Function not found');
    lua.pushReference(lua.main, known);
    return undefined;
  }

  #clearCompiled({ lua, compiled }: Runtime): void {
    for (const reference of compiled.values()) lua.unreference(reference);
    compiled.clear();
  }

  #pushList({ lua }: Runtime, items: readonly (Uint8Array | ByteString)[]): void {
    const { api, main: L } = lua;
    api.lua_createtable(L, items.length, 0);
    for (let at = 0; at < items.length; at++) {
      const item = items[at]!;
      if (typeof item === 'string') lua.pushText(L, item);
      else lua.pushBytes(L, item);
      api.lua_rawseti(L, -2, at + 1);
    }
  }

  /** Returns the reply for the uncaught error on top of the stack. */
  #errorOf({ lua }: Runtime, name: string): ErrorReply {
    const { api, main: L } = lua;
    let line: ByteString;
    if (api.lua_type(L, -1) === TABLE) {
      api.lua_getfield(L, -1, lua.name('err'));
      line = api.lua_type(L, -1) === STRING ? lua.textAt(L, -1) : 'ERR unknown error';
    } else {
      line = `ERR ${lua.describe(L, -1)}`;
    }
    return errorOfLine(`${line} script: ${name}${this.#errorLocation}`);
  }
}
