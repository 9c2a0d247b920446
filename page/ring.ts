/**
 * The ring view. Each partition is a sector of the circle, with one concentric band per replica in preference
 * order, and a thin one for its leader. The view can locate a key, and shows which partitions move during a
 * membership change.
 */

import { html } from 'htm/preact';
import type { VNode } from 'preact';
import { useEffect, useRef, useState } from 'preact/hooks';
import { byteString, utf8Bytes } from '../src/base/bytes.ts';
import type { TopologyResponse } from '../src/http/api/topology-json.ts';
import { SLOT_COUNT, slotOf } from '../src/ring/slots.ts';
import type { Say } from './messages.ts';
import type { ViewProps } from './overview.ts';
import { fetchFromNode } from './polling.ts';
import type { Route } from './route.ts';

/**
 * Loads the topology when the epoch changes, and on every poll while a membership change is in progress.
 * @param showsLeaders loads it on every poll, because leaders change within an epoch
 */
export function useTopology(
  { overview, history }: Pick<ViewProps, 'overview' | 'history'>,
  showsLeaders = false,
): TopologyResponse | undefined {
  const isChanging = overview.nodes.some(({ own }) => own?.change !== undefined);
  const at = history.at(-1)?.at ?? 0;
  const [topology, setTopology] = useState<TopologyResponse | undefined>(undefined);
  useEffect(() => {
    let isCancelled = false;
    const load = async (): Promise<void> => {
      const response = await fetchFromNode('v1/topology?lists=true');
      if (response.ok && !isCancelled) setTopology((await response.json()) as TopologyResponse);
    };
    load().catch(() => {});
    return () => {
      isCancelled = true;
    };
  }, [overview.epoch, isChanging || showsLeaders ? at : 0]);
  return topology;
}

/** A key's location: its current replicas, and its replicas after the change in progress. */
export interface KeyLocation {
  readonly slot: number;
  readonly partition: number;
  readonly owners: readonly string[];
  readonly next: readonly string[] | undefined;
  /** Undefined if its group has none. */
  readonly leader: string | undefined;
}

export function locateKey(key: string, { lists, partitions }: TopologyResponse): KeyLocation {
  const slot = slotOf(byteString(utf8Bytes(key)));
  const partition = Math.floor(slot / (SLOT_COUNT / partitions));
  const names = (list: readonly number[] | undefined): readonly string[] | undefined =>
    list?.map((index) => lists!.ids[index]!);
  return {
    slot,
    partition,
    owners: names(lists!.read[partition])!,
    next: names(lists!.other?.[partition]),
    leader: lists!.ids[lists!.leaders[partition] ?? -1],
  };
}

/** Returns the ids of the nodes that are down: they do not respond, and their peers have lost them too. */
export function unavailableNodes(overview: ViewProps['overview']): ReadonlySet<string> {
  const down = overview.nodes.filter(({ own, others }) => own === undefined && others.down + others.left > 0);
  return new Set(down.map(({ id }) => id));
}

export function Ring({ overview, history, say, route }: ViewProps & { readonly route: Route }): VNode {
  const topology = useTopology({ overview, history }, true);
  const [key, setKey] = useState(route.key);
  const [chosen, setChosen] = useState<string | undefined>(undefined);
  useEffect(() => setKey(route.key), [route.key]);
  if (topology === undefined) return html`<p class="dim">${say('loading')}</p>`;
  const choose = (id: string): void => setChosen(id === chosen ? undefined : id);
  const place = key === '' ? undefined : locateKey(key, topology);
  const away = unavailableNodes(overview);
  return html`<section class="ring">
    <div class="half drawing"><${Drawing} ...${{ topology, place, away, chosen, say }} /></div>
    <div class="half">
      <label class="find">
        ${say('whereIs')}
        <input
          type="search" value=${key} placeholder=${say('typeKey')} autocapitalize="off" spellcheck=${false}
          onInput=${(event: InputEvent) => setKey((event.target as HTMLInputElement).value)}
        />
      </label>
      ${place === undefined ? '' : html`<${KeyReplicas} ...${{ place, topology, away, say }} />`}
      <h2>${say('shares')}</h2>
      <${Owners} ...${{ topology, away, say, chosen, choose }} />
      <h2 class="legend-title">${say('consistentHashing')}</h2>
      <p class="dim">${say('ringLegend', topology.partitions, topology.replicas)}</p>
      ${topology.sites !== undefined && html`<p class="dim">${say('siteLeaders')}</p>`}
    </div>
  </section>`;
}

