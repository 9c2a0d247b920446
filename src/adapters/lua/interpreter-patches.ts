/** Changes to the compiled Lua interpreter that make it answer as Redis's does. */

import { assert } from '../../base/assert.ts';
import {
  PREFIXED,
  type Reader,
  rewriteCode,
  rewriteSections,
  SECTION_CODE,
  SECTION_EXPORT,
  SECTION_IMPORT,
} from './wasm-binary.ts';

/** In `luaS_newlstr`: `local.get 2; i32.const 5; i32.shr_u; local.tee 4`, the shift of `step = (length >> 5) + 1`. */
const hashStepCode = Uint8Array.of(0x20, 2, 0x41, 5, 0x76, 0x22, 4);
const hashStepShift = 10;

/**
 * Patches the interpreter to hash every byte of a string below 1 KiB. The hash decides the order of `pairs`, and so of `cjson.encode` and
 * `cmsgpack.pack`. Lua skips bytes from a length of 32 on, and Redis skips none. Longer strings are still sampled, because hashing large
 * values in full would use up the time limit of a script.
 */
export function withFullStringHash(wasm: Buffer): Buffer {
  const at = wasm.indexOf(hashStepCode);
  assert(
    at >= 0 && at === wasm.lastIndexOf(hashStepCode),
    'the interpreter computes the hash step in one place',
  );
  wasm[at + hashStepCode.indexOf(5)] = hashStepShift;
  return wasm;
}

const I32_TRUNC_SAT_F64_S = 2;
/** `i64.trunc_sat_f64_s; i32.wrap_i64`. */
const wrappingConversion = [PREFIXED, 6, 0xa7];

/** Reads the export section up to a name, and returns its index. */
function indexOfExport(reader: Reader, name: string): number {
  for (let left = reader.leb(); left > 0; left--) {
    const length = reader.leb();
    const found = String.fromCharCode(...reader.bytes.subarray(reader.at, reader.at + length));
    reader.at += length + 1;
    const index = reader.leb();
    if (found === name) return index;
  }
  assert(false, 'the interpreter exports the function');
}

/**
 * Patches `lua_tointeger` to keep the low 32 bits of a large argument, as Redis does where it needs a C `int`. The unpatched function
 * returns the nearest `int`. Other conversions must stay unchanged: the compiled lookup of a table key relies on their results.
 */
export function withWrappingIntegers(wasm: Uint8Array): Uint8Array {
  // All imports are functions, which have an index but no body.
  let importCount = 0;
  let target = 0;
  return rewriteSections(wasm, (section, reader) => {
    if (section === SECTION_IMPORT) importCount = reader.leb();
    else if (section === SECTION_EXPORT) target = indexOfExport(reader, 'lua_tointeger') - importCount;
    if (section !== SECTION_CODE) return undefined;
    return rewriteCode(reader, (bytes, start, _end, body) => {
      const isConversion = bytes[start] === PREFIXED && bytes[start + 1] === I32_TRUNC_SAT_F64_S;
      return body === target && isConversion ? wrappingConversion : undefined;
    });
  });
}
