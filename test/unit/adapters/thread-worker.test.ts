/** The storage engine with its worker on a real thread, on a real directory. */

import assert from 'node:assert/strict';
import { execFile } from 'node:child_process';
import { closeSync, mkdtempSync, openSync, readdirSync, rmSync, writeSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { type TestContext, test } from 'node:test';
import { promisify } from 'node:util';
import { Worker } from 'node:worker_threads';
import { engineDependencies } from '../../../src/adapters/storage/engine-dependencies.ts';
import {
  startThread,
  ThreadWorker,
  type ThreadWorkerOptions,
} from '../../../src/adapters/storage/thread-worker.ts';
import type { ByteString } from '../../../src/base/bytes.ts';
import type { CodedError } from '../../../src/base/errors.ts';
import { Prng } from '../../../src/base/prng.ts';
import { EngineStorage } from '../../../src/engine/storage.ts';
import type { TaskInput, WorkerReport } from '../../../src/engine/worker-port.ts';
import type { Log } from '../../../src/ports/log.ts';
import { rowKeyOf } from '../../../src/rows/key.ts';
import { seed } from '../../support/seed.ts';
import { until } from '../../support/wait.ts';

const keyCount = 400;

/** An engine with short logs, a model of its content, and the tasks of its thread. */
class Store {
  readonly directory = mkdtempSync(join(tmpdir(), 'dure-thread-'));
  readonly events: string[] = [];
  readonly threads: Worker[] = [];
  /** The kinds of the tasks that were assigned to a thread, and of those that it completed. */
  readonly assigned: string[] = [];
  readonly done = new Set<string>();
  engine!: EngineStorage;
  /** Called right after a task is assigned to a thread. */
  onTask: (task: TaskInput) => void = () => {};
  readonly #model = new Map<ByteString, Uint8Array | undefined>();
  readonly #prng = new Prng(seed);
  #closed: Promise<CodedError | undefined> | undefined;

  constructor(t: TestContext, options: Partial<ThreadWorkerOptions> = {}, largeBytes?: number) {
    this.open(options, largeBytes);
    t.after(async () => {
      await this.close();
      rmSync(this.directory, { recursive: true });
    });
  }

  open(options: Partial<ThreadWorkerOptions> = {}, largeBytes = 2 ** 30): void {
    const { directory } = this;
    const log: Log = { write: (_level, event) => void this.events.push(event) };
    const start = (): Worker => this.#watched(startThread(directory));
    const worker = new ThreadWorker({ directory, log, storeBytesMin: 0, start, ...options });
    const parts = { ...engineDependencies(directory), random: this.#prng, log, worker };
    this.engine = new EngineStorage({ ...parts, logBytes: 32 * 1024, largeBytes });
    this.#closed = undefined;
  }

  close(): Promise<CodedError | undefined> {
    this.#closed ??= new Promise((resolve) => this.engine.close(resolve));
    return this.#closed;
  }

  /** Writes batches until `isEnough` holds or the engine is closed. */
  async writeUntil(isEnough: (batches: number) => boolean): Promise<void> {
    const prng = this.#prng;
    for (let batches = 0; this.#closed === undefined && !isEnough(batches); batches++) {
      assert.ok(batches < 20_000, 'the condition is never met');
      const batch = Array.from({ length: 8 }, () => {
        // With zeros it would be a tombstone, which is not counted.
        const value = new Uint8Array(prng.pick([60, 300, 1000])).fill(1);
        for (let i = value.length / 2; i < value.length; i++) value[i] = prng.u32();
        return { key: rowKeyOf(`k${prng.below(keyCount)}`), value: prng.chance(0.1) ? undefined : value };
      });
      assert.equal(await new Promise((done) => this.engine.write(batch, 'interval', done)), undefined);
      for (const { key, value } of batch) this.#model.set(key, value);
    }
  }

  async check(): Promise<void> {
    const { engine } = this;
    for (const [key, value] of this.#model) assert.deepEqual(engine.get(key), value);
    assert.equal(engine.loss, undefined);
    await until(() => {
      engine.tick();
      return engine.countRows([0, 0x4000]).isExact;
    }, 'rows are counted');
    const rows = [...this.#model.values()].filter((value) => value !== undefined).length;
    assert.equal(engine.countRows([0, 0x4000]).rows, rows);
  }

  /** Overwrites some bytes near the start of a file. */
  damage(name: string): void {
    const file = openSync(join(this.directory, name), 'r+');
    writeSync(file, 'not what was written', 80);
    closeSync(file);
  }

  #watched(thread: Worker): Worker {
    this.threads.push(thread);
    const post = thread.postMessage.bind(thread);
    thread.postMessage = (task: TaskInput) => {
      post(task);
      this.assigned.push(task.spec.kind);
      this.onTask(task);
    };
    thread.on('message', ({ kind }: WorkerReport) => {
      if (kind === 'done') this.done.add(this.assigned.at(-1)!);
      if (kind === 'log-damaged') this.done.add(kind);
    });
    return thread;
  }
}

for (const largeBytes of [2 ** 30, 0]) {
  test(`a thread flushes, compacts and garbage-collects a ${largeBytes === 0 ? 'large' : 'small'} store, which equals a Map`, async (t) => {
    const store = new Store(t, {}, largeBytes);
    await store.writeUntil((batches) => batches > 400 && store.done.size === 3);
    await store.check();
    assert.deepEqual([store.threads.length, store.events], [1, []]);
    assert.equal(await store.close(), undefined);
    store.open({}, largeBytes);
    await store.check();
  });
}

test('no thread is started until the store has grown', async (t) => {
  const store = new Store(t, { storeBytesMin: 150_000 });
  await store.writeUntil((batches) => batches === 15);
  await until(() => readdirSync(store.directory).some((name) => name.startsWith('keys')), 'a flush');
  assert.equal(store.threads.length, 0);
  await store.writeUntil(() => store.done.has('value-log-gc'));
  await store.check();
});

for (const kind of ['flush', 'compact', 'value-log-gc']) {
  test(`close during a task (${kind}) ends the thread first, and loses nothing`, async (t) => {
    const store = new Store(t);
    store.onTask = ({ spec }) => {
      if (spec.kind === kind && store.assigned.length > 5) queueMicrotask(() => void store.close());
    };
    await store.writeUntil(() => false);
    assert.equal(await store.close(), undefined);
    assert.deepEqual([store.threads[0]!.threadId, store.events], [-1, []]);
    store.onTask = () => {};
    store.open();
    await store.writeUntil((batches) => batches === 50);
    await store.check();
  });
}

test('the death of the thread is logged, and the main thread takes over its tasks', async (t) => {
  const store = new Store(t);
  store.onTask = ({ spec }) => {
    if (spec.kind === 'value-log-gc') void store.threads[0]!.terminate();
  };
  await store.writeUntil(() => store.events.length > 0);
  // Many times more than the engine accepts without background jobs.
  await store.writeUntil((batches) => batches === 300);
  await store.check();
  assert.deepEqual([store.threads.length, store.events], [1, ['storage-worker-failed']]);
});

const failedStarts: Record<string, () => Worker> = {
  'cannot be created': () => assert.fail('no threads here'),
  'cannot load its module': () => new Worker(new URL('./not-there.ts', import.meta.url)),
};
for (const [failure, start] of Object.entries(failedStarts)) {
  test(`the main thread takes over if the thread ${failure}`, async (t) => {
    const store = new Store(t, { start });
    await store.writeUntil((batches) => batches === 300);
    await store.check();
    assert.deepEqual(store.events, ['storage-worker-failed']);
  });
}

test('a log that the thread finds corrupted is flushed from the memtable', async (t) => {
  const store = new Store(t, {}, -1);
  await store.writeUntil((batches) => batches === 2);
  store.damage('log-1');
  await store.writeUntil(() => store.assigned.length > 0);
  await until(() => !readdirSync(store.directory).includes('log-1'), 'the flush');
  assert.ok(store.done.has('log-damaged'));
  await store.check();
});

test('corruption that the thread finds in an SSTable is reported as a loss, also after a restart', async (t) => {
  const store = new Store(t);
  // The tables of the task are live, and are not deleted until it ends.
  store.onTask = ({ tree }) => {
    for (const { number } of tree.runs.flatMap(({ tables }) => tables)) store.damage(`keys-${number}`);
  };
  await store.writeUntil(() => store.events.includes('storage-loss-found'));
  store.onTask = () => {};
  const tasks = store.assigned.length;
  await store.writeUntil(() => store.assigned.length > tasks);
  await store.close();
  store.open();
  assert.match(store.engine.loss ?? '', /rows in SSTable \d+ are damaged/);
});

for (const ending of ['', 'await new Promise((done) => storage.close(done));']) {
  test(`a process exits by itself ${ending === '' ? 'with the thread idle' : 'after close'}, and not before its writes`, async (t) => {
    const directory = mkdtempSync(join(tmpdir(), 'dure-thread-'));
    t.after(() => rmSync(directory, { recursive: true }));
    const source = (path: string): string => JSON.stringify(import.meta.resolve(`../../../src/${path}`));
    const program = `
      import { DiskStorage } from ${source('adapters/storage/disk-storage.ts')};
      import { SecureRandom } from ${source('adapters/random.ts')};
      process.on('worker', () => console.log('thread'));
      const log = { write: (_level, event) => console.log(event) };
      const options = { random: new SecureRandom(), log, durability: 'interval', logBytes: 2 ** 20 };
      const storage = new DiskStorage(process.argv[1], options);
      for (let i = 0; i < 200; i++) {
        await new Promise((done) => storage.write([{ key: 'k' + i, value: new Uint8Array(50_000) }], 'interval', done));
      }
      ${ending}
      console.log('written');`;
    const flags = ['--input-type=module', '--eval', program, directory];
    const { stdout } = await promisify(execFile)(process.execPath, flags, { timeout: 180_000 });
    assert.equal(stdout, 'thread\nwritten\n');
  });
}
