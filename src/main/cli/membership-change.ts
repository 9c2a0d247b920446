/**
 * `dure node …`: starts membership changes and shows their progress.
 *
 * Once the first epoch of a change is agreed, the cluster continues it without this command, which only
 * watches. Repeating the command resumes watching, since requesting a change that has already begun is not an
 * error.
 */

import { setTimeout as delay } from 'node:timers/promises';
import type { TopologyAnswer, TopologyChangeJson } from '../../http/api/topology-json.ts';
import type { TopologyPlan } from '../../http/api/topology-plan.ts';
import type { TopologyMember } from '../../topology/topology.ts';
import { EXIT } from '../common/exit-codes.ts';
import { addressWords, type Login } from '../common/http-call.ts';
import { askInTurn, type NodeCall } from './cluster-call.ts';
import { findSeeds, loginOf, nobodyWords, type Output, type SeedOptions } from './cluster-seeds.ts';
import {
  type ChangeEnd,
  changeEnd,
  changeLine,
  endWords,
  membersTable,
  planWords,
  waitAdvice,
} from './node-view.ts';
import { ProgressLine } from './progress-line.ts';
import { lookAtTopology, type MoveSum, moveSumOf, type TopologyLook } from './topology-fetch.ts';

export interface NodeCommandOptions extends SeedOptions {
  readonly json: boolean;
  /** Exit as soon as the change has begun. */
  readonly noWait: boolean;
  /** Only print what would move. */
  readonly plan?: boolean;
}

/** A requested membership change. */
export type NodeCommand =
  | { readonly kind: 'join'; readonly member: TopologyMember }
  | { readonly kind: 'leave'; readonly id: string }
  | { readonly kind: 'remove'; readonly ids: readonly string[]; readonly force: boolean }
  | { readonly kind: 'replace'; readonly id: string; readonly member: TopologyMember }
  | { readonly kind: 'weight'; readonly id: string; readonly weight: number }
  | { readonly kind: 'cancel' };

export interface Streams {
  readonly out: Output;
  readonly complain: Output;
}

const lookTimeoutMs = 2000;
const lookEveryMs = 400;
/** Stop watching after no node has responded for this long. */
const silenceMaxMs = 60_000;
/** Print advice once the change has been blocked on a member for this long. */
const adviceAfterMs = 3000;

const standard: Streams = { out: process.stdout, complain: process.stderr };

/** Requests a change and, unless `noWait` is set, watches it until it ends. Returns the exit code. */
export async function runNodeChange(
  command: NodeCommand,
  options: NodeCommandOptions,
  streams: Streams = standard,
): Promise<number> {
  const found = await firstLook(options, streams);
  if (found === undefined) return EXIT.failed;
  const { look, login, seeds } = found;
  const call = callOf(command);
  if (options.plan) return tellPlan(addressesOf(look), call, login, options.json, streams);
  const taken = await askInTurn<TopologyAnswer>(addressesOf(look), call, login);
  if (!('body' in taken)) return complain(taken.problems, streams);
  const { phase, epoch, change } = taken.body;
  // A request for the current state starts no change; `change` then describes an earlier one.
  const isOld = command.kind !== 'cancel' && phase === 'steady' && change?.id === look.answers[0]?.change?.id;
  if (isOld && !options.json) {
    streams.out.write(`Already in that state; nothing was changed. Epoch ${epoch}.\n`);
    return 0;
  }
  if (options.noWait || isOld) {
    tellOnce(taken.body, options.json, streams.out);
    return 0;
  }
  const end = await watch({ seeds, login, change, json: options.json }, streams);
  return end === 'done' || (end === 'cancelled' && command.kind === 'cancel') ? 0 : EXIT.failed;
}

/** Prints the plan of a change. Returns the exit code. */
async function tellPlan(
  nodes: readonly { readonly id: string; readonly address: string }[],
  call: NodeCall,
  login: Login | undefined,
  json: boolean,
  streams: Streams,
): Promise<number> {
  const told = await askInTurn<TopologyPlan>(nodes, { ...call, path: `${call.path}?plan=true` }, login);
  if (!('body' in told)) return complain(told.problems, streams);
  streams.out.write(json ? `${JSON.stringify(told.body)}\n` : planWords(told.body));
  return 0;
}

