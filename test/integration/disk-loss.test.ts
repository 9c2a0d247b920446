/**
 * One node of three has its disk lost, restored from an old copy, damaged or truncated, while strict reads run at all
 * nodes. Every read returns the acknowledged value, and the node is rebuilt.
 */

import assert from 'node:assert/strict';
import { cpSync, existsSync, readdirSync, readFileSync, rmSync, truncateSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { after, before, describe, it } from 'node:test';
import { Redis } from 'ioredis';
import type { StatusResponse } from '../../src/http/status.ts';
import { TestCluster } from '../support/cluster.ts';
import { DURE, run, type TestProcess } from '../support/process.ts';
import { delay, until } from '../support/wait.ts';

/** The longest time that the rebuild may take. */
const rebuildMsMax = 20_000;

/** Strict reads and writes at every node. Each read is compared with the last acknowledged write. */
class Load {
  readonly values: Map<string, string> = new Map();
  readonly wrong: string[] = [];
  reads = 0;
  failures = 0;
  #stop = false;
  readonly #clients: readonly Redis[];
  #loops: Promise<void>[] = [];

  constructor(cluster: TestCluster) {
    this.#clients = [0, 1, 2].map((i) => {
      const client = new Redis({
        host: '127.0.0.1',
        port: cluster.respPort(i),
        retryStrategy: () => 50,
        maxRetriesPerRequest: 0,
        enableOfflineQueue: false,
      });
      client.on('error', () => {});
      return client;
    });
  }

  async fill(count: number): Promise<void> {
    await until(() => this.#clients.every(({ status }) => status === 'ready'), 'the clients are connected');
    for (let start = 0; start < count; start += 100) {
      const part = Array.from({ length: 100 }, (_, i) => this.#write(0, `k${start + i}`, 'first'));
      await Promise.all(part);
    }
    assert.equal(this.failures, 0);
  }

  async #write(client: number, key: string, value: string): Promise<void> {
    try {
      await this.#clients[client]!.set(key, value);
      this.values.set(key, value);
    } catch {
      this.failures++;
      // The outcome is unknown, so the key is no longer checked.
      this.values.delete(key);
    }
  }

  async #read(client: number, key: string): Promise<void> {
    const expected = this.values.get(key);
    if (expected === undefined) return;
    try {
      const seen = await this.#clients[client]!.get(key);
      this.reads++;
      if (seen !== expected && this.values.get(key) === expected) this.wrong.push(`${key}: ${seen}`);
    } catch {
      this.failures++;
    }
  }

  /** Each loop has its own keys, so that their expected values are certain. */
  begin(): void {
    this.#stop = false;
    this.#loops = [0, 1, 2].map((client) => this.#loop(client));
  }

  async #loop(client: number): Promise<void> {
    const keys = [...this.values.keys()].filter((_, i) => i % 3 === client);
    for (let i = 0; !this.#stop; i++) {
      const key = keys[(i * 7919) % keys.length]!;
      if (i % 10 === 0) await this.#write(client, key, `value ${i}`);
      else await this.#read(client, key);
      if (i % 10 === 5) await delay(2);
    }
  }

  async end(): Promise<void> {
    this.#stop = true;
    await Promise.all(this.#loops);
    assert.deepEqual(this.wrong, []);
  }

  /** Reads every acknowledged value through one node. */
  async readAll(client: number): Promise<void> {
    await until(() => this.#clients[client]!.status === 'ready', 'the client is connected');
    const before = this.failures;
    const keys = [...this.values.keys()];
    for (let start = 0; start < keys.length; start += 100) {
      await Promise.all(keys.slice(start, start + 100).map((key) => this.#read(client, key)));
    }
    assert.equal(this.failures, before);
    assert.deepEqual(this.wrong, []);
  }

  close(): void {
    this.#stop = true;
    for (const client of this.#clients) client.disconnect();
  }
}

describe('lost and damaged disks', () => {
  let cluster: TestCluster;
  let load: Load;
  let started: TestProcess;
  const node = 2;

  before(async () => {
    const flags = ['--partitions', '64'];
    cluster = await TestCluster.start({ flags, hasLongTimeouts: true });
    load = new Load(cluster);
    await load.fill(2000);
  });
  after(async () => {
    load.close();
    await cluster.close();
  });

  function dataDir(): string {
    return join(cluster.directory, cluster.node(node).id, 'data');
  }

  function storeFiles(kind: string): string[] {
    const store = join(dataDir(), 'store');
    return readdirSync(store).flatMap((name) => (name.startsWith(kind) ? [join(store, name)] : []));
  }

  async function past(): Promise<NonNullable<StatusResponse['past']>> {
    const response = await fetch(`http://127.0.0.1:${cluster.node(node).httpPort}/status`);
    const { past } = (await response.json()) as StatusResponse;
    assert.ok(past !== undefined);
    return past;
  }

  /** Kills the node, applies `damage` to its disk, restarts it, and waits until it is rebuilt. */
  async function rebuildAfter(damage: () => void): Promise<{ tookMs: number; generation: number }> {
    const readsBefore = load.reads;
    load.begin();
    await until(() => load.reads > readsBefore + 200, 'the load runs');
    await cluster.kill(node);
    damage();
    const from = performance.now();
    started = await cluster.restart(node);
    let progress = await past().catch(() => undefined);
    await until(
      async () => {
        // A node that finds damaged SSTables exits, and a supervisor would restart it.
        if (started.ended) {
          assert.equal(
            started.child.exitCode ?? started.child.signalCode,
            4,
            started.stdout + started.stderr,
          );
          await cluster.kill(node);
          started = await cluster.restart(node);
        }
        progress = await past().catch(() => undefined);
        return progress?.whole === true;
      },
      () => `${JSON.stringify(progress)}\n${started.stdout}`,
      rebuildMsMax,
    );
    const tookMs = performance.now() - from;
    await load.end();
    await load.readAll(node);
    return { tookMs, generation: progress!.generation };
  }

  it('an empty disk is rebuilt', async (test) => {
    const { tookMs, generation } = await rebuildAfter(() => rmSync(dataDir(), { recursive: true }));
    assert.equal(generation, 1);
    assert.match(started.stdout, /disk-lost-rows/);
    test.diagnostic(
      `rebuilt after ${Math.round(tookMs)} ms, ${load.reads} strict reads, ${load.failures} failed`,
    );
  });

  it('an older copy of the disk is detected and rebuilt', async (test) => {
    const copy = join(cluster.directory, 'copy');
    await cluster.kill(node, 'SIGTERM');
    cpSync(dataDir(), copy, { recursive: true });
    await cluster.restart(node);
    const { tookMs, generation } = await rebuildAfter(() => {
      rmSync(dataDir(), { recursive: true });
      cpSync(copy, dataDir(), { recursive: true });
    });
    assert.equal(generation, 2);
    assert.match(started.stdout, /older copy/);
    test.diagnostic(`rebuilt after ${Math.round(tookMs)} ms`);
  });

  it('a truncated WAL is detected by the node itself', async () => {
    const { generation } = await rebuildAfter(() => {
      for (const log of storeFiles('log-')) truncateSync(log, 0);
    });
    assert.equal(generation, 3);
    assert.match(started.stdout, /were durable but are missing/);
  });

  it('a store that cannot be opened is quarantined, and a new one is rebuilt', async () => {
    const { generation } = await rebuildAfter(() => {
      // Without its WAL and its manifests, the store cannot know which files belong to it.
      for (const file of [...storeFiles('log-'), ...storeFiles('manifest-')]) writeFileSync(file, 'nonsense');
      writeFileSync(join(dataDir(), 'store', 'keys-99'), 'nonsense');
    });
    assert.equal(generation, 4);
    assert.match(started.stdout, /"event":"storage-quarantined"/);
    const quarantined = readdirSync(dataDir()).filter((name) => name.startsWith('damaged-'));
    assert.equal(quarantined.length, 1);
    assert.ok(existsSync(join(dataDir(), quarantined[0]!, 'store', 'manifest-0')));
  });

  it('flipped bytes in files are never served', async (test) => {
    let flipped = 0;
    const { tookMs } = await rebuildAfter(() => {
      for (const file of ['log-', 'keys-', 'cold-'].flatMap(storeFiles)) {
        const bytes = readFileSync(file);
        for (let at = 500; at < bytes.length; at += 4096, flipped++) bytes[at]! ^= 0x10;
        writeFileSync(file, bytes);
      }
    });
    assert.ok(flipped > 10, `${flipped} bytes flipped`);
    test.diagnostic(`${flipped} bytes flipped, rebuilt after ${Math.round(tookMs)} ms`);
  });

  it('the rebuilt node serves every row without its peers', async () => {
    const relaxed = await run([...DURE, 'policy', 'set', '', 'PA/EL', '--data-dir', cluster.directory]);
    assert.equal(relaxed.code, 0, relaxed.stderr);
    for (const index of [0, 1, node]) await cluster.kill(index, 'SIGTERM');
    await cluster.restart(node);
    await load.readAll(node);
  });
});
