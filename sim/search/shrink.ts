/**
 * Shrinking minimizes a failing plan while the same oracle still fails.
 *
 * It applies delta debugging (Zeller and Hildebrandt 2002) to the topology changes, the knobs, the faults and then the
 * requests, removing halves, then quarters, down to single items. Finally it simplifies the rest: correct
 * clocks, uniform latency, one zone. The result is usually short enough to read.
 */

import type { Finding } from '../oracles/oracle.ts';
import type { PlanChange } from '../plans/churn-plan.ts';
import type { Plan } from '../plans/plan.ts';
import type { runPlan } from '../run.ts';

export interface Shrunk {
  readonly plan: Plan;
  readonly findings: readonly Finding[];
  readonly runs: number;
}

/**
 * Returns the smallest failing plan found.
 * @param run executes a plan on the original code or a mutant
 * @param runsMax maximum number of runs
 * @param progress receives progress messages
 */
export function shrinkPlan(
  plan: Plan,
  run: typeof runPlan,
  runsMax = 2000,
  progress: (text: string) => void = () => {},
): Shrunk {
  let runs = 0;
  let smallest = plan;
  let findings = run(plan).findings;
  const wanted = findings[0]?.oracle;
  if (wanted === undefined) return { plan, findings, runs: 1 };

  const stillFails = (candidate: Plan): boolean => {
    if (runs >= runsMax) return false;
    runs++;
    const found = run(candidate).findings.filter((finding) => finding.oracle === wanted);
    if (found.length === 0) return false;
    smallest = candidate;
    findings = found;
    return true;
  };

  for (let before = -1; before !== sizeOf(smallest) && runs < runsMax;) {
    before = sizeOf(smallest);
    minimize(smallest.churn?.changes ?? [], (changes) => stillFails(withChanges(smallest, changes)));
    const { spares = 0 } = smallest.churn ?? {};
    const fewer = withoutSpares(smallest);
    if (fewer.churn !== undefined && fewer.churn.spares < spares) stillFails(fewer);
    minimize(Object.entries(smallest.knobs ?? {}), (knobs) =>
      stillFails({ ...smallest, knobs: Object.fromEntries(knobs) }),
    );
    minimize(smallest.faults, (faults) => stillFails({ ...smallest, faults }));
    minimize(smallest.stateChanges ?? [], (stateChanges) => stillFails({ ...smallest, stateChanges }));
    minimize(smallest.ops, (ops) => stillFails({ ...smallest, ops }));
    const { churn, faults, ops } = smallest;
    const changes = churn === undefined ? '' : `${churn.changes.length} changes, `;
    progress(`${runs} runs: ${changes}${faults.length} faults, ${ops.length} requests left`);
  }
  for (const simpler of simplifications(smallest)) stillFails(simpler(smallest));
  return { plan: smallest, findings, runs };
}

function sizeOf(plan: Plan): number {
  return (
    (plan.churn?.changes.length ?? 0) +
    (plan.stateChanges?.length ?? 0) +
    plan.faults.length +
    plan.ops.length
  );
}

/** Replaces the plan's topology changes. With none left, it also removes `churn` and the spares. */
function withChanges(plan: Plan, changes: readonly PlanChange[]): Plan {
  if (changes.length > 0) return { ...plan, churn: { ...plan.churn!, changes } };
  const { churn: _, ...rest } = withoutSpares({ ...plan, churn: { ...plan.churn!, changes } });
  return rest;
}

/** Removes the spare machines after the last one that joins. */
function withoutSpares(plan: Plan): Plan {
  const { churn, nodes } = plan;
  if (churn === undefined) return plan;
  const joins = churn.changes.filter(({ kind }) => kind === 'join' || kind === 'replace');
  const spares = Math.max(0, ...joins.map(({ node }) => node - nodes + 1));
  const machines = nodes + spares;
  const isThere = (index: number): boolean => index < machines;
  return {
    ...plan,
    churn: { ...churn, spares },
    clocks: plan.clocks.slice(0, machines),
    faults: plan.faults.filter(({ node, peer }) => isThere(node) && isThere(peer)),
  };
}

/** Removes ever smaller ranges of items, keeping each removal for which `accept` returns true. */
function minimize<T>(items: readonly T[], accept: (items: readonly T[]) => boolean): void {
  let kept = items;
  for (let size = Math.ceil(kept.length / 2); size >= 1; size = size === 1 ? 0 : Math.ceil(size / 2)) {
    for (let at = 0; at < kept.length;) {
      const without = [...kept.slice(0, at), ...kept.slice(at + size)];
      if (accept(without)) kept = without;
      else at += size;
    }
  }
}

/** Returns functions that each simplify one aspect of a plan. */
function simplifications(plan: Plan): ((plan: Plan) => Plan)[] {
  const steps: ((plan: Plan) => Plan)[] = [
    (p) => ({ ...p, clocks: p.clocks.map(() => ({ skewMs: 0, driftPpm: 0 })) }),
    (p) => ({ ...p, clocks: p.clocks.map(({ skewMs }) => ({ skewMs, driftPpm: 0 })) }),
    (p) => ({ ...p, network: { ...p.network, tailShare: 0 } }),
    (p) => ({ ...p, network: { ...p.network, delayMeanUs: 50, delayMinUs: 100 } }),
    (p) => ({ ...p, disk: { ...p.disk, writeLaterShare: 0, writeBackShare: 0 } }),
    (p) => ({ ...p, iterationUs: 0 }),
    ({ backups: _, ...p }) => p,
    ({ changes: _, ...p }) => p,
    ({ transfers: _, ...p }) => p,
    ({ hasOverwrites: _, ...p }) => p,
    ({ hasConnections: _, ...p }) => p,
    ({ hasPartialOutage: _, ...p }) => p,
    ({ longCommands: _, ...p }) => p,
    ({ largeValues: _, ...p }) => p,
    ({ largeStrings: _, ...p }) => p,
    ({ pendingEntries: _, ...p }) => p,
    ({ policyChanges: _, ...p }) => p,
    ({ hasBlockedClients: _, ...p }) => p,
    (p) => (p.churn === undefined ? p : { ...p, churn: { ...p.churn, zones: 1 } }),
    (p) => ({ ...p, ops: p.ops.map(({ padBytes: _, ...op }) => op) }),
  ];
  for (let i = 0; i < plan.clocks.length; i++) {
    steps.push((p) => ({
      ...p,
      clocks: p.clocks.map((clock, index) => (index === i ? { skewMs: 0, driftPpm: 0 } : clock)),
    }));
  }
  return steps;
}
