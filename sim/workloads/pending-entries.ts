/**
 * Consumers that read, claim and acknowledge the entries of a large stream at any node, and trim it with ACKED.
 *
 * Nodes answer these commands from in-memory indexes, which must follow rollbacks and the writes of other nodes. An audit is one
 * transaction that compares their replies with those of commands that use no index. So it holds under any policy.
 */

import { Prng } from '../../src/base/prng.ts';
import type { Finding } from '../oracles/oracle.ts';
import { lastRequestMsOf, type Plan } from '../plans/plan-types.ts';
import type { CommandLine, Reply } from '../world/resp.ts';
import { type Call, type Client, describeCall } from './client.ts';

const key = 'pending';
const group = 'g';
const consumers = ['a', 'b', 'c'] as const;
const requestCount = 80;
/** Requests go on so long after the last fault, so that they meet the indexes of former leaders. */
const afterFaultsMs = 1500;

type Pending = readonly [id: string, consumer: string, idleMs: number, deliveries: number];
type Claimed = readonly [id: string, fields: Reply, idleMs: number, deliveries: number];

export class PendingEntries {
  readonly #client: Client;
  readonly #plan: Plan;
  readonly #random: Prng;
  readonly #additions: Call[] = [];
  readonly #audits: Call[] = [];

  constructor(client: Client, plan: Plan) {
    this.#client = client;
    this.#plan = plan;
    this.#random = new Prng(plan.seed ^ 0x9e1d);
  }

  /** Returns when its last request is sent, in milliseconds after `startMs`. */
  begin(startMs: number): number {
    const plan = this.#plan;
    const client = this.#client;
    const random = this.#random;
    const ends = plan.faults.map(({ atMs, forMs }) => atMs + forMs);
    const lastMs = Math.max(lastRequestMsOf(plan), ...ends) + afterFaultsMs;
    for (let left = requestCount; left > 0; left--) {
      client.at(startMs + random.unit() * lastMs, () => {
        const machine = random.pick(client.cluster.present);
        if (!machine.ready) return;
        if (random.chance(0.3)) this.#audits.push(client.send(machine, this.#audit()));
        else if (random.chance(0.5)) client.send(machine, [this.#drawChange()]);
        else this.#additions.push(client.send(machine, this.#addition()));
      });
    }
    return lastMs;
  }

  /** The IDs of the entries that were added so far, and one more, since no list may be empty. */
  get #ids(): string[] {
    return [
      '0-1',
      ...this.#additions.map(({ replies }) => replies[1]).filter((id) => typeof id === 'string'),
    ];
  }

  #addition(): CommandLine[] {
    return [
      ['XGROUP', 'CREATE', key, group, '0', 'MKSTREAM'],
      ['XADD', key, '*', 'field', 'value'],
      ['XREADGROUP', 'GROUP', group, this.#random.pick(consumers), 'STREAMS', key, '>'],
    ];
  }

  #drawChange(): CommandLine {
    const random = this.#random;
    const id = random.pick(this.#ids);
    if (random.chance(0.4)) return ['XACK', key, group, id];
    if (random.chance(0.2)) return ['XDEL', key, id];
    return ['XCLAIM', key, group, random.pick(consumers), '0', id, 'IDLE', `${random.below(5000)}`];
  }

  #audit(): CommandLine[] {
    const ids = this.#ids;
    const all = ['XPENDING', key, group, '-', '+', '1000'];
    return [
      ['MULTI'],
      all,
      ['XRANGE', key, '-', '+'],
      ['XREADGROUP', 'GROUP', group, consumers[0], 'COUNT', '1', 'CLAIM', '0', 'STREAMS', key, '>'],
      ['XTRIM', key, 'MAXLEN', '0', 'ACKED'],
      ['XDELEX', key, 'ACKED', 'IDS', `${ids.length}`, ...ids],
      all,
      ...consumers.map((consumer) => [...all, consumer]),
      ['EXEC'],
    ];
  }

  check(): Finding[] {
    return this.#audits.flatMap((call) => {
      const problem = call.outcome === 'ok' ? problemOf(call.reply as readonly Reply[]) : undefined;
      return problem === undefined ? [] : { oracle: 'P6', text: `${describeCall(call)}: ${problem}` };
    });
  }
}

function problemOf([before, entries, read, , deleted, after, ...ofConsumers]: readonly Reply[]):
  | string
  | undefined {
  const existing = new Set((entries as readonly [string][]).map(([id]) => id));
  const claimable = (before as readonly Pending[]).filter(([id]) => existing.has(id));
  const claimed = (read as readonly [string, readonly Claimed[]][] | null)?.[0]?.[1][0];
  if (claimable.length > 0 && claimed?.[2] !== Math.max(...claimable.map(([, , idleMs]) => idleMs)))
    return 'CLAIM did not take the longest idle entry';
  if ((deleted as readonly number[]).includes(1)) return 'the trim kept an acknowledged entry';
  for (const [at, consumer] of consumers.entries()) {
    const own = (after as readonly Pending[]).filter(([, owner]) => owner === consumer);
    if (String(own) !== String(ofConsumers[at])) return `the pending entries of ${consumer} are wrong`;
  }
  return undefined;
}
