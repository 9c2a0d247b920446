/**
 * The faults of the product that are known and not fixed yet. A finding that one of them explains does not fail its seed, but a
 * sweep counts and prints it. `--no-known-faults` makes it fail. Remove an entry with the fix of its fault.
 */

import type { Finding } from './oracles/oracle.ts';
import type { Plan } from './plan-types.ts';

export interface KnownFault {
  readonly name: string;
  readonly description: string;
  readonly oracle: string;
  /** Matches the text of the finding. */
  readonly pattern: RegExp;
  /** The feature that a plan needs to cause it. */
  readonly appliesTo: (plan: Plan) => boolean;
}

export const KNOWN_FAULTS: readonly KnownFault[] = [
  {
    name: 'policy-change',
    description:
      'a change of policy loses increments if it moves a key to or from a log, or to the log of another site',
    oracle: 'policy',
    pattern: /^a change (with a leaderless policy|between sites) /,
    appliesTo: ({ policyChanges }) => policyChanges !== undefined,
  },
  {
    name: 'large-pipeline-deadlock',
    description:
      'a large SET holds the budget for large requests while it waits for a GET that needs that budget',
    oracle: 'availability',
    pattern: /^the large .* got .*too many requests with large values are waiting/,
    appliesTo: ({ largeValues }) => largeValues?.pattern === 'pipelines',
  },
  {
    name: 'receipts-in-checkpoints',
    description: 'every checkpoint repeats the receipts of an origin that has stopped writing',
    oracle: 'cost',
    pattern: /because its checkpoints repeat receipts$/,
    appliesTo: ({ largeValues }) => largeValues?.pattern === 'pages',
  },
  {
    name: 'retention-rate',
    description: 'a log drops a fixed number of entries in each tick, however many it gains',
    oracle: 'cost',
    pattern: / retains \d+ entries /,
    appliesTo: ({ droppedEntriesMax }) => droppedEntriesMax !== undefined,
  },
  {
    name: 'unkept-receipt',
    description: 'a write whose reply is too large for a receipt ends as UNKNOWN if its leader changes',
    oracle: 'availability',
    pattern: /^the large GETSET .* its reply was not kept/,
    appliesTo: ({ largeValues }) => largeValues?.pattern === 'swaps',
  },
];

/** Returns the known fault that explains a finding, if any. */
export function knownFaultOf(plan: Plan, { oracle, text }: Finding): KnownFault | undefined {
  return KNOWN_FAULTS.find(
    (known) => known.oracle === oracle && known.appliesTo(plan) && known.pattern.test(text),
  );
}
