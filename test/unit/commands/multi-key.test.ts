/**
 * Multi-key commands are atomic within a slot, on real nodes behind the real dispatcher.
 *
 * A transaction that reads and replaces all keys runs between any two requests that a command sends to its node. The
 * replies of both and the final data must be those of one of the two serial orders.
 */

import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { loadMutant } from '../../../sim/mutants/load.ts';
import type { Dispatcher } from '../../../src/commands/dispatcher.ts';
import { COMMANDS } from '../../../src/commands/metadata.ts';
import type { CommandSpec } from '../../../src/commands/table/command.ts';
import type { PolicyPreset } from '../../../src/policy/policy.ts';
import { MULTI_KEY_SAMPLES, SCRIPTS_TO_LOAD, type States } from '../../support/multi-key-commands.ts';
import { CommandCluster, PumpedClient, shown } from '../../support/pumped-commands.ts';

const dumps = ['dump {t}a', 'dump {t}b', 'dump {t}c'];
const clear = 'del {t}a {t}b {t}c';

interface Setting {
  readonly policy: PolicyPreset;
  /** In this database, the keys have no hash tag. */
  readonly database?: number;
  /** Precedes the command. */
  readonly prefix?: string;
  /** The command is pipelined behind another one of its slot. */
  readonly isPipelined?: boolean;
}

class AtomicityChecker {
  readonly #cluster: CommandCluster;
  readonly #setting: Setting;
  readonly #client: PumpedClient;
  readonly #other: PumpedClient;

  constructor(setting: Setting, dispatcherClass?: typeof Dispatcher) {
    this.#setting = setting;
    this.#cluster = new CommandCluster({ policy: setting.policy });
    this.#client = new PumpedClient(this.#cluster, 'n1', dispatcherClass);
    this.#other = this.#cluster.client('n2');
    const load = SCRIPTS_TO_LOAD.map((words) => words.map((word) => this.#named(word)));
    for (const client of [this.#client, this.#other]) client.ask(...load, `select ${setting.database ?? 0}`);
  }

  #named(line: string): string {
    return this.#setting.database === undefined ? line : line.replaceAll('{t}', '');
  }

  #transact(lines: readonly string[]): string {
    const reply = this.#other.ask('multi', ...lines.map((line) => this.#named(line)), 'exec');
    assert.doesNotMatch(reply, /^-|\|-[A-Z]{3}/, lines.join('; '));
    return reply;
  }

  /**
   * Runs the command, and the transaction after its first `count` requests.
   * @returns everything that was observed, and the number of requests
   */
  #run(line: string, [before, after]: States, count: number): { outcome: string; requests: number } {
    const { prefix = '', isPipelined = false } = this.#setting;
    const client = this.#client;
    this.#transact([clear, ...before]);
    const held: (() => void)[] = [];
    client.held = held;
    client.client.session.hasMoreInput = isPipelined;
    if (isPipelined) client.send(this.#named('incr {t}unrelated'));
    const answer = client.send(prefix + this.#named(line));
    client.client.session.inputEnded();
    let requests = 0;
    const release = (upTo: number): void => {
      for (this.#cluster.pump(); requests < Math.min(upTo, held.length); this.#cluster.pump())
        held[requests++]!();
    };
    release(count);
    const seen = this.#transact([...dumps, clear, ...after]);
    release(Infinity);
    assert.doesNotMatch(shown(answer), /^-/, line);
    return { outcome: [shown(answer), seen, this.#transact(dumps)].join('\n'), requests };
  }

  isAtomic(line: string, states: States): boolean {
    const first = this.#run(line, states, Infinity);
    const serial = [first.outcome, this.#run(line, states, 0).outcome];
    assert.notEqual(serial[0], serial[1], `the two serial orders of ${line} and the transaction differ`);
    for (let count = 1; count < first.requests; count++)
      if (!serial.includes(this.#run(line, states, count).outcome)) return false;
    return true;
  }

  /** Names of the commands that are not atomic. */
  torn(): string[] {
    const lines = MULTI_KEY_SAMPLES.filter(([line, states]) => !this.isAtomic(line, states));
    return [...new Set(lines.map(([line]) => line.split(' ')[0]!))];
  }
}

function namesSeveralKeys({ keys }: CommandSpec): boolean {
  if (keys === undefined || keys.flags === 'not_key') return false;
  const { first, last, step: _step, flags: _flags, ...rules } = keys;
  return first !== last || Object.keys(rules).length > 0;
}

async function dispatcherWith(mutant: string): Promise<typeof Dispatcher> {
  type Module = typeof import('../../../src/commands/dispatcher.ts');
  return (await loadMutant<Module>(mutant, 'src/commands/dispatcher.ts')).Dispatcher;
}

describe('multi-key commands in one slot', () => {
  it('all have a sample', () => {
    const sampled = new Set(MULTI_KEY_SAMPLES.map(([line]) => line.split(' ')[0]));
    const specs = COMMANDS.flatMap((spec) => [spec, ...(spec.subcommands ?? [])]);
    const missing = specs.filter((spec) => namesSeveralKeys(spec) && !sampled.has(spec.name));
    // WATCH returns no data, and EXEC checks all watched keys in one transaction. The subcommands of DURE.LOAD treat
    // each key independently.
    assert.deepEqual(
      missing.map(({ name }) => name),
      ['siblings', 'overfill', 'steps', 'watch'],
    );
  });

  const settings: readonly Setting[] = [
    { policy: 'PC/EC' },
    { policy: 'PA/EC' },
    { policy: 'PA/EL' },
    { policy: 'PC/EC', database: 5 },
    { policy: 'PA/EC', prefix: 'dure.with PC/EC do ' },
    { policy: 'PC/EC', prefix: 'dure.with PC/EC do ', database: 1, isPipelined: true },
    { policy: 'PA/EC', isPipelined: true },
  ];
  for (const setting of settings)
    it(`are atomic: ${JSON.stringify(setting)}`, () =>
      assert.deepEqual(new AtomicityChecker(setting).torn(), []));

  it('are found torn with the mutant mget-not-atomic', async () => {
    const checker = new AtomicityChecker({ policy: 'PC/EC' }, await dispatcherWith('mget-not-atomic'));
    const reads =
      'mget lcs pfcount exists touch xread sintercard sinter sunion sdiff zintercard zinter zunion zdiff json.mget';
    assert.deepEqual(checker.torn(), reads.split(' '));
  });

  it('are found torn with the mutant with-policy-not-atomic', async () => {
    const setting: Setting = { policy: 'PC/EC', prefix: 'dure.with PC/EC do ' };
    const checker = new AtomicityChecker(setting, await dispatcherWith('with-policy-not-atomic'));
    assert.deepEqual(checker.torn(), 'mset msetnx bitop pfmerge del unlink rename renamenx copy'.split(' '));
  });
});
