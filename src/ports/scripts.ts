/**
 * The scripting port: runs Lua scripts sent by clients.
 *
 * A script is deterministic given its arguments, the replies to its commands and the seed of `math.random`,
 * unless it reads `os.clock`. `Reply` is the type of a command's reply (`RespValue`).
 */

import type { ByteString } from '../base/bytes.ts';

export interface Script {
  /** SHA-1 of the source, as 40 lowercase hex digits. */
  readonly sha: string;
  readonly source: Uint8Array;
}

/** A function that a library registers. */
export interface LibraryFunction {
  /** Letters, digits and `_`. */
  readonly name: string;
  readonly description: ByteString | undefined;
  /** A subset of `SCRIPT_FLAGS`, in that order. */
  readonly flags: readonly string[];
}

/**
 * The flags that a script or function may declare. `no-writes` is enforced; the others request behavior that
 * always applies.
 */
export const SCRIPT_FLAGS: readonly string[] = [
  'no-writes',
  'allow-oom',
  'allow-stale',
  'no-cluster',
  'allow-cross-slot-keys',
];

/** Resource limits for scripts. */
export interface ScriptLimits {
  /** Milliseconds after which a script is aborted. */
  readonly timeMs: number;
  /** Total memory for all scripts, in bytes; at least 16 MiB. */
  readonly memoryBytes: number;
}

export const SCRIPT_LIMITS_DEFAULT: ScriptLimits = { timeMs: 50, memoryBytes: 64 * 1024 * 1024 };

/**
 * The environment of a running script. An exception from one of its methods aborts the script and propagates
 * out of `run`.
 */
export interface ScriptHost<Reply> {
  /** Executes a command; the first argument is its name. */
  call(args: readonly Uint8Array[]): Reply;
  /** Returns whether the script's user may run the command, or undefined if the command is unknown. */
  permits(args: readonly Uint8Array[]): boolean | undefined;
}

export interface ScriptEngine<Reply> {
  /** SHA-1 as 40 hex digits. */
  sha1(bytes: Uint8Array): string;
  /** Returns the compile error as an error reply, or undefined if the script compiles. */
  problemOf(source: Uint8Array): Reply | undefined;
  /**
   * Loads a library and returns the functions that it registers, or an error reply.
   * @throws CodedError as `run`
   */
  functionsOf(
    library: Script,
  ): { readonly functions: readonly LibraryFunction[] } | { readonly problem: Reply };
  /**
   * Runs a script and returns its reply. An uncaught script error is returned as an error reply.
   * @param seed 32-bit seed for `math.random`
   * @param name the function to call, if the script is a library. The library's variables may be reset
   *   between calls
   * @throws CodedError `invalid` if the script exceeds its time or memory limit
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
