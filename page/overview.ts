/** The overview: cluster health with recommended actions, the nodes, the leaders, and client activity. */

import { html } from 'htm/preact';
import type { VNode } from 'preact';
import { formatBytes, formatDuration, formatRate } from '../src/base/format.ts';
import type { ClusterOverview, PageNode } from '../src/http/page/cluster-overview.ts';
import { Changes } from './changes.ts';
import { Chart, type Line } from './chart.ts';
import { Groups } from './groups.ts';
import type { Language, Say } from './messages.ts';
import { Nodes } from './nodes.ts';
import { Original } from './notice.ts';
import type { Rates } from './rates.ts';
import { adviceInKorean, detailsInKorean, REASONS_IN_KOREAN } from './reasons.ts';
import { Replacement } from './replacement.ts';
import { hrefOf } from './route.ts';
import { WithoutMajority } from './without-majority.ts';

export interface ViewProps {
  readonly overview: ClusterOverview;
  /** Rates of the last few minutes, oldest first. */
  readonly history: readonly Rates[];
  readonly language: Language;
  readonly say: Say;
}

/** Time span of the charts, in seconds. */
export const CHART_SECONDS = 180;
/** With fewer points the charts look empty, so an explanation is shown. */
const chartPointsFew = 15;
const linesMax = 4;
const commandsShown = 8;

export function Overview(props: ViewProps): VNode {
  const { overview, history, say } = props;
  const rates = history.at(-1);
  return html`<${Verdict} ...${props} />
    <${Change} ...${props} />
    <${Nodes} ...${{ overview, rates, say }} />
    <${Groups} ...${{ overview, say }} />
    ${overview.locked === undefined ? html`<${ClientActivity} ...${props} />` : html`<p class="locked">${say(overview.locked)}</p>`}`;
}

export function Verdict({ overview, language, say }: ViewProps): VNode {
  const { verdict, settled, reasons, advice, backup, nodes, withoutMajority } = overview;
  const answering = nodes.filter(({ own }) => own !== undefined).length;
  const isAfterFallback = verdict === 'well' && withoutMajority !== null;
  const title = verdict === 'well' && settled ? 'settled' : verdict;
  return html`<section class="verdict ${isAfterFallback ? 'degraded' : verdict}" role="status">
    <h2>${say(isAfterFallback ? 'wellAfterFallback' : title)}</h2>
    ${reasons.map(({ code, subject, severity, what, meaning, action, saidBy, isNetworkFault }) => {
      const korean = language === 'ko' ? REASONS_IN_KOREAN.get(code) : undefined;
      const koreanDetails = korean === undefined ? '' : detailsInKorean({ what, meaning });
      // A reason that not all nodes report may hold only on their side of a network partition, so name them.
      const reporters = saidBy.length === answering ? [] : saidBy.filter((id) => id !== subject);
      return html`<article key=${`${code} ${subject} ${saidBy[0]}`} class=${severity}>
        <h3>
          ${korean === undefined ? what : `${korean.title}${subject === '' ? '' : `: ${subject}`}`}
          ${koreanDetails !== '' && html` <small>${koreanDetails}</small>`}
          ${reporters.length > 0 && ` (${say('saidBy', reporters.join(', '))})`}
        </h3>
        <dl>
          <dt>${say('do')}</dt>
          <dd class="do">${(korean && isNetworkFault ? REASONS_IN_KOREAN.get('partitioned') : korean)?.action ?? action}</dd>
          <dt>${say('means')}</dt>
          <dd>${korean?.meaning ?? meaning}</dd>
        </dl>
        ${korean !== undefined && html`<${Original} ...${{ original: what, say }} />`}
      </article>`;
    })}
    ${withoutMajority !== null && html`<${WithoutMajority} ...${{ record: withoutMajority, language, say }} />`}
    <${Replacement} ...${{ overview, say }} />
    ${backup ? html`<p class="dim">${say('lastBackup', formatDuration(backup.ageMs))}</p>` : ''}
    <${Changes} ...${{ overview, say }} />
    ${advice === '' ? '' : html`<p class="dim">${language === 'ko' ? adviceInKorean(advice) : advice}</p>`}
  </section>`;
}

type ChangeStatus = NonNullable<NonNullable<PageNode['own']>['change']>;

