/** Deadline helpers: one deadline across several calls, and a caller's own deadline on a shared promise. */

import { DureError } from './errors.ts';

/** The longest deadline, which is the longest delay that `setTimeout` supports. */
export const deadlineMsMax: number = 2 ** 31 - 1;

/**
 * Shares one deadline among the sequential calls of an operation.
 * @returns a function that returns the options for the next call, with the remaining time as `deadlineMs`
 */
export function shared<T extends { readonly deadlineMs?: number | undefined }>(
  options: T | undefined,
  deadlineMsDefault: number,
): () => T & { readonly deadlineMs: number } {
  const deadlineMs = options?.deadlineMs ?? deadlineMsDefault;
  const startedAt = performance.now();
  return () => ({ ...options!, deadlineMs: deadlineMs - (performance.now() - startedAt) });
}

/** The caller's own deadline or signal ended the wait; the awaited promise did not fail. */
export class OwnLimitError extends DureError {}

/**
 * Waits for a promise, subject to a deadline and a signal.
 * @throws CallerLimitError after `deadlineMs`, or when `signal` is aborted
 */
export function within<T>(
  answer: Promise<T>,
  deadlineMs: number,
  signal: AbortSignal | undefined,
): Promise<T> {
  return new Promise<T>((resolve, reject) => {
    const end = (): void => {
      clearTimeout(timer);
      signal?.removeEventListener('abort', onAbort);
    };
    const onAbort = (): void => {
      end();
      reject(new OwnLimitError('aborted', 'none', false, 'the call was aborted', signal?.reason));
    };
    const timer = setTimeout(() => {
      end();
      reject(new OwnLimitError('deadline-exceeded', 'none', true, 'the deadline of the call passed'));
    }, deadlineMs);
    if (signal?.aborted === true) onAbort();
    else signal?.addEventListener('abort', onAbort, { once: true });
    answer.then(
      (value) => {
        end();
        resolve(value);
      },
      (error: unknown) => {
        end();
        reject(error);
      },
    );
  });
}
