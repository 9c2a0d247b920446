/**
 * One run of the chaos test. It starts the cluster and the workload, injects the faults, and heals the cluster, which
 * must then make progress within a limit. Finally it reads every key through every node, and checks the history.
 */

import { setTimeout as delay } from 'node:timers/promises';
import { checkHistory, type HistoryResult, type Violation } from './checker.ts';
import { type Client, openClients } from './clients.ts';
import { NemesisCluster } from './cluster.ts';
import { FaultInjector } from './fault-injector.ts';
import { readAll, until } from './final-reads.ts';
import type { Op } from './history.ts';
import { closeHttp, getJson } from './http.ts';
import { LibraryLocks } from './library-locks.ts';
import { LivenessMonitor } from './liveness-monitor.ts';
import type { NemesisOptions } from './options.ts';
import { drawPlan, type FaultPlan } from './plan.ts';
import { checkSets, SetClients, type SetResult } from './sets.ts';
import { type RunStatistics, statisticsOf } from './statistics.ts';
import { checkUpdates, type UpdateResult } from './update-checker.ts';
import { Updaters } from './updates.ts';
import { Workload } from './workload.ts';

export interface NemesisResult {
  readonly options: NemesisOptions;
  readonly plan: FaultPlan;
  readonly statistics: RunStatistics;
  readonly registers: HistoryResult;
  /** The result for counters, transactions and locks. */
  readonly updates: UpdateResult;
  readonly sets: SetResult;
  /** The time from healing until every node saw all others, and until every client had written. */
  readonly linkedMs: number | undefined;
  readonly progressMs: number | undefined;
  /**
   * The time from healing until no hints were left and all replicas were equal; undefined if the nodes did not report
   * that.
   */
  readonly convergedMs: number | undefined;
  readonly healedAtMs: number;
  /** The unexpected exits of nodes. */
  readonly crashes: readonly string[];
  /** The longest delay of the load generator itself. */
  readonly ownLagMs: number;
  /** The violations as text; empty if all guarantees held. */
  readonly failures: readonly string[];
  /** The faults that this machine cannot inject. */
  readonly skipped: readonly string[];
}

/** The deadline of a request. */
export const DEADLINE_MS = 1000;
/** How long the workload continues after healing. */
const healedMs = 12_000;
/** Every client must succeed within this time after healing. */
const progressMaxMs = 10_000;
/**
 * Hints must be gone and replicas equal within this time after the workload. Anti-entropy pauses for 30 s after rows were
 * refused.
 */
const convergeMaxMs = 90_000;
const chaosMinMs = 15_000;
/** One `Updaters` client runs for each this many requests per second. */
const rateOfUpdater = 50;

export interface RunContext {
  readonly directory: string;
  /** True if small disks can be mounted. */
  readonly canMount: boolean;
  readonly log: (text: string) => void;
  /** Called as soon as the cluster exists, so that a signal handler can end it. */
  readonly onCluster: (cluster: NemesisCluster) => void;
}

