/**
 * Types for the parts of the WebAssembly API in use. Node.js's type definitions omit them, and TypeScript's
 * come only with the whole DOM library.
 */

export interface WasmMemory {
  readonly buffer: ArrayBuffer;
  /** @throws RangeError if the memory cannot grow that far */
  grow(pages: number): number;
}

export interface WasmTable {
  get(index: number): (...args: number[]) => number;
  set(index: number, value: unknown): void;
  grow(count: number): number;
}

export interface WasmGlobal {
  value: number;
}

/** A compiled module. */
export type WasmModule = object;

interface WebAssemblyNamespace {
  readonly Module: {
    new (bytes: Uint8Array): WasmModule;
    imports(module: WasmModule): readonly { readonly module: string; readonly name: string }[];
  };
  readonly Instance: new (
    module: WasmModule,
    imports: Readonly<Record<string, Readonly<Record<string, unknown>>>>,
  ) => { readonly exports: object };
}

export const WASM: WebAssemblyNamespace = (globalThis as unknown as { WebAssembly: WebAssemblyNamespace })
  .WebAssembly;

const header = [0, 0x61, 0x73, 0x6d, 1, 0, 0, 0];
const I32 = 0x7f;

/**
 * Returns a function that wraps host functions of one signature for a function table, which accepts only
 * WebAssembly functions. The wrapper is a module that re-exports its import.
 * @param results 0 or 1
 */
export function wrapperOf(parameters: number, results: number): (call: unknown) => unknown {
  const type = [
    1,
    0x60,
    parameters,
    ...new Array(parameters).fill(I32),
    results,
    ...new Array(results).fill(I32),
  ];
  const module = new WASM.Module(
    Uint8Array.from([
      ...header,
      1,
      type.length,
      ...type,
      // import "e" "f", a function of type 0
      2,
      7,
      1,
      1,
      0x65,
      1,
      0x66,
      0,
      0,
      // export "f"
      7,
      5,
      1,
      1,
      0x66,
      0,
      0,
    ]),
  );
  return (call) => (new WASM.Instance(module, { e: { f: call } }).exports as { f: unknown }).f;
}
