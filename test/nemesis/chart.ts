/**
 * Draws a run as SVG: the faults as labelled bars, and below them the request rate, the failure rate and the latency, on
 * one time axis. Each fault also shades all panels.
 *
 * Colours are CSS classes, so that the page's style can choose them for light and dark mode.
 */

import type { FaultKind } from './plan.ts';
import type { RunStatistics, Step } from './statistics.ts';

/** In SVG user units. */
export const CHART = { width: 1120, left: 56, right: 16, barRowHeight: 22 } as const;

const plotWidth = CHART.width - CHART.left - CHART.right;
const titleHeight = 30;
const barRowsMax = 6;
const characterWidth = 6.3;
/** The lower end of the latency axis. */
const latencyMinMs = 0.5;

/** Returns the CSS class of a fault. */
export function faultClass(kind: FaultKind): string {
  if (kind === 'freeze') return 'freeze';
  if (kind === 'disk-full') return 'disk';
  return kind === 'kill' || kind === 'kill-all' || kind === 'crash-loop' ? 'kill' : 'cut';
}

interface Panel {
  readonly top: number;
  readonly height: number;
}

interface Canvas {
  readonly statistics: RunStatistics;
  readonly healedAtMs: number;
  readonly x: (ms: number) => number;
  readonly parts: string[];
}

export function chartOf(statistics: RunStatistics, healedAtMs: number, deadlineMs: number): string {
  const x = (ms: number): number => CHART.left + (ms / statistics.durationMs) * plotWidth;
  const canvas: Canvas = { statistics, healedAtMs, x, parts: [] };
  const layout = layOutBars(statistics, x);
  const barsTop = titleHeight;
  let top = barsTop + Math.max(1, layout.rows) * CHART.barRowHeight + 6;
  const next = (height: number): Panel => {
    const panel = { top: top + titleHeight, height };
    top = panel.top + height;
    return panel;
  };
  const rate = next(150);
  const failures = next(80);
  const latency = next(170);
  const bottom = top;
  drawBands(canvas, barsTop, bottom);
  drawTime(canvas, [rate, failures, latency]);
  title(canvas, 'Faults', 0);
  drawBars(canvas, layout, barsTop);
  drawRate(canvas, rate);
  drawFailures(canvas, failures);
  drawLatency(canvas, latency, deadlineMs);
  canvas.parts.push(`<line id="cross" class="cross" x1="0" x2="0" y1="${barsTop}" y2="${bottom}"/>`);
  const height = bottom + 30;
  return [
    `<svg id="chart" viewBox="0 0 ${CHART.width} ${height}" role="img" tabindex="0"`,
    ' aria-label="Requests, failures and latency over time, with every fault">',
    ...canvas.parts,
    '</svg>',
  ].join('');
}

interface BarLayout {
  readonly rows: number;
  /** The row and label of each fault. */
  readonly bars: readonly { readonly row: number; readonly label: string }[];
}

/** Assigns bars to rows so that they do not overlap. If their names need too many rows, only numbers are shown. */
function layOutBars(statistics: RunStatistics, x: (ms: number) => number): BarLayout {
  const lay = (labelOf: (name: string, index: number) => string): BarLayout => {
    const ends: number[] = [];
    const bars = statistics.faults.map((fault, i) => {
      const label = labelOf(fault.name, i);
      const from = x(fault.from);
      let row = ends.findIndex((end) => end < from);
      if (row < 0) row = ends.length;
      ends[row] = Math.max(x(fault.to), from + 4) + label.length * characterWidth + 14;
      return { row, label };
    });
    return { rows: ends.length, bars };
  };
  const named = lay((name, i) => `${i + 1} ${name}`);
  return named.rows <= barRowsMax ? named : lay((_, i) => String(i + 1));
}

function drawBands(canvas: Canvas, top: number, bottom: number): void {
  const { statistics, healedAtMs, x, parts } = canvas;
  for (const fault of statistics.faults) {
    const width = Math.max(1, x(fault.to) - x(fault.from));
    const place = `x="${fix(x(fault.from))}" y="${top}" width="${fix(width)}" height="${bottom - top}"`;
    parts.push(`<rect class="band ${faultClass(fault.kind)}" ${place}/>`);
  }
  const width = x(statistics.durationMs) - x(healedAtMs);
  const place = `x="${fix(x(healedAtMs))}" y="${top}" width="${fix(width)}" height="${bottom - top}"`;
  parts.push(`<rect class="band healed" ${place}/>`);
}

