/**
 * Draws the results of a run as SVG: a line for each system, grouped by workload, with throughput, CPU time and latencies.
 * The libraries that draw without a browser are large, and write colors into each shape, so that dark mode cannot change them.
 */

import { count, ms } from '../support/format.ts';
import { fixed, style, text } from '../support/svg.ts';
import type { Summary } from './report.ts';

/** The hardware and the versions that the chart names. */
export interface Machine {
  readonly cores: number;
  readonly cpu: string | undefined;
  readonly node: string;
  /** With the product's name, which may be Valkey. */
  readonly redis: string;
  readonly kvrocks?: string;
  readonly etcd: string;
}

interface Column {
  readonly title: string;
  readonly left: number;
  /** Of the longest bar; its value follows it. */
  readonly width: number;
  readonly pick: (one: Summary) => number;
  readonly text: (value: number) => string;
}

interface Percentile {
  readonly name: string;
  readonly pick: (one: Summary) => number;
  /** Where its value ends. */
  readonly right: number;
  readonly mark: (x: number, y: number) => string;
}

const width = 1000;
const lineHeight = 19;
const headHeight = 96;
const latency = { left: 646, width: 180 };

const columns: readonly Column[] = [
  {
    title: 'operations a second',
    left: 250,
    width: 130,
    pick: (one) => one.perSecond,
    text: count,
  },
  {
    title: 'CPU time an operation, µs',
    left: 456,
    width: 120,
    pick: (one) => one.cpuUserUs + one.cpuSystemUs,
    text: (value) => value.toFixed(1),
  },
];

const percentiles: readonly Percentile[] = [
  {
    name: 'p50',
    pick: (one) => one.p50Us,
    right: 878,
    mark: (x, y) => `<circle cx="${fixed(x)}" cy="${fixed(y)}" r="3.5"/>`,
  },
  {
    name: 'p99',
    pick: (one) => one.p99Us,
    right: 930,
    mark: (x, y) => `<path d="M${fixed(x)} ${fixed(y - 5)}l5 5l-5 5l-5 -5z"/>`,
  },
  {
    name: 'p99.9',
    pick: (one) => one.p999Us,
    right: 990,
    mark: (x, y) => `<circle class="hollow" cx="${fixed(x)}" cy="${fixed(y)}" r="3.5"/>`,
  },
];

/** Returns the SVG. A missing value (NaN) is drawn as a dash. */
export function chart(all: readonly Summary[], machine: Machine): string {
  const workloads = [...Map.groupBy(all, ({ suite, workload }) => `${suite}, ${workload}`)];
  const height = headHeight + workloads.length * (lineHeight + 12) + all.length * lineHeight + 4;
  const scale = latencyScale(all);
  const parts = [
    text(10, 24, 'Dure beside other stores', 'title'),
    text(10, 44, hardware(machine)),
    ...columns.map(({ title, left }) => text(left, 72, title)),
    ...percentiles.flatMap(({ name, right, mark }) => [
      text(right, 72, name, 'end'),
      `<g class="key">${mark(right - 11 - 7 * name.length, 68)}</g>`,
    ]),
    text(latency.left, 72, 'latency, ms'),
  ];
  for (const decade of scale.decades) {
    const x = fixed(scale.x(decade));
    parts.push(`<line class="axis" x1="${x}" y1="${headHeight}" x2="${x}" y2="${height - 4}"/>`);
    parts.push(text(scale.x(decade), headHeight - 5, String(decade / 1000), 'middle'));
  }
  let y = headHeight;
  for (const [workload, systems] of workloads) {
    y += lineHeight + 8;
    parts.push(text(10, y - 5, workload, 'workload'));
    for (const one of systems) {
      parts.push(...line(one, systems, y + lineHeight / 2, scale.x));
      y += lineHeight;
    }
    y += 4;
  }
  const label = 'Throughput, CPU time and latency of each system';
  return `<svg xmlns="http://www.w3.org/2000/svg" viewBox="0 0 ${width} ${height}" role="img" aria-label="${label}"><style>${style}</style>\n${parts.join('\n')}\n</svg>\n`;
}

/** Draws one system's line. Its bars are relative to the largest value of the same workload. */
function line(
  one: Summary,
  sameWorkload: readonly Summary[],
  y: number,
  x: (us: number) => number,
): string[] {
  const shapes: string[] = [];
  const texts = [text(22, y + 4, one.label)];
  for (const { left, width, pick, text: format } of columns) {
    const value = pick(one);
    const longest = Math.max(...sameWorkload.map(pick).filter(Number.isFinite));
    const length = Number.isFinite(value) && longest > 0 ? (value / longest) * width : 0;
    shapes.push(`<rect x="${left}" y="${fixed(y - 6)}" width="${fixed(length)}" height="12"/>`);
    texts.push(text(left + length + 5, y + 4, valueText(value, format)));
  }
  const known = percentiles.filter(({ pick }) => Number.isFinite(pick(one)));
  const positions = known.map(({ pick }) => fixed(x(pick(one))));
  if (known.length > 1) shapes.push(`<path d="M${positions[0]} ${fixed(y)}H${positions.at(-1)}"/>`);
  shapes.push(...known.map(({ pick, mark }) => mark(x(pick(one)), y)));
  texts.push(...percentiles.map(({ pick, right }) => text(right, y + 4, valueText(pick(one), ms), 'end')));
  return [`<g class="${one.system}">${shapes.join('')}</g>`, ...texts];
}

/** A logarithmic axis over all latencies, from a power of ten to another. */
function latencyScale(all: readonly Summary[]): { decades: number[]; x: (us: number) => number } {
  const values = all
    .flatMap((one) => percentiles.map(({ pick }) => pick(one)))
    .filter((us) => Number.isFinite(us) && us > 0);
  const from = Math.floor(Math.log10(Math.min(1000, ...values)));
  const to = Math.max(from + 1, Math.ceil(Math.log10(Math.max(1000, ...values))));
  return {
    decades: Array.from({ length: to - from + 1 }, (_, index) => Number(`1e${from + index}`)),
    x: (us) => latency.left + (Math.max(0, Math.log10(us) - from) / (to - from)) * latency.width,
  };
}

function hardware({ cores, cpu, node, redis, kvrocks, etcd }: Machine): string {
  const others = [redis, `Kvrocks ${kvrocks}`, `etcd ${etcd}`].filter((program) => /\d/.test(program));
  const programs = [`Node.js ${node.replace('v', '')}`, ...others];
  return [`${cores} cores${cpu === undefined ? '' : ` of ${cpu}`}`, ...programs].join(', ');
}

const valueText = (value: number, format: (value: number) => string) =>
  Number.isFinite(value) ? format(value) : '–';
