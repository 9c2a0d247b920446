/**
 * The guided tours panel. It runs a tour step by step on the live cluster, and shows each step's description and
 * output. The link `#trial/id` opens a tour.
 */

import { html } from 'htm/preact';
import type { VNode } from 'preact';
import { useEffect, useRef } from 'preact/hooks';
import type { ClusterOverview } from '../src/http/page/cluster-overview.ts';
import type { Say } from './messages.ts';
import { NoticeView } from './notice.ts';
import { hrefOf, useRoute } from './route.ts';
import { TOURS } from './tour-list.ts';
import { cancelTour, startTour, type TourRun, useTourRun } from './tour-run.ts';
import type { Cell, Output, Table, Tour } from './tour-steps.ts';

export function Tours({ overview, say }: { readonly overview: ClusterOverview; readonly say: Say }): VNode {
  const run = useTourRun();
  const section = useRef<HTMLElement>(null);
  const { key: linkedId } = useRoute();
  const isAvailable = overview.dev !== undefined;
  useEffect(() => {
    const linked = TOURS.find(({ id }) => id === linkedId);
    if (linked === undefined) return;
    if (isAvailable && linked !== run?.tour) startTour(linked);
    section.current?.scrollIntoView();
  }, [linkedId, isAvailable]);
  const choose = (tour: Tour): void => {
    startTour(tour);
    location.hash = hrefOf('trial', tour.id);
  };
  return html`<section ref=${section} class="table" aria-label=${say('tours')} aria-busy=${run?.phase === 'stepping'}>
    <h2>${say('tours')}</h2>
    ${!isAvailable && html`<p class="dim">${say('toursNeedDev')}</p>`}
    <p class="buttons">
      ${TOURS.map(
        (
          each,
        ) => html`<button key=${each.id} value=${each.id} disabled=${!isAvailable} aria-pressed=${each === run?.tour} onClick=${() => choose(each)}>
          ${say(each.name)}
        </button>`,
      )}
    </p>
    ${run !== undefined && html`<${Steps} ...${{ run, say }} />`}
    ${run?.phase !== 'checking' && overview.dev?.tour === 'restoring' && html`<p class="dim">${say('tourRestoring')}</p>`}
  </section>`;
}

function Steps({ run, say }: { readonly run: TourRun; readonly say: Say }): VNode {
  const { tour, phase, obstacles, outputs, failure, cluster } = run;
  const heading = useRef<HTMLElement>(null);
  useEffect(() => heading.current?.scrollIntoView({ block: 'center' }), [run, cluster]);
  const withNodeIds = (text: string): string =>
    text.replace(/\{(\d)\}/g, (_, index) => cluster?.nodeIds[Number(index)] ?? '…');
  const shown = tour.steps.slice(0, outputs.length + Number(phase === 'ready'));
  return html`<h3 ref=${heading} class="tour-name">${say(tour.name)}</h3>
    ${
      phase === 'checking' &&
      html`<div class="notice" role="status">
        <p>${say(obstacles.length === 0 ? 'tourChecking' : 'tourWaits')}</p>
        ${obstacles.map((obstacle) => html`<p><b>${say(obstacle)}</b></p>`)}
      </div>`
    }
    <ol class="tour">
      ${shown.map(
        ({ description }, index) => html`<li key=${index}>
          ${withNodeIds(say(description))}
          <div class="output">
            ${outputs[index]?.map((output) => outputView(output, say))}
            ${phase === 'stepping' && index === outputs.length - 1 && html`<pre>…</pre>`}
          </div>
        </li>`,
      )}
    </ol>
    <${NoticeView} ...${{ notice: failure, isAlert: true, say }} />
    ${
      phase === 'ended'
        ? html`<p class="dim">${say('explanation', tour.manual)}</p>`
        : html`<p class="buttons">
            <button class="main" disabled=${phase !== 'ready'} onClick=${() => run.runStep()}>${say('runStep')}</button>
            <button onClick=${cancelTour}>${say('cancelTour')}</button>
          </p>`
    }`;
}

/** Reminds the user in the other views that a tour may have broken nodes. */
export function TourBanner({ say }: { readonly say: Say }): VNode | null {
  const run = useTourRun();
  if (run === undefined || run.phase === 'ended') return null;
  return html`<section class="notice buttons" aria-label=${say('tours')}>
    <a href=${hrefOf('trial', run.tour.id)}>${say('tourReturn', say(run.tour.name))}</a>
    <button onClick=${cancelTour}>${say('cancelTour')}</button>
  </section>`;
}

function outputView(output: Output, say: Say): VNode {
  const textOf = (cell: Cell): string => (typeof cell === 'string' ? cell : say(cell));
  // On a narrow screen each cell is shown with its label, instead of under the head.
  const table = ({ head, rows }: Table): VNode => html`<table>
    <thead><tr>${head.map((cell) => html`<th>${textOf(cell)}</th>`)}</tr></thead>
    <tbody>
      ${rows.map((row) => html`<tr>${row.map((cell, at) => html`<td data-label=${textOf(head[at]!)}>${textOf(cell)}</td>`)}</tr>`)}
    </tbody>
  </table>`;
  if ('line' in output) return html`<pre>${textOf(output.line)}</pre>`;
  return 'note' in output ? html`<p><b>${say(output.note)}</b></p>` : table(output);
}
