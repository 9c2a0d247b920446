/** One card per node, grouped by site or zone: its state, resource usage and pending hints. */

import { html } from 'htm/preact';
import type { VNode } from 'preact';
import { formatBytes, formatCount, formatDuration } from '../src/base/format.ts';
import type { SiteView } from '../src/main/cli/site-view.ts';
import type { ClusterOverview, PageNode } from '../src/main/process/cluster-overview.ts';
import type { Say } from './messages.ts';
import type { Rates } from './rates.ts';
import { SiteHeading } from './sites.ts';

interface NodesProps {
  readonly look: ClusterOverview;
  readonly rates: Rates | undefined;
  readonly say: Say;
  /** Renders extra content for a node's card, such as buttons. */
  readonly more?: ((node: PageNode) => VNode | undefined) | undefined;
  /** Like `more`, for a site. */
  readonly moreOfSite?: (site: SiteView, nodes: readonly PageNode[]) => VNode | undefined;
}

type Tone = 'good' | 'warn' | 'bad';

export function Nodes({ look, rates, say, more, moreOfSite }: NodesProps): VNode {
  const cards = (nodes: readonly PageNode[]): VNode =>
    html`<ul>${nodes.map((node) => html`<${NodeCard} key=${node.id} ...${{ node, look, rates, say, more }} />`)}</ul>`;
  const zones = [...new Set(look.nodes.map(({ zone }) => zone))].sort();
  const ofSite = (site: SiteView): VNode => {
    const nodes = look.nodes.filter((node) => node.site === site.name);
    return html`<div class="zone" key=${site.name}>
      <${SiteHeading} ...${{ site, say, more: moreOfSite?.(site, nodes) }} />
      ${cards(nodes)}
    </div>`;
  };
  const ofZone = (zone: string): VNode => html`<div class="zone" key=${zone}>
    ${zones.length > 1 ? html`<h3>${say('zone', zone || '–')}</h3>` : ''}
    ${cards(look.nodes.filter((node) => node.zone === zone))}
  </div>`;
  return html`<section class="nodes" aria-label=${say('nodes')}>${look.sites?.map(ofSite) ?? zones.map(ofZone)}</section>`;
}

function NodeCard({ node, look, rates, say, more }: NodesProps & { readonly node: PageNode }): VNode {
  const { id, own, activity, others, address } = node;
  const [state, tone] = stateOf(node, say);
  const rate = rates?.nodes.get(id);
  const stats: [string, string][] = [];
  if (rate !== undefined) stats.push([say('requests'), say('perSecond', formatCount(rate.requests))]);
  if (activity !== undefined) stats.push([say('memory'), formatBytes(activity.memoryBytes)]);
  else if (own !== undefined) stats.push([say('memory'), formatBytes(own.storage.bytesMemory)]);
  if (own?.storage.durable) stats.push([say('disk'), formatBytes(own.storage.bytesDisk)]);
  if (rate !== undefined) stats.push([say('processor'), `${Math.round(rate.processor * 100)} %`]);
  const limit = own?.storage.limit;
  if (limit !== undefined) {
    const percent = String(Math.round((100 * limit.bytes) / limit.bytesMax));
    stats.push([say('sizeLimit'), say('shareOf', percent, formatBytes(limit.bytesMax))]);
  }
  const warning = own === undefined || own.storage.state === 'ok' ? undefined : say(own.storage.state);
  return html`<li class="node ${tone}" data-node=${id}>
    <header>
      <i class="dot"></i>
      ${id === look.node || own === undefined ? html`<b>${id}</b>` : html`<a href=${`http://${address}/`}><b>${id}</b></a>`}
      <span class="state">${state}</span>
      ${id === look.node ? html`<small>${say('thisNode')}</small>` : ''}
    </header>
    <dl>${stats.map(([name, value]) => html`<div key=${name}><dt>${name}</dt><dd>${value}</dd></div>`)}</dl>
    <p class=${others.hints > 0 ? 'waits' : 'dim'}>
      ${others.hints > 0 ? say('waiting', formatCount(others.hints)) : say('nothingWaits')}
      ${others.lagMs > 0 ? `, ${say('behind', formatDuration(others.lagMs))}` : ''}
    </p>
    ${warning !== undefined && html`<p class="waits">${warning}</p>`} ${more?.(node)}
  </li>`;
}

/** Returns the node's state as `dure status` reports it. */
function stateOf({ own, others }: PageNode, say: Say): [state: string, tone: Tone] {
  if (own === undefined)
    return others.down + others.left > 0 ? [say('down'), 'bad'] : [say('silent'), 'warn'];
  if (own.fault !== '') return [say('notServing'), 'warn'];
  if (own.state === 'joining' || own.state === 'leaving') return [say(own.state), 'warn'];
  return [say('up', formatDuration(own.uptimeMs)), 'good'];
}
