/**
 * Redacts key names from a status for callers that are not administrators. Counts and the verdict are kept.
 */

import type { NodeStatus } from '../node/api/status.ts';

/** The placeholder for a redacted key prefix. */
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

/** Returns true if the status has redacted key names, which an administrator would see. */
export function hasHiddenKeyNames({ unsafeUpdates = [], siblings }: NodeStatus): boolean {
  const ofSiblings = [siblings?.refusedPrefix, siblings?.valuesMostPrefix, siblings?.actorsMostPrefix];
  return [...unsafeUpdates.map(({ prefix }) => prefix), ...ofSiblings].includes(HIDDEN_PREFIX);
}
