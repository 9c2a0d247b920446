/**
 * Renders the output of `dure status`: one row per node, the groups, the verdict, and each problem with its remedy.
 *
 * The columns of Dynamo's mechanisms (hints, anti-entropy, tombstone horizons, phi) say nothing to a user of the default
 * policy while they are normal. They appear under a weaker policy, on request, or while one of their cells is a warning.
 *
 * On a narrow terminal the least important columns are dropped, and the last line lists them. Colour shows
 * severity, but the text always carries the same information.
 */

import { styleText } from 'node:util';
import { formatBytes, formatCount, formatDuration, plural } from '../../base/format.ts';
import type {
  ClusterView,
  NodeView,
  PeerObservations,
  SharedReason,
} from '../../http/client/cluster-view.ts';
import type { SiteView } from '../../http/client/site-view.ts';
import type { StatusResponse } from '../../http/status.ts';
import type { FileStats } from '../../ports/storage.ts';
import { machineCountOf, machineOf } from '../../ring/machines.ts';
import type { MemberState } from '../../topology/member-state.ts';
import { authorityTexts } from './authority-view.ts';
import { changesStatusLines } from './changes-view.ts';
import { groupLines, withoutMajorityTexts } from './log-render.ts';
import { formatReplicas } from './node-view.ts';
import { alignedLines } from './output.ts';
import { namesOf } from './policy-view.ts';
import { replacementNotes } from './replacement-view.ts';

export interface RenderOptions {
  /** Terminal width in columns; Infinity for no limit. */
  readonly width: number;
  readonly color: boolean;
  /** Show storage statistics instead of the default columns. */
  readonly storage?: boolean;
  /** Show the columns of Dynamo's mechanisms whatever the policies are. */
  readonly all?: boolean;
}

type Tone = 'plain' | 'good' | 'warn' | 'bad' | 'dim' | 'bold';

interface Cell {
  readonly text: string;
  readonly tone: Tone;
}

interface Column {
  readonly title: string;
  readonly right: boolean;
  /** Columns with the lowest priority are dropped first. */
  readonly priority: number;
  readonly cell: (row: Row) => Cell;
  readonly isDynamo?: boolean;
  /** Explains the column below the table. */
  readonly legend?: string;
}

/** The processes of a machine, or a single one. */
type Row = readonly NodeView[];

const tonesWorstFirst: readonly Tone[] = ['bad', 'warn', 'dim'];

const styles = { good: 'green', warn: 'yellow', bad: 'red', dim: 'dim', bold: 'bold' } as const;
const none: Cell = { text: '-', tone: 'dim' };
const indent = 2;
const gap = 2;
/** The phi above which the failure detector begins to probe a member. */
const phiWarn = 8;
const lagWarnMs = 60_000;
const reasonsMax = 12;
const textWidthMax = 100;
const textWidthMin = 30;

const nodeColumn: Column = {
  title: 'NODE',
  right: false,
  priority: 100,
  cell: ([first]) => ({ text: first!.id, tone: 'bold' }),
};

const processesColumn: Column = { title: 'PROCESSES', right: true, priority: 95, cell: processesCell };

const clusterColumns: readonly Column[] = [
  nodeColumn,
  processesColumn,
  { title: 'ZONE', right: false, priority: 10, cell: worstOf(({ zone }) => ({ text: zone, tone: 'plain' })) },
  { title: 'STATE', right: false, priority: 99, cell: worstOf(stateCell) },
  { title: 'PEER VIEW', right: false, priority: 90, cell: worstOf(({ others }) => peerViewCell(others)) },
  { title: 'PHI', right: true, priority: 30, cell: worstOf(({ others }) => phiCell(others)), isDynamo: true },
  {
    ...hintsColumn('HINTS HELD', 70, ({ answer }) => answer?.hints?.count),
    legend: 'hints this node stores for unavailable members',
  },
  {
    ...hintsColumn('HINTS PENDING', 80, ({ others }) => (others.voices === 0 ? undefined : others.hints)),
    legend: 'hints other nodes store for this node',
  },
  {
    title: 'LAG',
    right: true,
    priority: 85,
    cell: worstOf(({ others }) => lagCell(others)),
    legend: 'age of the oldest write it is known to be missing',
  },
  { title: 'REPAIR', right: false, priority: 60, cell: worstOf(repairCell), isDynamo: true },
  {
    title: 'HORIZON',
    right: true,
    priority: 40,
    cell: worstOf(horizonCell),
    isDynamo: true,
    legend: 'age of the tombstone horizon; older tombstones are collected',
  },
  { title: 'REBUILT', right: false, priority: 75, cell: worstOf(rebuiltCell) },
  { title: 'P95', right: true, priority: 20, cell: worstOf(({ others }) => p95Cell(others)) },
  { title: 'STORAGE', right: false, priority: 50, cell: storageCell },
];