export async function runNemesis(options: NemesisOptions, context: RunContext): Promise<NemesisResult> {
  const { log } = context;
  const wantsDisk = options.faults.includes('disk');
  const skipped: string[] = [];
  if (wantsDisk && !context.canMount) {
    skipped.push('SKIPPED: full disks, because no small file system can be mounted here (try as root)');
    log(skipped[0]!);
  }
  const smallDisks = wantsDisk && context.canMount ? [options.seed % options.nodes] : [];
  const chaosMs = Math.max(chaosMinMs, options.minutes * 60_000 - healedMs);
  const plan = drawPlan({
    seed: options.seed,
    nodes: options.nodes,
    classes: options.faults,
    smallDisks,
    chaosMs,
  });
  log(`${options.nodes} nodes start; seed ${options.seed}, ${plan.faults.length} faults`);
  const { nodes, strictPolicy } = options;
  // No rule matches the `strict:` keys, so the checks are those of an application that sets nothing.
  const policies = [{ prefix: 'loose:', policy: 'PA/EC' }];
  if (strictPolicy !== undefined) policies.push({ prefix: 'strict:', policy: strictPolicy });
  const cluster = await NemesisCluster.start({
    nodes,
    directory: context.directory,
    smallDisks,
    links: true,
    settings: { policies },
    onCreated: context.onCluster,
  });
  const ports = cluster.nodes.map(({ respPort }) => respPort);
  const clients = openClients(ports);
  try {
    await until(() => clients.every((client) => client.isUp()), 10_000);
    const workload = new Workload({
      seed: options.seed,
      clients,
      rate: options.rate,
      deadlineMs: DEADLINE_MS,
    });
    const updaterOptions = {
      seed: options.seed,
      ports,
      clients: Math.max(3, Math.round(options.rate / rateOfUpdater)),
      deadlineMs: DEADLINE_MS,
      now: () => workload.now(),
    };
    const updaters = new Updaters(updaterOptions);
    const setClients = new SetClients(updaterOptions);
    const libraryLocks = new LibraryLocks(updaterOptions, updaters.history.holds);
    const monitor = new LivenessMonitor(cluster.nodes, () => workload.now());
    const injector = new FaultInjector(
      cluster,
      monitor,
      () => workload.now(),
      (text) => log(`${seconds(workload.now())}  ${text}`),
    );
    monitor.begin();
    workload.begin();
    updaters.begin();
    setClients.begin();
    libraryLocks.begin();
    await injector.inject(plan.faults, workload.now());
    await delay(Math.max(0, plan.healAtMs - workload.now()));
    const healedAt = workload.now();
    log(`${seconds(healedAt)}  all faults end`);
    await cluster.healAll();
    // A busy machine that delayed this process has delayed the nodes much more.
    const lateMs = 20 * workload.ownLagMs;
    const linkedMs = await cluster.linked(progressMaxMs + lateMs).catch(() => undefined);
    await delay(Math.max(0, healedAt + healedMs - workload.now()));
    const durationMs = workload.now();
    await Promise.all([workload.end(), updaters.end(), setClients.end(), libraryLocks.end()]);
    const convergence = await converge(cluster, () => workload.now() - healedAt, convergeMaxMs + lateMs);
    log(`${seconds(workload.now())}  every key is read through every node`);
    const final = await readAll(cluster, workload);
    const unavailable = await updaters.unavailableKeys(progressMaxMs + lateMs);
    const finalCounts = await updaters.readAll();
    const finalSets = await setClients.readAll();
    await injector.settled();
    await monitor.end();
    const registers = checkHistory(workload.history, final);
    const updates = checkUpdates(updaters.history, finalCounts);
    const sets = checkSets(setClients.members, finalSets);
    const statistics = statisticsOf(workload.history, injector.records, durationMs);
    const progressMs = progressAfter(workload.history, clients, healedAt, progressMaxMs + lateMs);
    const { crashes } = cluster;
    const violations = [...registers.violations, ...updates.violations, ...sets.violations];
    const failures = failuresOf(violations, {
      lateMs,
      linkedMs,
      progressMs,
      unavailable,
      crashes,
      left: convergence.left,
    });
    return {
      options,
      plan,
      statistics,
      registers,
      updates,
      sets,
      linkedMs,
      progressMs,
      convergedMs: convergence.ms,
      healedAtMs: healedAt,
      crashes,
      ownLagMs: workload.ownLagMs,
      failures,
      skipped,
    };
  } finally {
    for (const client of clients) client.close();
    await cluster.close();
    closeHttp();
  }
}

/** Returns the time from healing until every client had written, or undefined if that exceeds `maxMs`. */
function progressAfter(
  history: readonly Op[],
  clients: readonly Client[],
  healedAt: number,
  maxMs: number,
): number | undefined {
  let latest = 0;
  for (const client of clients) {
    const first = history.find(
      (op) => op.client === client.name && op.at >= healedAt && op.outcome === 'ok' && op.kind === 'write',
    );
    if (first === undefined) return undefined;
    latest = Math.max(latest, first.end - healedAt);
  }
  return latest <= maxMs ? latest : undefined;
}

