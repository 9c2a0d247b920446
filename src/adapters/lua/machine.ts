/**
 * A machine for Lua 5.1: the interpreter of lua.org compiled to WebAssembly, with a memory of its own.
 *
 * Of the package `wasmoon-lua5.1` only the compiled interpreter is taken. It has the whole C API of Lua, and can reach
 * nothing but what is imported here: memory, and the two halves of `longjmp`, by which Lua ends what failed. Each call of the
 * operating system that the C library would make (files, clocks, the end of the process) throws.
 *
 * Whatever runs is ended when its time is up (`wasm-meter.ts`), by an exception that no Lua code can catch. After that, and
 * after any other exception that is not Lua's own, the machine is in the middle of something: `restore` sets its memory
 * back to where `keep` was called, which takes microseconds.
 */

import { readFileSync } from 'node:fs';
import { createRequire } from 'node:module';
import { assert } from '../../base/assert.ts';
import type { LuaExports } from './exports.ts';
import { meter } from './wasm-meter.ts';
import { WASM, type WasmModule, wrapperOf } from './webassembly.ts';

/** Thrown through everything that runs when its time is up. */
export class LuaTimeout extends Error {
  override readonly name = 'LuaTimeout';
}

/** Thrown where Lua ends its process: an error that nothing in Lua was there to catch, such as no memory. */
export class LuaPanic extends Error {
  override readonly name = 'LuaPanic';
}

/** Thrown by `longjmp`, caught where Lua called `setjmp`. */
class LongJump {}

const pageBytes = 65_536;
/** Turns of loops between two looks at the clock: 50 to 500 µs. */
const fuelOfTick = 50_000;
/** Of `spend`. */
const stepsOfTick = 10_000;
/** One step for so many bytes. */
const bytesOfStep = 100;

const wrapPlain = wrapperOf(0, 0);
const wrapFunction = wrapperOf(1, 1);

let compiled: { readonly module: WasmModule; readonly tickAt: number } | undefined;

/** In `luaS_newlstr`: `local.get 2; local.get 2; i32.const 5; i32.shr_u`, the shift of `step = (length >> 5) + 1`. */
const hashStepCode = Uint8Array.of(0x20, 2, 0x20, 2, 0x41, 5, 0x76);
const hashStepShift = 10;

/**
 * Patches the interpreter to hash every byte of a string below 1 KiB. The hash decides the order of `pairs`, and so of `cjson.encode` and
 * `cmsgpack.pack`. Lua skips bytes from a length of 32 on, and Redis skips none. Longer strings are still sampled, because hashing large
 * values in full would use up the time limit of a script.
 */
function withFullStringHash(wasm: Buffer): Buffer {
  const at = wasm.indexOf(hashStepCode);
  assert(
    at >= 0 && at === wasm.lastIndexOf(hashStepCode),
    'the interpreter computes the hash step in one place',
  );
  wasm[at + hashStepCode.indexOf(5)] = hashStepShift;
  return wasm;
}

function compile(): { readonly module: WasmModule; readonly tickAt: number } {
  if (compiled !== undefined) return compiled;
  const path = createRequire(import.meta.url).resolve('wasmoon-lua5.1/dist/liblua5.1.wasm');
  const { bytes, tickAt } = meter(withFullStringHash(readFileSync(path)));
  compiled = { module: new WASM.Module(bytes), tickAt };
  return compiled;
}

/** What this thread has used of a processor; on older releases of Node.js, the process. */
export function busyMilliseconds(): number {
  const { user, system } = process.threadCpuUsage?.() ?? process.cpuUsage();
  return (user + system) / 1000;
}

function refuse(name: string): never {
  throw new LuaPanic(`Lua gave up (${name})`);
}

export class LuaMachine {
  readonly exports: LuaExports;
  /** The memory: other arrays after it has grown. */
  bytes: Uint8Array;
  view: DataView;
  readonly #bytesMax: number;
  /** No sooner than this the time can be up. */
  #deadline = 0;
  #time = Number.POSITIVE_INFINITY;
  /** Processor time at the first look at the clock; 0 before it. */
  #busySince = 0;
  #spent = 0;
  #kept: { readonly at: number; readonly bytes: Uint8Array }[] = [];
  #bytesKept = 0;

  /** @param bytesMax what the machine may use, its stack of 4 MiB included */
  constructor(bytesMax: number) {
    this.#bytesMax = bytesMax;
    const { module, tickAt } = compile();
    const known: Readonly<Record<string, unknown>> = this.#imports();
    const imports: Record<string, Record<string, unknown>> = {};
    for (const { module: space, name } of WASM.Module.imports(module)) {
      imports[space] ??= {};
      imports[space][name] = known[name] ?? (() => refuse(name));
    }
    this.exports = new WASM.Instance(module, imports).exports as LuaExports;
    const { memory, __indirect_function_table: table } = this.exports;
    this.bytes = new Uint8Array(memory.buffer);
    this.view = new DataView(memory.buffer);
    assert(table.grow(1) === tickAt, 'the place of tick is the first free one');
    table.set(
      tickAt,
      wrapPlain(() => this.tick()),
    );
    this.exports.__wasm_call_ctors();
  }