function drawBars({ statistics, x, parts, healedAtMs }: Canvas, layout: BarLayout, top: number): void {
  layout.bars.forEach(({ row, label }, i) => {
    const fault = statistics.faults[i]!;
    const width = Math.max(3, x(fault.to) - x(fault.from));
    const y = top + row * CHART.barRowHeight;
    const bar = `x="${fix(x(fault.from))}" y="${y + 4}" width="${fix(width)}" height="12" rx="2"`;
    parts.push(
      `<rect class="bar ${faultClass(fault.kind)}" ${bar}/>`,
      `<text class="name" x="${fix(x(fault.from) + width + 4)}" y="${y + 14}">${safeText(label)}</text>`,
    );
  });
  parts.push(`<text class="name" x="${fix(x(healedAtMs) + 4)}" y="${top - 6}">healed</text>`);
}

function title({ parts }: Canvas, text: string, top: number): void {
  parts.push(`<text class="title" x="${CHART.left}" y="${top + 18}">${safeText(text)}</text>`);
}

/** Draws the horizontal grid lines of a panel, and their labels. */
function grid(
  { parts }: Canvas,
  panel: Panel,
  values: readonly number[],
  y: (value: number) => number,
  text: (value: number) => string,
): void {
  for (const value of values) {
    const at = fix(y(value));
    parts.push(
      `<line class="grid" x1="${CHART.left}" x2="${CHART.width - CHART.right}" y1="${at}" y2="${at}"/>`,
      `<text class="tick" x="${CHART.left - 6}" y="${fix(y(value) + 3.5)}" text-anchor="end">${text(value)}</text>`,
    );
  }
  const base = panel.top + panel.height;
  parts.push(
    `<line class="axis" x1="${CHART.left}" x2="${CHART.width - CHART.right}" y1="${base}" y2="${base}"/>`,
  );
}

/** Returns the rate in each step. The last step is omitted if the run ends in its first half. */
function perSecond(canvas: Canvas, count: (step: Step) => number): number[] {
  const { stepMs, durationMs, steps } = canvas.statistics;
  const rates: number[] = [];
  for (const step of steps) {
    const length = Math.min(stepMs, durationMs - step.fromMs);
    if (length >= stepMs / 2) rates.push((count(step) * 1000) / length);
  }
  return rates;
}

function drawRate(canvas: Canvas, panel: Panel): void {
  const ok = perSecond(canvas, (step) => step.ok);
  const all = perSecond(canvas, (step) => step.ok + step.fail + step.unknown);
  const maximum = roundUp(Math.max(1, ...all));
  const y = (value: number): number => panel.top + panel.height * (1 - value / maximum);
  title(canvas, 'Requests per second: answered and sent', panel.top - titleHeight);
  grid(canvas, panel, [0, maximum / 2, maximum], y, String);
  const base = panel.top + panel.height;
  const line = stairs(canvas, ok, y);
  const last = ok.length;
  const to = fix(canvas.x(Math.min(canvas.statistics.durationMs, last * canvas.statistics.stepMs)));
  canvas.parts.push(
    `<path class="ok-area" d="${line}V${base}L${to} ${base}H${CHART.left}Z"/>`,
    `<path class="ok-line" d="${line}"/>`,
    `<path class="sent-line" d="${stairs(canvas, all, y)}"/>`,
  );
}

function drawFailures(canvas: Canvas, panel: Panel): void {
  const fail = perSecond(canvas, (step) => step.fail);
  const unknown = perSecond(canvas, (step) => step.unknown);
  const maximum = roundUp(Math.max(1, ...fail.map((value, i) => value + unknown[i]!)));
  const y = (value: number): number => panel.top + panel.height * (1 - value / maximum);
  title(canvas, 'Failures per second: not applied, and of unknown outcome', panel.top - titleHeight);
  grid(canvas, panel, [0, maximum / 2, maximum], y, String);
  const { steps, stepMs, durationMs } = canvas.statistics;
  fail.forEach((_, i) => {
    const { fromMs } = steps[i]!;
    const from = canvas.x(fromMs);
    const width = Math.max(0.8, canvas.x(Math.min(durationMs, fromMs + stepMs)) - from - 0.4);
    const bar = (name: string, low: number, high: number): void => {
      if (high <= low) return;
      const place = `x="${fix(from)}" y="${fix(y(high))}" width="${fix(width)}" height="${fix(y(low) - y(high))}"`;
      canvas.parts.push(`<rect class="${name}" ${place}/>`);
    };
    bar('fail', 0, fail[i]!);
    bar('unknown', fail[i]!, fail[i]! + unknown[i]!);
  });
}

