/**
 * The fault injection view, available only under `dure dev`. It kills, freezes, isolates, slows down and
 * revives nodes while the page generates load. It shows how many replicas are still reachable, who leads,
 * and how far the followers lag.
 */

import { html } from 'htm/preact';
import type { VNode } from 'preact';
import { useEffect, useState } from 'preact/hooks';
import { formatDuration } from '../src/base/format.ts';
import type { SiteView } from '../src/http/client/site-view.ts';
import type { ClusterOverview, PageNode } from '../src/http/page/cluster-overview.ts';
import { send } from './change-preview.ts';
import { Groups } from './groups.ts';
import type { Say } from './messages.ts';
import { Nodes } from './nodes.ts';
import { type Notice, NoticeView } from './notice.ts';
import { Verdict, type ViewProps } from './overview.ts';
import { fetchFromNode } from './polling.ts';
import { describeError } from './problems.ts';
import { useTopology } from './ring.ts';
import type { Fault } from './tour-cluster.ts';
import { useTourRun } from './tour-run.ts';
import { Tours } from './tours.ts';
import { Trees } from './trees.ts';

const requestsMax = 480;
const tickMs = 250;
const ticksAveraged = 12;
/** Limit on in-flight batches, so that load does not pile up on a slow cluster. */
const inFlightMax = 6;
const keys = 1000;

/** Request counts of one batch, or their rates per second over the last three seconds. */
interface Outcome {
  readonly done: number;
  readonly failed: number;
  /** Latency in milliseconds; the median if there are several batches. */
  readonly tookMs: number;
}

/** Generates a load of half writes and half reads. @param rate requests per second */
function useLoad(rate: number): Outcome {
  const [ticks, setTicks] = useState<readonly Outcome[]>([]);
  useEffect(() => {
    if (rate === 0) {
      setTicks([]);
      return;
    }
    const count = Math.round((rate * tickMs) / 1000);
    let inFlight = 0;
    const record = (outcome: Outcome): void => {
      inFlight--;
      setTicks((before) => [...before, outcome].slice(-ticksAveraged));
    };
    const tick = (): void => {
      if (inFlight >= inFlightMax) return;
      inFlight++;
      const began = performance.now();
      const ended = (outcome: Pick<Outcome, 'done' | 'failed'>): void =>
        record({ ...outcome, tookMs: performance.now() - began });
      sendLoad(count).then(ended, () => ended({ done: 0, failed: count }));
    };
    const timer = setInterval(tick, tickMs);
    return () => clearInterval(timer);
  }, [rate]);
  const mean = (of: (outcome: Outcome) => number): number =>
    Math.round(
      (ticks.reduce((sum, each) => sum + of(each), 0) / Math.max(1, ticks.length)) * (1000 / tickMs),
    );
  const times = ticks.map(({ tookMs }) => tookMs).sort((a, b) => a - b);
  return {
    done: mean(({ done }) => done),
    failed: mean(({ failed }) => failed),
    tookMs: times[times.length >> 1] ?? 0,
  };
}

async function sendLoad(count: number): Promise<Pick<Outcome, 'done' | 'failed'>> {
  const operations = Array.from({ length: count }, (_, index) => {
    const key = `trial:${Math.floor(Math.random() * keys)}`;
    return index % 2 === 0 ? { op: 'put', key, value: Date.now(), ttl: '1h' } : { op: 'get', key };
  });
  const headers = { 'content-type': 'application/json' };
  const response = await fetchFromNode('v1/batch', {
    method: 'POST',
    headers,
    body: JSON.stringify({ operations }),
  });
  if (!response.ok) return { done: 0, failed: count };
  const { results } = (await response.json()) as { results: readonly { status: number }[] };
  // A missing key is not a failure.
  const failed = results.filter(({ status }) => status >= 400 && status !== 404).length;
  return { done: count - failed, failed };
}

function isCutOff({ to }: SiteView): boolean {
  return to.length > 0 && to.every(({ roundTripMs }) => roundTripMs === null);
}

/** Returns the nodes that the page's own node reaches. Its peers may take a moment to notice that one has stopped. */
function reachedNodes({ node, nodes }: ClusterOverview): ReadonlySet<string> {
  const reaches = nodes.find(({ id }) => id === node)?.own?.reaches ?? [];
  return new Set(
    nodes.filter(({ id, own }) => own !== undefined && reaches.includes(id)).map(({ id }) => id),
  );
}

