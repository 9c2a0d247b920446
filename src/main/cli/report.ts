/** `dure top` and `dure usage`: asks one node for a report on the whole cluster (`src/http/reports/`). */

import { callNode } from '../../http/client/api-call.ts';
import type { Login } from '../../http/client/http-call.ts';
import type { NodeReport } from '../../http/client/status-fetch.ts';
import { reportTimeoutMs } from '../../http/reports/limits.ts';
import type { ReportQuery, TopResponse, UsageResponse } from '../../http/reports/schemas.ts';
import { EXIT } from '../exit-codes.ts';
import { type CommonOptions, discoverNodes } from './cluster-seeds.ts';
import { CLEAR_SCREEN } from './output.ts';
import { ProgressLine } from './progress-line.ts';
import { missingLines, renderTop, renderUsage } from './report-view.ts';

export type ReportKind = 'top' | 'usage';

export interface ReportOptions extends CommonOptions {
  readonly query: ReportQuery & { readonly seconds: number };
  readonly watch: boolean;
}

type Report = TopResponse | UsageResponse;

/** Returns the exit code: 0 if the report covers the whole cluster. */
export async function runReport(kind: ReportKind, options: ReportOptions): Promise<number> {
  const { stdout: out, stderr } = process;
  const progress = new ProgressLine(stderr);
  for (let isFirst = true; ; isFirst = false) {
    const found = await discoverNodes(options, kind);
    if (isFirst && stderr.isTTY === true) progress.show(`Sampling for up to ${options.query.seconds} s…`);
    const report = await fetchReport(kind, options.query, found.nodes, found.login);
    progress.clear();
    if (Array.isArray(report)) {
      for (const problem of report) stderr.write(`dure: ${problem}\n`);
      return EXIT.failed;
    }
    const isUsage = 'partitions' in report;
    if (options.json) out.write(`${JSON.stringify(report, undefined, options.watch ? 0 : 2)}\n`);
    else {
      if (options.watch && out.isTTY === true) out.write(CLEAR_SCREEN);
      out.write(isUsage ? renderUsage(report, options.query) : renderTop(report, options.query));
    }
    for (const line of missingLines(report)) stderr.write(`dure: ${line}\n`);
    // Without any sampling member, the answer comes at once.
    if (options.watch && report.nodes.length > 0) continue;
    return (isUsage ? report.partitionsMissing : report.missing.length) === 0 ? 0 : EXIT.failed;
  }
}

/** Returns the report of the first node that gives one, or else what has gone wrong. */
async function fetchReport(
  kind: ReportKind,
  query: ReportOptions['query'],
  nodes: readonly NodeReport[],
  login: Login | undefined,
): Promise<Report | string[]> {
  const given = Object.entries(query).filter(([, value]) => value !== undefined);
  const path = `/v1/${kind}?${new URLSearchParams(given.map(([name, value]) => [name, String(value)]))}`;
  const call = { path, method: 'GET', isSecret: true, timeoutMs: reportTimeoutMs(query.seconds) } as const;
  const problems: string[] = [];
  for (const node of nodes) {
    if (node.answer === undefined) continue;
    const reply = await callNode<Report>(node, call, login);
    if ('body' in reply) return reply.body;
    if (!reply.mayTryAnother) return [reply.problem];
    problems.push(reply.problem);
  }
  return problems;
}
