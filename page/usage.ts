/** The usage view: the cluster's hottest keys and prefixes, and its keys and bytes by prefix. A prefix links to its details. */

import { html } from 'htm/preact';
import type { VNode } from 'preact';
import { useEffect, useState } from 'preact/hooks';
import { formatBytes, formatCount, formatMargin, formatRate, formatShare } from '../src/base/format.ts';
import { keyLabel, prefixLabel } from '../src/base/key-label.ts';
import type {
  AccessRates,
  PrefixJson,
  StoredAmounts,
  TopResponse,
  UsageResponse,
} from '../src/http/reports/schemas.ts';
import type { Say } from './messages.ts';
import { type Notice, NoticeView, Original } from './notice.ts';
import { fetchFromNode } from './polling.ts';
import { checkResponse, describeError } from './problems.ts';
import { hrefOf, type Route } from './route.ts';

/** Longer than a node takes with the default times, even if members hang. */
const timeoutMs = 20_000;
/** The pause between two samples of the accesses. */
const pauseMs = 500;

interface Loaded<T> {
  readonly report?: T;
  readonly notice?: Notice;
}

/**
 * Loads a report whenever the route or `run` changes.
 * @param repeats load it again and again while the page is visible, until that fails
 */
function useReport<T>(path: string, { key, db }: Route, run: number, repeats: boolean): Loaded<T> {
  const [loaded, setLoaded] = useState<Loaded<T>>({});
  useEffect(() => {
    const left = new AbortController();
    const query = key === '' ? '' : `?${new URLSearchParams({ prefix: key, db: String(db) })}`;
    const load = async (): Promise<void> => {
      const signal = AbortSignal.any([left.signal, AbortSignal.timeout(timeoutMs)]);
      const response = await checkResponse(await fetchFromNode(`${path}${query}`, { signal }));
      setLoaded({ report: (await response.json()) as T });
    };
    const keepLoading = async (): Promise<void> => {
      await load();
      while (repeats && !left.signal.aborted) {
        await new Promise((resolve) => setTimeout(resolve, pauseMs));
        if (!document.hidden) await load();
      }
    };
    setLoaded({});
    keepLoading().catch(
      (error: unknown) => left.signal.aborted || setLoaded({ notice: describeError(error) }),
    );
    return () => left.abort();
  }, [key, db, run]);
  return loaded;
}

interface ViewProps {
  readonly route: Route;
  readonly say: Say;
}

export function Usage({ route, say }: ViewProps): VNode {
  const [run, setRun] = useState(0);
  return html`<p class="buttons selection">
      ${
        route.key !== '' &&
        html`<b><bdi>${prefixLabel(route.key)}</bdi>${dbSuffix(route.db)}</b> <a href=${hrefOf('usage')}>${say('allPrefixes')}</a>`
      }
      <button onClick=${() => setRun(run + 1)}>${say('sampleAgain')}</button>
    </p>
    <${Stored} ...${{ route, run, say }} />
    <${Accessed} ...${{ route, run, say }} />`;
}

function dbSuffix(db: number): string {
  return db === 0 ? '' : ` (db ${db})`;
}

/** @param href undefined for a name that is not UTF-8, which a route cannot hold */
function nameOf(label: string, db: number, href: string | undefined): VNode {
  const name = html`<bdi>${label}</bdi>`;
  return html`${href === undefined ? name : html`<a href=${href}>${name}</a>`}${dbSuffix(db)}`;
}

function prefixName({ prefix, prefixBase64, db }: PrefixJson, { route, say }: ViewProps): VNode {
  const isRest = prefix === route.key;
  const href = prefix === undefined || isRest ? undefined : hrefOf('usage', prefix, db);
  return html`${nameOf(prefixLabel(prefix, prefixBase64), db, href)}
    ${isRest && html` <span class="dim">${say('noSeparator')}</span>`}`;
}

function figure(format: (value: number) => string, value: number, margin: number): VNode {
  return html`${format(value)}${margin > 0 && html` <small class="dim">${formatMargin(value, margin)}</small>`}`;
}

interface Row {
  readonly name: VNode;
  /** The length of its bar, relative to the other rows. */
  readonly size: number;
  readonly figures: readonly VNode[];
}