export function FaultInjection(props: ViewProps): VNode {
  const { overview, history, say } = props;
  const [rate, setRate] = useState(0);
  const [notice, setNotice] = useState<Notice | undefined>(undefined);
  const { done, failed, tookMs } = useLoad(rate);
  const phase = useTourRun()?.phase;
  // A fault from outside a tour would end it.
  const isInTour = phase === 'ready' || phase === 'stepping';
  const inject = (id: string, fault: Fault): Promise<void> =>
    send({ path: 'app/nodes', method: 'POST', body: { id, treatment: fault } }).then(
      () => setNotice(undefined),
      (error: unknown) => setNotice(describeError(error)),
    );
  const more = ({ id, own }: PageNode): VNode | undefined => {
    const button = (fault: Exclude<Fault, `${string}-site`>): VNode =>
      html`<button key=${fault} disabled=${isInTour} onClick=${() => inject(id, fault)}>${say(fault === 'slow' ? 'slowDown' : fault)}</button>`;
    if (own === undefined) return html`<p class="buttons">${button('revive')}</p>`;
    // Do not offer to kill or freeze the node that serves this page.
    const processButtons = id === overview.node ? [] : [button('kill'), button('freeze')];
    const injected = overview.dev?.faults[id];
    if (injected === 'external') return html`<p class="buttons">${processButtons}</p>`;
    const hasLinkFault = injected === 'cut' || injected === 'slow';
    const linkButtons = hasLinkFault ? [button('mend')] : [button('cut'), button('slow')];
    return html`<p class="buttons">${processButtons} ${linkButtons}</p>`;
  };
  const moreOfSite = (site: SiteView, [first]: readonly PageNode[]): VNode | undefined => {
    if (first === undefined || site.to.length === 0) return undefined;
    const isCut = isCutOff(site);
    const click = (): unknown => inject(first.id, isCut ? 'mend-site' : 'cut-site');
    return html`<p class="buttons"><button onClick=${click}>${say(isCut ? 'mendSite' : 'cutSite')}</button></p>`;
  };
  return html`<section class="table">
      <h2>${say('trial')}</h2>
      <p class="dim">${say('trialWords')}</p>
      <label class="load">
        ${say('load')}
        <input
          type="range" min="0" max=${requestsMax} step="40" value=${rate}
          onInput=${(event: InputEvent) => setRate(Number((event.target as HTMLInputElement).value))}
        />
        <b>${say('perSecond', rate)}</b>
      </label>
      ${
        rate > 0 &&
        html`<p role="status">
          ${say('answered', done, formatDuration(tookMs))}, <span class=${failed > 0 ? 'waits' : ''}>${say('unanswered', failed)}</span>
        </p>`
      }
      <${NoticeView} ...${{ notice, isAlert: true, say }} />
      <${ReplicaAvailability} ...${props} />
    </section>
    <${Nodes} ...${{ overview, rates: history.at(-1), say, more, moreOfSite }} />
    <${Groups} ...${{ overview, say }} />
    <${Tours} ...${{ overview, say }} />
    <${Trees} ...${{ overview, say }} />
    <${Verdict} ...${props} />`;
}

/** Shows the share of keys by the number of their replicas that the page's node reaches. */
function ReplicaAvailability({ overview, history, say }: ViewProps & { readonly say: Say }): VNode | null {
  const topology = useTopology({ overview, history });
  if (topology === undefined) return null;
  const available = reachedNodes(overview);
  const { ids, read } = topology.lists!;
  const shares = new Map<string, number>();
  for (const owners of read) {
    const reached = owners.filter((index) => available.has(ids[index]!)).length;
    const label = say('reach', reached, owners.length, overview.node);
    shares.set(label, (shares.get(label) ?? 0) + 1 / read.length);
  }
  return html`<ul class="reach">
    ${[...shares].sort().map(
      ([label, share]) => html`<li key=${label}>
        <meter min="0" max="1" value=${share}></meter> ${label}: ${say('ofKeys', Math.round(share * 100))}
      </li>`,
    )}
  </ul>`;
}