/** Prints the problems. Returns the exit code. */
function complain(problems: readonly string[], streams: Streams): number {
  for (const problem of alikeOnce(problems)) streams.complain.write(`dure: ${problem}\n`);
  return EXIT.failed;
}

/** Removes messages that differ only in the node's name or in an elapsed time. */
function alikeOnce(problems: readonly string[]): string[] {
  const seen = new Set<string>();
  return problems.filter((problem) => {
    const words = problem.replace(/^\S+ \(\S+\): /, '').replace(/begun \S+ ago/, '');
    return !seen.has(words) && seen.add(words);
  });
}

function callOf(command: NodeCommand): NodeCall {
  const path = (id: string, what: string): string => `/v1/nodes/${encodeURIComponent(id)}/${what}`;
  switch (command.kind) {
    case 'join':
      return { path: '/v1/nodes', method: 'POST', body: command.member };
    case 'leave':
      return { path: path(command.id, 'leave'), method: 'POST' };
    case 'remove':
      return command.force
        ? { path: '/v1/topology/force', method: 'POST', body: { gone: command.ids } }
        : { path: path(command.ids[0]!, 'remove'), method: 'POST', body: { ids: command.ids.slice(1) } };
    case 'replace':
      return { path: path(command.id, 'replace'), method: 'POST', body: { member: command.member } };
    case 'weight':
      return { path: path(command.id, 'weight'), method: 'PUT', body: { weight: command.weight } };
    case 'cancel':
      return { path: '/v1/topology/cancel', method: 'POST' };
  }
}

/** Prints the members. Returns the exit code. */
export async function runNodeList(options: NodeCommandOptions, streams: Streams = standard): Promise<number> {
  const found = await firstLook(options, streams);
  if (found === undefined) return EXIT.failed;
  const { answers, problems } = found.look;
  const latest = answers[0]!;
  if (options.json) {
    streams.out.write(
      `${JSON.stringify({ topology: latest, moves: moveSumOf(answers), problems }, undefined, 2)}\n`,
    );
    return 0;
  }
  streams.out.write(membersTable(latest));
  const sum = moveSumOf(answers);
  if (latest.phase !== 'steady') streams.out.write(`\n${changeLine(latest, sum)}\n`);
  const advice = waitAdvice(sum, latest);
  if (advice !== '') streams.out.write(`${advice}\n`);
  return 0;
}

/** Watches the change in progress until it ends. Returns the exit code. */
export async function runNodeWatch(
  options: NodeCommandOptions,
  streams: Streams = standard,
): Promise<number> {
  const found = await firstLook(options, streams);
  if (found === undefined) return EXIT.failed;
  const latest = found.look.answers[0]!;
  if (latest.phase === 'steady') {
    if (options.json) tellOnce(latest, true, streams.out);
    else streams.out.write(`No membership change is in progress. Epoch ${latest.epoch}.\n`);
    return 0;
  }
  const { seeds, login } = found;
  const end = await watch({ seeds, login, change: latest.change, json: options.json }, streams);
  return end === 'done' ? 0 : EXIT.failed;
}

interface FirstLook {
  readonly seeds: readonly string[];
  readonly login: Login | undefined;
  readonly look: TopologyLook;
}

async function firstLook(options: SeedOptions, { complain }: Streams): Promise<FirstLook | undefined> {
  const seeds = findSeeds(options, complain);
  if (seeds === undefined) return undefined;
  const login = loginOf(options);
  const look = await lookAtTopology(seeds, login, lookTimeoutMs);
  if (look.answers.length > 0) return { seeds, login, look };
  complain.write(nobodyWords(look, 'node list'));
  return undefined;
}

