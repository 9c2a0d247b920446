/** Waiting in tests. Wait for a condition wherever possible, and not for a fixed time. */

import { setTimeout as delay } from 'node:timers/promises';

export { delay };

const pauseMs = { min: 5, max: 100 } as const;

/**
 * Polls until `condition` holds; fails with `what` after `timeoutMs`, which a busy machine may need. The pause grows with
 * the time that the condition takes, because polling a node takes CPU time from the work that the test is waiting for.
 */
export async function until(
  condition: () => boolean | Promise<boolean>,
  what: string | (() => string),
  timeoutMs = 180_000,
): Promise<void> {
  const deadline = performance.now() + timeoutMs;
  for (;;) {
    const askedAt = performance.now();
    if (await condition()) return;
    if (performance.now() > deadline) {
      throw new Error(`not within ${timeoutMs} ms: ${typeof what === 'string' ? what : what()}`);
    }
    await delay(Math.min(pauseMs.max, Math.max(pauseMs.min, 4 * (performance.now() - askedAt))));
  }
}