/** Creates the column of the number of groups that each machine leads. */
function leadsColumn({ groups }: ClusterView): Column {
  const cell = (row: Row): Cell => {
    const { length } = groups.filter(({ leader }) => row.some(({ id }) => id === leader));
    const isReported = row.some(({ answer }) => answer?.groups !== undefined);
    return length > 0 || isReported ? { text: formatCount(length), tone: 'plain' } : none;
  };
  return { title: 'LEADS', right: true, priority: 45, cell };
}

const storageColumns: readonly Column[] = [
  nodeColumn,
  { title: 'STORAGE', right: false, priority: 99, cell: storageCell },
  filesColumn('LIVE', 90, ({ bytesLive }) => formatBytes(bytesLive)),
  filesColumn('DEAD', 80, ({ bytesDead }) => formatBytes(bytesDead)),
  filesColumn('WRITE AMP', 50, ({ bytesWritten, bytesTaken }) =>
    bytesTaken === 0 ? undefined : `${(bytesWritten / bytesTaken).toFixed(1)} x`,
  ),
  filesColumn('CACHE HITS', 60, ({ gets, getsFromFiles }) =>
    gets === 0 ? undefined : `${Math.floor((100 * (gets - getsFromFiles)) / gets)} %`,
  ),
  filesColumn('STALLS', 70, ({ stalls }) => formatCount(stalls)),
];

const storageLegend =
  'live: uncompressed size of the current keys and values. dead: disk space of overwritten or ' +
  'deleted data. Since the node started, write amp: bytes written to disk per byte stored; cache ' +
  'hits: reads served from memory; stalls: write stalls while waiting for the disk.';

/** Creates a column of disk engine statistics. @param textOf returns undefined if there is no value */
function filesColumn(
  title: string,
  priority: number,
  textOf: (files: FileStats) => string | undefined,
): Column {
  const cell = ([node]: Row): Cell => {
    const files = node!.answer?.storage.files;
    const text = files && textOf(files);
    return text === undefined ? none : { text, tone: 'plain' };
  };
  return { title, right: true, priority, cell };
}

/** Renders the full output, with a trailing newline. */
export function renderCluster(view: ClusterView, options: RenderOptions): string {
  const machines = [...Map.groupBy(view.nodes, ({ id }) => machineOf(id)).values()];
  const [rows, columns] = options.storage
    ? [machines.flat().map((node) => [node]), storageColumns]
    : [machines, clusterColumnsOf(view, machines, options.all === true)];
  const legend = options.storage ? storageLegend : legendOf(columns);
  const visible = columnsFor(rows, columns, options.width);
  const paint = options.color ? painted : unpainted;
  const textWidth = Math.max(textWidthMin, Math.min(textWidthMax, options.width));
  const lines = wrapped(headline(view), textWidth);
  if (view.backup !== null) {
    const { ageMs, id } = view.backup;
    lines.push(...wrapped(`Last backup: ${formatDuration(ageMs)} ago (${id})`, textWidth));
  }
  if (view.changes !== null)
    lines.push(...changesStatusLines(view.changes).flatMap((line) => wrapped(line, textWidth)));
  lines.push('', ...tableLines(rows, visible, paint), '');
  if (view.sites !== undefined) lines.push(...siteLines(view.sites), '');
  if (!options.storage && view.groups.length > 0) {
    const { table, notes } = groupLines(view.groups, options.width);
    lines.push(...table, ...notes.flatMap((note) => wrapped(note, textWidth)), '');
  }
  const tone = view.verdict === 'well' && view.withoutMajority !== null ? 'warn' : verdictTones[view.verdict];
  lines.push(...wrapped(verdictLine(view), textWidth).map((line) => paint(line, tone)));
  for (const reason of view.reasons.slice(0, reasonsMax)) {
    lines.push('', ...reasonLines(reason, textWidth, paint));
  }
  if (view.reasons.length > reasonsMax) {
    lines.push('', `and ${view.reasons.length - reasonsMax} more: dure status --json lists them all`);
  }
  if (view.withoutMajority !== null) {
    const texts = withoutMajorityTexts(view.withoutMajority);
    lines.push('', ...reasonLines({ ...texts, severity: 'degraded', subject: '' }, textWidth, paint));
  }
  for (const note of [...replacementNotes(view), ...view.notes]) lines.push('', ...wrapped(note, textWidth));
  if (view.advice !== '') lines.push('', ...wrapped(view.advice, textWidth));
  lines.push('', ...wrapped(legend, textWidth).map((line) => paint(line, 'dim')));
  if (view.clusterId !== undefined) lines.push(...wrapped(`Cluster id: ${view.clusterId}`, textWidth));
  for (const text of authorityTexts(view.nodes)) lines.push(...wrapped(text, textWidth));
  const hidden = columns
    .filter((column) => !visible.includes(column))
    .map(({ title }) => title.toLowerCase());
  if (hidden.length > 0) {
    const notice = `A wider terminal shows ${hidden.join(', ')} too; ${plural(options.width, 'column')} here.`;
    lines.push(...wrapped(notice, textWidth).map((line) => paint(line, 'dim')));
  }
  return `${lines.map((line) => line.trimEnd()).join('\n')}\n`;
}

