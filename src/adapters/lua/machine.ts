/**
 * A Lua 5.1 virtual machine: the lua.org interpreter compiled to WebAssembly, with its own memory.
 *
 * Only the compiled interpreter of the `wasmoon-lua5.1` package is used. It exports the whole Lua C API and
 * can reach only what is imported here: memory management, and the `setjmp` and `longjmp` that Lua uses for
 * errors. Every system call of the C library (files, clocks, exit) throws.
 *
 * Code that exceeds its time limit is interrupted (`wasm-meter.ts`) by an exception that Lua cannot catch.
 * That, or any other non-Lua exception, leaves the interpreter in an inconsistent state. `restore` then
 * resets its memory to the last `snapshot`, which takes microseconds.
 */

import { readFileSync } from 'node:fs';
import { createRequire } from 'node:module';
import { assert } from '../../base/assert.ts';
import { cpuTimeMs } from '../cpu-time.ts';
import type { LuaExports } from './exports.ts';
import { withFullStringHash, withWrappingIntegers } from './interpreter-patches.ts';
import { meter } from './wasm-meter.ts';
import { WASM, type WasmModule, wrapperOf } from './webassembly.ts';

/** Thrown when the time limit is exceeded. It unwinds all running Lua code. */
export class LuaTimeout extends Error {
  override readonly name = 'LuaTimeout';
}

/** Thrown where Lua would abort the process: on an unprotected error, such as running out of memory. */
export class LuaPanic extends Error {
  override readonly name = 'LuaPanic';
}

/** Thrown by `longjmp`, and caught where Lua called `setjmp`. */
class LongJump {}

const pageBytes = 65_536;
/** Loop iterations between two clock checks, which is 50 to 500 µs. */
const fuelPerTick = 50_000;
/** Steps reported to `spend` between two clock checks. */
const stepsPerTick = 10_000;
/** A run's CPU time is counted only after this many milliseconds, so that a short script needs no system call. */
const uncountedMs = 1;
/** Number of bytes that count as one step. */
const bytesPerStep = 100;
/** See `allowTransfer`: a value above 256 KiB earns 8 ms per MiB, up to 250 ms in one run. */
const transferBytesMin = 256 * 1024;
const transferBytesPerMs = 128 * 1024;
const transferMsMax = 250;

const wrapPlain = wrapperOf(0, 0);
const wrapFunction = wrapperOf(1, 1);

let compiled: { readonly module: WasmModule; readonly tickAt: number } | undefined;

function compile(): { readonly module: WasmModule; readonly tickAt: number } {
  if (compiled !== undefined) return compiled;
  const path = createRequire(import.meta.url).resolve('wasmoon-lua5.1/dist/liblua5.1.wasm');
  const { bytes, tickAt } = meter(withWrappingIntegers(withFullStringHash(readFileSync(path))));
  compiled = { module: new WASM.Module(bytes), tickAt };
  return compiled;
}

function panic(name: string): never {
  throw new LuaPanic(`Lua panic (${name})`);
}

export class LuaMachine {
  readonly exports: LuaExports;
  /** Views of the WebAssembly memory. Both are replaced when it grows. */
  bytes: Uint8Array;
  view: DataView;
  readonly #bytesMax: number;
  /** When the CPU time must next be read: first to begin counting it, and then once the limit can be exceeded. */
  #deadline = 0;
  #timeLimitMs = Number.POSITIVE_INFINITY;
  /** The CPU time at its first reading in this run; 0 before it. */
  #cpuStartMs = 0;
  #spent = 0;
  /** What remains of `transferMsMax` in this run. */
  #transferMsLeft = 0;
  #snapshot: { readonly at: number; readonly bytes: Uint8Array }[] = [];
  #snapshotBytes = 0;

  /** @param bytesMax the memory limit, including the 4 MiB stack */
  constructor(bytesMax: number) {
    this.#bytesMax = bytesMax;
    const { module, tickAt } = compile();
    const known: Readonly<Record<string, unknown>> = this.#imports();
    const imports: Record<string, Record<string, unknown>> = {};
    for (const { module: space, name } of WASM.Module.imports(module)) {
      imports[space] ??= {};
      imports[space][name] = known[name] ?? (() => panic(name));
    }
    this.exports = new WASM.Instance(module, imports).exports as LuaExports;
    const { memory, __indirect_function_table: table } = this.exports;
    this.bytes = new Uint8Array(memory.buffer);
    this.view = new DataView(memory.buffer);
    assert(table.grow(1) === tickAt, 'tick gets the first free table index');
    table.set(
      tickAt,
      wrapPlain(() => this.tick()),
    );
    this.exports.__wasm_call_ctors();
  }