  #imports(): Readonly<Record<string, unknown>> {
    return {
      /** Calls a function as C does after `setjmp`. */
      invoke_vii: (index: number, a: number, b: number): void => {
        const { exports } = this;
        const stack = exports.stackSave();
        try {
          exports.__indirect_function_table.get(index)(a, b);
        } catch (error) {
          if (!(error instanceof LongJump)) throw error;
          exports.stackRestore(stack);
          exports.setThrew(1, 0);
        }
      },
      _emscripten_throw_longjmp: (): void => {
        throw new LongJump();
      },
      emscripten_memcpy_js: (to: number, from: number, count: number): void => {
        this.bytes.copyWithin(to, from, from + count);
        this.spendBytes(count);
      },
      emscripten_resize_heap: (bytes: number): number => (this.#grow(bytes) ? 1 : 0),
      environ_sizes_get: (count: number, size: number): number => {
        this.view.setUint32(count, 0, true);
        this.view.setUint32(size, 0, true);
        return 0;
      },
      environ_get: (): number => 0,
    };
  }

  /** Asked by `malloc`, which gives up, and Lua with it (`not enough memory`), if the answer is no. */
  #grow(bytes: number): boolean {
    if (bytes > this.#bytesMax) return false;
    const { memory } = this.exports;
    try {
      // Step by step, as memory that grows may have to be copied.
      const wanted = Math.min(this.#bytesMax, Math.max(bytes, this.bytes.length * 1.25));
      memory.grow(Math.ceil((wanted - this.bytes.length) / pageBytes));
    } catch {
      return false;
    }
    this.bytes = new Uint8Array(memory.buffer);
    this.view = new DataView(memory.buffer);
    return true;
  }

  /** Looks at the clock. @throws LuaTimeout */
  tick(): void {
    this.exports.fuel.value = fuelOfTick;
    if (performance.now() < this.#deadline && this.#busySince !== 0) return;
    // On a machine with much else to do time goes by while nothing runs here.
    const busy = busyMilliseconds();
    if (this.#busySince === 0) this.#busySince = busy;
    if (busy >= this.#busySince + this.#time) throw new LuaTimeout('the time of a script is up');
  }

  /** Says that so much was done outside of WebAssembly: values or bytes that one of our functions went through. */
  spend(steps: number): void {
    this.#spent += steps;
    if (this.#spent < stepsOfTick) return;
    this.#spent = 0;
    this.tick();
  }

  /** The same of so many bytes that are copied or read outside. */
  spendBytes(count: number): void {
    if (count > bytesOfStep) this.spend(count / bytesOfStep);
  }

  /** Runs something that must be done in so many milliseconds of processor time. @throws LuaTimeout */
  within<T>(milliseconds: number, run: () => T): T {
    this.#deadline = performance.now() + milliseconds;
    this.#time = milliseconds;
    this.#busySince = 0;
    this.#spent = 0;
    try {
      return run();
    } finally {
      this.#time = Number.POSITIVE_INFINITY;
    }
  }

  /** Makes a function of ours one that Lua can call. @returns what C takes for a pointer to it */
  pointerTo(call: (state: number) => number): number {
    const { __indirect_function_table: table } = this.exports;
    const at = table.grow(1);
    table.set(at, wrapFunction(call));
    return at;
  }

  /** Notes the state of the memory, for `restore`. */
  keep(): void {
    const { exports, bytes } = this;
    const stackEnd = exports.emscripten_stack_get_end();
    const heap = exports.emscripten_stack_get_base();
    // Behind the last page that holds something nothing was ever used.
    let end = bytes.length;
    const nothing = new Uint8Array(pageBytes);
    while (end - pageBytes > heap && Buffer.compare(bytes.subarray(end - pageBytes, end), nothing) === 0) {
      end -= pageBytes;
    }
    this.#kept = [
      { at: 0, bytes: bytes.slice(0, stackEnd) },
      { at: heap, bytes: bytes.slice(heap, end) },
    ];
    this.#bytesKept = bytes.length;
  }

  /** Sets the memory back. False if it has grown, and is better given up as a whole. */
  restore(): boolean {
    const { exports, bytes } = this;
    if (bytes.length > this.#bytesKept) return false;
    for (const kept of this.#kept) bytes.set(kept.bytes, kept.at);
    exports.stackRestore(exports.emscripten_stack_get_base());
    exports.setThrew(0, 0);
    return true;
  }

  /** It holds more memory than it began with. */
  get hasGrown(): boolean {
    return this.bytes.length > this.#bytesKept;
  }
}
