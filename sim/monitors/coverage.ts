/**
 * Coverage: how many of the applicable keys each oracle checked, and how many it skipped.
 *
 * An oracle skips a key whose history it cannot decide, and a skipped key passes silently. A sweep therefore
 * reports the shares, and fails if an oracle checks too few keys.
 */

/**
 * The minimum share of a run's keys that each oracle must check, averaged over the runs to which it applies.
 */
export const SHARES_MIN = {
  linearizable: 0.8,
  // Linearizability under a sloppy quorum, which a write that falls back suspends for its key.
  'sloppy-log': 0.75,
  snapshots: 0.8,
  // A flush ends the checked history of an available key.
  'exactly-once': 0.75,
  serializable: 0.75,
  overwrites: 0.6,
  // The order of a connection, which only a log keeps.
  connections: 0.4,
  availability: 0.2,
  counters: 0.8,
  sessions: 0.8,
  acknowledged: 0.8,
  deleted: 0.8,
  siblings: 0.8,
  collections: 0.8,
  convergence: 0.8,
  restart: 0.8,
  listing: 0.8,
  backups: 0.8,
  // The acknowledged writes of covered keys. Those before a reader's snapshot are skipped.
  changes: 0.65,
  // The runs in which the change feed was replayed from before the end of the faults.
  'feed-replay': 0.75,
  // The entries of the cluster state.
  state: 0.8,
} as const;

export type CoveredOracle = keyof typeof SHARES_MIN;

/** The counts of one run, as plain JSON. */
export type KeyCounts = Partial<Record<CoveredOracle, { checked: number; skipped: number }>>;

/** How often a run had each kind of plan or request. */
export type Tallies = Record<string, number>;

/** The oracles of one run count their keys here. */
export class Coverage {
  readonly counts: KeyCounts = {};
  readonly tallies: Tallies = {};

  tally(name: string, count = 1): void {
    this.tallies[name] = (this.tallies[name] ?? 0) + count;
  }

  /** Counts keys as checked or skipped. A key whose history was only partly checked counts as skipped. */
  count(oracle: CoveredOracle, isChecked: boolean, keys = 1): void {
    if (keys === 0) return;
    this.counts[oracle] ??= { checked: 0, skipped: 0 };
    this.counts[oracle][isChecked ? 'checked' : 'skipped'] += keys;
  }
}

/** Upper bound on the probability that a sweep fails although an oracle's true share meets its minimum. */
const falseAlarmChance = 1e-6;

/** Each oracle applies to more than one ordinary plan in twenty, so in a sweep of this length it must have applied. */
const allApplyWithin = 500;

/** The coverage of a sweep. */
export class SweepCoverage {
  #runs = 0;
  readonly #totals: Map<string, { runs: number; shares: number; checked: number; skipped: number }> = new Map(
    Object.keys(SHARES_MIN).map((oracle) => [oracle, { runs: 0, shares: 0, checked: 0, skipped: 0 }]),
  );

  add(counts: KeyCounts): void {
    this.#runs++;
    for (const [oracle, { checked, skipped }] of Object.entries(counts)) {
      const total = this.#totals.get(oracle)!;
      total.runs++;
      total.shares += checked / (checked + skipped);
      total.checked += checked;
      total.skipped += skipped;
    }
  }

  /** Formats a table with one line per oracle. */
  lines(): string[] {
    const line = ([name, ...cells]: readonly (string | number)[]): string =>
      String(name).padEnd(13) + cells.map((cell) => String(cell).padStart(14)).join('');
    const rows = [...this.#totals].map(([oracle, { runs, shares, checked, skipped }]) => {
      const share = runs === 0 ? '-' : percent(shares / runs);
      return line([oracle, runs, checked, skipped, share, percent(SHARES_MIN[oracle as CoveredOracle])]);
    });
    return [line(['oracle', 'runs', 'keys checked', 'keys skipped', 'mean share', 'minimum']), ...rows];
  }

  /**
   * Returns a message for each oracle that checked too few keys.
   *
   * Runs are independent, but the keys of one run are not. Each run's share is therefore one sample, and
   * Hoeffding's inequality gives the margin by which the mean of a small sample may fall short.
   */
  shortfalls(): string[] {
    return [...this.#totals].flatMap(([oracle, { runs, shares }]) => {
      if (runs === 0)
        return this.#runs < allApplyWithin ? [] : `oracle ${oracle} applied to none of ${this.#runs} runs`;
      const minimum = SHARES_MIN[oracle as CoveredOracle];
      const margin = Math.sqrt(Math.log(1 / falseAlarmChance) / (2 * runs));
      if (shares / runs + margin >= minimum) return [];
      return `oracle ${oracle} checked ${percent(shares / runs)} of the keys of ${runs} runs; the minimum is ${percent(minimum)}`;
    });
  }
}

function percent(share: number): string {
  return `${(100 * share).toFixed(1)} %`;
}
