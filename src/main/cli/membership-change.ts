/**
 * `dure node …`: starts membership changes and shows their progress.
 *
 * Once the first epoch of a change is agreed, the cluster continues it without this command, which only
 * watches. Repeating the command resumes watching, since requesting a change that has already begun is not an
 * error.
 */

import { setTimeout as delay } from 'node:timers/promises';
import { formatAddress } from '../../base/address.ts';
import type { TopologyChangeJson, TopologyResponse } from '../../http/api/topology-json.ts';
import type { TopologyPlan } from '../../http/api/topology-plan.ts';
import { callWithFailover, type NodeCall } from '../../http/client/api-call.ts';
import type { Login } from '../../http/client/http-call.ts';
import {
  fetchTopology,
  type RebalanceProgress,
  rebalanceProgressOf,
  type TopologySnapshot,
} from '../../http/client/topology-fetch.ts';
import type { SiteRole } from '../../ring/sites.ts';
import type { TopologyMember } from '../../topology/topology.ts';
import { EXIT } from '../exit-codes.ts';
import { type CommonOptions, discoverTopology } from './cluster-seeds.ts';
import {
  type ChangeOutcome,
  changeLine,
  changeOutcome,
  formatOutcome,
  formatPlan,
  membersTable,
  waitAdvice,
} from './node-view.ts';
import { ProgressLine } from './progress-line.ts';
import { defaultPolicyCost } from './site-default.ts';

