/**
 * `dure ring [key]`: draws the ring and shows where a key is stored.
 *
 * Each cell is a partition, in slot order, and its letter and colour identify the first node of its
 * preference list, which need not be its leader. The strip wraps around: the last cell is followed by the
 * first. Below it, each member has a bar for its share, and the number of partitions that it leads.
 */

import { utf8ByteString } from '../../base/bytes.ts';
import { plural } from '../../base/format.ts';
import { keyLabel } from '../../base/key-label.ts';
import type { ListsJson, TopologyMemberJson, TopologyResponse } from '../../http/api/topology-json.ts';
import { callNode } from '../../http/client/api-call.ts';
import { SLOT_COUNT, slotOf } from '../../ring/slots.ts';
import { type CommonOptions, describeNoResponse, loginOf, requireSeeds } from './cluster-seeds.ts';
import { changeName } from './node-view.ts';
import { fail, isColored } from './output.ts';

export interface RingOptions extends CommonOptions {
  readonly key: string | undefined;
}

export interface RingRender {
  /** Terminal width in columns; Infinity for no limit. */
  readonly width: number;
  readonly color: boolean;
}

/** The location of a key. */
export interface KeyLocation {
  readonly key: string;
  /** The part of the key that is hashed: its hash tag, or the whole key. */
  readonly hashed: string;
  readonly slot: number;
  readonly partition: number;
  readonly owners: readonly string[];
  /** Null if the partition has no leader. */
  readonly leader: string | null;
  /** The replica set after the change in progress, if it differs. */
  readonly ownersNext: readonly string[] | undefined;
}

const requestTimeoutMs = 3000;
const cellsMax = 128;
const barCells = 24;
const electionNote = 'the next request elects one, if a majority of the replicas is up';
const letters = 'ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789';
/** ANSI 256-colour codes that are distinguishable on dark and light backgrounds. */
const colors: readonly number[] = [39, 208, 41, 205, 220, 141, 45, 203, 113, 174, 75, 214];

/** Returns the exit code. */
export async function runRing(options: RingOptions): Promise<number> {
  const seeds = requireSeeds(options);
  const login = loginOf(options);
  const problems: string[] = [];
  let best: TopologyResponse | undefined;
  for (const address of seeds) {
    const path = '/v1/topology?lists=true';
    const call = { path, method: 'GET' as const, timeoutMs: requestTimeoutMs, redisCommand: 'DURE.TOPOLOGY' };
    const reply = await callNode<TopologyResponse>({ id: 'the node', address }, call, login);
    if (!('body' in reply)) problems.push(reply.problem);
    else if (best === undefined || reply.body.epoch > best.epoch) best = reply.body;
  }
  if (best?.lists === undefined) return fail(describeNoResponse({ problems }, 'ring'));
  const location = options.key === undefined ? undefined : locateKey(best, best.lists, options.key);
  if (options.json) {
    process.stdout.write(
      `${JSON.stringify({ topology: best, ...(location === undefined ? {} : { place: location }) }, undefined, 2)}\n`,
    );
    return 0;
  }
  const { stdout } = process;
  const width = stdout.isTTY && stdout.columns > 0 ? stdout.columns : 100;
  const color = isColored(stdout, options.environment);
  stdout.write(renderRing(best, best.lists, location, { width, color }));
  return 0;
}

/** Locates a key using the replica lists of a topology response. */
export function locateKey(
  { partitions, phase }: TopologyResponse,
  lists: ListsJson,
  key: string,
): KeyLocation {
  const bytes = utf8ByteString(key);
  const slot = slotOf(bytes);
  const partition = Math.floor(slot / (SLOT_COUNT / partitions));
  const idsOf = (list: readonly number[]): string[] => list.map((index) => lists.ids[index] ?? '?');
  const owners = idsOf(lists.read[partition] ?? []);
  const other = lists.other === undefined ? undefined : idsOf(lists.other[partition] ?? []);
  const isSame = other === undefined || phase !== 'copy' || owners.join() === other.join();
  const leader = lists.ids[lists.leaders[partition] ?? -1] ?? null;
  const ownersNext = isSame ? undefined : other;
  return { key, hashed: hashTagOf(key), slot, partition, owners, leader, ownersNext };
}

/** Returns the text between the first `{` and the next `}`, or the whole key if there is no such text. */
function hashTagOf(key: string): string {
  const open = key.indexOf('{');
  const close = open < 0 ? -1 : key.indexOf('}', open + 1);
  return close > open + 1 ? key.slice(open + 1, close) : key;
}