/** Returns the HTTP addresses of the nodes that responded. */
function addressesOf({ answers }: TopologyLook): { id: string; address: string }[] {
  const latest = answers[0]!;
  return answers.flatMap(({ node }) => {
    const member = latest.members.find(({ id }) => id === node);
    if (member?.host === undefined || member.httpPort === undefined) return [];
    return [{ id: node, address: addressWords(member.host, member.httpPort) }];
  });
}

function tellOnce(answer: TopologyAnswer, json: boolean, out: Output): void {
  if (json) out.write(`${JSON.stringify(answer)}\n`);
  else out.write(`${changeLine(answer, moveSumOf([answer]))}\n`);
}

interface Watched {
  readonly seeds: readonly string[];
  readonly login: Login | undefined;
  /** The change being watched. A subsequent change is not awaited. */
  readonly change: TopologyChangeJson | undefined;
  readonly json: boolean;
}

/**
 * Polls until the change ends, and returns its outcome. If nodes stop responding, prints an error and returns
 * `silent`.
 */
async function watch(
  { seeds, login, change, json }: Watched,
  { out, complain }: Streams,
): Promise<ChangeEnd | 'silent'> {
  const screen = new ChangeScreen(out, json);
  const beganAt = performance.now();
  let heardAt = beganAt;
  let waitingSince = 0;
  let known: readonly string[] = seeds;
  for (;;) {
    const look = await lookAtTopology(known, login, lookTimeoutMs);
    const now = performance.now();
    const latest = look.answers[0];
    if (latest === undefined) {
      if (now - heardAt > silenceMaxMs) {
        screen.clear();
        complain.write(
          'dure: no node answers any more; the change resumes when they are back: "dure node watch"\n',
        );
        return 'silent';
      }
    } else {
      heardAt = now;
      known = [...new Set([...seeds, ...addressesOf(look).map(({ address }) => address)])];
      const all = moveSumOf(look.answers);
      if (latest.phase === 'steady' || (change !== undefined && latest.change?.id !== change.id)) {
        screen.end(change, latest, now - beganAt);
        return changeEnd(change, latest);
      }
      waitingSince = all.waitsFor.length === 0 ? 0 : waitingSince || now;
      const isWaiting = waitingSince > 0 && now - waitingSince > adviceAfterMs;
      // Acknowledgements take a moment to propagate, so do not report short waits.
      const sum = isWaiting ? all : { ...all, waitsFor: [] };
      screen.show(latest, sum, waitAdvice(sum, latest));
    }
    await delay(lookEveryMs);
  }
}

/** Shows a change's progress: a bar on a terminal, periodic lines elsewhere, or JSON lines. */
class ChangeScreen {
  readonly #out: Output;
  readonly #json: boolean;
  readonly #line: ProgressLine;
  #advised = '';
  #phase = '';
  #bytes = 0;

  constructor(out: Output, json: boolean) {
    this.#out = out;
    this.#json = json;
    this.#line = new ProgressLine(out);
  }

  show(answer: TopologyAnswer, sum: MoveSum, advice: string): void {
    this.#bytes = Math.max(this.#bytes, sum.bytes);
    if (this.#json) {
      const { epoch, phase, change } = answer;
      this.#out.write(`${JSON.stringify({ epoch, phase, change, moves: sum, done: false })}\n`);
      return;
    }
    if (advice !== this.#advised) {
      this.#advised = advice;
      this.#line.clear();
      if (advice !== '') this.#out.write(`${advice}\n`);
    }
    const isNews = answer.phase !== this.#phase;
    this.#phase = answer.phase;
    this.#line.show(changeLine(answer, sum), isNews);
  }

  clear(): void {
    this.#line.clear();
  }

  end(watched: TopologyChangeJson | undefined, answer: TopologyAnswer, elapsedMs: number): void {
    this.clear();
    const end = changeEnd(watched, answer);
    if (this.#json) this.#out.write(`${JSON.stringify({ ...answer, done: true, end })}\n`);
    else this.#out.write(`${endWords(watched, answer, this.#bytes, elapsedMs)}\n`);
  }
}
