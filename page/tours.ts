/**
 * The guided tours panel. It runs the experiments of docs/concepts/consistency.md step by step on the live
 * cluster, and shows each step's description and output.
 */

import { html } from 'htm/preact';
import type { VNode } from 'preact';
import { useState } from 'preact/hooks';
import type { PageLook } from '../src/main/process/cluster-overview.ts';
import { Stage, type Treat } from './stage.ts';
import { type Step, TOURS, type Tour } from './tour-list.ts';
import type { Language, Say } from './words.ts';

/** A majority must remain when one node is unavailable. */
const nodesMin = 3;

interface ToursProps {
  readonly look: PageLook;
  readonly treat: Treat;
  readonly language: Language;
  readonly say: Say;
}

export function Tours({ look, treat, language, say }: ToursProps): VNode {
  const [tour, setTour] = useState<Tour | undefined>(undefined);
  const [stage, setStage] = useState<Stage | undefined>(undefined);
  /** Output of the completed steps. */
  const [seen, setSeen] = useState<readonly string[]>([]);
  /** Output so far of the running step. */
  const [soFar, setSoFar] = useState('');
  const [isBusy, setBusy] = useState(false);
  const at = language === 'ko' ? 1 : 0;

  const begin = async (chosen: Tour): Promise<void> => {
    setBusy(true);
    const next = new Stage(treat);
    await stage?.close();
    await next.open().then(
      () => {
        setStage(next);
        setTour(chosen);
        setSeen([]);
      },
      () => {},
    );
    setBusy(false);
  };
  const take = async (step: Step): Promise<void> => {
    setBusy(true);
    const lines: string[] = [];
    for (const deed of step.does) {
      const line = await deed(stage!).catch(() => say('notAnswered'));
      if (line !== '') lines.push(line);
      setSoFar(lines.join('\n'));
    }
    setSeen([...seen, lines.join('\n')]);
    setSoFar('');
    setBusy(false);
  };
  const named = (words: string): string =>
    words.replace(/\{(\d)\}/g, (_, index) => stage?.cast[Number(index)] ?? '…');
  const step = tour?.steps[seen.length];
  return html`<section class="table" aria-label=${say('tours')}>
    <h2>${say('tours')}</h2>
    ${look.nodes.length < nodesMin && html`<p class="dim">${say('toursNeed', nodesMin)}</p>`}
    <p class="buttons">
      ${TOURS.map(
        (
          each,
        ) => html`<button key=${each.name[0]} disabled=${isBusy || look.nodes.length < nodesMin} aria-pressed=${each === tour} onClick=${() => begin(each)}>
          ${each.name[at]}
        </button>`,
      )}
    </p>
    ${
      tour !== undefined &&
      html`<ol class="tour">
        ${tour.steps
          .slice(0, seen.length + 1)
          .map(
            ({ says }, index) =>
              html`<li key=${index}>${named(says[at])} <pre>${seen[index] ?? (isBusy ? `${soFar}\n…`.trim() : '')}</pre></li>`,
          )}
      </ol>`
    }
    ${step !== undefined && html`<button class="main" disabled=${isBusy} onClick=${() => take(step)}>${say('doStep')}</button>`}
    ${tour !== undefined && step === undefined && html`<p class="dim">${say('tourEnds')}</p>`}
  </section>`;
}
