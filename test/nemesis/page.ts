/**
 * The report of a run as one self-contained HTML page, with the verdict, the statistics, the chart and a table of faults.
 */

import { CHART, chartOf, faultClass, safeText } from './chart.ts';
import { PAGE_SCRIPT, PAGE_STYLE } from './page-parts.ts';
import { durationText, verdictOf } from './report.ts';
import { DEADLINE_MS, type NemesisResult } from './run.ts';
import type { FaultStatistics } from './statistics.ts';

export function pageOf(result: NemesisResult): string {
  const { options, statistics, plan } = result;
  const minutes = (statistics.durationMs / 60_000).toFixed(1);
  const hasPassed = result.failures.length === 0;
  const counted = `${statistics.faults.length} ${statistics.faults.length === 1 ? 'fault' : 'faults'}`;
  return `<!doctype html>
<html lang="en">
<head>
<meta charset="utf-8">
<meta name="viewport" content="width=device-width, initial-scale=1">
<title>Dure chaos test: ${safeText(verdictOf(result))}</title>
<style>${PAGE_STYLE}</style>
</head>
<body>
<main>
<h1>Chaos test of ${options.nodes} nodes for ${minutes} minutes</h1>
<p class="soft">${counted} in ${(plan.healAtMs / 1000).toFixed(0)} seconds, then the cluster is healed. Real processes
and disks; ${options.rate} requests per second from ioredis, an ioredis cluster client and plain sockets, each
with a deadline of ${DEADLINE_MS / 1000} s. Seed ${options.seed}.</p>
<div class="verdict ${hasPassed ? 'good' : 'bad'}">${safeText(verdictOf(result))}</div>
${tiles(result)}
${failureSection(result)}
<div class="card figure">
${chartOf(statistics, result.healedAtMs, DEADLINE_MS)}
<div id="tip" role="status"></div>
${legend()}
</div>
<h2>Faults</h2>
${faultTable(statistics.faults)}
<p class="soft" style="margin-top:10px"><b>Detected</b>: the time until all other nodes see the node as down; a
dash if the fault ended first. <b>Recovered</b>: the time from the end of the fault until every node responds and sees
all others; a dash if the next fault came first. <b>Gap</b>, <b>failed</b> and <b>p99</b> are measured at the
clients until two seconds after the fault.</p>
<h2>Errors</h2>
${errorTable(result)}
<h2>Reproduce</h2>
<div class="card"><pre>${safeText(commandOf(result))}</pre></div>
</main>
<script>const data = ${dataOf(result)};${PAGE_SCRIPT}</script>
</body>
</html>
`;
}

function tiles(result: NemesisResult): string {
  const { statistics, registers, updates } = result;
  const share = (statistics.failed + statistics.unknown) / Math.max(1, statistics.requests);
  const returned = registers.deletedReturned + registers.expiredReturned;
  const strictBad = registers.strictViolated + registers.strictUnknown;
  const { increments, holds, heldByTwo } = updates.strict;
  const miscounted = updates.strict.miscounted + updates.strict.numbersTwice + updates.strict.halvesSeen;
  const items: (readonly [string, string, boolean])[] = [
    [integerText(statistics.requests), 'requests', false],
    [integerText(statistics.acknowledged), 'acknowledged', false],
    [integerText(registers.lost), 'acknowledged writes lost', registers.lost > 0],
    [integerText(returned), 'deleted keys returned', returned > 0],
    [integerText(registers.readsBackwards), 'strict reads backwards', registers.readsBackwards > 0],
    [
      `${registers.strictKeys - strictBad} of ${registers.strictKeys}`,
      'strict keys linearizable',
      strictBad > 0,
    ],
    [`${miscounted} of ${integerText(increments)}`, 'strict increments miscounted', miscounted > 0],
    [`${heldByTwo} of ${integerText(holds)}`, 'strict locks held by two', heldByTwo > 0],
    [`${(share * 100).toFixed(2)} %`, 'errors', false],
    [durationText(statistics.worstGapMs), 'longest gap without a reply', false],
    [`${durationText(statistics.p50Ms)} / ${durationText(statistics.p99Ms)}`, 'latency, median / p99', false],
    [
      durationText(result.progressMs),
      'from healing until all clients were served',
      result.progressMs === undefined,
    ],
  ];
  if (result.convergedMs !== undefined) {
    items.push([durationText(result.convergedMs), 'from healing until replicas were equal', false]);
  }
  const tile = ([value, name, bad]: (typeof items)[number]): string =>
    `<div class="tile${bad ? ' bad' : ''}"><b>${safeText(value)}</b><span>${safeText(name)}</span></div>`;
  return `<div class="tiles">${items.map(tile).join('')}</div>`;
}

