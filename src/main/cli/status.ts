/**
 * `dure status`: shows the cluster's health as a table, with each problem and its remedy.
 *
 * `cluster-seeds.ts` finds the nodes, `src/http/client/cluster-view.ts` merges their reports, and `status-render.ts` formats
 * the result.
 */

import { setTimeout as delay } from 'node:timers/promises';
import { type ClusterView, clusterView } from '../../http/client/cluster-view.ts';
import { hasCredentials, tlsOfLogin } from '../../http/client/http-call.ts';
import { type ClusterReport, fetchClusterStatus } from '../../http/client/status-fetch.ts';
import { withKeyNames } from '../../http/client/status-login.ts';
import { restartCommand } from '../dev/command-hints.ts';
import { EXIT } from '../exit-codes.ts';
import { devDirectory, findSeeds, formatNoResponse, loginOf, type SeedOptions } from './cluster-seeds.ts';
import { CLEAR_SCREEN, isColored, type Output } from './output.ts';
import { renderCluster, siteLines } from './status-render.ts';

export interface StatusOptions extends SeedOptions {
  readonly json: boolean;
  /** See `RenderOptions`. */
  readonly storage?: boolean;
  /** See `RenderOptions`. */
  readonly all?: boolean;
  /** Exit with code 2 unless the cluster is healthy. */
  readonly check: boolean;
  /** Refresh interval in seconds; undefined to run once. */
  readonly watchSeconds: number | undefined;
}

const timeoutMs = 1000;

/** Returns the exit code. */
export async function runStatus(
  options: StatusOptions,
  out: Output = process.stdout,
  stderr: Output = process.stderr,
): Promise<number> {
  const seeds = findSeeds(options, stderr);
  if (seeds === undefined) return EXIT.failed;
  const { watchSeconds } = options;
  for (;;) {
    const code = await printStatus(options, seeds, out, stderr);
    if (watchSeconds === undefined) return code;
    await delay(watchSeconds * 1000);
  }
}

/** `dure site list`. Returns the exit code. */
export async function runSiteList(options: SeedOptions & { readonly json: boolean }): Promise<number> {
  const seeds = findSeeds(options, process.stderr);
  if (seeds === undefined) return EXIT.failed;
  const cluster = await fetchWithLogin(seeds, options);
  if (cluster.nodes.length === 0) {
    process.stderr.write(formatNoResponse(cluster, 'site list'));
    return EXIT.failed;
  }
  const { sites = [] } = clusterView(cluster);
  if (options.json) process.stdout.write(`${JSON.stringify({ sites }, undefined, 2)}\n`);
  else if (sites.length > 0) process.stdout.write(`${siteLines(sites).join('\n')}\n`);
  else process.stdout.write('The cluster has no sites. "dure site add NAME" makes its nodes the first.\n');
  return 0;
}

async function printStatus(
  options: StatusOptions,
  seeds: readonly string[],
  out: Output,
  stderr: Output,
): Promise<number> {
  const cluster = await fetchWithLogin(seeds, options);
  const watched = options.watchSeconds !== undefined;
  const clears = watched && out.isTTY === true && !options.json;
  if (cluster.nodes.length === 0) {
    if (clears) out.write(CLEAR_SCREEN);
    stderr.write(formatNoResponse(cluster, 'status'));
    return EXIT.failed;
  }
  const view = withCommands(clusterView(cluster), options);
  if (options.json) {
    out.write(`${JSON.stringify(jsonOf(view), undefined, watched ? 0 : 2)}\n`);
  } else {
    const { storage = false, all = false, environment } = options;
    const text = renderCluster(view, {
      width: widthOf(out),
      color: isColored(out, environment),
      storage,
      all,
    });
    const time = watched ? `${new Date().toISOString()}\n` : '';
    out.write(`${clears ? CLEAR_SCREEN : ''}${time}${text}${watched && !clears ? '\n' : ''}`);
  }
  // Clients of two clusters see different data, which no script should overlook.
  const isSplit = view.reasons.some(({ code }) => code === 'wrong-cluster');
  return isSplit || (options.check && view.verdict !== 'well') ? EXIT.notWell : 0;
}

async function fetchWithLogin(seeds: readonly string[], options: SeedOptions): Promise<ClusterReport> {
  const login = loginOf(options);
  const cluster = await fetchClusterStatus(seeds, timeoutMs, { tls: tlsOfLogin(login) });
  if (!hasCredentials(login)) return cluster;
  // Discover again from the seeds: a password is sent only to addresses learned over an equally secure
  // connection.
  let again: Promise<ClusterReport> | undefined;
  return withKeyNames(cluster, async ({ id }) => {
    again ??= fetchClusterStatus(seeds, timeoutMs, login);
    return (await again).nodes.find((node) => node.id === id)?.answer;
  });
}

/** Replaces the generic advice for a down member with its restart command, if `dure dev` runs the cluster. */
function withCommands(view: ClusterView, options: StatusOptions): ClusterView {
  const directory = devDirectory(options);
  if (directory === undefined) return view;
  const reasons = view.reasons.map((reason) => {
    if (reason.code !== 'member-down') return reason;
    return { ...reason, action: `${restartCommand(directory, reason.subject)}; it catches up automatically` };
  });
  return { ...view, reasons };
}

/** Returns the output of `--json`: the view, with each node's status. */
function jsonOf(view: ClusterView): object {
  const { nodes, ...rest } = view;
  return {
    ...rest,
    nodes: nodes.map(({ id, address, problem, others, answer }) => ({
      id,
      address,
      answers: answer !== undefined,
      problem,
      others,
      // `hasWeakerPolicy` only chooses the table's columns; scripts have `dure policy list --json`.
      status: answer === undefined ? null : { ...answer, hasWeakerPolicy: undefined },
    })),
  };
}

function widthOf(out: Output): number {
  return out.isTTY === true && out.columns !== undefined && out.columns > 0
    ? out.columns
    : Number.POSITIVE_INFINITY;
}