  #imports(): Readonly<Record<string, unknown>> {
    return {
      /** Calls a function under `setjmp`, catching its `longjmp`. */
      invoke_vii: (index: number, a: number, b: number): void => {
        const { exports } = this;
        const stack = exports.emscripten_stack_get_current();
        try {
          exports.__indirect_function_table.get(index)(a, b);
        } catch (error) {
          if (!(error instanceof LongJump)) throw error;
          exports._emscripten_stack_restore(stack);
          exports.setThrew(1, 0);
        }
      },
      _emscripten_throw_longjmp: (): void => {
        throw new LongJump();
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

  /** Grows the memory for `malloc`. On false, the allocation fails and Lua raises `not enough memory`. */
  #grow(bytes: number): boolean {
    if (bytes > this.#bytesMax) return false;
    const { memory } = this.exports;
    try {
      // Grow geometrically, because growing may copy the memory.
      const wanted = Math.min(this.#bytesMax, Math.max(bytes, this.bytes.length * 1.25));
      memory.grow(Math.ceil((wanted - this.bytes.length) / pageBytes));
    } catch {
      return false;
    }
    this.bytes = new Uint8Array(memory.buffer);
    this.view = new DataView(memory.buffer);
    return true;
  }

  /**
   * Refills the fuel counter and checks the time limit.
   * @throws LuaTimeout
   */
  tick(): void {
    this.exports.fuel.value = fuelPerTick;
    const now = performance.now();
    if (now < this.#deadline) return;
    // The limit is on CPU time, because wall time also passes while a busy host deschedules this thread.
    const cpuMs = cpuTimeMs();
    if (this.#cpuStartMs === 0) {
      this.#cpuStartMs = cpuMs;
      this.#deadline = now + this.#timeLimitMs;
    }
    if (cpuMs >= this.#cpuStartMs + this.#timeLimitMs)
      throw new LuaTimeout('the script exceeded its time limit');
  }

  /** Accounts for work done outside WebAssembly, such as the values that a host function processed. */
  spend(steps: number): void {
    this.#spent += steps;
    if (this.#spent < stepsPerTick) return;
    this.#spent = 0;
    this.tick();
  }

  /** Accounts for bytes copied or read outside WebAssembly. */
  spendBytes(count: number): void {
    if (count > bytesPerStep) this.spend(count / bytesPerStep);
  }

  /**
   * Extends the time limit for a large value that enters or leaves the machine. Copying a few of them takes
   * the whole default limit, however little the script does.
   */
  allowTransfer(bytes: number): void {
    if (bytes <= transferBytesMin) return;
    const milliseconds = Math.min(this.#transferMsLeft, bytes / transferBytesPerMs);
    this.#transferMsLeft -= milliseconds;
    this.#timeLimitMs += milliseconds;
  }

  /**
   * Calls `run` with a limit on its CPU time.
   * @throws LuaTimeout
   */
  withTimeLimit<T>(milliseconds: number, run: () => T): T {
    this.#deadline = performance.now() + uncountedMs;
    this.#timeLimitMs = milliseconds;
    this.#transferMsLeft = transferMsMax;
    this.#cpuStartMs = 0;
    this.#spent = 0;
    try {
      return run();
    } finally {
      this.#timeLimitMs = Number.POSITIVE_INFINITY;
    }
  }

  /**
   * Adds a host function to the function table so that Lua can call it.
   * @returns its C function pointer
   */
  pointerTo(call: (state: number) => number): number {
    const { __indirect_function_table: table } = this.exports;
    const at = table.grow(1);
    table.set(at, wrapFunction(call));
    return at;
  }

  /** Saves the contents of the memory for `restore`. */
  snapshot(): void {
    const { exports, bytes } = this;
    const stackEnd = exports.emscripten_stack_get_end();
    const heap = exports.emscripten_stack_get_base();
    // Trailing zero pages were never used, so they are not saved.
    let end = bytes.length;
    const zeroPage = new Uint8Array(pageBytes);
    while (end - pageBytes > heap && Buffer.compare(bytes.subarray(end - pageBytes, end), zeroPage) === 0) {
      end -= pageBytes;
    }
    this.#snapshot = [
      { at: 0, bytes: bytes.slice(0, stackEnd) },
      { at: heap, bytes: bytes.slice(heap, end) },
    ];
    this.#snapshotBytes = bytes.length;
  }

  /**
   * Resets the memory to the snapshot. Returns false if it has grown since; the caller should then discard
   * the machine.
   */
  restore(): boolean {
    const { exports, bytes } = this;
    if (bytes.length > this.#snapshotBytes) return false;
    for (const region of this.#snapshot) bytes.set(region.bytes, region.at);
    exports._emscripten_stack_restore(exports.emscripten_stack_get_base());
    exports.setThrew(0, 0);
    return true;
  }
}
