/** Deadline helpers: one deadline across several calls, and a caller's own deadline on a shared promise. */

import { DureError } from './errors.ts';

/** The longest deadline, which is the longest delay that `setTimeout` supports. */
export const deadlineMsMax: number = 2 ** 31 - 1;

/**
 * Shares one deadline among the sequential calls of an operation.
 * @returns a function that returns the options for the next call, with the remaining time as `deadlineMs`
 */
export function sharedDeadline<T extends { readonly deadlineMs?: number | undefined }>(
  options: T | undefined,
  deadlineMsDefault: number,
): () => T & { readonly deadlineMs: number } {
  const deadlineMs = options?.deadlineMs ?? deadlineMsDefault;
  const startedAt = performance.now();
  return () => ({ ...options!, deadlineMs: deadlineMs - (performance.now() - startedAt) });
}

/** The caller's own deadline or signal ended the wait; the awaited promise did not fail. */
export class CallerLimitError extends DureError {}

/**
 * Waits for a promise, subject to a deadline and a signal.
 * @throws CallerLimitError after `deadlineMs`, or when `signal` is aborted
 */
export function withDeadline<T>(
  promise: Promise<T>,
  deadlineMs: number,
  signal: AbortSignal | undefined,
): Promise<T> {
  return new Promise<T>((resolve, reject) => {
    const cleanUp = (): void => {
      clearTimeout(timer);
      signal?.removeEventListener('abort', onAbort);
    };
    const onAbort = (): void => {
      cleanUp();
      reject(new CallerLimitError('aborted', 'none', false, 'the call was aborted', signal?.reason));
    };
    const timer = setTimeout(() => {
      cleanUp();
      reject(new CallerLimitError('deadline-exceeded', 'none', true, 'the deadline of the call passed'));
    }, deadlineMs);
    if (signal?.aborted === true) onAbort();
    else signal?.addEventListener('abort', onAbort, { once: true });
    promise.then(
      (value) => {
        cleanUp();
        resolve(value);
      },
      (error: unknown) => {
        cleanUp();
        reject(error);
      },
    );
  });
}
