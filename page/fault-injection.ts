/**
 * The fault injection view, available only under `dure dev`. It kills, freezes, isolates, slows down and
 * revives nodes while the page generates load. It shows how many replicas writes still reach, who leads,
 * and how far the followers lag.
 */

import { html } from 'htm/preact';
import type { VNode } from 'preact';
import { useEffect, useState } from 'preact/hooks';
import { formatDuration } from '../src/base/format.ts';
import type { SiteView } from '../src/http/client/site-view.ts';
import type { ClusterOverview, PageNode } from '../src/http/page/cluster-overview.ts';
import { Groups } from './groups.ts';
import type { Say } from './messages.ts';
import { Nodes } from './nodes.ts';
import { Verdict, type ViewProps } from './overview.ts';
import { fetchFromNode } from './polling.ts';
import { useTopology } from './ring.ts';
import type { Fault, InjectFault } from './tour-cluster.ts';
import { Tours } from './tours.ts';
import { Trees } from './trees.ts';

const requestsMax = 480;
const tickMs = 250;
const ticksAveraged = 12;
/** Limit on in-flight batches, so that load does not pile up on a slow cluster. */
const inFlightMax = 6;
const keys = 1000;

/** Nodes that this page has isolated or slowed down. */
const nodesWithLinkFault = new Set<string>();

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
      send(count).then(ended, () => ended({ done: 0, failed: count }));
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

async function send(count: number): Promise<Pick<Outcome, 'done' | 'failed'>> {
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

/** Returns the nodes that are running, except those in sites that the page's own site does not reach. */
function reachedNodes({ node, nodes, sites }: ClusterOverview): ReadonlySet<string> {
  const ownSite = nodes.find(({ id }) => id === node)?.site;
  const links = sites?.find(({ name }) => name === ownSite)?.to ?? [];
  const unreached = links.filter(({ roundTripMs }) => roundTripMs === null).map(({ site }) => site);
  const reached = nodes.filter(({ own, site = '' }) => own !== undefined && !unreached.includes(site));
  return new Set(reached.map(({ id }) => id));
}

export function FaultInjection(props: ViewProps): VNode {
  const { overview, history, say } = props;
  const [rate, setRate] = useState(0);
  const [hasFailed, setFailed] = useState(false);
  const { done, failed, tookMs } = useLoad(rate);
  const inject: InjectFault = async (id, fault) => {
    if (fault === 'cut' || fault === 'slow') nodesWithLinkFault.add(id);
    else if (fault !== 'freeze') nodesWithLinkFault.delete(id);
    const headers = { 'content-type': 'application/json' };
    const body = JSON.stringify({ id, treatment: fault });
    const response = await fetchFromNode('app/nodes', { method: 'POST', headers, body }).catch(
      () => undefined,
    );
    setFailed(response?.ok !== true);
  };
  // The nodes of a site that is cut off consider the others down, and the others them.
  const hasCutSite = overview.sites?.some(isCutOff) === true;
  const more = ({ id, own, others }: PageNode): VNode | undefined => {
    const button = (fault: Exclude<Fault, `${string}-site`>): VNode =>
      html`<button key=${fault} onClick=${() => inject(id, fault)}>${say(fault === 'slow' ? 'slowDown' : fault)}</button>`;
    if (own === undefined) return html`<p class="buttons">${button('revive')}</p>`;
    // Do not offer to kill or freeze the node that serves this page.
    const processButtons = id === overview.node ? [] : [button('kill'), button('freeze')];
    const hasLinkFault = nodesWithLinkFault.has(id) || (others.down > 0 && !hasCutSite);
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
      ${hasFailed && html`<p class="waits" role="alert">${say('notAnswered')}</p>`}
      <${ReplicaAvailability} ...${props} />
    </section>
    <${Nodes} ...${{ overview, rates: history.at(-1), say, more, moreOfSite }} />
    <${Groups} ...${{ overview, say }} />
    <${Tours} ...${{ overview, inject, say, language: props.language }} />
    <${Trees} ...${{ overview, say }} />
    <${Verdict} ...${props} />`;
}

/**
 * Shows the share of keys by their number of available replicas, which is how many a write reaches
 * immediately.
 */
function ReplicaAvailability({ overview, history, say }: ViewProps & { readonly say: Say }): VNode | null {
  const topology = useTopology({ overview, history });
  if (topology === undefined) return null;
  const available = reachedNodes(overview);
  const { ids, read } = topology.lists!;
  const shares = new Map<string, number>();
  for (const owners of read) {
    const reached = owners.filter((index) => available.has(ids[index]!)).length;
    const label = say('reach', reached, owners.length);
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