function clusterColumnsOf(view: ClusterView, machines: readonly Row[], all: boolean): readonly Column[] {
  const showsDynamo = all || view.nodes.some(({ answer }) => answer?.hasWeakerPolicy === true);
  const warns = ({ cell }: Column): boolean => machines.some((row) => cell(row).tone === 'warn');
  return clusterColumns.flatMap((column) => {
    if (column === processesColumn && machines.length === view.nodes.length) return [];
    if (column.isDynamo && !showsDynamo && !warns(column)) return [];
    // The table of one group already names its leader.
    return column.title === 'LAG' && view.groups.length > 1 ? [leadsColumn(view), column] : column;
  });
}

function legendOf(columns: readonly Column[]): string {
  return columns
    .flatMap(({ title, legend }) => (legend === undefined ? [] : `${title.toLowerCase()}: ${legend}.`))
    .join(' ');
}

type Paint = (text: string, tone: Tone) => string;

function painted(text: string, tone: Tone): string {
  // `RenderOptions.color` has decided already, and the output need not go to stdout.
  return tone === 'plain' ? text : styleText(styles[tone], text, { validateStream: false });
}

function unpainted(text: string): string {
  return text;
}

function headline(view: ClusterView): string {
  const { cluster, nodes, replicas, epoch, versions } = view;
  const answering = nodes.filter(({ answer }) => answer !== undefined).length;
  const count = answering === nodes.length ? '' : `, ${answering} answer`;
  const version = versions.length === 1 ? `Dure ${versions[0]}` : `versions ${versions.join(' and ')}`;
  const machines = machineCountOf(nodes);
  const processes = machines < nodes.length ? ` with ${nodes.length} processes` : '';
  return (
    `Cluster ${cluster}: ${plural(machines, 'node')}${processes}${count}, ${formatReplicas(replicas, machines)}, ` +
    `epoch ${epoch}, ${version}`
  );
}

// The table.

function columnsFor(rows: readonly Row[], columns: readonly Column[], width: number): readonly Column[] {
  let visible = columns;
  while (visible.length > 2 && widthOf(rows, visible) > width) {
    const least = visible.reduce((one, other) => (other.priority < one.priority ? other : one));
    visible = visible.filter((column) => column !== least);
  }
  return visible;
}

function widthOf(rows: readonly Row[], visible: readonly Column[]): number {
  return indent + visible.reduce((sum, column) => sum + columnWidth(rows, column) + gap, -gap);
}

function columnWidth(rows: readonly Row[], column: Column): number {
  return Math.max(column.title.length, ...rows.map((row) => column.cell(row).text.length));
}

/** Shows a machine as its process in the worst state. */
function worstOf(cellOf: (node: NodeView) => Cell): Column['cell'] {
  return (row) => {
    const cells = row.map(cellOf);
    return tonesWorstFirst.flatMap((tone) => cells.filter((each) => each.tone === tone))[0] ?? cells[0]!;
  };
}

function tableLines(rows: readonly Row[], visible: readonly Column[], paint: Paint): string[] {
  const widths = visible.map((column) => columnWidth(rows, column));
  const lineOf = (cells: readonly Cell[]): string =>
    ' '.repeat(indent) +
    cells
      .map(({ text, tone }, i) => {
        const space = ' '.repeat(widths[i]! - text.length);
        return visible[i]!.right ? space + paint(text, tone) : paint(text, tone) + space;
      })
      .join(' '.repeat(gap));
  return [
    lineOf(visible.map(({ title }) => ({ text: title, tone: 'dim' }))),
    ...rows.map((row) => lineOf(visible.map((column) => column.cell(row)))),
  ];
}

/** Returns a node's membership state according to the node itself. */
function ownState({ node, members }: StatusResponse): MemberState | undefined {
  return members.find(({ id }) => id === node)?.state;
}