export interface NodeCommandOptions extends CommonOptions {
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
  | { readonly kind: 'site'; readonly name: string; readonly role: SiteRole }
  | { readonly kind: 'lost-site'; readonly name: string; readonly force: boolean }
  | { readonly kind: 'cancel' };

const pollTimeoutMs = 2000;
const pollIntervalMs = 400;
/** Stop watching after no node has responded for this long. */
const silenceMaxMs = 60_000;
/** Print advice once the change has been blocked on a member for this long. */
const adviceAfterMs = 3000;

/** Requests a change and, unless `noWait` is set, watches it until it ends. Returns the exit code. */
export async function runNodeChange(command: NodeCommand, options: NodeCommandOptions): Promise<number> {
  const { snapshot, login, seeds } = await discoverTopology(options, 'node list');
  const resolved = command.kind === 'lost-site' ? removalOf(command, snapshot) : command;
  if (typeof resolved === 'string') return printProblems([resolved]);
  if (command.kind === 'site' && command.role !== 'new') {
    const lines = await defaultPolicyCost(addressesOf(snapshot), login, snapshot.answers[0]!.replicas);
    (options.json ? process.stderr : process.stdout).write(lines.map((line) => `${line}\n`).join(''));
  }
  const call = callOf(resolved);
  if (options.plan) return printPlan(addressesOf(snapshot), call, login, options.json);
  const result = await callWithFailover<TopologyResponse>(addressesOf(snapshot), call, login);
  if (!('body' in result)) return printProblems(result.problems);
  const { phase, epoch, change, warnings = [] } = result.body;
  if (resolved.kind === 'remove' && resolved.force)
    for (const warning of warnings) process.stderr.write(`${warning}\n`);
  // A request for the current state starts no change; `change` then describes an earlier one, or the automatic rebalance. Only a
  // removal can become part of a rebalance.
  const isIdle = phase === 'steady' || (change?.kind === 'rebalance' && resolved.kind !== 'remove');
  const isNoOp = command.kind !== 'cancel' && isIdle && change?.id === snapshot.answers[0]?.change?.id;
  if (isNoOp && !options.json) {
    const forgotten =
      snapshot.answers[0]?.replaced?.filter((id) => !result.body.replaced?.includes(id)) ?? [];
    const outcome =
      forgotten.length === 0
        ? 'Already in that state; nothing was changed.'
        : `The cluster had replaced ${forgotten.join(', ')} already, and no longer accepts a return.`;
    process.stdout.write(`${outcome} Epoch ${epoch}.\n`);
    return 0;
  }
  if (options.noWait || isNoOp) {
    printState(result.body, options.json);
    return 0;
  }
  const end = await watch({ seeds, login, change, json: options.json });
  return end === 'done' || (end === 'cancelled' && command.kind === 'cancel') ? 0 : EXIT.failed;
}

/** Prints the plan of a change. Returns the exit code. */
async function printPlan(
  nodes: readonly { readonly id: string; readonly address: string }[],
  call: NodeCall,
  login: Login | undefined,
  json: boolean,
): Promise<number> {
  const result = await callWithFailover<TopologyPlan>(
    nodes,
    { ...call, path: `${call.path}?plan=true` },
    login,
  );
  if (!('body' in result)) return printProblems(result.problems);
  process.stdout.write(json ? `${JSON.stringify(result.body)}\n` : formatPlan(result.body));
  return 0;
}

/** Prints the problems. Returns the exit code. */
function printProblems(problems: readonly string[]): number {
  for (const problem of deduplicate(problems)) process.stderr.write(`dure: ${problem}\n`);
  return EXIT.failed;
}

/** Removes messages that differ only in the node's name or in an elapsed time. */
function deduplicate(problems: readonly string[]): string[] {
  const seen = new Set<string>();
  return problems.filter((problem) => {
    const normalized = problem.replace(/^\S+ \(\S+\): /, '').replace(/started \S+ ago/, '');
    return !seen.has(normalized) && seen.add(normalized);
  });
}

/** Returns the removal of all members of a lost site, or why it is refused. */
function removalOf(
  { name, force }: Extract<NodeCommand, { kind: 'lost-site' }>,
  { answers }: TopologySnapshot,
): Extract<NodeCommand, { kind: 'remove' }> | string {
  const ids = answers[0]!.members.filter(({ site }) => site === name).map(({ id }) => id);
  const running = ids.filter((id) => answers.some(({ node }) => node === id));
  if (ids.length === 0) return `no member is in site ${name}; nothing was changed`;
  if (running.length === 0) return { kind: 'remove', ids, force };
  return `${running.join(', ')} in ${name} still answered, and would go on acknowledging writes: stop the site first, or omit --lost; nothing was changed`;
}

function callOf(command: Exclude<NodeCommand, { kind: 'lost-site' }>): NodeCall {
  const path = (id: string, action: string): string => `/v1/nodes/${encodeURIComponent(id)}/${action}`;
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
    case 'site':
      return { path: '/v1/topology/sites', method: 'POST', body: { name: command.name, role: command.role } };
    case 'cancel':
      return { path: '/v1/topology/cancel', method: 'POST' };
  }
}

/** Prints the members. Returns the exit code. */
export async function runNodeList(options: CommonOptions): Promise<number> {
  const found = await discoverTopology(options, 'node list');
  const { answers, problems } = found.snapshot;
  const latest = answers[0]!;
  if (options.json) {
    process.stdout.write(
      `${JSON.stringify({ topology: latest, moves: rebalanceProgressOf(answers), problems }, undefined, 2)}\n`,
    );
    return 0;
  }
  process.stdout.write(membersTable(latest));
  const progress = rebalanceProgressOf(answers);
  if (latest.phase !== 'steady') process.stdout.write(`\n${changeLine(latest, progress)}\n`);
  const advice = waitAdvice(progress, latest);
  if (advice !== '') process.stdout.write(`${advice}\n`);
  return 0;
}

/** Watches the change in progress until it ends. Returns the exit code. */
export async function runNodeWatch(options: CommonOptions): Promise<number> {
  const { seeds, login, snapshot } = await discoverTopology(options, 'node list');
  const latest = snapshot.answers[0]!;
  if (latest.phase === 'steady') {
    if (options.json) printState(latest, true);
    else process.stdout.write(`No membership change is in progress. Epoch ${latest.epoch}.\n`);
    return 0;
  }
  const end = await watch({ seeds, login, change: latest.change, json: options.json });
  return end === 'done' ? 0 : EXIT.failed;
}

