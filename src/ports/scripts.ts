/**
 * Scripts: programs in Lua that clients send.
 *
 * The same script with the same arguments, on the same answers to its commands, does the same each time, unless it
 * reads `os.clock`: the seed of `math.random` is among the arguments. `Reply` is what commands answer (`RespValue`).
 */

import type { ByteString } from '../base/bytes.ts';

export interface Script {
  /** SHA-1 of the source, 40 hex digits in small letters. */
  readonly sha: string;
  readonly source: Uint8Array;
}

/** A function that a library registers. */
export interface LibraryFunction {
  /** Letters, digits and `_`. */
  readonly name: string;
  readonly description: ByteString | undefined;
  /** Of `SCRIPT_FLAGS`, in their order. */
  readonly flags: readonly string[];
}

/** What a script or function may say of itself. Of these `no-writes` is obeyed; the others ask for what is so anyway. */
export const SCRIPT_FLAGS: readonly string[] = [
  'no-writes',
  'allow-oom',
  'allow-stale',
  'no-cluster',
  'allow-cross-slot-keys',
];

/** What scripts may take. */
export interface ScriptLimits {
  /** A script that runs longer is ended, milliseconds. */
  readonly timeMs: number;
  /** All that scripts keep in memory, bytes: at least 16 MiB. */
  readonly memoryBytes: number;
}

export const SCRIPT_LIMITS_DEFAULT: ScriptLimits = { timeMs: 50, memoryBytes: 64 * 1024 * 1024 };

/** What a script works on. What a function of it throws ends the script, and comes out of `run`. */
export interface ScriptHost<Reply> {
  /** Carries out a command, with its name as the first argument. */
  call(args: readonly Uint8Array[]): Reply;
  /** Whether the user of the script may run a command; undefined if there is no such command. */
  permits(args: readonly Uint8Array[]): boolean | undefined;
}

export interface ScriptEngine<Reply> {
  /** SHA-1 as 40 hex digits. */
  sha1(bytes: Uint8Array): string;
  /** Why a script cannot be compiled, as an error reply; undefined if it can. */
  problemOf(source: Uint8Array): Reply | undefined;
  /**
   * Loads a library, and gives the functions that it registers, or an error reply.
   * @throws CodedError as `run`
   */
  functionsOf(
    library: Script,
  ): { readonly functions: readonly LibraryFunction[] } | { readonly problem: Reply };
  /**
   * Runs a script and gives its reply; an error that the script did not catch is a reply too.
   * @param seed of `math.random`, 32 bits
   * @param name of a function, where the script is a library. What that keeps in variables of its own may be gone at the next call
   * @throws CodedError `invalid` for a script that took more time or memory than it may
   */
  run(
    script: Script,
    keys: readonly (Uint8Array | ByteString)[],
    args: readonly Uint8Array[],
    seed: number,
    host: ScriptHost<Reply>,
    name?: string,
  ): Reply;
}
