/**
 * Values above the limits for large requests and for receipts. A plan has one of three patterns:
 *
 * - `swaps`: GETSET, whose receipt uses up its origin's share, often just before a fault. One is a transaction whose
 *   reply no receipt can hold, which a leader must refuse without writing.
 * - `pipelines`: several clients of one node each send a GET and a SET, in either order, beyond its budget for large requests.
 *   Later, clients of all nodes read the value at the leader at once, beyond its budget for replies.
 * - `pages`: a client writes once and reads many values in one pipeline, so that their replies become receipts. Then its node
 *   only reads, while another writes. `sim/monitors/write-cost.ts` sees what that costs.
 *
 * Every reply must be a whole value that a request wrote, and no swap may return the value that another did. Requests must
 * succeed wherever small ones must.
 */

import { Prng } from '../../src/base/prng.ts';
import { LARGE_BYTES } from '../../src/node/api/large-values.ts';
import type { NodeLimits } from '../../src/node/api/options.ts';
import { ErrorReply } from '../../src/resp/value.ts';
import { hasDataLoss } from '../faults/faults.ts';
import type { Fallback } from '../monitors/fallbacks.ts';
import { isAlwaysExact } from '../oracles/fallbacks.ts';
import { isFaultFree } from '../oracles/fault-free.ts';
import type { Finding } from '../oracles/oracle.ts';
import { couldWork } from '../oracles/service.ts';
import { hasDefaultSettings, hasLoggedWrites } from '../plans/plan.ts';
import { lastRequestMsOf, type Plan, raceWindowMsOf } from '../plans/plan-types.ts';
import type { Machine } from '../world/cluster.ts';
import type { Health } from '../world/health.ts';
import type { CommandLine } from '../world/resp.ts';
import { type Call, type Client, describeCall } from './client.ts';

/** The limits of the nodes, scaled down so that one large value uses up the first, two exceed the next two, and one takes three fragments. */
export const LARGE_LIMITS: Partial<NodeLimits> = {
  groupReceiptBytesMax: LARGE_BYTES,
  receiptBytesMax: 2 * LARGE_BYTES,
  largeBytesInFlightMax: 2 * LARGE_BYTES,
  receiptFragmentBytes: LARGE_BYTES / 2,
};

const key = 'large';
const largeBytes = LARGE_BYTES + 1024;
const pages = { bytes: 16 * 1024, reads: 40, forMs: 8000, everyMs: 400 } as const;
const crowdSize = 6;
const readAtLeader: CommandLine = ['EVAL_RO', "return redis.call('GET', KEYS[1])", '1', key];

interface Request {
  readonly machine: Machine;
  readonly commands: readonly CommandLine[];
  readonly call: Call;
}

export class LargeValues {
  readonly #client: Client;
  readonly #plan: Plan;
  readonly #health: Health;
  readonly #random: Prng;
  readonly #requests: Request[] = [];
  readonly #values: Set<string> = new Set();

  /** @param plan must have `largeValues` */
  constructor(client: Client, plan: Plan, health: Health) {
    this.#health = health;
    this.#client = client;
    this.#plan = plan;
    this.#random = new Prng(plan.seed ^ 0x1a69);
  }

