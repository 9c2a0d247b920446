/**
 * Batches, transactions and locks of keyv, redis-py and Django's cache, unmodified, while the node that they are
 * connected to is killed. They reach the cluster through one address, as with a load balancer or a Kubernetes Service.
 */

import assert from 'node:assert/strict';
import { after, before, describe, it } from 'node:test';
import { fileURLToPath } from 'node:url';
import { createKeyv } from '@keyv/redis';
import type { Keyv } from 'keyv';
import { TestCluster } from '../support/cluster.ts';
import { Link } from '../support/link.ts';
import { TestProcess } from '../support/process.ts';
import { type Python, pythonWithDjango } from '../support/tools.ts';
import { until } from '../support/wait.ts';

const program = fileURLToPath(new URL('python/batches.py', import.meta.url));
/** The successful rounds that each library must run before the kill, and after it. */
const rounds = 10;
const timeoutMs = 60_000;

/** The running workload of one library. */
interface Workload {
  /** The successful rounds so far; the minimum if there are several kinds. */
  readonly rounds: () => number;
}

/** Runs rounds of keyv batches, and reads each back. */
class KeyvBatches implements Workload {
  readonly keyv: Keyv<unknown>;
  readonly errors: unknown[] = [];
  #rounds = 0;
  #isEnding = false;
  readonly #end: Promise<void>;

  constructor(url: string) {
    this.keyv = createKeyv(url, { namespace: 'batch', throwOnErrors: true });
    // With a listener, a failed call reports its error there, and returns an empty result.
    this.keyv.on('error', (error) => this.errors.push(error));
    this.#end = this.#run();
    // `end` reports the error.
    this.#end.catch(() => {});
  }

  readonly rounds = (): number => this.#rounds;

  end(): Promise<void> {
    this.#isEnding = true;
    return this.#end;
  }

  async #run(): Promise<void> {
    const keys = Array.from({ length: 20 }, (_, i) => `page:${i}`);
    const [gone, kept] = [keys.slice(0, 10), keys.slice(10)];
    while (!this.#isEnding) {
      const round = this.#rounds + 1;
      const errorCount = this.errors.length;
      await this.keyv.setMany(keys.map((key) => ({ key, value: { round }, ttl: 300_000 })));
      const seen: unknown[] = await this.keyv.getMany(keys);
      await this.keyv.deleteMany(gone);
      seen.push(...(await this.keyv.getMany([...gone, ...kept])));
      if (this.errors.length > errorCount) continue;
      const values = keys.map(() => ({ round }));
      assert.deepEqual(seen, [...values, ...gone.map(() => undefined), ...values.slice(gone.length)]);
      this.#rounds = round;
    }
  }
}

/** A run of `python/batches.py`. */
class PythonBatches implements Workload {
  readonly #process: TestProcess;
  readonly #parts: number;

  /** @param parts the number of kinds of rounds that the program counts */
  constructor({ argv, env }: Python, library: string, port: number, parts: number) {
    this.#process = new TestProcess([...argv, program, library, String(port)], { env });
    this.#parts = parts;
  }

  readonly rounds = (): number => {
    assert.ok(!this.#process.ended, this.#process.stderr);
    const latest = new Map(
      [...this.#process.stdout.matchAll(/^(\w+) (\d+)$/gm)].map(([, name, round]) => [name, Number(round)]),
    );
    return latest.size < this.#parts ? 0 : Math.min(...latest.values());
  };

  async end(): Promise<Record<string, unknown> & { readonly errors: string[] }> {
    this.#process.child.stdin!.end();
    const { code, stdout, stderr } = await this.#process.finished(timeoutMs);
    assert.equal(code, 0, stderr);
    return JSON.parse(stdout.trimEnd().split('\n').at(-1)!);
  }

  kill(): void {
    this.#process.child.kill('SIGKILL');
  }
}

/** Five nodes have several groups, so batches and transactions are wide. */
const nodeCount = 5;

describe('batches and transactions of libraries', () => {
  const python = pythonWithDjango();
  const skip = python === undefined && 'SKIPPED: Django is not installed (node scripts/ensure-tools.ts)';
  let cluster: TestCluster;
  let balancer: Link;
  let keyv: KeyvBatches;
  let redisPy: PythonBatches;
  let django: PythonBatches;

  before(async () => {
    cluster = await TestCluster.start({ nodes: nodeCount, flags: ['--partitions', '64'] });
    balancer = await Link.open(cluster.respPort(0));
    const { port } = balancer;

    keyv = new KeyvBatches(`redis://127.0.0.1:${port}`);
    const workloads: Workload[] = [keyv];
    if (python !== undefined) {
      redisPy = new PythonBatches(python, 'redis', port, 4);
      django = new PythonBatches(python, 'django', port, 2);
      workloads.push(redisPy, django);
    }
    const untilRounds = (goals: readonly number[], description: string): Promise<void> =>
      until(
        () => workloads.every((workload, i) => workload.rounds() >= goals[i]!),
        () =>
          `${description}: ${workloads.map((workload, i) => `${workload.rounds()} of ${goals[i]} rounds`).join(', ')}`,
        timeoutMs,
      );
    await untilRounds(
      workloads.map(() => rounds),
      'every library has run its first rounds',
    );
    await cluster.kill(0);
    balancer.retarget(cluster.respPort(1));
    // The round that the kill interrupted does not count.
    await untilRounds(
      workloads.map((workload) => workload.rounds() + rounds + 1),
      'every library continues after the kill',
    );
  });
  after(async () => {
    redisPy?.kill();
    django?.kill();
    await keyv?.end().catch(() => {});
    await keyv?.keyv.disconnect();
    await balancer?.close();
    await cluster?.close();
  });

  it('keyv reads back its setMany and deleteMany of keys in many slots', async (test) => {
    await keyv.end();
    test.diagnostic(`${keyv.rounds()} rounds, ${keyv.errors.length} calls failed: ${keyv.errors.join('; ')}`);
  });

  it('redis-py runs its default pipeline() and lock(), and its WATCH loop sells no ticket twice', {
    skip,
  }, async (test) => {
    const { sold, numbers, gone, unknown, errors, ...rest } = await redisPy.end();
    test.diagnostic(`${sold} sold, ${unknown} unknown, ${errors.length} calls failed: ${errors.join('; ')}`);
    assert.deepEqual(rest, { wrong: [] });
    assert.equal(numbers, sold, 'no ticket is sold twice');
    const [least, most] = [Number(sold), Number(sold) + Number(unknown)];
    assert.ok(
      least <= Number(gone) && Number(gone) <= most,
      `the stock fell by ${gone}, not by ${least} to ${most}`,
    );
  });

  it("Django's cache runs set_many, get_many and delete_many, and add grants no lock twice", {
    skip,
  }, async (test) => {
    const { won, jobs, errors, ...rest } = await django.end();
    test.diagnostic(`${won} locks, ${errors.length} calls failed: ${errors.join('; ')}`);
    assert.deepEqual(rest, { wrong: [] });
    assert.equal(won, jobs, 'no lock is granted twice');
    assert.ok(Number(jobs) > 0);
  });
});
