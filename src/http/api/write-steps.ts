/** Puts and deletes of one key as the steps of a conditional transaction: those with an `Idempotency-Key`, and those that `put.ts` chooses. */

import { BYTES_EMPTY, type ByteString, bytesOf } from '../../base/bytes.ts';
import { decodePatchFailure } from '../../commands/objects/patch-step.ts';
import { isDocumentRefused, type Step, type StepName } from '../../commands/transactions/conditional.ts';
import type { Precondition } from './etag.ts';
import { NO_USABLE_ETAG, preconditionFailed, type ResolvedRequestOptions } from './operations.ts';
import { notWritten, Problem } from './problem.ts';
import { ttlMsOf } from './request-options.ts';
import type { TransactSteps } from './user-node.ts';
import { HOLDS_DOCUMENT } from './write-errors.ts';

export type PutStep = Extract<StepName, 'SET' | 'SETJSON' | 'DOCUMENT'>;

export interface KeyWrite {
  readonly key: ByteString;
  /** Undefined for a delete. */
  readonly value: Uint8Array | undefined;
  /** Defaults to `SET`. */
  readonly step?: PutStep;
  /** A duration, or `keep`. */
  readonly ttl?: string | undefined;
  readonly condition: Precondition;
}

/** @throws Problem */
function stepsOf({ key, value, step: putStep = 'SET', ttl, condition }: KeyWrite): readonly Step[] {
  const step = (name: StepName, argument: Uint8Array = BYTES_EMPTY): Step => ({ key, name, argument });
  if (ttl === 'keep')
    return [...conditionSteps(key, condition), step('EXISTS'), step(putStep, value), step('KEEPTTL')];
  const expiry = ttl === undefined ? [] : [step('PEXPIRE', bytesOf(String(ttlMsOf(ttl))))];
  const actions = value === undefined ? [step('DEL')] : [step(putStep, value), ...expiry];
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
 * Writes or deletes a key. The transaction reads the newest version, so it needs no causal context.
 * @throws Problem; CodedError
 */
export async function writeBySteps(
  transact: TransactSteps,
  write: KeyWrite,
  { context: _, ...options }: ResolvedRequestOptions,
): Promise<void> {
  const { kind } = write.condition;
  const steps = stepsOf(write);
  const command = write.value === undefined ? 'del' : write.step === 'DOCUMENT' ? 'json.set' : 'set';
  const result = await transact(steps, options, command);
  if (result.failed.length === 0) return;
  if (isDocumentRefused(steps, result)) throw notWritten('wrong-type', HOLDS_DOCUMENT);
  if (result.results.length === 0) throw preconditionFailed(kind === 'any' ? 'present' : kind);
  const { code, message } = decodePatchFailure(result.results);
  throw new Problem(code, message, 'fail');
}
