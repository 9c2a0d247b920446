/**
 * The guided tours panel. It runs the experiments of docs/concepts/consistency.md step by step on the live
 * cluster, and shows each step's description and output.
 */

import { html } from 'htm/preact';
import type { VNode } from 'preact';
import { useState } from 'preact/hooks';
import type { ClusterOverview } from '../src/http/page/cluster-overview.ts';
import type { Language, Say } from './messages.ts';
import { type InjectFault, TourCluster } from './tour-cluster.ts';
import { type Step, TOURS, type Tour } from './tour-list.ts';

/** A majority must remain when one node is unavailable. */
const nodesMin = 3;

interface ToursProps {
  readonly overview: ClusterOverview;
  readonly inject: InjectFault;
  readonly language: Language;
  readonly say: Say;
}

export function Tours({ overview, inject, language, say }: ToursProps): VNode {
  const [tour, setTour] = useState<Tour | undefined>(undefined);
  const [cluster, setCluster] = useState<TourCluster | undefined>(undefined);
  /** Output of the completed steps. */
  const [outputs, setOutputs] = useState<readonly string[]>([]);
  /** Output so far of the running step. */
  const [partialOutput, setPartialOutput] = useState('');
  const [isBusy, setBusy] = useState(false);
  const languageIndex = language === 'ko' ? 1 : 0;

  const begin = async (chosen: Tour): Promise<void> => {
    setBusy(true);
    const next = new TourCluster(inject);
    await cluster?.close();
    await next.open().then(
      () => {
        setCluster(next);
        setTour(chosen);
        setOutputs([]);
      },
      () => {},
    );
    setBusy(false);
  };
  const runStep = async (step: Step): Promise<void> => {
    setBusy(true);
    const lines: string[] = [];
    for (const action of step.actions) {
      const line = await action(cluster!).catch(() => say('notAnswered'));
      if (line !== '') lines.push(line);
      setPartialOutput(lines.join('\n'));
    }
    setOutputs([...outputs, lines.join('\n')]);
    setPartialOutput('');
    setBusy(false);
  };
  const withNodeIds = (text: string): string =>
    text.replace(/\{(\d)\}/g, (_, index) => cluster?.nodeIds[Number(index)] ?? '…');
  const step = tour?.steps[outputs.length];
  return html`<section class="table" aria-label=${say('tours')}>
    <h2>${say('tours')}</h2>
    ${overview.nodes.length < nodesMin && html`<p class="dim">${say('toursNeed', nodesMin)}</p>`}
    <p class="buttons">
      ${TOURS.map(
        (
          each,
        ) => html`<button key=${each.name[0]} disabled=${isBusy || overview.nodes.length < nodesMin} aria-pressed=${each === tour} onClick=${() => begin(each)}>
          ${each.name[languageIndex]}
        </button>`,
      )}
    </p>
    ${
      tour !== undefined &&
      html`<ol class="tour">
        ${tour.steps
          .slice(0, outputs.length + 1)
          .map(
            ({ description }, index) =>
              html`<li key=${index}>${withNodeIds(description[languageIndex])} <pre>${outputs[index] ?? (isBusy ? `${partialOutput}\n…`.trim() : '')}</pre></li>`,
          )}
      </ol>`
    }
    ${step !== undefined && html`<button class="main" disabled=${isBusy} onClick=${() => runStep(step)}>${say('runStep')}</button>`}
    ${tour !== undefined && step === undefined && html`<p class="dim">${say('tourEnds')}</p>`}
  </section>`;
}
