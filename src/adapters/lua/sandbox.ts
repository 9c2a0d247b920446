/**
 * The sandbox: the read-only global environment of scripts.
 *
 * All scripts share one Lua state, so a change to a global would leak into later scripts. Redis patches Lua
 * to support read-only tables. Here, scripts see proxies instead: empty tables whose metatable reads from a
 * target table and rejects writes. The few functions that bypass metatables (`rawset`, `next`, `table.insert`
 * and others) are wrapped to recognize proxies.
 */

import { FUNCTION, GLOBALS, LIGHT_USERDATA, STRING, TABLE, UPVALUE } from './exports.ts';
import { clampPositions, formatLong, parseLong } from './format.ts';
import { Random48, randomFunctions } from './random.ts';
import { LuaError, type LuaFunction, type LuaState } from './state.ts';

/**
 * The first byte of Lua bytecode, which could escape the sandbox. Prepending a space makes Lua parse it as
 * source, which fails.
 */
const bytecodeSignature = 0x1b;
/** Valkey's name for the `redis` table. */
const redisAlias = 'server';
const readOnly = 'Attempt to modify a readonly table';
/** Globals that Redis removes because they give access to the host or to other scripts. */
const removed = ['print', 'dofile', 'loadfile', 'setfenv', 'getfenv', 'newproxy', 'require', 'module'];
/** Functions that write to a table, and functions that read one, without consulting its metatable. */
const writers = ['rawset', 'setmetatable', 'table.insert', 'table.remove', 'table.sort', 'table.setn'];
const readers = ['rawget', 'next', 'table.foreach', 'table.maxn'];
/** Functions that take string positions, with the index of the first such argument. */
const positionArguments = { 'string.sub': 2, 'string.byte': 2, 'string.find': 3, 'string.match': 3 };

/** Options of `lua_gc`: restart the collector, and return the memory in use in KiB. */
const gcRestart = 1;
const gcCount = 3;
/** The collector's default settings: running, with a pause and a step multiplier of 200%. */
const gcDefaults = [
  [gcRestart, 0],
  [6, 200],
  [7, 200],
] as const;
/** A heap size above what small scripts leave behind. */
const garbageKiB = 4096;

export class LuaSandbox {
  readonly #lua: LuaState;
  /** Registry reference to the target of each proxy, keyed by the proxy's address. */
  readonly #targets: Map<number, number> = new Map();
  /** Registry reference to the real globals table. */
  #globals = 0;
  /** Registry references to the globals of a loading library, and to the metatable of the globals proxy. */
  #loading = 0;
  #proxyMetatable = 0;
  /** True if a script has called `collectgarbage`. */
  #isCollectorSet = false;
  /** Must be seeded before each script. */
  readonly random: Random48 = new Random48();

  constructor(lua: LuaState) {
    this.#lua = lua;
  }

