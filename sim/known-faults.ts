/**
 * Faults of the product that ordinary plans find, and that are not fixed yet. A sweep counts them, and does not fail for them.
 *
 * They are expected failures: `test/sim/known-faults.test.ts` fails once no seed shows a fault, so that its entry is removed with the
 * fix. A finding counts as known only if the oracle found the fault's symptom, and the plan has what the fault needs.
 */

import type { Finding, Symptom } from './oracles/oracle.ts';
import type { Plan } from './plan.ts';

export interface KnownFault {
  readonly name: string;
  readonly description: string;
  readonly symptom: Symptom;
  readonly isPossibleIn: (plan: Plan) => boolean;
  /** An ordinary seed that showed it. Any change can alter the run, so the test searches on from here. */
  readonly seed: number;
}

export const KNOWN_FAULTS: readonly KnownFault[] = [
  {
    name: 'lost-slot-fails-other-transactions',
    description:
      'A row for a slot without a majority stays in every wide record, and transactions on other slots then time out or answer UNKNOWN.',
    symptom: 'undeliverable-row-pending',
    isPossibleIn: ({ hasPartialOutage, transfers }) => hasPartialOutage === true && transfers !== undefined,
    seed: 46,
  },
];

export interface KnownFinding extends Finding {
  /** The name of the fault. */
  readonly fault: string;
}

/** Divides the findings of a run into those that a known fault explains, and the others. */
export function separateKnown(
  plan: Plan,
  all: readonly Finding[],
): { findings: Finding[]; known: KnownFinding[] } {
  const [findings, known]: [Finding[], KnownFinding[]] = [[], []];
  for (const finding of all) {
    const fault = KNOWN_FAULTS.find(
      ({ symptom, isPossibleIn }) => symptom === finding.symptom && isPossibleIn(plan),
    );
    if (fault === undefined) findings.push(finding);
    else known.push({ ...finding, fault: fault.name });
  }
  return { findings, known };
}
