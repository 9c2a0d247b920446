/**
 * Batches, transactions and locks of unmodified libraries: keyv, redis-py and Django's cache, all at work when the node that
 * they are connected to is killed. They reach the cluster by one address, as that of a balancer or a Service of Kubernetes.
 */

import assert from 'node:assert/strict';
import { after, before, describe, it } from 'node:test';
import { fileURLToPath } from 'node:url';
import { createKeyv } from '@keyv/redis';
import type { Keyv } from 'keyv';
import { createClient } from 'redis';
import { TestCluster } from '../support/cluster.ts';
import { Link } from '../support/link.ts';
import { TestProcess } from '../support/process.ts';
import { type Python, pythonWithDjango } from '../support/tools.ts';
import { until } from '../support/wait.ts';

const program = fileURLToPath(new URL('python/batches.py', import.meta.url));
/** Good rounds of each before the node is killed, and after. */
const rounds = 10;
const patienceMs = 60_000;

/** A library at work. */
interface Work {
  /** Good rounds so far, the least of all its parts. */
  readonly rounds: () => number;
}

/** Batches of keyv, round after round, each read back. */
class KeyvBatches implements Work {
  readonly keyv: Keyv<unknown>;
  readonly errors: unknown[] = [];
  #rounds = 0;
  #isEnding = false;
  readonly #end: Promise<void>;

  constructor(url: string) {
    this.keyv = createKeyv(url, { namespace: 'batch', throwOnErrors: true });
    this.keyv.on('error', () => {});
    this.#end = this.#run();
    // Whoever calls `end` is told.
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
      let seen: unknown[];
      try {
        await this.keyv.setMany(keys.map((key) => ({ key, value: { round }, ttl: 300_000 })));
        seen = await this.keyv.getMany(keys);
        await this.keyv.deleteMany(gone);
        seen.push(...(await this.keyv.getMany([...gone, ...kept])));
      } catch (error) {
        this.errors.push(error);
        continue;
      }
      const values = keys.map(() => ({ round }));
      assert.deepEqual(seen, [...values, ...gone.map(() => undefined), ...values.slice(gone.length)]);
      this.#rounds = round;
    }
  }
}

/** A run of `python/batches.py`, and what it found. */
class PythonBatches implements Work {
  readonly #started: TestProcess;
  readonly #parts: number;

  /** @param parts kinds of rounds that are counted */
  constructor({ argv, env }: Python, library: string, port: number, parts: number) {
    this.#started = new TestProcess([...argv, program, library, String(port)], { env });
    this.#parts = parts;
  }

  readonly rounds = (): number => {
    assert.ok(!this.#started.ended, this.#started.stderr);
    const latest = new Map(
      [...this.#started.stdout.matchAll(/^(\w+) (\d+)$/gm)].map(([, name, round]) => [name, Number(round)]),
    );
    return latest.size < this.#parts ? 0 : Math.min(...latest.values());
  };

  async end(): Promise<Record<string, unknown> & { readonly errors: string[] }> {
    this.#started.child.stdin!.end();
    const { code, stdout, stderr } = await this.#started.finished(patienceMs);
    assert.equal(code, 0, stderr);
    return JSON.parse(stdout.trimEnd().split('\n').at(-1)!);
  }

  kill(): void {
    this.#started.child.kill('SIGKILL');
  }
}

describe('batches and transactions of libraries, when a node is killed', () => {
  const python = pythonWithDjango();
  const skip = python === undefined && 'SKIPPED: Django is not installed (node scripts/ensure-tools.ts)';
  let cluster: TestCluster;
  let balancer: Link;
  let keyv: KeyvBatches;
  let redisPy: PythonBatches;
  let django: PythonBatches;

  before(async () => {
    cluster = await TestCluster.start({ flags: ['--partitions', '64'] });
    balancer = await Link.open(cluster.respPort(0));
    const { port } = balancer;
    const admin = createClient({ url: `redis://127.0.0.1:${cluster.respPort(1)}` });
    await admin.connect();
    await admin.sendCommand(['DURE.POLICY', 'SET', 'strict:', 'PC/EC']);
    admin.destroy();

    keyv = new KeyvBatches(`redis://127.0.0.1:${port}`);
    const works: Work[] = [keyv];
    if (python !== undefined) {
      redisPy = new PythonBatches(python, 'redis', port, 4);
      django = new PythonBatches(python, 'django', port, 2);
      works.push(redisPy, django);
    }
    const reach = (goals: readonly number[], what: string): Promise<void> =>
      until(
        () => works.every((work, i) => work.rounds() >= goals[i]!),
        () => `${what}: ${works.map((work, i) => `${work.rounds()} of ${goals[i]} rounds`).join(', ')}`,
        patienceMs,
      );
    await reach(
      works.map(() => rounds),
      'every library is at work',
    );
    await cluster.kill(0);
    balancer.retarget(cluster.respPort(1));
    // The round that the node took with it is not counted.
    await reach(
      works.map((work) => work.rounds() + rounds + 1),
      'every library goes on without the node',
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

  it('keyv: setMany, getMany and deleteMany of keys in many slots', async (test) => {
    await keyv.end();
    test.diagnostic(`${keyv.rounds()} rounds, ${keyv.errors.length} calls failed: ${keyv.errors.join('; ')}`);
  });

  it('redis-py: pipeline() as it is, lock(), and a loop around WATCH that sells no ticket twice', {
    skip,
  }, async (test) => {
    const { sold, numbers, gone, unknown, errors, ...rest } = await redisPy.end();
    test.diagnostic(`${sold} sold, ${unknown} unknown, ${errors.length} calls failed: ${errors.join('; ')}`);
    assert.deepEqual(rest, { wrong: [] });
    assert.equal(numbers, sold, 'no ticket is sold twice');
    const [least, most] = [Number(sold), Number(sold) + Number(unknown)];
    assert.ok(least <= Number(gone) && Number(gone) <= most, `${gone} gone, of ${least} to ${most}`);
  });

  it("Django's cache: set_many, get_many, delete_many, and add as a lock", { skip }, async (test) => {
    const { won, jobs, errors, ...rest } = await django.end();
    test.diagnostic(`${won} locks, ${errors.length} calls failed: ${errors.join('; ')}`);
    assert.deepEqual(rest, { wrong: [] });
    assert.equal(won, jobs, 'no lock is given twice');
    assert.ok(Number(jobs) > 0);
  });
});