interface PartsProps {
  readonly topology: TopologyResponse;
  readonly away: ReadonlySet<string>;
  readonly say: Say;
}

/** Avoids green and red, which indicate node health elsewhere on the page. */
const hues = [215, 45, 285, 185, 250, 315];
const lightnesses = [52, 34, 72];

/** Picks a node's colour by its index among the sorted ids. */
function colorOf(topology: TopologyResponse, id: string): string {
  const place = Math.max(0, topology.lists!.ids.indexOf(id));
  const lightness = lightnesses[Math.floor(place / hues.length) % lightnesses.length];
  return `hsl(${hues[place % hues.length]} 70% ${lightness}%)`;
}

function KeyReplicas({ place, topology, away, say }: PartsProps & { readonly place: KeyLocation }): VNode {
  const chips = (ids: readonly string[], leader?: string): VNode[] =>
    ids.map(
      (id) => html`<li key=${id} class=${away.has(id) ? 'away' : ''}>
        <i style=${{ background: colorOf(topology, id) }}></i>${id}${away.has(id) ? ` (${say('down')})` : id === leader && ` (${say('leads')})`}
      </li>`,
    );
  const { slot, partition, owners, next } = place;
  const moves = next !== undefined && next.join() !== owners.join();
  return html`<div class="place" role="status">
    <ol class="chips">${chips(owners, place.leader)}</ol>
    ${moves && html`<p>${say('afterChange')}</p><ol class="chips">${chips(next)}</ol>`}
    <p class="dim">${say('slot', slot, partition)}</p>
  </div>`;
}

interface OwnersProps extends PartsProps {
  readonly chosen: string | undefined;
  readonly choose: (id: string) => void;
}

function Owners({ topology, away, say, chosen, choose }: OwnersProps): VNode {
  const { members, partitions, lists } = topology;
  const led = Map.groupBy(lists!.leaders, (index) => lists!.ids[index]);
  const share = (count: number): string => `${((count / partitions) * 100).toFixed(0)} %`;
  return html`<table>
    <thead>
      <tr><th>${say('node')}</th><th>${say('leads')}</th><th>${say('firstReplica')}</th><th>${say('holds')}</th></tr>
    </thead>
    <tbody>
      ${members.map(
        ({ id, primaries, replicas, next }) => html`<tr key=${id}>
          <th>
            <button class="plain" aria-pressed=${id === chosen} onClick=${() => choose(id)}>
              <i class="chip" style=${{ background: colorOf(topology, id) }}></i>${id}
            </button>
            ${away.has(id) && html`<span class="waits">${say('down')}</span>`}
          </th>
          <td>${share(led.get(id)?.length ?? 0)}</td>
          <td>${share(primaries)}${next && next.primaries !== primaries ? ` → ${share(next.primaries)}` : ''}</td>
          <td>${share(replicas)}${next && next.replicas !== replicas ? ` → ${share(next.replicas)}` : ''}</td>
        </tr>`,
      )}
    </tbody>
  </table>`;
}

const size = 440;
const outer = 196;
const ringWidth = 30;
const ringGap = 4;
const leaderWidth = 8;
const dimmedAlpha = 0.12;

interface DrawingProps {
  readonly topology: TopologyResponse;
  readonly place: KeyLocation | undefined;
  readonly away: ReadonlySet<string>;
  /** If set, only this node's partitions are drawn in full colour. */
  readonly chosen: string | undefined;
  readonly say: Say;
}

