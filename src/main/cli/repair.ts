/**
 * `dure repair`: runs anti-entropy on all replicas now, and shows its progress.
 *
 * Each node repairs the replica pairs in which it comes first, so all nodes are called concurrently and their
 * progress is summed.
 */

import { formatBytes, formatCount, formatDuration, plural } from '../../base/format.ts';
import {
  describeCallError,
  hasCredentials,
  httpCall,
  type Login,
  readBodyText,
} from '../../http/client/http-call.ts';
import type { NodeReport } from '../../http/client/status-fetch.ts';
import type { RepairLine } from '../../http/repair.ts';
import type { RepairProgress } from '../../node/api/repair.ts';
import { EXIT } from '../exit-codes.ts';
import { type CommonOptions, discoverNodes } from './cluster-seeds.ts';
import { fail } from './output.ts';
import { bar, ProgressLine } from './progress-line.ts';

export interface RepairOptions extends CommonOptions {
  readonly partition: number | undefined;
}

/** Progress summed over all nodes. */
export interface RepairSum
  extends Pick<RepairProgress, 'pairs' | 'equal' | 'failed' | 'rowsDiffering' | 'bytes' | 'rowBytes'> {
  readonly rowsExchanged: number;
  readonly elapsedMs: number;
}

/** Returns the exit code: 0 if all selected replicas are equal at the end. */
export async function runRepair(options: RepairOptions): Promise<number> {
  const { nodes, login } = await discoverNodes(options, 'repair');
  const reachable = nodes.filter(({ answer }) => answer !== undefined);
  const count = reachable[0]!.answer!.partitions.count;
  if (options.partition !== undefined && options.partition >= count)
    return fail(`--partition ${options.partition}: there are ${count}, from 0 to ${count - 1}`, EXIT.config);
  const lines = new Map<string, RepairLine>();
  const progress = new ProgressLine(process.stdout);
  const failures = await Promise.all(
    reachable.map((node) =>
      repairOn(node, options.partition, login, (line) => {
        lines.set(node.id, line);
        const sum = sumOf([...lines.values()]);
        if (options.json) progress.print(JSON.stringify({ ...sum, done: false }));
        else progress.show(progressLine(sum));
      }),
    ),
  );
  const sum = sumOf([...lines.values()]);
  progress.print(options.json ? JSON.stringify({ ...sum, done: true }) : summaryLine(sum));
  const problems = failures.filter((failure) => failure !== '');
  for (const { id, address, answer, problem } of nodes) {
    if (answer === undefined) problems.push(`${id} (${address}) was skipped: ${problem}`);
  }
  for (const { node, failed, error, failure } of lines.values()) {
    if (failed > 0) problems.push(`${node}: ${plural(failed, 'pair')} not repaired: ${failure || error}`);
  }
  for (const problem of problems) process.stderr.write(`dure: ${problem}\n`);
  return problems.length === 0 && sum.failed === 0 ? 0 : EXIT.failed;
}

/**
 * Starts a repair on one node and passes each progress line to `onLine`. Returns an error message, or '' if
 * the repair ran to its end.
 */
async function repairOn(
  { id, address }: NodeReport,
  partition: number | undefined,
  login: Login | undefined,
  onLine: (line: RepairLine) => void,
): Promise<string> {
  let ended = false;
  try {
    const body = partition === undefined ? {} : { partition };
    const response = await httpCall(address, '/repair', { method: 'POST', body, login });
    if (response.status === 401)
      return `${id}: ${hasCredentials(login) ? 'it rejected this password' : 'it requires a password'}: set DURE_PASSWORD, or pass the configuration with --config; nothing was compared`;
    if (response.status !== 200)
      return `${id}: it answered HTTP ${response.status}: ${await readBodyText(response)}`;
    let rest = '';
    for await (const chunk of response.chunks) {
      const parts = (rest + chunk).split('\n');
      rest = parts.pop()!;
      for (const part of parts) {
        const line = JSON.parse(part) as RepairLine;
        ended ||= line.done;
        onLine(line);
      }
    }
  } catch (error) {
    return `${id}: ${describeCallError(error)}`;
  }
  return ended ? '' : `${id}: it stopped before it was done`;
}

export function sumOf(lines: readonly RepairLine[]): RepairSum {
  const add = (read: (line: RepairLine) => number): number =>
    lines.reduce((sum, line) => sum + read(line), 0);
  return {
    pairs: add((line) => line.pairs),
    equal: add((line) => line.equal),
    failed: add((line) => line.failed),
    rowsDiffering: add((line) => line.rowsDiffering),
    rowsExchanged: add((line) => line.rowsSent + line.rowsTaken + line.rowsDropped),
    bytes: add((line) => line.bytes),
    rowBytes: add((line) => line.rowBytes),
    elapsedMs: Math.max(0, ...lines.map((line) => line.elapsedMs)),
  };
}

/** Formats the progress: `[████────] 42 % · 1,204 of 3,072 pairs equal · …`. */
export function progressLine(sum: RepairSum): string {
  const ended = sum.equal + sum.failed;
  // `pairs` is 0 until the first node has counted its pairs.
  const share = sum.pairs === 0 ? 0 : ended / sum.pairs;
  const left =
    share > 0 && share < 1 ? ` · ${formatDuration((sum.elapsedMs / share) * (1 - share))} left` : '';
  return (
    `${bar(share)} ${Math.floor(share * 100)} % · ` +
    `${formatCount(sum.equal)} of ${plural(sum.pairs, 'pair')} equal · ` +
    `${plural(sum.rowsExchanged, 'row')} exchanged · ${formatBytes(sum.bytes)}${left}`
  );
}

/** Formats the final line. */
export function summaryLine(sum: RepairSum): string {
  const { pairs, equal, failed, rowsDiffering, rowsExchanged, bytes, elapsedMs } = sum;
  const outcome =
    failed === 0
      ? `all ${plural(pairs, 'pair')} of replicas equal`
      : `${formatCount(equal)} of ${plural(pairs, 'pair')} of replicas equal`;
  return (
    `${outcome} after ${formatDuration(elapsedMs)}: ${plural(rowsDiffering, 'row')} differed, ` +
    `${formatCount(rowsExchanged)} exchanged, ${formatBytes(bytes)} transferred`
  );
}