  /**
   * Builds the global environment of a new state.
   * @param libraries functions that each push the table of one library
   */
  build(libraries: Readonly<Record<string, () => void>>): void {
    const { api, main: L } = this.#lua;
    for (const [name, push] of Object.entries(libraries)) {
      push();
      this.#setGlobal(name);
    }
    for (const name of removed) {
      api.lua_pushnil(L);
      this.#setGlobal(name);
    }
    this.#getGlobal('math');
    this.#lua.setFunctions(L, randomFunctions(this.#lua, this.random));
    api.lua_settop(L, 0);
    for (const path of writers) this.#wrap(path, (original) => (state) => this.#write(state, original));
    for (const path of readers) this.#wrap(path, (original) => (state) => this.#read(state, original));
    this.#wrap('string.format', (original) => formatLong(this.#lua, original));
    for (const [path, first] of Object.entries(positionArguments))
      this.#wrap(path, (original) => clampPositions(this.#lua, first, original));
    this.#wrap('tonumber', (original) => parseLong(this.#lua, original));
    this.#wrap('collectgarbage', (original) => (state) => {
      this.#isCollectorSet = true;
      return original(state);
    });
    this.#wrap('getmetatable', (original) => (state) => this.#metatable(state, original));
    this.#wrap('pcall', (original) => (state) => this.#protectedCall(state, original));
    this.#wrap('loadstring', (original) => (state) => this.#loadString(state, original));
    const reader = this.#lua.pointerTo((state) => this.#nextChunk(state));
    this.#wrap('load', (original) => (state) => this.#load(state, original, reader));
    this.#wrapPairs();
    for (const name of ['string', 'table', 'math', 'coroutine', ...Object.keys(libraries)])
      this.#protectGlobal(name);
    this.#getGlobal('redis');
    this.#setGlobal(redisAlias);
    this.#protectStringMetatable();
    this.#nameNull();
    this.#protectGlobals();
  }

  /**
   * Restores the collector's defaults if the previous script changed them, and restarts collection if the
   * heap is large. Restarting it for every script would dominate the cost of small ones.
   */
  resetCollector(): void {
    const { api, main } = this.#lua;
    if (this.#isCollectorSet) for (const [option, value] of gcDefaults) api.lua_gc(main, option, value);
    else if (api.lua_gc(main, gcCount, 0) > garbageKiB) api.lua_gc(main, gcRestart, 0);
    this.#isCollectorSet = false;
  }

  /** Pops the top of the stack into a global variable. */
  set(L: number, name: string): void {
    const { api } = this.#lua;
    this.#lua.pushReference(L, this.#globals);
    api.lua_insert(L, -2);
    api.lua_setfield(L, -2, this.#lua.name(name));
    this.#lua.pop(L);
  }

  /** Builds the globals of a loading library: only the table that `push` pushes, as `redis` and `server`. */
  buildLoading(push: () => void): void {
    const { api, main: L } = this.#lua;
    api.lua_createtable(L, 0, 1);
    push();
    this.#errorOnMissing();
    this.#pushProxy();
    api.lua_pushvalue(L, -1);
    api.lua_setfield(L, -3, this.#lua.name(redisAlias));
    api.lua_setfield(L, -2, this.#lua.name('redis'));
    this.#errorOnMissing();
    this.#loading = this.#lua.reference(L);
  }

  /** Switches the globals proxy to the globals of a loading library, or back to those of scripts. */
  setLoading(isLoading: boolean): void {
    const { api, main: L } = this.#lua;
    this.#lua.pushReference(L, this.#proxyMetatable);
    this.#lua.pushReference(L, isLoading ? this.#loading : this.#globals);
    api.lua_setfield(L, -2, this.#lua.name('__index'));
    this.#lua.pop(L);
  }

  #getGlobal(name: string): void {
    this.#lua.api.lua_getfield(this.#lua.main, GLOBALS, this.#lua.name(name));
  }

  #setGlobal(name: string): void {
    this.#lua.api.lua_setfield(this.#lua.main, GLOBALS, this.#lua.name(name));
  }

  /**
   * Replaces a built-in function with a wrapper. The wrapper calls the original in the same stack frame, so
   * error messages are unchanged.
   */
  #wrap(path: string, wrapper: (original: LuaFunction) => LuaFunction): void {
    const { api, main: L, machine } = this.#lua;
    const [name = '', table] = path.split('.').reverse();
    if (table === undefined) api.lua_pushvalue(L, GLOBALS);
    else this.#getGlobal(table);
    api.lua_getfield(L, -1, this.#lua.name(name));
    const original = api.lua_tocfunction(L, -1);
    this.#lua.pop(L);
    this.#lua.pushFunction(
      L,
      wrapper(machine.exports.__indirect_function_table.get(original) as LuaFunction),
    );
    api.lua_setfield(L, -2, this.#lua.name(name));
    this.#lua.pop(L);
  }

  #targetOf(L: number): number | undefined {
    const { api } = this.#lua;
    return api.lua_type(L, 1) === TABLE ? this.#targets.get(api.lua_topointer(L, 1)) : undefined;
  }

  #write(L: number, original: LuaFunction): number {
    if (this.#targetOf(L) !== undefined) throw new LuaError(readOnly, false);
    return original(L);
  }

  #read(L: number, original: LuaFunction): number {
    const target = this.#targetOf(L);
    if (target !== undefined) {
      this.#lua.pushReference(L, target);
      this.#lua.api.lua_replace(L, 1);
    }
    return original(L);
  }

  #metatable(L: number, original: LuaFunction): number {
    const isUnprotected = this.#targetOf(L) === undefined && this.#lua.api.lua_type(L, 1) !== LIGHT_USERDATA;
    if (isUnprotected) return original(L);
    this.#lua.api.lua_pushnil(L);
    return 1;
  }

  /** As in Redis, `pcall` returns a caught error table as its message string. */
  #protectedCall(L: number, original: LuaFunction): number {
    const { api } = this.#lua;
    const count = original(L);
    if (count !== 2 || api.lua_toboolean(L, -2) !== 0 || api.lua_type(L, -1) !== TABLE) return count;
    api.lua_getfield(L, -1, this.#lua.name('err'));
    // If `err` is not a string, it is returned as an extra result after the table.
    if (api.lua_isstring(L, -1) === 0) return count + 1;
    api.lua_replace(L, -2);
    return count;
  }

  /** Wraps `loadstring` to reject bytecode. */
  #loadString(L: number, original: LuaFunction): number {
    const { api } = this.#lua;
    if (api.lua_isstring(L, 1) === 0 || this.#lua.viewAt(L, 1)[0] !== bytecodeSignature) return original(L);
    if (api.lua_type(L, 2) <= 0) {
      api.lua_settop(L, 1);
      api.lua_pushvalue(L, 1);
    }
    this.#lua.pushText(L, ` ${this.#lua.textAt(L, 1)}`);
    api.lua_replace(L, 1);
    return original(L);
  }

  /** Wraps `load` to reject bytecode, by passing its chunks through `reader`. */
  #load(L: number, original: LuaFunction, reader: number): number {
    const { api } = this.#lua;
    if (api.lua_type(L, 1) !== FUNCTION) return original(L);
    api.lua_pushvalue(L, 1);
    api.lua_pushboolean(L, 1);
    api.lua_pushcclosure(L, reader, 2);
    api.lua_replace(L, 1);
    return original(L);
  }

  /**
   * Returns the next chunk for `load`. Its upvalues are the script's reader function, and whether this is the
   * first chunk.
   */
  #nextChunk(L: number): number {
    const { api } = this.#lua;
    api.lua_pushvalue(L, UPVALUE);
    api.lua_call(L, 0, 1);
    if (api.lua_toboolean(L, UPVALUE - 1) === 0 || api.lua_type(L, -1) !== STRING) return 1;
    if (this.#lua.viewAt(L, -1)[0] === bytecodeSignature)
      this.#lua.pushText(L, ` ${this.#lua.textAt(L, -1)}`);
    api.lua_pushboolean(L, 0);
    api.lua_replace(L, UPVALUE - 1);
    return 1;
  }

  /**
   * Wraps `pairs` to return the proxy-aware `next` for a proxy, and Lua's faster original for other tables.
   */
  #wrapPairs(): void {
    const { api, main: L } = this.#lua;
    this.#getGlobal('next');
    const next = this.#lua.reference(L);
    this.#getGlobal('pairs');
    const original = api.lua_tocfunction(L, -1);
    const pairs = this.#lua.machine.exports.__indirect_function_table.get(original);
    // The original `next`, which `pairs` needs as its upvalue.
    api.lua_getupvalue(L, -1, 1);
    this.#lua.pushFunction(
      L,
      (state) => {
        if (this.#targetOf(state) === undefined) return pairs(state);
        this.#lua.pushReference(state, next);
        api.lua_pushvalue(state, 1);
        api.lua_pushnil(state);
        return 3;
      },
      1,
    );
    this.#setGlobal('pairs');
    api.lua_settop(L, 0);
  }

  /** Replaces the table on top of the stack with a read-only proxy for it. */
  #pushProxy(): void {
    const { api, main: L } = this.#lua;
    api.lua_createtable(L, 0, 0);
    api.lua_createtable(L, 0, 3);
    api.lua_pushvalue(L, -3);
    api.lua_setfield(L, -2, this.#lua.name('__index'));
    this.#lua.pushFunction(L, () => {
      throw new LuaError(readOnly);
    });
    api.lua_setfield(L, -2, this.#lua.name('__newindex'));
    api.lua_setmetatable(L, -2);
    const address = api.lua_topointer(L, -1);
    api.lua_insert(L, -2);
    this.#targets.set(address, this.#lua.reference(L));
  }

  #protectGlobal(name: string): void {
    this.#getGlobal(name);
    this.#pushProxy();
    this.#setGlobal(name);
  }

  /** Protects the shared string metatable, which method calls such as `('x'):rep(3)` use. */
  #protectStringMetatable(): void {
    const { api, main: L } = this.#lua;
    this.#lua.pushText(L, '');
    api.lua_getmetatable(L, -1);
    this.#getGlobal('string');
    api.lua_setfield(L, -2, this.#lua.name('__index'));
    api.lua_pushvalue(L, -1);
    this.#pushProxy();
    api.lua_setfield(L, -2, this.#lua.name('__metatable'));
    api.lua_settop(L, 0);
  }

  /** Makes `tostring(cjson.null)` return what it does in Redis, because some scripts compare it. */
  #nameNull(): void {
    const { api, main: L } = this.#lua;
    api.lua_pushlightuserdata(L, 0);
    this.#lua.pushTable({
      __tostring: (state) => {
        this.#lua.pushText(state, 'userdata: (nil)');
        return 1;
      },
    });
    api.lua_setmetatable(L, -2);
    api.lua_settop(L, 0);
  }

  /** Makes reading a missing field of the table on top of the stack an error. */
  #errorOnMissing(): void {
    const { api, main: L } = this.#lua;
    api.lua_createtable(L, 0, 1);
    this.#lua.pushFunction(L, (state) => {
      const name = api.lua_isstring(state, 2) === 0 ? '?' : this.#lua.textAt(state, 2);
      throw new LuaError(`Script attempted to access nonexistent global variable '${name}'`);
    });
    api.lua_setfield(L, -2, this.#lua.name('__index'));
    api.lua_setmetatable(L, -2);
  }

  #protectGlobals(): void {
    const { api, main: L } = this.#lua;
    api.lua_pushvalue(L, GLOBALS);
    this.#errorOnMissing();
    api.lua_pushvalue(L, -1);
    this.#globals = this.#lua.reference(L);
    this.#pushProxy();
    api.lua_getmetatable(L, -1);
    this.#proxyMetatable = this.#lua.reference(L);
    api.lua_pushvalue(L, -1);
    this.set(L, '_G');
    // Code compiled from now on has the proxy as its globals.
    api.lua_replace(L, GLOBALS);
    api.lua_settop(L, 0);
  }
}
