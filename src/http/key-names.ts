/** Removes key names from a status, for a caller that is not an administrator. Counts and verdict stay. */

import type { NodeStatus } from '../node/api/status.ts';

/** Stands in place of a key prefix. */
export const HIDDEN_PREFIX = '<hidden>';

function hidden(prefix: string): string {
  return prefix === '' ? '' : HIDDEN_PREFIX;
}

export function withoutKeyNames(status: NodeStatus): NodeStatus {
  const { unsafeUpdates, siblings, reasons } = status;
  return {
    ...status,
    // A prefix contains no spaces (`prefixOf`).
    reasons: reasons.map((reason) => ({
      ...reason,
      what: reason.what.replace(/(?<=keys beginning with )\S+/, HIDDEN_PREFIX),
    })),
    ...(unsafeUpdates && {
      unsafeUpdates: unsafeUpdates.map((each) => ({ ...each, prefix: hidden(each.prefix) })),
    }),
    ...(siblings && {
      siblings: {
        ...siblings,
        refusedPrefix: hidden(siblings.refusedPrefix),
        valuesMostPrefix: hidden(siblings.valuesMostPrefix),
        actorsMostPrefix: hidden(siblings.actorsMostPrefix),
      },
    }),
  };
}

/** Whether a login would show more of a status. */
export function hasHiddenKeyNames({ unsafeUpdates = [], siblings }: NodeStatus): boolean {
  const ofSiblings = [siblings?.refusedPrefix, siblings?.valuesMostPrefix, siblings?.actorsMostPrefix];
  return [...unsafeUpdates.map(({ prefix }) => prefix), ...ofSiblings].includes(HIDDEN_PREFIX);
}
