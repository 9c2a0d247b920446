/**
 * Parses and validates the simulator's command line. Without validation, a malformed number would sweep zero
 * seeds and always pass.
 */

import { parseArgs } from 'node:util';

export const USAGE = `npm run sim -- [options]

  --seed 17 [--trace]         one run, with its log
  --seeds 1000 [--from 5000]  a sweep (default: 100 seeds from 1); --workers 2 uses two processes
  --plan FILE                 replay a plan printed by --shrink or --print-plan
  --seed 17 --shrink          minimize the seed's failing plan
  --seed 17 --print-plan      print the seed's plan
  --seed 17 --check-determinism
                              check that a second process produces the same trace hash
  --defaults                  the product's default settings in every plan
  --churn                     topology changes in every plan
  --state                     changes of the cluster state in every plan (sim/plans/state-plan.ts)
  --failover                  only failover plans (sim/plans/failover-plan.ts)
  --liveness                  only liveness plans (sim/plans/liveness-plan.ts); combines with --defaults, --churn, --transfers and --changes
  --transfers                 transactions over several slots in every plan
  --sites                     sites in every plan
  --replacement               members that stay away until the cluster replaces them, in every plan
  --changes                   the change feed and its readers in every plan
  --eviction                  a cache beside protected keys in every plan
  --knobs                     small thresholds in every plan that has no limits of time (sim/knobs/)
                              (the other ten combine with each other and with the options above)
  --seed 17 --mutant NAME        run a mutant (sim/mutants/) on a plan of its search
  --mutants [--mutant NAME]         search for every mutant, or for one, and record the seed that catches it
  --seeds 500 --ci            a sweep, and some of its seeds again in a second process

Exit code: 0 passed; 1 a check failed; 2 invalid command line.`;

/** An invalid command line. */
export class UsageError extends Error {}

const numbers = ['seed', 'seeds', 'from', 'workers', 'stride'] as const;

export interface Flags {
  readonly seed?: string;
  readonly seeds?: string;
  readonly from: string;
  readonly plan?: string;
  readonly 'print-plan': boolean;
  readonly trace: boolean;
  readonly defaults: boolean;
  readonly churn: boolean;
  readonly state: boolean;
  readonly failover: boolean;
  readonly liveness: boolean;
  readonly transfers: boolean;
  readonly changes: boolean;
  readonly eviction: boolean;
  readonly replacement: boolean;
  readonly sites: boolean;
  readonly knobs: boolean;
  readonly shrink: boolean;
  readonly mutant?: string;
  readonly mutants: boolean;
  readonly ci: boolean;
  readonly workers?: string;
  readonly 'sweep-worker': boolean;
  readonly stride: string;
  readonly 'hash-only': boolean;
  readonly 'check-determinism': boolean;
  readonly help: boolean;
}

/** @throws UsageError */
export function readFlags(argv: readonly string[]): Flags {
  let flags: Flags;
  try {
    ({ values: flags } = parseArgs({
      args: [...argv],
      options: {
        seed: { type: 'string' },
        seeds: { type: 'string' },
        from: { type: 'string', default: '1' },
        plan: { type: 'string' },
        'print-plan': { type: 'boolean', default: false },
        defaults: { type: 'boolean', default: false },
        state: { type: 'boolean', default: false },
        churn: { type: 'boolean', default: false },
        failover: { type: 'boolean', default: false },
        liveness: { type: 'boolean', default: false },
        transfers: { type: 'boolean', default: false },
        changes: { type: 'boolean', default: false },
        eviction: { type: 'boolean', default: false },
        replacement: { type: 'boolean', default: false },
        knobs: { type: 'boolean', default: false },
        sites: { type: 'boolean', default: false },
        trace: { type: 'boolean', default: false },
        shrink: { type: 'boolean', default: false },
        mutant: { type: 'string' },
        mutants: { type: 'boolean', default: false },
        ci: { type: 'boolean', default: false },
        workers: { type: 'string' },
        'sweep-worker': { type: 'boolean', default: false },
        stride: { type: 'string', default: '1' },
        'hash-only': { type: 'boolean', default: false },
        'check-determinism': { type: 'boolean', default: false },
        help: { type: 'boolean', short: 'h', default: false },
      },
    }));
  } catch (error) {
    throw new UsageError((error as Error).message);
  }
  for (const name of numbers) {
    const text = flags[name];
    const minimum = name === 'seed' || name === 'from' ? 0 : 1;
    if (text === undefined || (/^\d{1,15}$/.test(text) && Number(text) >= minimum)) continue;
    throw new UsageError(`--${name} ${text}: expected a whole number from ${minimum}`);
  }
  if (flags.liveness && (flags.failover || flags.sites || flags.eviction || flags.replacement))
    throw new UsageError('--liveness does not combine with --failover, --sites, --eviction or --replacement');
  return flags;
}