/** Draws the ring on a canvas, which is fast enough for thousands of arcs. */
function Drawing({ topology, place, away, chosen, say }: DrawingProps): VNode {
  const canvas = useRef<HTMLCanvasElement>(null);
  const unavailableKey = [...away].join();
  useEffect(() => {
    const element = canvas.current!;
    const scale = devicePixelRatio;
    element.width = size * scale;
    element.height = size * scale;
    const context = element.getContext('2d')!;
    context.scale(scale, scale);
    context.translate(size / 2, size / 2);
    const isShown = (id: string): boolean => !away.has(id) && (chosen ?? id) === id;
    drawOwners(context, topology, isShown);
    drawLeaders(context, topology, isShown);
    if (place !== undefined) drawKeyMarker(context, place, topology, getComputedStyle(element));
  }, [topology, place?.partition, unavailableKey, chosen]);
  const owners = place === undefined ? '' : `: ${place.owners.join(', ')}`;
  return html`<canvas ref=${canvas} role="img" aria-label=${say('ringDrawing', topology.partitions) + owners}></canvas>`;
}

/** Slot 0 is at the top, and slots increase clockwise. */
function angleOf(partition: number, partitions: number): number {
  return (partition / partitions) * 2 * Math.PI - Math.PI / 2;
}

function drawOwners(
  context: CanvasRenderingContext2D,
  topology: TopologyResponse,
  isShown: (id: string) => boolean,
): void {
  const { partitions, lists } = topology;
  const { ids, read, other } = lists!;
  const colors = ids.map((id) => colorOf(topology, id));
  context.lineWidth = ringWidth;
  for (const [partition, owners] of read.entries()) {
    const next = other?.[partition];
    for (const [rank, owner] of owners.entries()) {
      const from = angleOf(partition, partitions);
      // Overlap the next arc slightly, or the background would show between them.
      const to = angleOf(partition + 1.15, partitions);
      const radius = outer - rank * (ringWidth + ringGap) - ringWidth / 2;
      context.strokeStyle = colors[owner]!;
      context.globalAlpha = isShown(ids[owner]!) ? 1 : dimmedAlpha;
      context.beginPath();
      context.arc(0, 0, radius, from, to);
      context.stroke();
      if (next === undefined || next[rank] === owner || next[rank] === undefined) continue;
      // This replica is moving: draw the outer half of the band in the new node's colour.
      context.strokeStyle = colors[next[rank]]!;
      context.globalAlpha = isShown(ids[next[rank]]!) ? 1 : dimmedAlpha;
      context.lineWidth = ringWidth / 2;
      context.beginPath();
      context.arc(0, 0, radius + ringWidth / 4, from, to);
      context.stroke();
      context.lineWidth = ringWidth;
    }
  }
  context.globalAlpha = 1;
}

/** Draws the thin outer band, which has a gap where a partition has no leader. */
function drawLeaders(
  context: CanvasRenderingContext2D,
  topology: TopologyResponse,
  isShown: (id: string) => boolean,
): void {
  const { partitions, lists } = topology;
  const { ids, leaders } = lists!;
  const colors = ids.map((id) => colorOf(topology, id));
  const radius = outer + ringGap + leaderWidth / 2;
  context.lineWidth = leaderWidth;
  for (const [partition, leader] of leaders.entries()) {
    if (leader < 0) continue;
    context.strokeStyle = colors[leader]!;
    context.globalAlpha = isShown(ids[leader]!) ? 1 : dimmedAlpha;
    context.beginPath();
    context.arc(0, 0, radius, angleOf(partition, partitions), angleOf(partition + 1.15, partitions));
    context.stroke();
  }
  context.globalAlpha = 1;
}

/** Marks a key's partition with a radial line, and a dot in the colour of each replica. */
function drawKeyMarker(
  context: CanvasRenderingContext2D,
  { partition, owners }: KeyLocation,
  topology: TopologyResponse,
  { color }: CSSStyleDeclaration,
): void {
  const inner = outer - owners.length * (ringWidth + ringGap);
  context.rotate(angleOf(partition + 0.5, topology.partitions));
  context.strokeStyle = color;
  context.lineWidth = 3;
  context.beginPath();
  context.moveTo(inner - 8, 0);
  context.lineTo(outer + 20, 0);
  context.stroke();
  for (const [rank, owner] of owners.entries()) {
    context.fillStyle = colorOf(topology, owner);
    context.beginPath();
    context.arc(outer - rank * (ringWidth + ringGap) - ringWidth / 2, 0, 12, 0, 2 * Math.PI);
    context.fill();
    context.stroke();
  }
}