/** Renders the ring, the members and the key's location, with a trailing newline. */
export function renderRing(
  answer: TopologyResponse,
  lists: ListsJson,
  location: KeyLocation | undefined,
  { width, color }: RingRender,
): string {
  const marks = new Map(lists.ids.map((id, index) => [id, letters[index % letters.length]!]));
  const paint = (text: string, id: string): string =>
    color ? `\x1b[38;5;${colors[lists.ids.indexOf(id) % colors.length]}m${text}\x1b[0m` : text;
  const lines = [headerOf(answer), '', ...stripOf(answer, lists, location, marks, paint, width)];
  lines.push('Each cell is a partition, marked with the first node of its preference list.', '');
  const zoneWidth = Math.max(4, ...answer.members.map(({ zone }) => zone.length));
  const idWidth = Math.max(4, ...answer.members.map(({ id }) => id.length));
  const replicasMax = Math.max(
    1,
    ...answer.members.map(({ replicas, next }) => Math.max(replicas, next?.replicas ?? 0)),
  );
  for (const member of answer.members) {
    const led = lists.leaders.filter((index) => lists.ids[index] === member.id).length;
    const mark = marks.get(member.id) ?? ' ';
    lines.push(memberLine(member, led, mark, replicasMax, idWidth, zoneWidth, paint));
  }
  const unled = lists.leaders.filter((index) => index < 0).length;
  if (unled > 0) lines.push(`No leader for ${plural(unled, 'partition')}: ${electionNote}.`);
  if (answer.sites !== undefined)
    lines.push('These are the leaders of linearizable keys. "dure status" shows those of each site.');
  if (location !== undefined) lines.push('', ...locationLines(location, answer, marks, paint));
  return `${lines.map((line) => line.trimEnd()).join('\n')}\n`;
}

function headerOf({
  cluster,
  members,
  partitions,
  replicas,
  epoch,
  phase,
  change,
}: TopologyResponse): string {
  const changeSuffix = phase === 'steady' || change === undefined ? '' : ` · ${changeName(change)}: ${phase}`;
  return (
    `Cluster ${cluster}: ${plural(members.length, 'member')}, ${plural(partitions, 'partition')} of ` +
    `${plural(SLOT_COUNT / partitions, 'slot')}, N=${replicas}, epoch ${epoch}${changeSuffix}`
  );
}

type Paint = (text: string, id: string) => string;

/** Renders the ring as lines of cells, with a marker below the key's partition. */
function stripOf(
  { partitions }: TopologyResponse,
  lists: ListsJson,
  location: KeyLocation | undefined,
  marks: ReadonlyMap<string, string>,
  paint: Paint,
  width: number,
): string[] {
  const labelWidth = `${SLOT_COUNT - 1}`.length;
  const cellsAvailable = Math.max(8, Math.min(cellsMax, width - labelWidth - 5));
  const perLine = Math.min(partitions, 2 ** Math.floor(Math.log2(cellsAvailable)));
  const lines: string[] = [];
  for (let first = 0; first < partitions; first += perLine) {
    const slot = `${(first * SLOT_COUNT) / partitions}`.padStart(labelWidth);
    let cells = '';
    for (let partition = first; partition < first + perLine; partition++) {
      const id = lists.ids[lists.read[partition]?.[0] ?? -1] ?? '?';
      cells += paint(marks.get(id) ?? '?', id);
    }
    lines.push(`${slot} │${cells}│`);
    if (location !== undefined && location.partition >= first && location.partition < first + perLine) {
      lines.push(`${' '.repeat(labelWidth + 2 + location.partition - first)}▲ ${keyLabel(location.key)}`);
    }
  }
  return lines;
}

function memberLine(
  { id, state, zone, weight, primaries, replicas, next, live }: TopologyMemberJson,
  led: number,
  mark: string,
  replicasMax: number,
  idWidth: number,
  zoneWidth: number,
  paint: Paint,
): string {
  const cells = Math.round((replicas / replicasMax) * barCells);
  const bar = '█'.repeat(cells).padEnd(barCells, '·');
  const then = next === undefined || next.replicas === replicas ? '' : ` → ${next.replicas}`;
  const describe = [
    `${replicas}${then} ${replicas === 1 ? 'replica' : 'replicas'}`,
    `first for ${primaries}`,
    `leads ${led}`,
    ...(weight === 1 ? [] : [`weight ${weight}`]),
    ...(state === 'owning' ? [] : [state]),
    ...(live === false ? ['unreachable'] : []),
  ];
  return `${paint(mark, id)} ${id.padEnd(idWidth)} ${zone.padEnd(zoneWidth)} ${paint(bar, id)} ${describe.join(', ')}`;
}

function locationLines(
  { key, hashed, slot, partition, owners, leader, ownersNext }: KeyLocation,
  { members }: TopologyResponse,
  marks: ReadonlyMap<string, string>,
  paint: Paint,
): string[] {
  const tag = hashed === key ? '' : `, by its hash tag ${keyLabel(hashed)}`;
  const describe = (id: string, location: number): string => {
    const member = members.find((each) => each.id === id);
    const where =
      member === undefined ? 'gone' : `zone ${member.zone}${member.live === false ? ', unreachable' : ''}`;
    return `  ${location + 1}. ${paint(marks.get(id) ?? ' ', id)} ${id} (${where})`;
  };
  const lines = [
    `${keyLabel(key)} is in slot ${slot}${tag}, partition ${partition}, on`,
    ...owners.map((id, at) => describe(id, at) + (id === leader ? ': leader' : '')),
  ];
  if (leader === null) lines.push('None of them leads now.');
  if (ownersNext !== undefined)
    lines.push('and after the change in progress on', ...ownersNext.map(describe));
  return lines;
}
