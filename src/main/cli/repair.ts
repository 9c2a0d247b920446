/**
 * `dure repair`: runs anti-entropy on all replicas now, and shows its progress.
 *
 * Each node repairs the replica pairs in which it comes first, so all nodes are called concurrently and their
 * progress is summed.
 */

import { bytesWords, countWords, durationWords, plural } from '../../base/words.ts';
import type { RepairLine } from '../../http/repair.ts';
import { EXIT } from '../common/exit-codes.ts';
import { hasCredentials, httpCall, type Login, problemWords, wholeText } from '../common/http-call.ts';
import { findSeeds, loginOf, nobodyWords, type Output, type SeedOptions } from './cluster-seeds.ts';
import { bar, ProgressLine } from './progress-line.ts';
import { lookAtCluster, type NodeLook } from './status-fetch.ts';

export interface RepairOptions extends SeedOptions {
  readonly partition: number | undefined;
  readonly json: boolean;
}

/** Progress summed over all nodes. */
export interface RepairSum {
  readonly pairs: number;
  readonly equal: number;
  readonly failed: number;
  readonly rowsDiffering: number;
  readonly rowsExchanged: number;
  readonly bytes: number;
  readonly rowBytes: number;
  readonly elapsedMs: number;
}

const lookTimeoutMs = 2000;

/** Returns the exit code: 0 if all selected replicas are equal at the end. */
export async function runRepair(
  options: RepairOptions,
  out: Output = process.stdout,
  complain: Output = process.stderr,
): Promise<number> {
  const seeds = findSeeds(options, complain);
  if (seeds === undefined) return EXIT.failed;
  const login = loginOf(options);
  const look = await lookAtCluster(seeds, lookTimeoutMs, login);
  const there = look.nodes.filter(({ answer }) => answer !== undefined);
  if (there.length === 0) {
    complain.write(nobodyWords(look, 'repair'));
    return EXIT.failed;
  }
  const count = there[0]!.answer!.partitions.count;
  if (options.partition !== undefined && options.partition >= count) {
    complain.write(`dure: --partition ${options.partition}: there are ${count}, from 0 to ${count - 1}\n`);
    return EXIT.config;
  }
  const lines = new Map<string, RepairLine>();
  const screen = new Screen(out, options.json);
  const failures = await Promise.all(
    there.map((node) =>
      follow(node, options.partition, login, (line) => {
        lines.set(node.id, line);
        screen.show(sumOf([...lines.values()]));
      }),
    ),
  );
  return conclude(look.nodes, [...lines.values()], failures, screen, complain);
}

function conclude(
  nodes: readonly NodeLook[],
  lines: readonly RepairLine[],
  failures: readonly string[],
  screen: Screen,
  complain: Output,
): number {
  const sum = sumOf(lines);
  screen.end(sum);
  const problems = failures.filter((failure) => failure !== '');
  for (const { id, address, answer, problem } of nodes) {
    if (answer === undefined) problems.push(`${id} (${address}) was skipped: ${problem}`);
  }
  for (const { node, failed, error, failure } of lines) {
    if (failed > 0) problems.push(`${node}: ${plural(failed, 'pair')} not repaired: ${failure || error}`);
  }
  for (const problem of problems) complain.write(`dure: ${problem}\n`);
  return problems.length === 0 && sum.failed === 0 ? 0 : EXIT.failed;
}

/**
 * Starts a repair on one node and passes each progress line to `onLine`. Returns an error message, or '' if
 * the repair ran to its end.
 */
async function follow(
  { id, address }: NodeLook,
  partition: number | undefined,
  login: Login | undefined,
  tell: (line: RepairLine) => void,
): Promise<string> {
  let ended = false;
  try {
    const body = partition === undefined ? {} : { partition };
    const response = await httpCall(address, '/repair', { method: 'POST', body, login });
    if (response.status === 401)
      return `${id}: ${hasCredentials(login) ? 'it rejected this password' : 'it requires a password'}: set DURE_PASSWORD, or pass the configuration with --config; nothing was compared`;
    if (response.status !== 200)
      return `${id}: it answered HTTP ${response.status}: ${await wholeText(response)}`;
    let rest = '';
    for await (const chunk of response.chunks) {
      const parts = (rest + chunk).split('\n');
      rest = parts.pop()!;
      for (const part of parts) {
        const line = JSON.parse(part) as RepairLine;
        ended ||= line.done;
        tell(line);
      }
    }
  } catch (error) {
    return `${id}: ${problemWords(error)}`;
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
    share > 0 && share < 1 ? ` · ${durationWords((sum.elapsedMs / share) * (1 - share))} left` : '';
  return (
    `${bar(share)} ${Math.floor(share * 100)} % · ` +
    `${countWords(sum.equal)} of ${plural(sum.pairs, 'pair')} equal · ` +
    `${plural(sum.rowsExchanged, 'row')} exchanged · ${bytesWords(sum.bytes)}${left}`
  );
}

/** Formats the final line. */
export function summaryLine(sum: RepairSum): string {
  const { pairs, equal, failed, rowsDiffering, rowsExchanged, bytes, elapsedMs } = sum;
  const outcome =
    failed === 0
      ? `all ${plural(pairs, 'pair')} of replicas equal`
      : `${countWords(equal)} of ${plural(pairs, 'pair')} of replicas equal`;
  return (
    `${outcome} after ${durationWords(elapsedMs)}: ${plural(rowsDiffering, 'row')} differed, ` +
    `${countWords(rowsExchanged)} exchanged, ${bytesWords(bytes)} transferred`
  );
}

class Screen {
  readonly #out: Output;
  readonly #json: boolean;
  readonly #line: ProgressLine;

  constructor(out: Output, json: boolean) {
    this.#out = out;
    this.#json = json;
    this.#line = new ProgressLine(out);
  }

  show(sum: RepairSum): void {
    if (this.#json) this.#out.write(`${JSON.stringify({ ...sum, done: false })}\n`);
    else this.#line.show(progressLine(sum));
  }

  end(sum: RepairSum): void {
    if (this.#json) {
      this.#out.write(`${JSON.stringify({ ...sum, done: true })}\n`);
      return;
    }
    this.#line.clear();
    this.#out.write(`${summaryLine(sum)}\n`);
  }
}
