/**
 * Scripts that run for seconds, in slots that the other workloads use too. A real node moves such a script to a thread and
 * waits for it. Here it waits for virtual time, and then runs the script in the shared Lua state.
 *
 * Each script increments a counter. The requests that wait for it may fail, but a long command justifies no fallback, and
 * without other faults the script itself must succeed.
 */

import { byteString, bytesOf } from '../../src/base/bytes.ts';
import { Prng } from '../../src/base/prng.ts';
import { stepsOf } from '../../src/base/steps.ts';
import { scriptsContext, transactionFunctionsOf } from '../../src/commands/transaction-functions.ts';
import type { NodeOptions } from '../../src/node/api/options.ts';
import { type Script, type ScriptEngine, ScriptTimeout } from '../../src/ports/scripts.ts';
import type { RespValue } from '../../src/resp/value.ts';
import { isFaultFree } from '../oracles/fault-free.ts';
import type { Finding } from '../oracles/oracle.ts';
import type { Plan } from '../plans/plan-types.ts';
import type { Machine } from '../world/cluster.ts';
import { SCRIPTS } from '../world/resp.ts';
import { type Call, type Client, describeCall } from './client.ts';

const keys = ['{counter0}long', '{key0}long', '{list}long'];
const source = "-- runs for ARGV[1] milliseconds\nreturn redis.call('INCR', KEYS[1])";

const settleUsMax = 60_000_000;

function isLong(script: Script): boolean {
  return byteString(script.source) === source;
}

export class LongCommands {
  readonly #client: Client;
  readonly #plan: Plan;
  readonly #random: Prng;
  /** When the script that has started last ends. */
  #endsAt = 0;
  readonly #calls: { readonly key: string; readonly call: Call }[] = [];

  /** @param plan must have `longCommands` */
  constructor(client: Client, plan: Plan) {
    this.#client = client;
    this.#plan = plan;
    this.#random = new Prng(plan.seed ^ 0x1096);
  }

  /** Returns the update functions for a new process of a machine. */
  operationsFor(machine: Machine): NodeOptions['updates'] {
    const { schedule, cluster } = this.#client;
    const { incarnation } = machine;
    const lua = SCRIPTS.engine;
    const wait = (milliseconds: number, resume: () => void): void => {
      this.#endsAt = Math.max(this.#endsAt, schedule.now + 1000 * milliseconds);
      schedule.after(1000 * milliseconds, () => {
        if (machine.incarnation === incarnation) cluster.input(machine, resume);
      });
    };
    const engine: ScriptEngine<RespValue> = {
      sha1: (bytes) => lua.sha1(bytes),
      problemOf: (bytes) => lua.problemOf(bytes),
      functionsOf: (library) => lua.functionsOf(library),
      run(script, ...rest) {
        if (isLong(script)) throw new ScriptTimeout(0);
        return lua.run(script, ...rest);
      },
      long: {
        *run(script, scriptKeys, args, seed, host) {
          const [key] = scriptKeys;
          yield* stepsOf(host.call([bytesOf('GET'), typeof key === 'string' ? bytesOf(key) : key!]));
          yield (resume) => wait(Number(byteString(args[0]!)), resume);
          return lua.run(script, scriptKeys, args, seed, host);
        },
        kill: () => false,
      },
    };
    return transactionFunctionsOf(scriptsContext(engine, { u32: () => 1 }));
  }

  begin(startMs: number): void {
    const client = this.#client;
    for (const { atMs, forMs } of this.#plan.longCommands!) {
      client.at(startMs + atMs, () => {
        const key = this.#random.pick(keys);
        const call = client.send(this.#random.pick(client.cluster.present), [
          ['EVAL', source, '1', key, String(forMs)],
        ]);
        this.#calls.push({ key, call });
      });
    }
  }

  /** Waits for the scripts that still run. One whose client has gone is in flight at no origin, and may still write its key. */
  settle(): void {
    const { schedule } = this.#client;
    const deadline = schedule.now + settleUsMax;
    while (schedule.now <= this.#endsAt && schedule.now < deadline) schedule.runUntil(this.#endsAt + 100_000);
  }

  /** Call after recovery. */
  check(): Finding[] {
    const client = this.#client;
    const { longCommands, ...rest } = this.#plan;
    // A second script may wait for the first, and a flush or a new epoch may start one again.
    const mustSucceed =
      isFaultFree(rest) &&
      longCommands!.length === 1 &&
      rest.churn === undefined &&
      rest.ops.every(({ kind }) => kind !== 'flush');
    return [...Map.groupBy(this.#calls, ({ key }) => key)].flatMap(([key, own]): Finding[] => {
      const calls = own.map(({ call }) => call);
      const failed = calls.find(({ outcome }) => outcome !== 'ok');
      if (mustSucceed && failed !== undefined)
        return [
          {
            oracle: 'fault-free',
            text: `the long ${describeCall(failed)} got ${failed.error?.text ?? 'no reply'}`,
          },
        ];
      const sum = Number(client.call(client.cluster.present[0]!, ['GET', key]).reply);
      const sumMax = calls.filter(({ outcome }) => outcome !== 'fail').length;
      return sum > sumMax
        ? [{ oracle: 'counter', text: `${sumMax} long scripts may have run, and ${key} is ${sum}` }]
        : [];
    });
  }
}