function drawLatency(canvas: Canvas, panel: Panel, deadlineMs: number): void {
  const { steps, stepMs } = canvas.statistics;
  const maximum = Math.max(deadlineMs * 1.3, ...steps.map(({ max }) => max));
  const share = (ms: number): number =>
    Math.log(Math.max(ms, latencyMinMs) / latencyMinMs) / Math.log(maximum / latencyMinMs);
  const y = (ms: number): number => panel.top + panel.height * (1 - share(ms));
  title(canvas, 'Latency: p50, p99 and maximum (logarithmic)', panel.top - titleHeight);
  const decades = [1, 10, 100, 1000, 10_000].filter((ms) => ms <= maximum);
  grid(canvas, panel, decades, y, (ms) => (ms >= 1000 ? `${ms / 1000} s` : `${ms} ms`));
  const at = fix(y(deadlineMs));
  canvas.parts.push(
    `<line class="deadline" x1="${CHART.left}" x2="${CHART.width - CHART.right}" y1="${at}" y2="${at}"/>`,
    `<text class="tick" x="${CHART.width - CHART.right}" y="${fix(y(deadlineMs) - 4)}" text-anchor="end">deadline</text>`,
  );
  for (const name of ['p50', 'p99'] as const) {
    let path = '';
    let pen = 'M';
    for (const step of steps) {
      if (step.ok === 0) pen = 'M';
      else {
        path += `${pen}${fix(canvas.x(step.fromMs + stepMs / 2))} ${fix(y(step[name]))}`;
        pen = 'L';
      }
    }
    canvas.parts.push(`<path class="${name}" d="${path}"/>`);
  }
  for (const step of steps) {
    if (step.ok === 0) continue;
    const cx = fix(canvas.x(step.fromMs + stepMs / 2));
    canvas.parts.push(`<circle class="max" cx="${cx}" cy="${fix(y(step.max))}" r="1.6"/>`);
  }
}

function drawTime({ statistics, x, parts }: Canvas, panels: readonly Panel[]): void {
  const bottom = Math.max(...panels.map(({ top, height }) => top + height));
  const every =
    [5, 10, 20, 30, 60, 120, 300, 600, 1800].find((s) => statistics.durationMs / 1000 / s <= 14) ?? 3600;
  for (let s = 0; s * 1000 <= statistics.durationMs; s += every) {
    const at = fix(x(s * 1000));
    const text = every < 60 ? `${s} s` : `${s / 60} min`;
    parts.push(
      ...panels.map(({ top, height }) => {
        return `<line class="grid" x1="${at}" x2="${at}" y1="${top}" y2="${top + height}"/>`;
      }),
      `<text class="tick" x="${at}" y="${bottom + 18}" text-anchor="middle">${text}</text>`,
    );
  }
}

/** Returns the path of a step function. */
function stairs(canvas: Canvas, values: readonly number[], y: (value: number) => number): string {
  const { stepMs, durationMs } = canvas.statistics;
  let path = '';
  values.forEach((value, i) => {
    const to = canvas.x(Math.min(durationMs, (i + 1) * stepMs));
    path += i === 0 ? `M${CHART.left} ${fix(y(value))}` : `V${fix(y(value))}`;
    path += `H${fix(to)}`;
  });
  return path;
}

/** Rounds up to a round number. */
function roundUp(value: number): number {
  const power = 10 ** Math.floor(Math.log10(value));
  return [1, 2, 3, 4, 5, 6, 8, 10].map((each) => each * power).find((each) => each >= value) ?? value;
}

function fix(value: number): string {
  return String(Math.round(value * 10) / 10);
}

/** Escapes text for HTML and SVG. */
export function safeText(text: string): string {
  return text.replace(/[&<>"]/g, (each) => `&#${each.charCodeAt(0)};`);
}
