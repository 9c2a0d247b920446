/**
 * A string in chunks, which clients change in place, copy, replace, delete and read at any node.
 *
 * Each change adds an amount to one byte, and subtracts it from the last. The bytes of every whole version therefore add up to
 * a multiple of 128. Any two changes share the last chunk, so a merge of their chunks breaks that sum, as does a lost chunk.
 */

import { Prng } from '../../src/base/prng.ts';
import { ErrorReply } from '../../src/resp/value.ts';
import { isFaultFree } from '../oracles/fault-free.ts';
import type { Finding } from '../oracles/oracle.ts';
import { lastRequestMsOf, type Plan } from '../plans/plan-types.ts';
import type { CommandLine } from '../world/resp.ts';
import { type Call, type Client, describeCall } from './client.ts';

const key = 'ranges';
const copy = '{ranges}copy';
/** More than the plan's `stringBytes`. */
const length = 256;
const modulus = 128;
const requestCount = 60;
/** Requests go on so long after the last fault, so that they meet the merged rows. */
const afterFaultsMs = 1500;

export class LargeStrings {
  readonly #client: Client;
  readonly #plan: Plan;
  readonly #random: Prng;
  readonly #calls: Call[] = [];

  constructor(client: Client, plan: Plan) {
    this.#client = client;
    this.#plan = plan;
    this.#random = new Prng(plan.seed ^ 0x5791);
  }

  /** Returns when its last request is sent, in milliseconds after `startMs`. */
  begin(startMs: number): number {
    const plan = this.#plan;
    const client = this.#client;
    const ends = plan.faults.map(({ atMs, forMs }) => atMs + forMs);
    const lastMs = Math.max(lastRequestMsOf(plan), ...ends) + afterFaultsMs;
    for (let left = requestCount; left > 0; left--) {
      client.at(startMs + this.#random.unit() * lastMs, () => {
        const machine = this.#random.pick(client.cluster.present);
        if (machine.ready) this.#calls.push(client.send(machine, [...this.#drawWrites(), ['GET', key]]));
      });
    }
    return lastMs;
  }

  #drawWrites(): CommandLine[] {
    const random = this.#random;
    if (random.chance(0.03)) return [['BITOP', 'OR', key, key, key]];
    if (random.chance(0.95)) return [this.#drawWrite()];
    return [
      ['MULTI'],
      ['SETBIT', key, `${8 * length - 8}`, '0'],
      ['COPY', key, copy, 'REPLACE'],
      ['RENAME', copy, key],
      ['EXEC'],
    ];
  }

  #drawWrite(): CommandLine {
    const random = this.#random;
    const amount = random.between(1, modulus - 1);
    if (random.chance(0.05)) return ['SET', key, String.fromCharCode(amount).repeat(length)];
    if (random.chance(0.03)) return ['DEL', key];
    if (random.chance(0.05)) return ['PEXPIRE', key, String(random.between(1, 2000))];
    const add = (byte: number, delta: number): string[] => ['INCRBY', 'u7', `${8 * byte + 1}`, `${delta}`];
    return ['BITFIELD', key, ...add(random.below(length - 1), amount), ...add(length - 1, -amount)];
  }

  check(): Finding[] {
    const findings: Finding[] = [];
    const mustSucceed = isFaultFree(this.#plan) && this.#plan.churn === undefined;
    for (const call of this.#calls) {
      const value = call.reply;
      if (typeof value === 'string' && !isWhole(value))
        findings.push({ oracle: 'P8', text: `${describeCall(call)} returned parts of different versions` });
      const error = call.replies.find((reply) => reply instanceof ErrorReply);
      if (error !== undefined && mustSucceed)
        findings.push({ oracle: 'availability', text: `${describeCall(call)} got ${error.text}` });
    }
    return findings;
  }
}

function isWhole(value: string): boolean {
  let sum = 0;
  for (let at = 0; at < value.length; at++) sum += value.charCodeAt(at);
  return value.length === length && sum % modulus === 0;
}