  /** Returns when its last request is sent, in milliseconds after `startMs`. */
  begin(startMs: number): number {
    const plan = this.#plan;
    const random = this.#random;
    const lastMs = lastRequestMsOf(plan);
    const at = (atMs: number, send: (machine: Machine) => void): void =>
      this.#client.at(startMs + Math.max(0, atMs), () => send(random.pick(this.#client.cluster.present)));
    const { pattern } = plan.largeValues!;
    const bytes = pattern === 'pages' ? pages.bytes : largeBytes;
    at(0, (machine) => this.#send(machine, ['SET', key, this.#newValue(bytes)]));
    if (pattern === 'pages') {
      at(lastMs + 500, (machine) => this.#readPages(machine));
      return lastMs + 500 + pages.forMs;
    }
    if (pattern === 'pipelines') {
      at(random.unit() * lastMs, (machine) => {
        for (let left = random.between(2, 4); left > 0; left--) {
          const commands = [
            ['GET', key],
            ['SET', key, this.#newValue(bytes)],
          ];
          this.#send(machine, ...(random.chance(0.7) ? commands : commands.toReversed()));
        }
      });
      this.#client.at(startMs + lastMs + 500, () => {
        for (let left = crowdSize; left > 0; left--)
          this.#send(random.pick(this.#client.cluster.present), readAtLeader, ['GET', key]);
      });
      return lastMs + 500;
    }
    for (let left = 5; left > 0; left--) {
      const faultMs = plan.faults.length === 0 ? random.unit() * lastMs : random.pick(plan.faults).atMs;
      at(faultMs - random.unit() * raceWindowMsOf(plan), (machine) =>
        this.#send(machine, ['GETSET', key, this.#newValue(bytes)]),
      );
    }
    at(random.unit() * lastMs, (machine) =>
      this.#send(
        machine,
        ['MULTI'],
        ['SET', key, this.#newValue(bytes)],
        ['GET', key],
        ['GET', key],
        ['EXEC'],
      ),
    );
    return lastMs;
  }

  #readPages(reader: Machine): void {
    const client = this.#client;
    const reads = Array.from({ length: pages.reads }, () => ['GET', key]);
    const writer = client.cluster.present.find((other) => other !== reader) ?? reader;
    this.#send(reader, ['SET', `{${key}}seen`, '1'], ...reads);
    for (let ms = pages.everyMs; ms < pages.forMs; ms += pages.everyMs) {
      client.at(client.schedule.now / 1000 + ms, () => {
        client.send(reader, [['GET', `{${key}}seen`]]);
        client.send(writer, [['INCR', `{${key}}count`]]);
      });
    }
  }

  #newValue(bytes: number): string {
    const value = `large ${this.#values.size} `.padEnd(bytes, '.');
    this.#values.add(value);
    return value;
  }

  #send(machine: Machine, ...commands: readonly CommandLine[]): void {
    if (machine.ready) this.#requests.push({ machine, commands, call: this.#client.send(machine, commands) });
  }

  /** Call after recovery. */
  check(fallbacks: readonly Fallback[]): Finding[] {
    const plan = this.#plan;
    const findings: Finding[] = [];
    const swapped: Set<unknown> = new Set();
    const isExact =
      hasDefaultSettings(plan) ||
      (hasLoggedWrites(plan) && !hasDataLoss(plan) && isAlwaysExact({ fallbacks }, [key]));
    const returned = new Set(this.#requests.flatMap(({ call }) => call.replies));
    for (const request of this.#requests) {
      const { commands, call } = request;
      const name = `the large ${describeCall(call).replace(/(; GET large){2,}/, '; GET large …')}`;
      if (commands[0]![0] === 'MULTI') {
        const reply = call.replies.at(-1);
        if (isExact && Array.isArray(reply))
          findings.push({
            oracle: 'exactly-once',
            text: `${name} was executed, although its reply exceeds the limit of a receipt`,
          });
        if (
          reply instanceof ErrorReply &&
          reply.text.includes('nothing was written') &&
          returned.has(commands[1]![2] as string)
        )
          findings.push({ oracle: 'P2', text: `${name} was refused, but its value was read` });
        continue;
      }
      const values = call.replies.filter(
        (reply, at) => commands[at]![0] !== 'SET' && typeof reply === 'string',
      );
      if (values.some((value) => !this.#values.has(value as string)))
        findings.push({ oracle: 'P8', text: `${name} returned a value that no request wrote` });
      if (commands[0]![0] === 'GETSET' && values.length > 0) {
        if (isExact && swapped.has(values[0]))
          findings.push({ oracle: 'exactly-once', text: `${name} replaced the same value as another` });
        swapped.add(values[0]);
      }
      const error =
        call.replies.length === 0
          ? 'no reply'
          : call.replies.find((reply) => reply instanceof ErrorReply)?.text;
      if (error !== undefined && this.#mustSucceed(request))
        findings.push({ oracle: 'availability', text: `${name} got ${error}` });
    }
    return findings;
  }

  #mustSucceed({ machine, call }: Request): boolean {
    const isCalm = isFaultFree(this.#plan) || this.#plan.failover === 'single';
    return isCalm && couldWork({ health: this.#health }, machine.index, call.sentAt, call.answeredAt);
  }
}
