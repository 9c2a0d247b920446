/** Puts and deletes of a request with an `Idempotency-Key`, expressed as the steps of a conditional transaction. */

import { BYTES_EMPTY, type ByteString, bytesOf } from '../../base/bytes.ts';
import { isDocumentRefused, type Step, type StepName } from '../../commands/transactions/conditional.ts';
import type { Precondition } from './etag.ts';
import {
  HOLDS_DOCUMENT,
  NO_USABLE_ETAG,
  preconditionFailed,
  type ResolvedRequestOptions,
} from './operations.ts';
import { notWritten } from './problem.ts';
import { ttlMsOf } from './request-options.ts';
import type { TransactOnce } from './user-node.ts';

export interface KeyWrite {
  readonly key: ByteString;
  /** Undefined for a delete. */
  readonly value: Uint8Array | undefined;
  readonly ttl?: string | undefined;
  readonly condition: Precondition;
}

/** @throws Problem */
function stepsOf({ key, value, ttl, condition }: KeyWrite): readonly Step[] {
  const step = (name: StepName, argument: Uint8Array = BYTES_EMPTY): Step => ({ key, name, argument });
  const expiry = ttl === undefined ? [] : [step('PEXPIRE', bytesOf(String(ttlMsOf(ttl))))];
  const actions = value === undefined ? [step('DEL')] : [step('SET', value), ...expiry];
  if (condition.kind === 'absent' && value === undefined)
    throw notWritten('invalid', 'a delete cannot require that the key does not exist');
  return [...conditionSteps(key, condition), ...actions];
}

/** Returns the steps that check the precondition of a write. @throws Problem */
export function conditionSteps(key: ByteString, condition: Precondition): readonly Step[] {
  const step = (name: StepName, argument: Uint8Array = BYTES_EMPTY): Step => ({ key, name, argument });
  switch (condition.kind) {
    case 'any':
      return [];
    case 'absent':
      return [step('ABSENT')];
    case 'present':
      return [step('EXISTS')];
    case 'seen': {
      const [context, ...others] = condition.contexts;
      if (context === undefined) throw notWritten('precondition-failed', NO_USABLE_ETAG);
      if (others.length > 0)
        throw notWritten('invalid', 'If-Match takes one ETag in a request with an Idempotency-Key');
      return [step('VERSION', context), ...(condition.alive ? [step('EXISTS')] : [])];
    }
  }
}

/**
 * Writes or deletes a key at most once. The transaction reads the newest version, so it needs no causal context.
 * @param index the position of the write in its request
 * @throws Problem; CodedError
 */
export async function writeOnce(
  once: TransactOnce,
  index: number,
  write: KeyWrite,
  { context: _, ...options }: ResolvedRequestOptions,
): Promise<void> {
  const { kind } = write.condition;
  const steps = stepsOf(write);
  const result = await once(index, steps, options, write.value === undefined ? 'del' : 'set');
  if (isDocumentRefused(steps, result)) throw notWritten('wrong-type', HOLDS_DOCUMENT);
  if (result.failed.length > 0 && kind !== 'any') throw preconditionFailed(kind);
}
