/**
 * The fault injection view, available only under `dure dev`. It kills, freezes, isolates, slows down and
 * revives nodes while the page generates load. It shows how many replicas writes still reach, and how many
 * hints are pending.
 */

import { html } from 'htm/preact';
import type { VNode } from 'preact';
import { useEffect, useState } from 'preact/hooks';
import { durationWords } from '../src/base/words.ts';
import type { PageNode } from '../src/main/process/cluster-overview.ts';
import { ask } from './asking.ts';
import { Nodes } from './nodes.ts';
import { Verdict, type ViewProps } from './overview.ts';
import { useTopology } from './ring.ts';
import type { Treat, Treatment } from './stage.ts';
import { Tours } from './tours.ts';
import { Trees } from './trees.ts';
import type { Say } from './words.ts';

const requestsMax = 480;
const beatMs = 250;
const beatsShown = 12;
/** Limit on in-flight batches, so that load does not pile up on a slow cluster. */
const waitingMax = 6;
const keys = 1000;

/** Nodes that this page has isolated or slowed down. */
const amiss = new Set<string>();

/** Request counts of one batch, or their rates per second over the last three seconds. */
interface Outcome {
  readonly done: number;
  readonly failed: number;
  /** Latency in milliseconds; the median if there are several batches. */
  readonly tookMs: number;
}

/** Generates a load of half writes and half reads. @param rate requests per second */
function useLoad(rate: number): Outcome {
  const [beats, setBeats] = useState<readonly Outcome[]>([]);
  useEffect(() => {
    if (rate === 0) {
      setBeats([]);
      return;
    }
    const count = Math.round((rate * beatMs) / 1000);
    let waiting = 0;
    const tell = (outcome: Outcome): void => {
      waiting--;
      setBeats((before) => [...before, outcome].slice(-beatsShown));
    };
    const beat = (): void => {
      if (waiting >= waitingMax) return;
      waiting++;
      const began = performance.now();
      const ended = (outcome: Pick<Outcome, 'done' | 'failed'>): void =>
        tell({ ...outcome, tookMs: performance.now() - began });
      send(count).then(ended, () => ended({ done: 0, failed: count }));
    };
    const timer = setInterval(beat, beatMs);
    return () => clearInterval(timer);
  }, [rate]);
  const mean = (of: (outcome: Outcome) => number): number =>
    Math.round(
      (beats.reduce((sum, each) => sum + of(each), 0) / Math.max(1, beats.length)) * (1000 / beatMs),
    );
  const times = beats.map(({ tookMs }) => tookMs).sort((a, b) => a - b);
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
  const response = await ask('v1/batch', { method: 'POST', headers, body: JSON.stringify({ operations }) });
  if (!response.ok) return { done: 0, failed: count };
  const { results } = (await response.json()) as { results: readonly { status: number }[] };
  // A missing key is not a failure.
  const failed = results.filter(({ status }) => status >= 400 && status !== 404).length;
  return { done: count - failed, failed };
}

export function Trial(props: ViewProps): VNode {
  const { look, history, say } = props;
  const [rate, setRate] = useState(0);
  const [trouble, setTrouble] = useState(false);
  const { done, failed, tookMs } = useLoad(rate);
  const treat: Treat = async (id, treatment) => {
    if (treatment === 'cut' || treatment === 'slow') amiss.add(id);
    else if (treatment !== 'freeze') amiss.delete(id);
    const headers = { 'content-type': 'application/json' };
    const body = JSON.stringify({ id, treatment });
    const response = await ask('app/nodes', { method: 'POST', headers, body }).catch(() => undefined);
    setTrouble(response?.ok !== true);
  };
  const more = ({ id, own, others }: PageNode): VNode | undefined => {
    const button = (treatment: Treatment): VNode =>
      html`<button key=${treatment} onClick=${() => treat(id, treatment)}>${say(treatment === 'slow' ? 'slowDown' : treatment)}</button>`;
    if (own === undefined) return html`<p class="buttons">${button('revive')}</p>`;
    // Do not offer to kill or freeze the node that serves this page.
    const ends = id === look.node ? [] : [button('kill'), button('freeze')];
    const links = amiss.has(id) || others.down > 0 ? [button('mend')] : [button('cut'), button('slow')];
    return html`<p class="buttons">${ends} ${links}</p>`;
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
          ${say('answered', done, durationWords(tookMs))}, <span class=${failed > 0 ? 'waits' : ''}>${say('unanswered', failed)}</span>
        </p>`
      }
      ${trouble && html`<p class="waits" role="alert">${say('notAnswered')}</p>`}
      <${Reach} ...${props} />
    </section>
    <${Nodes} ...${{ look, rates: history.at(-1), say, more }} />
    <${Tours} ...${{ look, treat, say, language: props.language }} />
    <${Trees} ...${{ look, say }} />
    <${Verdict} ...${props} />`;
}

/**
 * Shows the share of keys by their number of available replicas, which is how many a write reaches
 * immediately.
 */
function Reach({ look, history, say }: ViewProps & { readonly say: Say }): VNode | null {
  const topology = useTopology({ look, history });
  if (topology === undefined) return null;
  const there = new Set(look.nodes.filter(({ own }) => own !== undefined).map(({ id }) => id));
  const { ids, read } = topology.lists!;
  const shares = new Map<string, number>();
  for (const owners of read) {
    const reached = owners.filter((index) => there.has(ids[index]!)).length;
    const words = say('reach', reached, owners.length);
    shares.set(words, (shares.get(words) ?? 0) + 1 / read.length);
  }
  return html`<ul class="reach">
    ${[...shares].sort().map(
      ([words, share]) => html`<li key=${words}>
        <meter min="0" max="1" value=${share}></meter> ${words}: ${say('ofKeys', Math.round(share * 100))}
      </li>`,
    )}
  </ul>`;
}