function failureSection({ failures, skipped }: NemesisResult): string {
  const lines = [...skipped, ...failures.map((failure) => `FAILED: ${failure}`)];
  if (lines.length === 0) return '';
  return `<h2>${failures.length > 0 ? 'Failures' : 'Skipped'}</h2>
<div class="card"><pre>${safeText(lines.join('\n\n'))}</pre></div>`;
}

function legend(): string {
  const faults = [
    ['kill', 'killed (kill -9)'],
    ['freeze', 'frozen (SIGSTOP)'],
    ['cut', 'links cut'],
    ['disk', 'disk full'],
    ['healed', 'all healed'],
  ];
  const requests = [
    ['ok', 'answered; median latency'],
    ['sent', 'sent'],
    ['fail', 'not applied'],
    ['unknown', 'unknown outcome'],
    ['p99', '99th percentile'],
    ['max', 'longest'],
  ];
  const row = (name: string, items: string[][]): string => {
    const spans = items.map(([mark, text]) => `<span class="k-${mark}"><i></i>${text}</span>`);
    return `<div class="key"><b>${name}</b>${spans.join('')}</div>`;
  };
  return row('Faults', faults) + row('Clients', requests);
}

function faultTable(faults: readonly FaultStatistics[]): string {
  const row = (fault: FaultStatistics, i: number): string => {
    const cells = [
      String(i + 1),
      `${(fault.from / 1000).toFixed(1)} s`,
      `${((fault.to - fault.from) / 1000).toFixed(1)} s`,
      durationText(fault.detectedMs),
      durationText(fault.recoveredMs),
      durationText(fault.worstGapMs),
      `${fault.failed} of ${integerText(fault.requests)}`,
      durationText(fault.p99Ms),
    ].map((cell) => `<td>${cell}</td>`);
    const name = `<td class="word"><span class="dot ${faultClass(fault.kind)}"></span>${safeText(fault.name)}</td>`;
    return `<tr>${cells[0]}${name}${cells.slice(1).join('')}</tr>`;
  };
  const head = ['at', 'for', 'detected', 'recovered', 'gap', 'failed', 'p99'].map(
    (name) => `<th>${name}</th>`,
  );
  return `<div class="card"><table><thead><tr><th></th><th class="word">fault</th>${head.join('')}</tr></thead>
<tbody>${faults.map(row).join('\n')}</tbody></table></div>`;
}

function errorTable({ statistics }: NemesisResult): string {
  const errors = Object.entries(statistics.errors).sort((a, b) => b[1] - a[1]);
  if (errors.length === 0) return '<p>None.</p>';
  const meaning: Readonly<Record<string, string>> = {
    fail: 'certainly not applied',
    unknown: 'may have been applied',
  };
  const rows = errors.map(([name, count]) => {
    const [outcome = '', code = ''] = name.split(' ');
    return `<tr><td class="word">${safeText(code)}</td><td class="word">${outcome}: ${meaning[outcome] ?? 'never ended'}</td><td>${integerText(count)}</td></tr>`;
  });
  return `<div class="card"><table><thead><tr><th class="word">error</th><th class="word">meaning for the data</th>
<th>requests</th></tr></thead><tbody>${rows.join('\n')}</tbody></table></div>`;
}

function commandOf({ options }: NemesisResult): string {
  const { minutes, nodes, seed, faults, rate } = options;
  return `npm run nemesis -- --minutes ${minutes} --nodes ${nodes} --seed ${seed} --faults ${faults.join(',')} --rate ${rate} --html nemesis.html`;
}

/** Returns the script's data as JSON, escaped so that it cannot close the `script` element. */
function dataOf({ statistics }: NemesisResult): string {
  const round = (value: number): number => Math.round(value * 100) / 100;
  const data = {
    width: CHART.width,
    left: CHART.left,
    plotWidth: CHART.width - CHART.left - CHART.right,
    stepMs: statistics.stepMs,
    durationMs: statistics.durationMs,
    steps: statistics.steps.map((step) => [
      step.ok,
      step.fail,
      step.unknown,
      round(step.p50),
      round(step.p99),
      round(step.max),
    ]),
    faults: statistics.faults.map(({ name, from, to }) => [safeText(name), round(from), round(to)]),
  };
  return JSON.stringify(data).replaceAll('<', '\\u003c');
}

function integerText(value: number): string {
  return String(value).replace(/\B(?=(\d{3})+$)/g, '\u202f');
}