function Table({
  titles,
  rows,
}: {
  readonly titles: readonly string[];
  readonly rows: readonly Row[];
}): VNode {
  const most = Math.max(...rows.map(({ size }) => size));
  return html`<table>
    <thead><tr>${titles.map((title) => html`<th>${title}</th>`)}</tr></thead>
    <tbody>
      ${rows.map(
        ({ name, size, figures }) => html`<tr>
          <th class="key">
            <span class="share" style=${{ width: `${(size / most) * 100}%` }}></span><span class="name">${name}</span>
          </th>
          ${figures.map((each) => html`<td>${each}</td>`)}
        </tr>`,
      )}
    </tbody>
  </table>`;
}

/** Says how exact a report is, and what it leaves out. */
function Caveats({
  report,
  say,
}: {
  readonly report: TopResponse | UsageResponse;
  readonly say: Say;
}): VNode {
  const { sampledShare, isRestricted, missing } = report;
  const isUsage = 'partitions' in report;
  return html`<p class="dim">
      ${sampledShare === 1 ? say('notSampled') : say('sampled', formatShare(sampledShare))}
      ${isRestricted && ` ${say('onlyReadable')}`}
    </p>
    ${missing.map(
      ({ node, problem }) => html`<div class="waits">
        ${say(isUsage ? 'memberNotRead' : 'clientsMissing', node)}<${Original} ...${{ original: problem, say }} />
      </div>`,
    )}
    ${
      isUsage &&
      report.partitionsMissing > 0 &&
      html`<p class="waits">${say('partitionsMissing', report.partitionsMissing, report.partitions)}</p>`
    }`;
}

function Pending({ notice, say }: { readonly notice: Notice | undefined; readonly say: Say }): VNode {
  if (notice === undefined) return html`<p class="dim">${say('sampling')}</p>`;
  return html`<${NoticeView} ...${{ notice, isAlert: true, say }} />`;
}

function Stored(props: ViewProps & { readonly run: number }): VNode {
  const { route, run, say } = props;
  const { report, notice } = useReport<UsageResponse>('v1/usage', route, run, false);
  const figures = ({ keys, keysMargin, bytes, bytesMargin }: StoredAmounts): VNode[] => [
    figure(formatCount, keys, keysMargin),
    figure(formatBytes, bytes, bytesMargin),
  ];
  const rows = report && [
    { name: html`<b>${say('total')}</b>`, size: 0, figures: figures(report.total) },
    ...report.prefixes.map((each) => ({
      name: prefixName(each, props),
      size: each.bytes,
      figures: figures(each),
    })),
  ];
  return html`<section class="table report" aria-label=${say('storedByPrefix')}>
    <h2>${say('storedByPrefix')}</h2>
    ${
      report === undefined
        ? html`<${Pending} ...${{ notice, say }} />`
        : html`<${Table} titles=${[say('prefixWord'), say('keyCount'), say('bytesWord')]} rows=${rows} />
            <p class="dim">${say('bytesMeaning')}${report.hasMore && ` ${say('largestOnly')}`}</p>
            <${Caveats} ...${{ report, say }} />`
    }
  </section>`;
}

function Accessed(props: ViewProps & { readonly run: number }): VNode {
  const { route, run, say } = props;
  const { report, notice } = useReport<TopResponse>('v1/top', route, run, true);
  const rowOf = (name: VNode, { reads, readsMargin, writes, writesMargin }: AccessRates): Row => ({
    name,
    size: reads + writes,
    figures: [figure(formatRate, reads, readsMargin), figure(formatRate, writes, writesMargin)],
  });
  const prefixes = report?.prefixes.map((each) => rowOf(prefixName(each, props), each));
  const keys = report?.keys.map((each) => {
    const href = each.key ? hrefOf('data', each.key, each.db) : undefined;
    return rowOf(nameOf(keyLabel(each.key, each.keyBase64), each.db, href), each);
  });
  const rateTitles = [say('perSecond', say('reads')), say('perSecond', say('writes'))];
  const section = (title: string, column: string, rows: readonly Row[] | undefined): VNode => {
    if (report === undefined || rows === undefined)
      return html`<section class="table report" aria-label=${title}><h2>${title}</h2><${Pending} ...${{ notice, say }} /></section>`;
    const none = say(report.total.reads + report.total.writes === 0 ? 'noKeys' : 'noneStandsOut');
    return html`<section class="table report" aria-label=${title}>
      <h2>${title}</h2>
      ${rows.length === 0 ? html`<p class="dim">${none}</p>` : html`<${Table} titles=${[column, ...rateTitles]} rows=${rows} />`}
      <${Caveats} ...${{ report, say }} />
    </section>`;
  };
  return html`<div class="pair">
    ${section(say('hotPrefixes'), say('prefixWord'), prefixes)}${section(say('hotKeys'), say('key'), keys)}
  </div>`;
}
