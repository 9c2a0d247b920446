/**
 * A time-series chart, drawn by uPlot. Colours come from the style sheet, and the chart is redrawn when the
 * colour scheme changes.
 */

import { html } from 'htm/preact';
import type { VNode } from 'preact';
import { useEffect, useRef } from 'preact/hooks';
import UPlot from 'uplot';

export interface Line {
  readonly name: string;
  /** Name of a CSS custom property, such as `--reads`. */
  readonly color: string;
  /** One value per entry of `times`; null leaves a gap. */
  readonly values: readonly (number | null)[];
}

interface ChartProps {
  readonly title: string;
  /** Unix times in seconds, ascending. */
  readonly times: readonly number[];
  readonly lines: readonly Line[];
  /** Width of the time axis, in seconds. */
  readonly span: number;
}

const height = 170;
const dark = matchMedia('(prefers-color-scheme: dark)');

function formatValue(value: number | null): string {
  if (value === null) return '–';
  if (value >= 100 || value === 0) return Math.round(value).toLocaleString('en');
  return value.toFixed(value >= 10 ? 1 : 2);
}

export function Chart({ title, times, lines, span }: ChartProps): VNode {
  const container = useRef<HTMLDivElement>(null);
  const plot = useRef<UPlot | undefined>(undefined);
  const data = [times, ...lines.map(({ values }) => values)] as UPlot.AlignedData;
  const latest = useRef(data);
  latest.current = data;
  const names = lines.map(({ name }) => name).join('\n');

  useEffect(() => {
    const element = container.current!;
    const draw = (): void => {
      plot.current?.destroy();
      plot.current = new UPlot(optionsOf(element, lines, span), latest.current, element);
    };
    draw();
    const resizeObserver = new ResizeObserver(() =>
      plot.current?.setSize({ width: element.clientWidth, height }),
    );
    resizeObserver.observe(element);
    dark.addEventListener('change', draw);
    return () => {
      dark.removeEventListener('change', draw);
      resizeObserver.disconnect();
      plot.current?.destroy();
      plot.current = undefined;
    };
  }, [names, span]);

  useEffect(() => plot.current?.setData(data));

  return html`<figure class="chart">
    <figcaption>${title}</figcaption>
    <div ref=${container}></div>
    <ul class="legend">
      ${lines.map(
        ({ name, color, values }) => html`<li key=${name}>
          <i style=${{ background: `var(${color})` }}></i>${name} <b>${formatValue(values.at(-1) ?? null)}</b>
        </li>`,
      )}
    </ul>
  </figure>`;
}

function optionsOf(element: HTMLElement, lines: readonly Line[], span: number): UPlot.Options {
  const style = getComputedStyle(element);
  const color = (name: string): string => style.getPropertyValue(name).trim();
  const axis: UPlot.Axis = {
    stroke: color('--dim'),
    grid: { stroke: color('--line'), width: 1 },
    ticks: { show: false },
    font: '11px system-ui',
  };
  return {
    width: element.clientWidth,
    height,
    legend: { show: false },
    cursor: { show: false },
    padding: [8, 26, 0, 0],
    scales: {
      x: { time: true, range: (_plot, _min, max) => [max - span, max] },
      y: { range: (_plot, _min, max) => [0, Math.max(1, max * 1.1)] },
    },
    axes: [
      { ...axis, size: 26, space: 70, values: (_plot, ticks) => ticks.map(timeOfDay) },
      { ...axis, size: 46, space: 32, values: (_plot, ticks) => ticks.map(abbreviate) },
    ],
    series: [
      {},
      ...lines.map(({ name, color: line }) => ({
        label: name,
        stroke: color(line),
        width: 2,
        points: { show: false },
      })),
    ],
  };
}

function timeOfDay(seconds: number): string {
  return new Date(seconds * 1000).toLocaleTimeString('en-GB');
}

/** Formats 12,000 as `12k`. */
function abbreviate(value: number): string {
  if (value >= 1e6) return `${value / 1e6}M`;
  return value >= 1000 ? `${value / 1000}k` : String(value);
}
