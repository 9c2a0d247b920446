/** Counts the keys of a conditional transaction in the node's sample of key accesses. */

import type { ByteString } from '../../base/bytes.ts';
import type { Activity } from '../../commands/monitoring/activity.ts';

const readingSteps: ReadonlySet<string> = new Set(['EXISTS', 'ABSENT', 'VERSION', 'VALUE', 'GET']);

/** One operation may have several steps, such as a check, a write and an expiry. So a key counts once: as written, if any step writes it. */
export function recordSteps(
  activity: Activity,
  steps: readonly { readonly key: ByteString; readonly name: string }[],
): void {
  for (const [key, ofKey] of Map.groupBy(steps, (step) => step.key))
    activity.recordKey(
      key,
      ofKey.some(({ name }) => !readingSteps.has(name)),
    );
}
