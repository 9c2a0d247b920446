/** A request in the form that both paths take: the log, and the leaderless quorums. */

import type { ByteString } from '../../base/bytes.ts';
import type { Policy } from '../../policy/policy.ts';
import type { RowBody } from '../../rows/row.ts';
import type { RequestOptions } from '../api/api.ts';

export interface Operation {
  /** A `read` replies with the stored row. `control` is a request of the groups themselves. */
  readonly kind: 'read' | 'write' | 'update' | 'control';
  readonly key: ByteString;
  readonly policy: Policy;
  readonly isReadOnly: boolean;
  /** See `RequestOptions`. */
  readonly spansSlots: boolean;
  /** Of a write. */
  readonly body: RowBody | undefined;
  /** The name and the arguments of an update. */
  readonly operation: string;
  readonly args: readonly Uint8Array[];
  /** Set if the first access to `args` decodes them. */
  readonly encodedArguments?: EncodedArguments;
}

/** Many arguments in the frame that they came in. Decoded, each takes over 100 bytes of heap. */
export interface EncodedArguments {
  readonly count: number;
  decoded(): readonly Uint8Array[];
  /** Frees the decoded arguments. */
  forget(): void;
}

export function argumentCountOf(operation: Operation): number {
  return operation.encodedArguments?.count ?? operation.args.length;
}

export interface WriteOperation extends Operation {
  readonly body: RowBody;
}

const noArguments: readonly Uint8Array[] = [];

export function readOperation(key: ByteString, policy: Policy): Operation {
  return {
    kind: 'read',
    key,
    policy,
    isReadOnly: true,
    spansSlots: false,
    body: undefined,
    operation: '',
    args: noArguments,
  };
}

export function writeOperation(key: ByteString, policy: Policy, body: RowBody): WriteOperation {
  return {
    kind: 'write',
    key,
    policy,
    isReadOnly: false,
    spansSlots: false,
    body,
    operation: '',
    args: noArguments,
  };
}

export function updateOperation(
  key: ByteString,
  policy: Policy,
  operation: string,
  args: readonly Uint8Array[],
  { isReadOnly = false, spansSlots = false }: RequestOptions,
): Operation {
  return { kind: 'update', key, policy, isReadOnly, spansSlots, body: undefined, operation, args };
}

export function bytesOfArguments(args: readonly Uint8Array[]): number {
  let bytes = 0;
  for (const arg of args) bytes += arg.length;
  return bytes;
}
