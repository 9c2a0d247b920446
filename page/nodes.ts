/** One card per node, grouped by zone: its state, resource usage and pending hints. */

import { html } from 'htm/preact';
import type { VNode } from 'preact';
import { bytesWords, countWords, durationWords } from '../src/base/words.ts';
import type { PageLook, PageNode } from '../src/main/process/cluster-overview.ts';
import type { Rates } from './rates.ts';
import type { Say } from './words.ts';

interface NodesProps {
  readonly look: PageLook;
  readonly rates: Rates | undefined;
  readonly say: Say;
  /** Renders extra content for a node's card, such as buttons. */
  readonly more?: ((node: PageNode) => VNode | undefined) | undefined;
}

type Tone = 'good' | 'warn' | 'bad';

export function Nodes({ look, rates, say, more }: NodesProps): VNode {
  const zones = [...new Set(look.nodes.map(({ zone }) => zone))].sort();
  return html`<section class="nodes" aria-label=${say('nodes')}>
    ${zones.map(
      (zone) => html`<div class="zone" key=${zone}>
        ${zones.length > 1 ? html`<h3>${say('zone', zone || '–')}</h3>` : ''}
        <ul>
          ${look.nodes
            .filter((node) => node.zone === zone)
            .map((node) => html`<${NodeCard} key=${node.id} ...${{ node, look, rates, say, more }} />`)}
        </ul>
      </div>`,
    )}
  </section>`;
}

function NodeCard({ node, look, rates, say, more }: NodesProps & { readonly node: PageNode }): VNode {
  const { id, own, activity, others, address } = node;
  const [state, tone] = stateOf(node, say);
  const rate = rates?.nodes.get(id);
  const figures: [string, string][] = [];
  if (rate !== undefined) figures.push([say('requests'), say('perSecond', countWords(rate.requests))]);
  if (activity !== undefined) figures.push([say('memory'), bytesWords(activity.memoryBytes)]);
  else if (own !== undefined) figures.push([say('memory'), bytesWords(own.storage.bytesMemory)]);
  if (own?.storage.durable) figures.push([say('disk'), bytesWords(own.storage.bytesDisk)]);
  if (rate !== undefined) figures.push([say('processor'), `${Math.round(rate.processor * 100)} %`]);
  const notes = notesOf(node, say);
  return html`<li class="node ${tone}" data-node=${id}>
    <header>
      <i class="dot"></i>
      ${id === look.node || own === undefined ? html`<b>${id}</b>` : html`<a href=${`http://${address}/`}><b>${id}</b></a>`}
      <span class="state">${state}</span>
      ${id === look.node ? html`<small>${say('thisNode')}</small>` : ''}
    </header>
    <dl>${figures.map(([name, value]) => html`<div key=${name}><dt>${name}</dt><dd>${value}</dd></div>`)}</dl>
    <p class=${others.hints > 0 ? 'waits' : 'dim'}>
      ${others.hints > 0 ? say('waiting', countWords(others.hints)) : say('nothingWaits')}
      ${others.lagMs > 0 ? `, ${say('behind', durationWords(others.lagMs))}` : ''}
    </p>
    ${notes.map((note) => html`<p class="waits" key=${note}>${note}</p>`)} ${more?.(node)}
  </li>`;
}

/** Returns the node's state as `dure status` reports it. */
function stateOf({ own, others }: PageNode, say: Say): [state: string, tone: Tone] {
  if (own === undefined)
    return others.down + others.left > 0 ? [say('down'), 'bad'] : [say('silent'), 'warn'];
  if (own.fault !== '') return [say('notServing'), 'warn'];
  if (own.state === 'joining' || own.state === 'leaving') return [say(own.state), 'warn'];
  return [say('up', durationWords(own.uptimeMs)), 'good'];
}

function notesOf({ own, activity }: PageNode, say: Say): readonly string[] {
  const notes: string[] = [];
  if (own !== undefined && own.storage.state !== 'ok') notes.push(say(own.storage.state));
  if (activity !== undefined && activity.evictions > 0) {
    notes.push(say('evictions', countWords(activity.evictions)));
  }
  return notes;
}