/** Returns the HTTP addresses of the nodes that responded. */
function addressesOf({ answers }: TopologySnapshot): { id: string; address: string }[] {
  const latest = answers[0]!;
  return answers.flatMap(({ node }) => {
    const member = latest.members.find(({ id }) => id === node);
    if (member?.host === undefined || member.httpPort === undefined) return [];
    return [{ id: node, address: formatAddress(member.host, member.httpPort) }];
  });
}

function printState(answer: TopologyResponse, json: boolean): void {
  if (json) process.stdout.write(`${JSON.stringify(answer)}\n`);
  else process.stdout.write(`${changeLine(answer, rebalanceProgressOf([answer]))}\n`);
}

interface WatchOptions {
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
async function watch({ seeds, login, change, json }: WatchOptions): Promise<ChangeOutcome | 'silent'> {
  const display = new ChangeDisplay(json);
  const beganAt = performance.now();
  let lastResponseAt = beganAt;
  let waitingSince = 0;
  let known: readonly string[] = seeds;
  for (;;) {
    const snapshot = await fetchTopology(known, login, pollTimeoutMs);
    const now = performance.now();
    const latest = snapshot.answers[0];
    if (latest === undefined) {
      if (now - lastResponseAt > silenceMaxMs) {
        display.clear();
        process.stderr.write(
          'dure: no node answers any more; the change resumes when they are back: "dure node watch"\n',
        );
        return 'silent';
      }
    } else {
      lastResponseAt = now;
      known = [...new Set([...seeds, ...addressesOf(snapshot).map(({ address }) => address)])];
      const all = rebalanceProgressOf(snapshot.answers);
      if (latest.phase === 'steady' || (change !== undefined && latest.change?.id !== change.id)) {
        display.end(change, latest, now - beganAt);
        return changeOutcome(change, latest);
      }
      waitingSince = all.waitsFor.length === 0 ? 0 : waitingSince || now;
      const isWaiting = waitingSince > 0 && now - waitingSince > adviceAfterMs;
      // Acknowledgements take a moment to propagate, so do not report short waits.
      const progress = isWaiting ? all : { ...all, waitsFor: [] };
      display.show(latest, progress, waitAdvice(progress, latest));
    }
    await delay(pollIntervalMs);
  }
}

/** Shows a change's progress: a bar on a terminal, periodic lines elsewhere, or JSON lines. */
class ChangeDisplay {
  readonly #json: boolean;
  readonly #line = new ProgressLine(process.stdout);
  #lastAdvice = '';
  #phase = '';
  #bytes = 0;

  constructor(json: boolean) {
    this.#json = json;
  }

  show(answer: TopologyResponse, progress: RebalanceProgress, advice: string): void {
    this.#bytes = Math.max(this.#bytes, progress.bytes);
    if (this.#json) {
      const { epoch, phase, change } = answer;
      process.stdout.write(`${JSON.stringify({ epoch, phase, change, moves: progress, done: false })}\n`);
      return;
    }
    if (advice !== this.#lastAdvice) {
      this.#lastAdvice = advice;
      this.#line.clear();
      if (advice !== '') process.stdout.write(`${advice}\n`);
    }
    const isNewPhase = answer.phase !== this.#phase;
    this.#phase = answer.phase;
    this.#line.show(changeLine(answer, progress), isNewPhase);
  }

  clear(): void {
    this.#line.clear();
  }

  end(watched: TopologyChangeJson | undefined, answer: TopologyResponse, elapsedMs: number): void {
    const end = changeOutcome(watched, answer);
    if (this.#json) this.#line.print(JSON.stringify({ ...answer, done: true, end }));
    else this.#line.print(formatOutcome(watched, answer, this.#bytes, elapsedMs));
  }
}
