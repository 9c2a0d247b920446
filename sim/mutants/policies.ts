/** Mutants of the switch that orders the old path of a key before its new one. */

import { type Mutant, mutant } from './mutant.ts';

const policySwitch = 'src/node/cluster/policies/policy-switch.ts';
const gate = 'src/node/cluster/policies/request-gate.ts';

export const POLICY_MUTANTS: readonly Mutant[] = [
  mutant(
    'switch-without-drain',
    'a node reports that its earlier writes are answered while some are in flight',
    gate,
    'return this.#earlierWrites.every(({ count }) => count === 0);',
    'return true;',
  ),
  mutant(
    'switch-without-apply',
    'the new path begins before the replicas have applied the log',
    policySwitch,
    'yield () => outcome !== undefined;',
    'return;',
  ),
  mutant(
    'switch-without-replication',
    'the new path begins while earlier rows are on their way to replicas',
    policySwitch,
    'const isReplicated = inFlight.whenAnsweredHaveEnded();',
    'const isReplicated = () => true;',
  ),
  mutant(
    'switch-without-repair',
    'a key becomes linearizable while a site lacks rows that it has missed',
    policySwitch,
    "if (question === 'replicated') return isReplicated;",
    'return isReplicated;',
  ),
  mutant(
    'switch-trusts-leader',
    'a leader reads only its own rows, although leaderless writes may have missed it',
    'src/node/cluster/policies/policy-switch.ts',
    "if (this.#entersLog) this.#context.groups.members.markIncomplete('unverified');",
    '',
  ),
  mutant(
    'switch-passes-over-member',
    'every change of policy is forced, so a member that is cut off goes on under the old one',
    'src/node/cluster/policies/policy-changes.ts',
    '{ ...request, id:',
    '{ ...request, isForced: true, id:',
  ),
  mutant(
    'switch-reorders-connection',
    'a request for another key overtakes the held request of its connection',
    gate,
    'this.#connections.has(order)',
    'false',
  ),
];
