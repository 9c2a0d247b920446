/**
 * Fuel metering: instruments a WebAssembly module so that its execution can be interrupted.
 *
 * A WebAssembly function cannot be preempted, and a script can keep one busy for hours with a Lua loop, a
 * backtracking pattern or a large sort. So every loop header decrements a counter, the new global `fuel`, and
 * every instruction that copies or fills memory subtracts its length. Once the fuel is used up, the code calls
 * the host function `tick`, which checks the clock and returns or throws. `tick` is called through the first
 * free entry of the function table, because an import would renumber all functions.
 */

import { assert } from '../../base/assert.ts';
import {
  concat,
  lebOf,
  PREFIXED,
  type Reader,
  rewriteCode,
  rewriteSections,
  SECTION_CODE,
  SECTION_EXPORT,
  SECTION_GLOBAL,
  SECTION_TABLE,
  SECTION_TYPE,
  signedLebOf,
} from './wasm-binary.ts';

const LOOP = 0x03;
const MEMORY_COPY = 10;
const MEMORY_FILL = 11;
/** Copying 2^4 bytes costs as much fuel as one iteration of a loop. */
const bytesPerFuelShift = 4;

export interface MeteredModule {
  readonly bytes: Uint8Array;
  /** The index in the function table where the caller must install `tick`. */
  readonly tickAt: number;
}

/** Returns the index of the function type with no parameters and no results. */
function voidFunctionType(reader: Reader): number {
  const count = reader.leb();
  for (let type = 0; type < count; type++) {
    reader.u8();
    const parameters = reader.leb();
    reader.at += parameters;
    const results = reader.leb();
    reader.at += results;
    if (parameters + results === 0) return type;
  }
  assert(false, 'the module has a function without parameters and results');
}

/**
 * Returns the code section with the instructions that use up fuel.
 * @param fuelAt the index of the global `fuel`; the next global holds a length while it is charged
 * @param type the function type of `tick`
 */
function meteredCode(reader: Reader, fuelAt: number, tickAt: number, type: number): Uint8Array {
  const get = (global: number): number[] => [0x23, ...lebOf(global)];
  const set = (global: number): number[] => [0x24, ...lebOf(global)];
  const tick = [0x41, ...signedLebOf(tickAt), 0x11, ...lebOf(type), 0];
  // fuel = fuel - amount; if fuel < 0 then tick() end
  const charge = (...amount: number[]): number[] => [
    ...[...get(fuelAt), ...amount, 0x6b, ...set(fuelAt)],
    ...[...get(fuelAt), 0x41, 0, 0x48, 0x04, 0x40, ...tick, 0x0b],
  ];
  const chargeIteration = charge(0x41, 1);
  // The length of a copy or fill is on top of the stack, and must stay there.
  const length = get(fuelAt + 1);
  const chargeLength = [...set(fuelAt + 1), ...length, ...charge(...length, 0x41, bytesPerFuelShift, 0x76)];
  return rewriteCode(reader, (bytes, start, end) => {
    if (bytes[start] === LOOP) return [...bytes.subarray(start, end), ...chargeIteration];
    const opcode = bytes[start] === PREFIXED ? bytes[start + 1] : undefined;
    if (opcode !== MEMORY_COPY && opcode !== MEMORY_FILL) return undefined;
    return [...chargeLength, ...bytes.subarray(start, end)];
  });
}

/** Instruments a module. It must export its function table and import no globals. */
export function meter(module: Uint8Array): MeteredModule {
  let type = 0;
  let tickAt = 0;
  let fuelAt = 0;
  const bytes = rewriteSections(module, (section, reader, end) => {
    if (section === SECTION_TYPE) type = voidFunctionType(reader);
    else if (section === SECTION_TABLE) {
      reader.leb();
      reader.at += 2;
      tickAt = reader.leb();
    } else if (section === SECTION_GLOBAL) {
      fuelAt = reader.leb();
      // A mutable i32, initially 0.
      const global = [0x7f, 1, 0x41, 0, 0x0b];
      return concat([lebOf(fuelAt + 2), module.subarray(reader.at, end), global, global]);
    } else if (section === SECTION_EXPORT) {
      const count = reader.leb();
      const entry = [4, ...new TextEncoder().encode('fuel'), 3, ...lebOf(fuelAt)];
      return concat([lebOf(count + 1), module.subarray(reader.at, end), entry]);
    }
    return section === SECTION_CODE ? meteredCode(reader, fuelAt, tickAt, type) : undefined;
  });
  return { bytes, tickAt };
}
