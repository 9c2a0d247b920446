/**
 * The scripting port: runs Lua scripts sent by clients.
 *
 * A script is deterministic given its arguments, the replies to its commands and the seed of `math.random`,
 * unless it reads `os.clock`. `Reply` is the type of a command's reply (`RespValue`).
 */

import type { ByteString } from '../base/bytes.ts';
import { CodedError } from '../base/errors.ts';
import type { Steps, Stepwise } from '../base/steps.ts';

export const ERROR_SCRIPT_KILLED: CodedError = new CodedError(
  'invalid',
  'fail',
  'Script killed by user with SCRIPT KILL; nothing was written',
);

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

export const SCRIPT_LIMITS_DEFAULT: ScriptLimits = { timeMs: 5000, memoryBytes: 64 * 1024 * 1024 };

/** A script was aborted at a time limit. */
export class ScriptTimeout extends CodedError {
  constructor(timeMs: number) {
    const message = `Script killed: it ran longer than ${timeMs} ms (limits.scriptTimeMs, or busy-reply-threshold in CONFIG GET); nothing was written`;
    super('invalid', 'fail', message);
  }
}

/**
 * The environment of a running script. An exception from one of its methods aborts the script and propagates
 * out of `run`.
 */
export interface ScriptHost<Reply> {
  /** Executes a command; the first argument is its name. */
  call(args: readonly Uint8Array[]): Stepwise<Reply>;
  /** Returns whether the script's user may run the command, or undefined if the command is unknown. */
  permits(args: readonly Uint8Array[]): boolean | undefined;
}

/** Runs the scripts that take too long to block the node for. */
export interface LongScripts<Reply> {
  /** As `ScriptEngine.run`. The script's commands are executed in these steps. */
  run(...script: Parameters<ScriptEngine<Reply>['run']>): Steps<Reply>;
  /** Aborts the running script. Returns false if there is none. */
  kill(): boolean;
}

export interface ScriptEngine<Reply> {
  /** If present, `run` has a shorter time limit, and a script that exceeds it should be run here instead. */
  readonly long?: LongScripts<Reply> | undefined;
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
   * @throws CodedError `invalid` if the script exceeds its memory limit, and `ScriptTimeout`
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

/** The limit on a script's reply and the messages that it publishes, which must fit in one frame. */
export const SCRIPT_RESULT_BYTES_MAX: number = 20 * 1024 * 1024;