/** Shows the progress of a membership change, summed over all nodes that fetch data for it. */
export function Change({ overview, say }: ViewProps): VNode | null {
  const changes = overview.nodes.flatMap(({ own }) => (own?.change === undefined ? [] : [own.change]));
  const [first] = changes;
  if (first === undefined) return null;
  const sum = (of: (change: ChangeStatus) => number): number =>
    changes.reduce((all, each) => all + of(each), 0);
  const partitions = sum((change) => change.partitions);
  const done = sum((change) => change.partitionsDone);
  const waitsFor = [...new Set(changes.flatMap((change) => change.waitsFor))];
  const asked = overview.nodes.find(({ activity }) => activity?.changeAskedBy !== undefined);
  const asker = asked?.activity?.changeAskedBy;
  const names = first.nodes.length > 0 ? first.nodes : first.gone;
  return html`<section class="change">
    <h2>${say('change')}</h2>
    <p>
      <b>${say(first.kind, names.join(', '))}</b>: ${say(first.phase)}, ${formatDuration(first.sinceMs)}
      ${partitions === 0 ? '' : `. ${say('copied', done, partitions, formatBytes(sum((each) => each.bytesLeft)))}`}
      ${waitsFor.length === 0 ? '' : `. ${say('waitsFor', waitsFor.join(', '))}`}
    </p>
    ${asker !== undefined && html`<p class="dim">${say('askedBy', asker.user, asker.from, asked!.id)}</p>`}
    <progress max=${Math.max(1, partitions)} value=${first.phase === 'switch' ? partitions : done}></progress>
  </section>`;
}

/** Shows client activity: charts of the last few minutes and tables of current rates. */
function ClientActivity(props: ViewProps): VNode {
  const { overview, history, say } = props;
  const times = history.map(({ at }) => at);
  const rates = history.at(-1);
  const names = (rates?.commands ?? []).slice(0, linesMax).map(({ name }) => name);
  const requests: readonly Line[] = (['reads', 'writes', 'failures'] as const).map((name) => ({
    name: say(name),
    color: `--${name}`,
    values: history.map((each) => each[name]),
  }));
  const latencies: readonly Line[] = names.sort().map((name, index) => ({
    name,
    color: `--line${index}`,
    values: history.map((each) => each.commands.find((command) => command.name === name)?.p99Ms ?? null),
  }));
  return html`<div class="pair">
      <${Chart} title=${say('requestsChart')} times=${times} lines=${requests} span=${CHART_SECONDS} />
      <${Chart} title=${say('latencyChart')} times=${times} lines=${latencies} span=${CHART_SECONDS} />
    </div>
    ${overview.nodes.some(({ own }) => own?.storage.limit !== undefined) && html`<${CacheCharts} ...${props} />`}
    ${history.length < chartPointsFew && html`<p class="dim">${say('chartsBegin')}</p>`}
    <div class="pair">
      <${HotKeys} rates=${rates} say=${say} />
      <${Commands} rates=${rates} say=${say} />
    </div>
    <div class="pair">
      <${SlowCommands} overview=${overview} say=${say} />
      <${LargeKeys} overview=${overview} say=${say} />
    </div>`;
}

function CacheCharts({ history, say }: ViewProps): VNode {
  const times = history.map(({ at }) => at);
  const hits: Line = { name: say('hits'), color: '--reads', values: history.map((each) => each.hitPercent) };
  const evictions: Line = {
    name: say('evicted'),
    color: '--writes',
    values: history.map((each) => each.evictions),
  };
  return html`<div class="pair">
    <${Chart} title=${say('hitRatioChart')} times=${times} lines=${[hits]} span=${CHART_SECONDS} />
    <${Chart} title=${say('evictionsChart')} times=${times} lines=${[evictions]} span=${CHART_SECONDS} />
  </div>`;
}

function milliseconds(value: number | null): string {
  if (value === null) return '–';
  return value < 10 ? `${value.toFixed(1)}ms` : formatDuration(value);
}

interface RatesProps {
  readonly rates: Rates | undefined;
  readonly say: Say;
}

