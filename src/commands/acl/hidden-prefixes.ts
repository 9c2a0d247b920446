/** Redacts the key prefixes in a node's status, for INFO and `GET /status`. Counts and the verdict are kept. */

import type { NodeStatus } from '../../node/api/status.ts';

/** The placeholder for a redacted key prefix. */
export const HIDDEN_PREFIX = '<hidden>';

function hidden(prefix: string): string {
  return prefix === '' ? '' : HIDDEN_PREFIX;
}

export function withoutKeyNames(status: NodeStatus): NodeStatus {
  const { unsafeUpdates, siblings, reasons, withoutMajority } = status;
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
    ...(withoutMajority && {
      withoutMajority: {
        ...withoutMajority,
        prefixes: [{ prefix: HIDDEN_PREFIX, updates: withoutMajority.updates }],
        hasMorePrefixes: false,
      },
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
