/**
 * Recognizes the commands of a transaction that cannot write. A transaction of only such commands is retried
 * freely, and a read never reports an unknown outcome, even if it shared a transaction with writes.
 */

import { CodedError } from '../../base/errors.ts';
import type { RequestOptions } from '../../node/api/api.ts';
import { CommandError } from '../error-replies.ts';
import { isPackedReadOnly } from '../scripting/libraries.ts';
import { readScript } from '../scripting/shebang.ts';
import type { Command } from '../table/command.ts';
import { keysOf } from '../table/key-specs.ts';

/** @param args the command as it is sent to the leader, with the source of its script inlined */
export function isReadOnly(command: Command, args: readonly Uint8Array[]): boolean {
  const { flags, spec, fullName } = command;
  if (flags.has('readonly')) return true;
  // SORT and GEORADIUS write only to a destination key.
  if (spec.keys?.after !== undefined) return keysOf(command, args).length === 1;
  if (spec.family !== 'scripting') return false;
  if (fullName === 'fcall') return isPackedReadOnly(args[1]!);
  try {
    return readScript(args[1]!).isReadOnly;
  } catch (error) {
    // The leader rejects the script.
    if (error instanceof CommandError) return true;
    throw error;
  }
}

export function readOnlyOptions(options: RequestOptions): RequestOptions {
  return { ...options, isReadOnly: true };
}

/** Returns the error of a failed transaction as its read-only commands report it. */
export function readErrorOf(error: CodedError): CodedError {
  if (error.outcome === 'none') return error;
  return new CodedError(error.code, 'none', `the transaction that this read ran in failed (${error.code})`);
}
