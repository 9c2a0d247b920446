/**
 * The guided tours panel. It runs a tour step by step on the live cluster, and shows each step's description and
 * output. The link `#trial/id` opens a tour. When a tour ends or is abandoned, the panel restores the cluster.
 */

import { html } from 'htm/preact';
import type { VNode } from 'preact';
import { useEffect, useRef, useState } from 'preact/hooks';
import type { ClusterOverview } from '../src/http/page/cluster-overview.ts';
import { describeError } from './key-api.ts';
import type { Language, Say } from './messages.ts';
import { hrefOf, useRoute } from './route.ts';
import { type InjectFault, TourCluster, TourTimeout } from './tour-cluster.ts';
import { TOURS } from './tour-list.ts';
import {
  type Cell,
  note,
  type Output,
  type Step,
  type Table,
  type Tour,
  type Translated,
} from './tour-steps.ts';

/** A majority must remain when one node is unavailable. */
const nodesMin = 3;

const explanation: Translated = ['Explanation:', '설명:'];
const needsDev: Translated = [
  'They inject faults, so they run only on the cluster of "npm start" or "dure dev".',
  '장애를 일으키는 실험이므로 "npm start" 또는 "dure dev"로 띄운 클러스터에서만 실행됩니다.',
];
const timedOut = note(
  'The cluster did not reach the expected state in time. Check the nodes above, and start the tour again.',
  '클러스터가 제시간에 예상한 상태가 되지 않았습니다. 위의 노드를 확인하고 실험을 다시 시작하세요.',
);

interface ToursProps {
  readonly overview: ClusterOverview;
  readonly inject: InjectFault;
  readonly language: Language;
  readonly say: Say;
}

export function Tours({ overview, inject, language, say }: ToursProps): VNode {
  const [tour, setTour] = useState<Tour | undefined>(undefined);
  /** Undefined if the tour could not be opened. */
  const cluster = useRef<TourCluster | undefined>(undefined);
  /** Output of the completed steps. */
  const [outputs, setOutputs] = useState<readonly (readonly Output[])[]>([]);
  /** Output so far of the running step, or the reason why the tour could not be opened. */
  const [partialOutput, setPartialOutput] = useState<readonly Output[]>([]);
  const [isBusy, setBusy] = useState(false);
  const section = useRef<HTMLElement>(null);
  const { key: linkedId } = useRoute();
  const isAvailable = overview.mayBreak === true && overview.nodes.length >= nodesMin;
  const translate = (cell: Cell): string =>
    typeof cell === 'string' ? cell : cell[language === 'ko' ? 1 : 0];
  const failureOf = (error: unknown): readonly Output[] => [
    error instanceof TourTimeout ? timedOut : describeError(error, say),
  ];

  const begin = async (chosen: Tour): Promise<void> => {
    setBusy(true);
    setTour(chosen);
    setOutputs([]);
    setPartialOutput([]);
    location.hash = hrefOf('trial', chosen.id);
    const previous = cluster.current;
    cluster.current = undefined;
    try {
      await previous?.close();
      const next = new TourCluster(inject);
      await next.open();
      cluster.current = next;
    } catch (error) {
      setPartialOutput(failureOf(error));
    }
    setBusy(false);
  };
  const runStep = async (step: Step, running: TourCluster): Promise<void> => {
    setBusy(true);
    const done: Output[] = [];
    const preview = (more: readonly Output[]): void => setPartialOutput([...done, ...more]);
    try {
      for (const action of step.actions) {
        done.push(...(await action(running, preview)));
        preview([]);
      }
    } catch (error) {
      done.push(...failureOf(error));
    }
    if (step === tour?.steps.at(-1)) await running.close().catch((error) => done.push(...failureOf(error)));
    setOutputs([...outputs, done]);
    setPartialOutput([]);
    setBusy(false);
  };
  useEffect(() => {
    const linked = TOURS.find(({ id }) => id === linkedId);
    if (linked === undefined || linked === tour || isBusy) return;
    section.current?.scrollIntoView();
    if (isAvailable)
      begin(linked).then(() => section.current?.querySelector('h3')?.scrollIntoView({ block: 'center' }));
  }, [linkedId, isBusy, isAvailable]);
  useEffect(() => () => void cluster.current?.close().catch(() => {}), []);

  const withNodeIds = (text: string): string =>
    text.replace(/\{(\d)\}/g, (_, index) => cluster.current?.nodeIds[Number(index)] ?? '…');
  const step = tour?.steps[outputs.length];
  const running = cluster.current;
  return html`<section ref=${section} class="table" aria-label=${say('tours')} aria-busy=${isBusy}>
    <h2>${say('tours')}</h2>
    ${!isAvailable && html`<p class="dim">${overview.mayBreak ? say('toursNeed', nodesMin) : translate(needsDev)}</p>`}
    <p class="buttons">
      ${TOURS.map(
        (
          each,
        ) => html`<button key=${each.id} value=${each.id} disabled=${isBusy || !isAvailable} aria-pressed=${each === tour} onClick=${() => begin(each)}>
          ${translate(each.name)}
        </button>`,
      )}
    </p>
    ${
      tour !== undefined &&
      html`<h3 style=${{ marginTop: '16px' }}>${translate(tour.name)}</h3>
      <ol class="tour">
        ${tour.steps.slice(0, outputs.length + 1).map(
          ({ description }, index) => html`<li key=${index}>
            ${withNodeIds(translate(description))}
            <${StepOutput} outputs=${outputs[index] ?? [...partialOutput, ...(isBusy ? ['…'] : [])]} translate=${translate} />
          </li>`,
        )}
      </ol>`
    }
    ${step !== undefined && running !== undefined && html`<button class="main" disabled=${isBusy} onClick=${() => runStep(step, running)}>${say('runStep')}</button>`}
    ${tour !== undefined && step === undefined && html`<p class="dim">${translate(explanation)} ${tour.manual}</p>`}
  </section>`;
}

interface StepOutputProps {
  readonly outputs: readonly Output[];
  readonly translate: (cell: Cell) => string;
}

function StepOutput({ outputs, translate }: StepOutputProps): VNode {
  const cellStyle = { textAlign: 'left', paddingLeft: 0, paddingRight: '24px' };
  const table = ({
    head,
    rows,
  }: Table): VNode => html`<div style=${{ overflowX: 'auto', marginBottom: '8px' }}>
    <table style=${{ width: 'auto' }}>
      <thead><tr>${head.map((cell) => html`<th style=${cellStyle}>${translate(cell)}</th>`)}</tr></thead>
      <tbody>
        ${rows.map((row) => html`<tr>${row.map((cell) => html`<td style=${cellStyle}>${translate(cell)}</td>`)}</tr>`)}
      </tbody>
    </table>
  </div>`;
  const show = (output: Output): VNode => {
    if (typeof output === 'string') return html`<pre style=${{ margin: 0 }}>${output}</pre>`;
    if ('note' in output) return html`<p style=${{ margin: '4px 0' }}><b>${translate(output.note)}</b></p>`;
    return table(output);
  };
  return html`<div class="output" style=${{ margin: '4px 0 12px' }}>${outputs.map(show)}</div>`;
}
