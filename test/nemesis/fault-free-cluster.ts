/**
 * A `NemesisCluster` without proxies or small disks, for tests that inject their own faults. `close` also closes its
 * clients and removes its temporary directory.
 */

import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { until } from '../support/wait.ts';
import { type Client, openClients } from './clients.ts';
import { NemesisCluster } from './cluster.ts';
import { closeHttp } from './http.ts';

export interface FaultFreeOptions {
  /** Part of the temporary directory's name. */
  readonly name: string;
  readonly nodes: number;
  /** The number of additional nodes that may join; 0 by default. */
  readonly spares?: number;
  /** A directory to use and keep, instead of a temporary one. */
  readonly directory?: string | undefined;
  /** Additional settings of every node. */
  readonly settings?: Readonly<Record<string, unknown>>;
}

export class FaultFreeCluster {
  readonly cluster: NemesisCluster;
  readonly #cleanUp: () => void;
  readonly #clients: Client[] = [];

  private constructor(cluster: NemesisCluster, cleanUp: () => void) {
    this.cluster = cluster;
    this.#cleanUp = cleanUp;
  }

  /** Starts the nodes, and waits until each is ready and sees all others. */
  static async open({
    name,
    nodes,
    spares = 0,
    directory,
    settings = {},
  }: FaultFreeOptions): Promise<FaultFreeCluster> {
    const own = directory ?? mkdtempSync(join(tmpdir(), `dure-${name}-`));
    const cleanUp = (): void => {
      if (directory === undefined) rmSync(own, { recursive: true, force: true, maxRetries: 3 });
    };
    try {
      const options = { smallDisks: [], links: false, settings } as const;
      return new FaultFreeCluster(
        await NemesisCluster.start({ nodes, spares, directory: own, ...options }),
        cleanUp,
      );
    } catch (error) {
      cleanUp();
      throw error;
    }
  }

  /** The Redis ports of the current nodes. */
  get ports(): number[] {
    return this.cluster.nodes.map(({ respPort }) => respPort);
  }

  /** Opens clients for the current nodes, and waits until all are connected. */
  async clients(open: (ports: readonly number[]) => Client[] = openClients): Promise<readonly Client[]> {
    const clients = open(this.ports);
    this.#clients.push(...clients);
    await until(() => clients.every((client) => client.isUp()), 'every client is connected');
    return clients;
  }

  async close(): Promise<void> {
    for (const client of this.#clients) client.close();
    await this.cluster.close();
    closeHttp();
    this.#cleanUp();
  }
}
