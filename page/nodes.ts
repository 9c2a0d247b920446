/** One card per machine, grouped by site or zone: its state, role, resource usage and lag. */

import { html } from 'htm/preact';
import type { VNode } from 'preact';
import { formatBytes, formatCount, formatDuration } from '../src/base/format.ts';
import type { SiteView } from '../src/http/client/site-view.ts';
import type { ClusterOverview, PageNode } from '../src/http/page/cluster-overview.ts';
import { machineOf } from '../src/ring/machines.ts';
import type { Say } from './messages.ts';
import type { Rates } from './rates.ts';
import { SiteHeading } from './sites.ts';

interface NodesProps {
  readonly overview: ClusterOverview;
  readonly rates: Rates | undefined;
  readonly say: Say;
  /** Renders extra content for a node's card, such as buttons. */
  readonly more?: ((node: PageNode) => VNode | undefined) | undefined;
  /** Like `more`, for a site. */
  readonly moreOfSite?: (site: SiteView, nodes: readonly PageNode[]) => VNode | undefined;
}

type Tone = 'good' | 'warn' | 'bad';

export function Nodes({ overview, rates, say, more, moreOfSite }: NodesProps): VNode {
  const cards = (nodes: readonly PageNode[]): VNode =>
    html`<ul>${[...Map.groupBy(nodes, ({ id }) => machineOf(id))].map(
      ([id, processes]) => html`<${NodeCard} key=${id} ...${{ processes, overview, rates, say, more }} />`,
    )}</ul>`;
  const zones = [...new Set(overview.nodes.map(({ zone }) => zone))].sort();
  const ofSite = (site: SiteView): VNode => {
    const nodes = overview.nodes.filter((node) => node.site === site.name);
    return html`<div class="zone" key=${site.name}>
      <${SiteHeading} ...${{ site, say, more: moreOfSite?.(site, nodes) }} />
      ${cards(nodes)}
    </div>`;
  };
  const ofZone = (zone: string): VNode => html`<div class="zone" key=${zone}>
    ${zones.length > 1 ? html`<h3>${say('zone', zone || '–')}</h3>` : ''}
    ${cards(overview.nodes.filter((node) => node.zone === zone))}
  </div>`;
  return html`<section class="nodes" aria-label=${say('nodes')}>${overview.sites?.map(ofSite) ?? zones.map(ofZone)}</section>`;
}

function NodeCard({
  processes,
  overview,
  rates,
  say,
  more,
}: NodesProps & { readonly processes: readonly PageNode[] }): VNode {
  const node = processes[0]!;
  const { id, own, address } = node;
  const states = processes.map((each) => stateOf(each, say));
  const [state, tone] = states.find(([, each]) => each !== 'good') ?? states[0]!;
  const sum = (read: (each: PageNode) => number | undefined): number =>
    processes.reduce((total, each) => total + (read(each) ?? 0), 0);
  const hasRates = rates?.nodes.has(id) === true;
  const stats: [string, string][] = [];
  if (processes.length > 1)
    stats.push([say('processes'), `${sum((each) => each.own && 1)}/${processes.length}`]);
  if (hasRates) {
    const requests = sum((each) => rates?.nodes.get(each.id)?.requests);
    stats.push([say('requests'), say('perSecond', formatCount(requests))]);
  }
  if (own !== undefined) {
    const bytes = sum((each) => each.activity?.memoryBytes ?? each.own?.storage.bytesMemory);
    stats.push([say('memory'), formatBytes(bytes)]);
  }
  if (own?.storage.durable)
    stats.push([say('disk'), formatBytes(sum((each) => each.own?.storage.bytesDisk))]);
  if (hasRates)
    stats.push([
      say('processor'),
      `${Math.round(sum((each) => rates?.nodes.get(each.id)?.processor) * 100)} %`,
    ]);
  const bytesMax = sum((each) => each.own?.storage.limit?.bytesMax);
  if (bytesMax > 0) {
    const percent = String(Math.round((100 * sum((each) => each.own?.storage.limit?.bytes)) / bytesMax));
    stats.push([say('sizeLimit'), say('shareOf', percent, formatBytes(bytesMax))]);
  }
  const storage = processes.map((each) => each.own?.storage.state ?? 'ok').find((each) => each !== 'ok');
  const warning = storage && say(storage);
  const hints = sum(({ others }) => others.hints);
  const lagMs = Math.max(...processes.map(({ others }) => others.lagMs));
  const gossip = gossipOf(node, say);
  const isThis = id === machineOf(overview.node);
  return html`<li class="node ${tone}" data-node=${id}>
    <header>
      <i class="dot"></i>
      ${isThis || own === undefined ? html`<b>${id}</b>` : html`<a href=${`http://${address}/`}><b>${id}</b></a>`}
      <span class="state">${state}</span>
      ${isThis ? html`<small>${say('thisNode')}</small>` : ''}
    </header>
    ${own !== undefined && html`<${Role} ...${{ machine: id, overview, say }} />`}
    <dl>${stats.map(([name, value]) => html`<div key=${name}><dt>${name}</dt><dd>${value}</dd></div>`)}</dl>
    ${gossip !== undefined && html`<p class="dim">${say('gossip', gossip)}</p>`}
    ${lagMs > 0 && html`<p class="dim">${say('behind', formatDuration(lagMs))}</p>`}
    ${hints > 0 && html`<p class="waits">${say('waiting', formatCount(hints))}</p>`}
    ${warning !== undefined && html`<p class="waits">${warning}</p>`} ${more?.(node)}
  </li>`;
}

/** Says whether a machine leads. Shows nothing if none of its groups has a leader. */
function Role({
  machine,
  overview,
  say,
}: Pick<NodesProps, 'overview' | 'say'> & { readonly machine: string }): VNode | null {
  const groups = overview.groups.filter(({ members }) => members.some((id) => machineOf(id) === machine));
  if (groups.length === 0) return null;
  const led = groups.filter(({ leader }) => machineOf(leader) === machine).length;
  if (groups.every(({ leader }) => leader === '')) return null;
  if (led === 0) return html`<p>${say('follower')}</p>`;
  return html`<p><b>${groups.length === 1 ? say('leader') : say('leadsGroups', led, groups.length)}</b></p>`;
}

/** Returns the worst status that gossip gives the node at any peer; undefined if all see it alive. */
function gossipOf({ others }: PageNode, say: Say): string | undefined {
  const { voices, left, down, suspect } = others;
  if (left > 0) return say('seenLeft', left, voices);
  if (down > 0) return say('seenDown', down, voices);
  return suspect > 0 ? say('seenSuspect', suspect, voices) : undefined;
}

/** Returns the node's state. One that answers here, although all its peers mark it down, is cut off from them. */
function stateOf({ own, others }: PageNode, say: Say): [state: string, tone: Tone] {
  if (own === undefined)
    return others.down + others.left > 0 ? [say('down'), 'bad'] : [say('silent'), 'warn'];
  if (own.fault !== '') return [say('notServing'), 'warn'];
  if (others.voices > 0 && others.down === others.voices) return [say('isolated'), 'warn'];
  if (own.state === 'joining' || own.state === 'leaving') return [say(own.state), 'warn'];
  return [say('up', formatDuration(own.uptimeMs)), 'good'];
}
