/** A cluster that `dure dev` runs from the build, with three nodes in each site. */

import { execFileSync } from 'node:child_process';
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { Redis } from 'ioredis';
import type { StatusResponse } from '../../src/http/status.ts';
import type { ClusterNode } from '../../src/main/dev/files.ts';
import { builtProgram } from '../cluster/dure-nodes.ts';
import { start, until } from '../cluster/processes.ts';

const checkout = fileURLToPath(new URL('../../', import.meta.url));

export class DevCluster {
  readonly #directory: string;
  readonly #clients: Redis[] = [];

  private constructor(directory: string) {
    this.#directory = directory;
  }

  static async start(directory: string, port: number, flags: readonly string[]): Promise<DevCluster> {
    const args = [...builtProgram(checkout), 'dev', '--data-dir', directory, '--port', `${port}`, ...flags];
    const dev = start('dure dev', process.execPath, args, `${directory}.txt`);
    const cluster = new DevCluster(directory);
    await until([dev], async () => (await cluster.#statuses()).every(({ verdict }) => verdict === 'well'));
    return cluster;
  }

  /** @param site undefined: all nodes */
  nodes(site?: string): ClusterNode[] {
    const file = JSON.parse(readFileSync(join(this.#directory, 'cluster.json'), 'utf8'));
    return (file.nodes as ClusterNode[]).filter((node) => site === undefined || node.site === site);
  }

  #statuses(site?: string): Promise<StatusResponse[]> {
    const statusOf = async ({ httpPort }: ClusterNode): Promise<StatusResponse> =>
      (await (await fetch(`http://127.0.0.1:${httpPort}/status`)).json()) as StatusResponse;
    return Promise.all(this.nodes(site).map(statusOf));
  }

  /** Returns the largest replication lag from one site to another, in milliseconds. */
  async lagMs(from: string, to: string): Promise<number> {
    const statuses = await this.#statuses(from);
    return Math.max(...statuses.map(({ sites }) => sites!.find(({ name }) => name === to)!.lagMs));
  }

  /** Opens a connection to each node of a site. */
  connect(site?: string): Redis[] {
    const clients = this.nodes(site).map(({ respPort }) => new Redis(respPort, { retryStrategy: null }));
    for (const client of clients) client.on('error', () => {});
    this.#clients.push(...clients);
    return clients;
  }

  async treat(site: string, treatment: 'kill' | 'revive', through: string): Promise<void> {
    const url = `http://127.0.0.1:${this.nodes(through)[0]!.httpPort}/app/nodes`;
    const headers = { 'content-type': 'application/json' };
    await Promise.all(
      this.nodes(site).map(({ id }) =>
        fetch(url, { method: 'POST', headers, body: JSON.stringify({ id, treatment }) }),
      ),
    );
  }

  /** Returns the TCP payload that the nodes of one site have sent to the peer ports of another, as `ss` reports it. */
  bytesSent(from: string, to: string): number {
    const sockets = execFileSync('ss', ['-tinpHO'], { encoding: 'utf8' }).split('\n');
    const [senders, receivers] = [this.nodes(from), this.nodes(to)];
    return sockets
      .filter((line) => senders.some(({ pid }) => line.includes(`pid=${pid},`)))
      .filter((line) => receivers.some(({ peerPort }) => line.split(/\s+/)[4]!.endsWith(`:${peerPort}`)))
      .reduce((sum, line) => sum + Number(/bytes_sent:(\d+)/.exec(line)?.[1] ?? 0), 0);
  }

  disconnect(): void {
    for (const client of this.#clients.splice(0)) client.disconnect();
  }
}