function Commands({ rates, say }: RatesProps): VNode {
  const commands = (rates?.commands ?? []).slice(0, commandsShown);
  return html`<section class="table commands" aria-label=${say('commands')}>
    <h2>${say('commands')}</h2>
    ${
      commands.length === 0
        ? html`<p class="dim">${say('noCommands')}</p>`
        : html`<table>
            <thead>
              <tr>
                <th>${say('command')}</th><th>${say('calls')}</th><th>${say('errors')}</th>
                <th>${say('half')}</th><th>${say('most')}</th>
              </tr>
            </thead>
            <tbody>
              ${commands.map(
                ({ name, calls, errors, p50Ms, p99Ms }) => html`<tr key=${name}>
                  <th><code>${name.replace('|', ' ')}</code></th>
                  <td>${formatRate(calls)}</td>
                  <td class=${errors > 0 ? 'waits' : ''}>${formatRate(errors)}</td>
                  <td>${milliseconds(p50Ms)}</td>
                  <td>${milliseconds(p99Ms)}</td>
                </tr>`,
              )}
            </tbody>
          </table>
          <p class="dim">${say('slowestNode')}</p>`
    }
  </section>`;
}

function HotKeys({ rates, say }: RatesProps): VNode {
  const keys = rates?.keys ?? [];
  const most = Math.max(...keys.map(({ reads, writes }) => reads + writes));
  return html`<section class="table" aria-label=${say('hotKeys')}>
    <h2>${say('hotKeys')}</h2>
    ${
      keys.length === 0
        ? html`<p class="dim">${say('noKeys')}</p>`
        : html`<table>
            <thead>
              <tr><th>${say('key')}</th><th>${say('perSecond', say('reads'))}</th><th>${say('perSecond', say('writes'))}</th></tr>
            </thead>
            <tbody>
              ${keys.map(
                ({ key, db, reads, writes, isCopied }) => html`<tr key=${`${db} ${key}`}>
                  <th class="key">
                    <span class="share" style=${{ width: `${((reads + writes) / most) * 100}%` }}></span>
                    <a href=${hrefOf('data', key, db)}>${key}</a>${db === 0 ? '' : ` (db ${db})`}
                    ${isCopied && html`<span class="dim"> ${say('copiedKey')}</span>`}
                  </th>
                  <td>${formatRate(reads)}</td>
                  <td>${formatRate(writes)}</td>
                </tr>`,
              )}
            </tbody>
          </table>`
    }
  </section>`;
}

const loggedShown = 8;

interface LogEntry {
  readonly at: number;
  readonly command: string;
  readonly client: string;
}

/** Lists entries of the slow or large command log, each with its duration or size. */
function LoggedCommands(props: {
  readonly title: string;
  readonly none: string;
  readonly commands: readonly { readonly id: string; readonly amount: string; readonly logged: LogEntry }[];
  readonly say: Say;
}): VNode {
  const { title, none, commands, say } = props;
  const now = Date.now() / 1000;
  return html`<section class="table slow" aria-label=${title}>
    <h2>${title}</h2>
    ${
      commands.length === 0
        ? html`<p class="dim">${none}</p>`
        : html`<ul>
            ${commands.slice(0, loggedShown).map(
              ({ id, amount, logged: { at, command, client } }) => html`<li>
                <b>${amount}</b> <code>${command}</code>
                <small>${say('at', id)}, ${say('ago', formatDuration((now - at) * 1000))}, ${client}</small>
              </li>`,
            )}
          </ul>`
    }
  </section>`;
}

function SlowCommands({ overview, say }: { readonly overview: ClusterOverview; readonly say: Say }): VNode {
  const commands = overview.nodes
    .flatMap(({ id, activity }) => (activity?.slow ?? []).map((logged) => ({ id, logged })))
    .sort((a, b) => b.logged.at - a.logged.at)
    .map((each) => ({ ...each, amount: formatDuration(each.logged.milliseconds) }));
  return html`<${LoggedCommands} ...${{ title: say('slow'), none: say('noSlow'), commands, say }} />`;
}

function LargeKeys({ overview, say }: { readonly overview: ClusterOverview; readonly say: Say }): VNode {
  const commands = overview.nodes
    .flatMap(({ id, activity }) => (activity?.large ?? []).map((logged) => ({ id, logged })))
    .sort((a, b) => b.logged.bytes - a.logged.bytes)
    .map((each) => ({ ...each, amount: formatBytes(each.logged.bytes) }));
  return html`<${LoggedCommands} ...${{ title: say('large'), none: say('noLarge'), commands, say }} />`;
}
