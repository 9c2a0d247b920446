/** Three nodes of a release, with TLS between them and under load, which a test replaces one at a time. */

import assert from 'node:assert/strict';
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import type { EmbeddedNode } from '../../embed/index.ts';
import { makeAuthority } from '../../src/adapters/net/certificate-authority.ts';
import { useCollections, useStrings } from './commands.ts';
import { Load } from './load.ts';
import { Nodes } from './nodes.ts';
import { crossesSlots, installReleased, type Release, type ReleasedPackage } from './package.ts';
import { presentClient, releasedModules, useClient, useEmbedded } from './programs.ts';
import { UpdateLoad } from './update-load.ts';

export const FOUNDERS: readonly string[] = ['n1', 'n2', 'n3'];

/** Returns the settings for TLS between nodes, with a new certificate authority in `directory`. */
function peerTls(directory: string): object {
  const { cert, key } = makeAuthority('dure');
  const peers = {
    authorityFile: join(directory, 'authority.crt'),
    authorityKeyFile: join(directory, 'authority.key'),
  };
  writeFileSync(peers.authorityFile, cert);
  writeFileSync(peers.authorityKeyFile, key);
  return { peers };
}

export class RollingUpgrade {
  readonly installed: ReleasedPackage;
  /** The founders, and `n4` and `app`, which may join. */
  readonly nodes: Nodes;
  readonly load: Load = new Load();
  readonly updates: UpdateLoad;
  readonly #directory: string = mkdtempSync(join(tmpdir(), 'dure-upgrade-'));
  readonly #security: object = peerTls(this.#directory);
  #app: EmbeddedNode<unknown> | undefined;

  constructor(release: Release) {
    this.installed = installReleased(release, join(this.#directory, 'program'));
    this.nodes = new Nodes(this.#directory, [...FOUNDERS, 'n4', 'app'], {
      ...this.#security,
      partitions: 16,
      // A machine that is busy with other tests is no fault of a release.
      limits: { requestTimeoutMs: '10s', silenceMaxMs: '3s', repairIntervalMs: '5s' },
    });
    this.updates = new UpdateLoad(this.nodes, crossesSlots(release));
  }

  get #addresses(): string[] {
    return FOUNDERS.map((name) => `127.0.0.1:${this.nodes.redisPort(name)}`);
  }

  /** Starts the nodes of the release and the load. */
  async start(): Promise<void> {
    const { nodes, load, installed } = this;
    await nodes.startAll(installed.command, FOUNDERS);
    await nodes.settled();
    await load.addClient(await releasedModules(installed), 'released', this.#addresses);
    await load.addClient(await presentClient(), 'present', this.#addresses);
    load.addTerminals(nodes);
    load.work((i) => this.updates.round(i));
  }

  async end(): Promise<void> {
    await this.load.end();
    await this.#app?.close({ graceMs: 0 });
    await this.nodes.end();
    rmSync(this.#directory, { recursive: true, force: true, maxRetries: 3 });
  }

  /** Pauses the load, since replicas that are compared while a busy machine keeps writing may differ each time. */
  settled(): Promise<void> {
    return this.load.pausedFor(() => this.nodes.settled());
  }

  /** Stops a node, and starts `command` on the same data. */
  async replace(name: string, command: readonly string[], signal: NodeJS.Signals = 'SIGTERM'): Promise<void> {
    await this.nodes.stop(name, signal);
    this.nodes.spawn(name, command, FOUNDERS);
    await this.nodes.ready(name);
    await this.settled();
  }

  /** Uses every feature through every node. @param round keeps the keys of two calls apart */
  async useCommands(round: string): Promise<void> {
    await useStrings(this.nodes, round);
    await useCollections(this.nodes, round);
  }

  async usePresentClient(prefix: string): Promise<void> {
    await useClient(await presentClient(), this.#addresses, prefix);
  }

  /** Uses the client of the release, and has an embedded node of the release join. */
  async useReleasedPrograms(): Promise<void> {
    const { nodes } = this;
    const released = await releasedModules(this.installed);
    await useClient(released, this.#addresses, 'z:');
    const app = await useEmbedded(released, {
      ...this.#security,
      nodeId: 'app',
      dataDir: nodes.dataOf('app'),
      join: FOUNDERS.map((name) => nodes.url(name, '')),
      ports: { peer: nodes.redisPort('app') + 1000 },
    });
    this.#app = app;
    assert.equal(app.members().length, nodes.terminals.size + 1);
    await app.put('from the application', 'x');
    assert.equal(await nodes.ask('n2', 'GET', 'from the application'), '"x"');
  }

  /** Ends the load, and asserts that none of its SETs failed or was lost. */
  async verifyLoad(): Promise<void> {
    const { nodes, load } = this;
    await load.proceed();
    await load.end();
    assert.deepEqual(load.failures, []);
    assert.ok(load.acknowledged.size > 100);
    for (const name of nodes.terminals.keys()) {
      for (const [key, value] of load.acknowledged)
        assert.equal(await nodes.ask(name, 'DURE.WITH', 'PC/EC', 'DO', 'GET', key), value);
    }
    for (const { stdout, stderr } of nodes.processes.values())
      assert.doesNotMatch(stdout + stderr, /frame-damaged|"event":"crashed"/);
  }
}