const secondsOf = (ms: number): string => (ms / 1000).toFixed();

interface Healing {
  /** The allowance for a busy machine, which is added to every limit. */
  readonly lateMs: number;
  readonly linkedMs: number | undefined;
  readonly progressMs: number | undefined;
  /** The strict counters and locks that stayed unavailable. */
  readonly unavailable: readonly string[];
  readonly left: string;
  readonly crashes: readonly string[];
}

function failuresOf(violations: readonly Violation[], healing: Healing): string[] {
  const failures = violations.map(({ guarantee, count, examples }) => {
    return `${guarantee} (${count}):\n${examples.map((each) => `  ${each}`).join('\n')}`;
  });
  const bound = `within ${secondsOf(progressMaxMs + healing.lateMs)} s after healing`;
  if (healing.linkedMs === undefined) failures.push(`the nodes did not see each other ${bound}`);
  if (healing.progressMs === undefined) failures.push(`not every client could write ${bound}`);
  if (healing.unavailable.length > 0)
    failures.push(`still unavailable after healing: ${healing.unavailable.join(', ')}`);
  if (healing.left !== '') {
    failures.push(
      `the nodes had not settled ${secondsOf(convergeMaxMs + healing.lateMs)} s after the load: ${healing.left}`,
    );
  }
  return [...failures, ...healing.crashes];
}

/** The fields of `/status` that are used here (src/node/api/status.ts). */
interface Status {
  readonly settled?: boolean;
  readonly hints?: { readonly count: number };
  readonly repair?: { readonly differing: number; readonly roundAgeMs: number | null };
}

/** The state of the replicas after the workload. */
interface Convergence {
  /** The time from healing until all nodes were settled; undefined if they did not report that. */
  readonly ms: number | undefined;
  /** What was still outstanding at the limit, as text; empty if nothing was. */
  readonly left: string;
}

/**
 * Waits until every node is settled: it has no hints, and its replicas were equal at their last comparison. This need not
 * cover a full round of anti-entropy, since the final reads check every key.
 * @param since returns the milliseconds since healing
 */
async function converge(cluster: NemesisCluster, since: () => number, maxMs: number): Promise<Convergence> {
  const from = since();
  for (;;) {
    const answers = await Promise.all(
      cluster.nodes.map(({ httpPort }) => getJson(httpPort, '/status', 1000)),
    );
    if (answers.every((answer) => answer?.status === 404)) return { ms: undefined, left: '' };
    const states = answers.map((answer) => (answer?.status === 200 ? (answer.body as Status) : undefined));
    const isReported = states.some((state) => state?.hints !== undefined || state?.repair !== undefined);
    if (!isReported && states.every((state) => state !== undefined)) return { ms: undefined, left: '' };
    const waitedMs = since() - from;
    const isSettled = states.every((state) => state?.settled === true && (state.hints?.count ?? 0) === 0);
    if (isSettled) return { ms: since(), left: '' };
    if (waitedMs > maxMs) return { ms: undefined, left: leftText(states) };
    await delay(250);
  }
}

function leftText(states: readonly (Status | undefined)[]): string {
  return states
    .map((state, i) => {
      if (state === undefined) return `n${i + 1} does not answer`;
      const round = state.repair === undefined ? '' : `, last round ${state.repair.roundAgeMs} ms ago`;
      const differing = state.repair?.differing ?? 0;
      return `n${i + 1}: ${state.hints?.count ?? 0} hints, ${differing} replicas differ${round}, settled ${state.settled}`;
    })
    .join('; ');
}

export function seconds(ms: number): string {
  return `${(ms / 1000).toFixed(1).padStart(6)} s`;
}
