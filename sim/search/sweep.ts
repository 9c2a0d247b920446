/**
 * A sweep runs many seeds, counts the results and prints progress, optionally in several processes.
 *
 * Runs share no state, so the result is the same for any number of workers. Of n workers, each takes every
 * n-th seed.
 */

import { spawn } from 'node:child_process';
import { createInterface } from 'node:readline';
import { Coverage, type KeyCounts, SweepCoverage, type Tallies } from '../monitors/coverage.ts';
import type { Finding } from '../oracles/oracle.ts';

/** The result of one seed. */
export interface SeedOutcome {
  readonly seed: number;
  readonly hash: string;
  readonly events: number;
  readonly findings: readonly Finding[];
  readonly inconclusive: readonly string[];
  readonly coverage: KeyCounts;
  readonly tallies: Tallies;
  readonly cpuSeconds: number;
}

/**
 * Returns how many seeds of a sweep may have a search that reaches its limit. The constant keeps a short sweep from failing
 * by chance.
 */
export function inconclusiveMax(seeds: number): number {
  return 3 + Math.floor(0.01 * seeds);
}

/** A seed usually takes about two seconds. One that takes this many is named, because it holds up its worker's share. */
const slowSeconds = 40;

export class SweepStats {
  done = 0;
  failed = 0;
  events = 0;
  #inconclusive = 0;
  readonly hashOf: Map<number, string> = new Map();
  readonly #coverage = new SweepCoverage();
  readonly #totals = new Coverage();
  readonly #report: (outcome: SeedOutcome, how: string) => void;
  readonly #startedAt = performance.now();
  #printedAt = performance.now();

  constructor(report: (outcome: SeedOutcome, how: string) => void) {
    this.#report = report;
  }

  add(outcome: SeedOutcome): void {
    this.done++;
    this.events += outcome.events;
    this.#coverage.add(outcome.coverage);
    for (const [name, count] of Object.entries(outcome.tallies)) this.#totals.tally(name, count);
    this.hashOf.set(outcome.seed, outcome.hash);
    if (outcome.inconclusive.length > 0) {
      this.#inconclusive++;
      process.stdout.write(
        `INCONCLUSIVE --seed ${outcome.seed}: ${outcome.inconclusive[0]!.slice(0, 200)}\n`,
      );
    }
    if (outcome.cpuSeconds > slowSeconds)
      process.stdout.write(`SLOW --seed ${outcome.seed}: ${Math.round(outcome.cpuSeconds)} s of CPU time\n`);
    if (outcome.findings.length > 0) {
      this.failed++;
      this.#report(outcome, `--seed ${outcome.seed}`);
    }
    const everyMs = process.stdout.isTTY ? 500 : 10_000;
    if (performance.now() - this.#printedAt < everyMs) return;
    this.#printedAt = performance.now();
    process.stdout.write(process.stdout.isTTY ? `\r${this.#line()}` : `${this.#line()}\n`);
  }

  /**
   * Prints how many keys the oracles checked and skipped. Each oracle that checked too few counts as a
   * failure.
   */
  checkCoverage(): void {
    const shortfalls = this.#coverage.shortfalls().map((text) => `FAILED: ${text}`);
    this.failed += shortfalls.length;
    const lines = [...this.#coverage.lines(), ...shortfalls];
    process.stdout.write(`${process.stdout.isTTY ? '\n' : ''}${lines.join('\n')}\n`);
  }

  /** Prints the summary. Seeds that were not run count as failures, and so does an excess of inconclusive ones. */
  end(wanted: number): void {
    for (const [name, count] of Object.entries(this.#totals.tallies).sort())
      process.stdout.write(`${String(count).padStart(8)} ${name}\n`);
    const allowed = inconclusiveMax(this.done);
    const isExceeded = this.#inconclusive > allowed;
    if (isExceeded) this.failed++;
    const label = isExceeded ? 'FAILED: ' : '';
    process.stdout.write(`${label}${this.#inconclusive} seeds were inconclusive, and ${allowed} may be\n`);
    if (this.done < wanted) {
      process.stdout.write(`FAILED: ${wanted - this.done} seeds were not run: a worker died\n`);
      this.failed += wanted - this.done;
    }
    process.stdout.write(`${process.stdout.isTTY ? '\r' : ''}${this.#line()}\n`);
  }

  #line(): string {
    const seconds = Math.max(1e-3, (performance.now() - this.#startedAt) / 1000);
    const rate = (this.done / seconds).toFixed(1);
    return `${this.done} seeds, ${rate} seeds/s, ${this.events} events, ${(this.events / seconds).toFixed(0)} events/s, ${this.failed} failed`;
  }
}

/**
 * Runs allocate many short-lived objects and buffers, so these flags make collections rarer. The last keeps optimized code
 * for the features that only some plans have.
 */
const workerFlags = [
  '--max-semi-space-size=32',
  '--external-memory-accounted-in-global-limit',
  '--initial-old-space-size=500',
  '--no-allocation-site-pretenuring',
  '--retain-maps-for-n-gc=1000',
];

/** Splits the seeds among processes started with `argv`, each of which prints one `SeedOutcome` per line. */
export async function sweepInWorkers(
  argv: readonly string[],
  from: number,
  count: number,
  workers: number,
  stats: SweepStats,
): Promise<void> {
  const shares = Array.from({ length: workers }, (_, i) => Math.floor((count + workers - 1 - i) / workers));
  await Promise.all(
    shares.map(async (share, i) => {
      if (share === 0) return;
      const range = ['--from', String(from + i), '--seeds', String(share), '--stride', String(workers)];
      const child = spawn(process.execPath, [...workerFlags, ...argv, '--sweep-worker', ...range], {
        stdio: ['ignore', 'pipe', 'inherit'],
      });
      for await (const line of createInterface({ input: child.stdout }))
        stats.add(JSON.parse(line) as SeedOutcome);
    }),
  );
}