function stateCell({ answer, others }: NodeView): Cell {
  if (answer === undefined)
    return { text: 'no answer', tone: others.down + others.left > 0 ? 'bad' : 'warn' };
  if (answer.fault !== '') return { text: 'not serving', tone: 'warn' };
  const state = ownState(answer);
  if (state === 'joining' || state === 'leaving') return { text: state, tone: 'warn' };
  return { text: `up ${formatDuration(answer.uptimeMs)}`, tone: 'good' };
}

function peerViewCell({ voices, down, left, suspect, unreached }: PeerObservations): Cell {
  if (voices === 0) return none;
  const parts: string[] = [];
  const of = (count: number): string => (count === voices ? '' : ` ${count}/${voices}`);
  if (down > 0) parts.push(`down${of(down)}`);
  if (left > 0) parts.push(`stopped${of(left)}`);
  if (suspect > 0) parts.push(`suspect${of(suspect)}`);
  if (unreached > 0) parts.push(`unreachable${of(unreached)}`);
  if (parts.length === 0) return { text: 'alive', tone: 'good' };
  return { text: parts.join(', '), tone: down + left > 0 ? 'bad' : 'warn' };
}

function phiCell({ voices, phiMax }: PeerObservations): Cell {
  if (voices === 0) return none;
  const text = phiMax > 99.9 ? '>99' : phiMax.toFixed(1);
  return { text, tone: phiMax > phiWarn ? 'warn' : 'plain' };
}

function processesCell(row: Row): Cell {
  const answering = row.filter(({ answer }) => answer !== undefined).length;
  return { text: `${answering}/${row.length}`, tone: answering < row.length ? 'warn' : 'plain' };
}

/** Creates a column of the hints of all processes. @param countOf returns undefined if the number is unknown */
function hintsColumn(
  title: string,
  priority: number,
  countOf: (node: NodeView) => number | undefined,
): Column {
  const cell = (row: Row): Cell => {
    const counts = row.flatMap((node) => countOf(node) ?? []);
    const sum = counts.reduce((a, b) => a + b, 0);
    return counts.length === 0 ? none : { text: formatCount(sum), tone: sum > 0 ? 'warn' : 'plain' };
  };
  return { title, right: true, priority, cell, isDynamo: true };
}

function lagCell({ voices, lagMs, rebuildingMs }: PeerObservations): Cell {
  if (voices === 0) return none;
  // The data that a node lost predates the loss by an unknown time, so the lag is a lower bound.
  if (rebuildingMs > 0) return { text: `>${formatDuration(lagMs)}`, tone: 'warn' };
  return lagMs === 0
    ? { text: '0', tone: 'plain' }
    : { text: formatDuration(lagMs), tone: lagMs > lagWarnMs ? 'bad' : 'warn' };
}

function repairCell({ answer }: NodeView): Cell {
  const repair = answer?.repair;
  if (repair === undefined) return none;
  const { running, progress, differing, unknown, comparisons, roundAgeMs } = repair;
  // The node is in no read replica set, so it has nothing to compare.
  if (comparisons === 0) return ownState(answer!) === 'joining' ? { text: 'joining', tone: 'dim' } : none;
  const round = running ? `, round ${Math.floor(progress * 100)} %` : '';
  if (differing > 0) return { text: `${formatCount(differing)} differ${round}`, tone: 'warn' };
  if (unknown === comparisons) return { text: `not compared yet${round}`, tone: 'dim' };
  if (unknown > 0) return { text: `${formatCount(unknown)} not compared${round}`, tone: 'dim' };
  if (running) return { text: `equal${round}`, tone: 'good' };
  const ago = roundAgeMs === null ? '' : `, ${formatDuration(roundAgeMs)} ago`;
  return { text: `equal${ago}`, tone: 'good' };
}

function horizonCell({ answer }: NodeView): Cell {
  const horizon = answer?.horizon;
  if (horizon === undefined) return none;
  const { ageMs, held, heldBy } = horizon;
  const text = formatDuration(ageMs);
  return held === 0
    ? { text, tone: 'plain' }
    : { text: `${text}, blocked by ${heldBy || '?'}`, tone: 'warn' };
}

function rebuiltCell({ answer, others }: NodeView): Cell {
  const past = answer?.past;
  if (past === undefined) return others.rebuildingMs > 0 ? { text: 'rebuilding', tone: 'warn' } : none;
  if (past.whole) return { text: 'yes', tone: 'good' };
  if (past.state === 'asking') return { text: 'checking', tone: 'warn' };
  return { text: `rebuilding ${Math.floor(past.progress * 100)} %`, tone: 'warn' };
}

