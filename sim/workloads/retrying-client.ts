/**
 * A client that gives its updates request ids (`DURE.ONCE`), as `dure/client` does. If its node exits, is silent or
 * answers with a temporary error, it sends the request again at the next node. The earlier attempt may still run.
 */

import { INTER_SITE_TRIPS } from '../../src/node/execution/admission/admission.ts';
import { ErrorReply } from '../../src/resp/value.ts';
import type { Plan } from '../plans/plan-types.ts';
import { EPOCH_MS } from '../world/clock.ts';
import type { Cluster, Machine } from '../world/cluster.ts';
import { type CommandLine, type Reply, sendPipeline } from '../world/resp.ts';
import type { Schedule } from '../world/schedule.ts';

/** How long an attempt may stay unanswered, and the pause after a failed one, in microseconds. */
const attemptUs = 700_000;
const pauseUs = 20_000;
/**
 * No attempt starts later than this after the first, in microseconds. Where no request may fail, the client outlasts the queue of
 * a busy wide leader, for which a node extends its own deadline too.
 */
const retryForUs = { usual: 3_000_000, singleFault: 15_000_000 } as const;

const temporaryCodes: ReadonlySet<string> = new Set(['UNKNOWN', 'TRYAGAIN', 'LOADING', 'MOVED']);
const errorInDoubt = new ErrorReply('UNKNOWN', 'the client gave up, and an attempt may have run');

interface RetriedRequest {
  readonly id: string;
  /** Unix microseconds. */
  readonly time: number;
  readonly command: CommandLine;
  readonly giveUpAt: number;
  readonly done: (reply: Reply) => void;
  attempts: number;
  /** The node of the attempt that the client waits for. */
  machine: Machine | undefined;
  isInDoubt: boolean;
}

export class RetryingClient {
  readonly #schedule: Schedule;
  readonly #cluster: Cluster;
  readonly #machineFrom: (index: number) => Machine | undefined;
  readonly #requests: Set<RetriedRequest> = new Set();
  readonly #freeIds: string[] = [];
  readonly #interSiteUs: number;
  readonly #retryForUs: number;
  #latestTime = 0;

  /** @param machineFrom returns the first machine that serves clients, starting at an index */
  constructor(
    schedule: Schedule,
    cluster: Cluster,
    machineFrom: (index: number) => Machine | undefined,
    { sites, failover }: Plan,
  ) {
    // The client's waits grow with the distance of sites, as a node's deadline does.
    this.#interSiteUs = INTER_SITE_TRIPS * (sites?.roundTripMs ?? 0) * 1000;
    this.#retryForUs = failover === 'single' ? retryForUs.singleFault : retryForUs.usual;
    this.#schedule = schedule;
    this.#cluster = cluster;
    this.#machineFrom = machineFrom;
  }

  send(machine: Machine, command: CommandLine, done: (reply: Reply) => void): void {
    const { now } = this.#schedule;
    this.#latestTime = Math.max(this.#latestTime + 1, EPOCH_MS * 1000 + Math.floor(now));
    const request: RetriedRequest = {
      ...{ id: this.#freeIds.pop() ?? `id${this.#requests.size}`, time: this.#latestTime, command, done },
      ...{
        giveUpAt: now + this.#retryForUs + this.#interSiteUs,
        attempts: 0,
        machine: undefined,
        isInDoubt: false,
      },
    };
    this.#requests.add(request);
    this.#attempt(request, machine);
  }

  /** Call it when a process exits. */
  connectionLost(machine: Machine): void {
    for (const request of [...this.#requests])
      if (request.machine === machine) this.#retry(request, machine, errorInDoubt);
  }

  #attempt(request: RetriedRequest, machine: Machine): void {
    const attempt = ++request.attempts;
    request.machine = machine;
    const prefix = ['DURE.ONCE', request.id, String(request.time), attempt === 1 ? 'FIRST' : 'RETRY'];
    const onReply = (reply: Reply): void => {
      if (request.attempts !== attempt || request.machine === undefined) return;
      if (reply instanceof ErrorReply && temporaryCodes.has(reply.code)) this.#retry(request, machine, reply);
      else this.#end(request, reply);
    };
    this.#schedule.after(attemptUs + this.#interSiteUs, () => onReply(errorInDoubt));
    const exchange = {
      commands: [[...prefix, ...request.command]],
      done: ([reply]: readonly Reply[]) => onReply(reply!),
    };
    this.#cluster.input(machine, (node) => sendPipeline(node, [exchange]));
  }

  #retry(request: RetriedRequest, failed: Machine, error: ErrorReply): void {
    request.machine = undefined;
    request.isInDoubt ||= error.code === 'UNKNOWN';
    this.#schedule.after(pauseUs, () => {
      const next = this.#schedule.now < request.giveUpAt ? this.#machineFrom(failed.index + 1) : undefined;
      if (next === undefined) this.#end(request, error);
      else this.#attempt(request, next);
    });
  }

  #end(request: RetriedRequest, reply: Reply): void {
    request.machine = undefined;
    this.#requests.delete(request);
    this.#freeIds.push(request.id);
    request.done(request.isInDoubt && reply instanceof ErrorReply ? errorInDoubt : reply);
  }
}
