/** The table and the plot of the capacity benchmark. */

import { count } from '../support/format.ts';
import { fixed, style, text } from '../support/svg.ts';

export interface Capacity {
  /** `6` nodes, `3x2` processes, `valkey` or `kvrocks`. */
  readonly size: string;
  readonly workload: string;
  readonly client: string;
  /** The operations of the cluster for each CPU-second of its busiest process. */
  readonly perSecond: number;
}

export const MIXED = 'GET and SET';
export const SPANNING = 'GET and SET, 5 % across groups';
/** The workloads whose order or atomicity spans groups. */
export const ORDERED: readonly string[] = ['pipeline', 'MSET', 'MULTI'];

const ratios = [
  ['6', '3'],
  ['12', '6'],
  ['3x2', '3'],
  ['3', 'valkey'],
  ['3x2', 'valkey'],
  ['3', 'kvrocks'],
] as const;

/** Returns a Markdown table, without the columns that would be empty. */
export function capacityTable(
  all: readonly Capacity[],
  { hasRatios = true }: { hasRatios?: boolean } = {},
): string {
  const rows = [...Map.groupBy(all, ({ workload, client }) => `${workload} | ${client}`)];
  const at = (row: Capacity, size: string, workload = row.workload): number =>
    all.find((each) => each.size === size && each.workload === workload && each.client === row.client)
      ?.perSecond ?? Number.NaN;
  type Column = [title: string, pick: (row: Capacity) => number, format: (value: number) => string];
  const ratio = (value: number): string => value.toFixed(2);
  const columns = [
    ...[...new Set(all.map(({ size }) => size))].map((size): Column => [size, (row) => at(row, size), count]),
    ...(hasRatios ? ratios : []).map(
      ([a, b]): Column => [`${a} ÷ ${b}`, (row) => at(row, a) / at(row, b), ratio],
    ),
    [
      'Kept',
      (row) => (row.workload === SPANNING ? row.perSecond / at(row, row.size, MIXED) : Number.NaN),
      ratio,
    ],
  ] satisfies Column[];
  const used = columns.filter(([, pick]) => all.some((row) => !Number.isNaN(pick(row))));
  return [
    ['Capacity, operations/s | Client', ...used.map(([title]) => title)],
    ['--- | ---', ...used.map(() => '--:')],
    ...rows.map(([name, [row]]) => [
      name,
      ...used.map(([, pick, format]) => (Number.isNaN(pick(row!)) ? '' : format(pick(row!)))),
    ]),
  ]
    .map((cells) => `| ${cells.join(' | ')} |`)
    .join('\n');
}

const panel = { width: 330, left: 60, plotWidth: 220, top: 80, height: 220 };

/** The CSS class and the legend of each series. */
const series = {
  cluster: ['dure', 'Dure, cluster clients'],
  plain: ['plain', 'Dure, plain clients'],
  valkey: ['redis', 'Valkey with WAITAOF'],
  kvrocks: ['kvrocks', 'Kvrocks'],
} as const;

const isDure = ({ size }: Capacity): boolean => /^\d/.test(size);
const processesOf = (one: Capacity): number =>
  isDure(one) ? one.size.split('x').reduce((product, factor) => product * Number(factor), 1) : 3;

/** Returns an SVG with a panel for each workload. Both axes begin at 0, so proportional growth is a line through the origin. */
export function capacityPlot(all: readonly Capacity[]): string {
  const single = all.filter(({ workload }) => ![MIXED, SPANNING, ...ORDERED].includes(workload));
  const bottom = panel.top + panel.height;
  const parts = [
    text(10, 22, 'Capacity in operations a second, against the number of processes', 'title'),
    ...Object.values(series).map(
      ([name, label], at) =>
        `<circle class="${name}" cx="${15 + 170 * at}" cy="40" r="4"/>${text(25 + 170 * at, 44, label)}`,
    ),
    text(690, 44, '○ three machines with several processes each'),
  ];
  for (const [at, [workload, points]] of [...Map.groupBy(single, ({ workload }) => workload)].entries()) {
    const left = at * panel.width + panel.left;
    const sizes = new Set(points.map(processesOf));
    const highest = Math.max(...points.map(({ perSecond }) => perSecond));
    const step = 10 ** Math.floor(Math.log10(highest));
    const top = Math.ceil(highest / step) * step;
    const x = (processes: number): number => left + (processes / Math.max(...sizes)) * panel.plotWidth;
    const y = (perSecond: number): number => bottom - (perSecond / top) * panel.height;
    parts.push(text(left, panel.top - 10, workload, 'workload'));
    for (const value of [0, top / 2, top]) {
      parts.push(`<path class="axis" d="M${left} ${fixed(y(value))}h${panel.plotWidth}"/>`);
      parts.push(text(left - 6, y(value) + 4, count(value), 'end'));
    }
    for (const size of sizes) parts.push(text(x(size), bottom + 18, String(size), 'middle'));
    for (const [name, own] of Map.groupBy(points, (one) => (isDure(one) ? one.client : one.size))) {
      const placed = own
        .toSorted((a, b) => processesOf(a) - processesOf(b))
        .map((one) => [fixed(x(processesOf(one))), fixed(y(one.perSecond)), one.size.includes('x')] as const);
      const line = placed.flatMap(([cx, cy, isMachine]) => (isMachine ? [] : `${cx},${cy}`)).join(' ');
      const marks = placed.map(
        ([cx, cy, isMachine]) => `<circle${isMachine ? ' class="hollow"' : ''} cx="${cx}" cy="${cy}" r="4"/>`,
      );
      const [color] = series[name as keyof typeof series];
      parts.push(`<g class="${color}"><polyline class="hollow" points="${line}"/>${marks.join('')}</g>`);
    }
  }
  return `<svg xmlns="http://www.w3.org/2000/svg" viewBox="0 0 1000 ${bottom + 30}" role="img" aria-label="Capacity against the number of processes"><style>${style}</style>\n${parts.join('\n')}\n</svg>\n`;
}
