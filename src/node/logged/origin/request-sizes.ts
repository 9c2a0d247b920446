/** What a request costs its origin and its leader, as far as the origin can tell. */

import type { UpdateReply } from '../../api/api.ts';
import { LARGE_BYTES } from '../../api/large-values.ts';
import { ARGUMENT_BYTES, MANY_ARGUMENTS } from '../../api/request-cost.ts';
import { bytesOfReply } from '../../execution/remote/call-codec.ts';
import type { LogRequest } from './request.ts';

/** A leader does not say how large the reply of a returned read would be. It may be 96 MiB, so such a read uses up the budget. */
const returnedReadBytes = 16 * 1024 * 1024;

/** Returns the bytes that a request must take from the budget for large values before it is sent, or 0. */
export function largeBytesOf(request: LogRequest): number {
  if (request.isAdmitted) return 0;
  if (request.operation.isReadOnly) return request.returnReason === 'large-reply' ? returnedReadBytes : 0;
  const { bytes } = request;
  return bytes > LARGE_BYTES ? bytes : 0;
}

/** See `Attempt.mayDefer`. */
export function mayDefer({ role, mode, isAdmitted, options }: LogRequest): boolean {
  return role === 'client' && mode === 'read' && !isAdmitted && options.wait === undefined;
}

/** Returns the bytes that a leader holds for an answered request until the origin acknowledges it, if they are worth a message. */
export function retainedBytesOf({ mode, operation: { args } }: LogRequest, reply: UpdateReply): number {
  const bytes = bytesOfReply(reply) + (args.length > MANY_ARGUMENTS ? args.length * ARGUMENT_BYTES : 0);
  return mode === 'logged' || bytes > LARGE_BYTES ? bytes : 0;
}