function p95Cell({ voices, replyP95Ms }: PeerObservations): Cell {
  if (voices === 0 || replyP95Ms === 0) return none;
  return { text: replyP95Ms < 10 ? `${replyP95Ms.toFixed(1)}ms` : formatDuration(replyP95Ms), tone: 'plain' };
}

function storageCell(row: Row): Cell {
  const all = row.flatMap(({ answer }) => answer?.storage ?? []);
  const worst = all.find(({ state }) => state !== 'ok') ?? all[0];
  if (worst === undefined) return none;
  const { state, durable } = worst;
  if (state !== 'ok') return { text: state, tone: 'bad' };
  if (all.some(({ stall }) => stall !== undefined)) return { text: 'stalled', tone: 'bad' };
  const size = formatBytes(all.reduce((sum, each) => sum + (durable ? each.bytesDisk : each.bytesMemory), 0));
  const rowsDamaged = all.reduce((sum, each) => sum + each.rowsDamaged, 0);
  if (rowsDamaged > 0) return { text: `${size}, ${plural(rowsDamaged, 'corrupt row')}`, tone: 'warn' };
  return { text: durable ? size : `${size} in memory`, tone: 'plain' };
}

/** The table of sites, also for `dure site list`. */
export function siteLines(sites: readonly SiteView[]): string[] {
  const linkOf = ({ site, lagMs, roundTripMs }: SiteView['to'][number]): string => {
    const trip = roundTripMs === null ? 'unreachable' : `round trip ${Math.round(roundTripMs)} ms`;
    return `${site} ${formatDuration(lagMs)} (${trip})`;
  };
  const rows = [
    ['SITE', 'ROLE', 'NODES UP', 'ITS LOSS', 'REPLICATION LAG TO'],
    ...sites.map(({ name, role, members, answering, isLossSurvived, to }) => [
      name,
      role,
      `${answering} of ${members}`,
      isLossSurvived ? 'survived' : 'stops linearizable keys',
      to.map(linkOf).join(', ') || '-',
    ]),
  ];
  return alignedLines(rows);
}

// The verdict and reasons, below the table.

const verdictTexts: Readonly<Record<ClusterView['verdict'], string>> = {
  well: 'All is well.',
  degraded:
    'Degraded: all keys are served, but a node or a replica is unavailable, lagging, or near a limit.',
  critical: 'Critical: some requests are failing, or will fail soon.',
};
const verdictTones: Readonly<Record<ClusterView['verdict'], Tone>> = {
  well: 'good',
  degraded: 'warn',
  critical: 'bad',
};

function verdictLine({ verdict, settled, withoutMajority }: ClusterView): string {
  if (verdict === 'well' && withoutMajority !== null)
    return 'Healthy now, but updates ran without a majority.';
  return settled && verdict === 'well' ? 'All is well, and nothing is outstanding.' : verdictTexts[verdict];
}

function reasonLines(
  reason: Omit<SharedReason, 'code'> & { readonly code?: string },
  width: number,
  paint: Paint,
): string[] {
  const { code, severity, subject, what, meaning, action, saidBy } = reason;
  const tone: Tone = severity === 'critical' ? 'bad' : 'warn';
  const mark = severity === 'critical' ? '!!' : '!';
  const named = (id: string): boolean => id === subject || what.startsWith(`${id} `);
  const others =
    code === 'member-unreachable' ? [] : [...new Set(saidBy.map(machineOf))].filter((id) => !named(id));
  const say = others.length === 1 ? 'says' : 'say';
  const attribution = others.length === 0 ? '' : ` (${namesOf(others, namesMax)} ${say})`;
  return [
    ...hanging(`${mark.padEnd(2)} `, what + attribution, width).map((line) => paint(line, tone)),
    ...hanging('   Means: ', `${meaning}.`, width),
    ...hanging('   Do:    ', `${action}.`, width),
  ];
}

const namesMax = 4;

function hanging(label: string, text: string, width: number): string[] {
  return wrapped(text, width - label.length).map((line, i) =>
    i === 0 ? label + line : ' '.repeat(label.length) + line,
  );
}

/** Wraps text at spaces. A word longer than `width` is not split. */
function wrapped(text: string, width: number): string[] {
  const lines: string[] = [];
  let line = '';
  for (const word of text.split(' ')) {
    if (line !== '' && line.length + 1 + word.length > width) {
      lines.push(line);
      line = word;
    } else {
      line = line === '' ? word : `${line} ${word}`;
    }
  }
  lines.push(line);
  return lines;
}
