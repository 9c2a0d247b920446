/** A replicator in the test's own process, with the real loader and key copier, and with hooks for faults. */

import type { Cluster } from '../../src/transfer/cluster.ts';
import { idOf } from '../../src/transfer/import/database-key.ts';
import { Findings } from '../../src/transfer/import/findings.ts';
import { DumpCopier } from '../../src/transfer/import/live/key-copier.ts';
import { LibraryCopier } from '../../src/transfer/import/live/library-copier.ts';
import { linearizableCluster } from '../../src/transfer/import/live/linearizable-cluster.ts';
import { Replicator } from '../../src/transfer/import/live/replicator.ts';
import { Source } from '../../src/transfer/import/source.ts';
import { DATABASES, Target } from '../../src/transfer/import/target.ts';
import type { SkippedKey } from '../../src/transfer/load-limits.ts';
import { Loader } from '../../src/transfer/loader.ts';
import { readRdb } from '../../src/transfer/rdb-input.ts';
import { ConnectionError } from '../../src/transfer/resp-connection.ts';
import type { TestCluster } from './cluster.ts';
import { openTestCluster } from './transfer.ts';
import { until } from './wait.ts';

export class TestReplicator {
  readonly replicator: Replicator;
  readonly warnings: string[] = [];
  /** The ids of the keys that were copied instead of replayed. */
  readonly copied: Set<string> = new Set();
  readonly leftOut: Set<string> = new Set();
  loads = 0;
  /** How many of the next pipelines are executed, but lose their replies. */
  repliesToLose = 0;
  /** Runs after each load, and so delays the stream. */
  afterLoad: () => Promise<void> = async () => {};
  readonly #close: () => void;
  #failure: unknown;

  static async start(
    dure: TestCluster,
    port: number,
    afterLoad?: () => Promise<void>,
  ): Promise<TestReplicator> {
    const source = await Source.open(
      { endpoint: { host: '127.0.0.1', port }, database: undefined },
      () => {},
    );
    const target = new Target(linearizableCluster(await openTestCluster(dure)));
    const followed = new TestReplicator(source, target, await openTestCluster(dure));
    if (afterLoad !== undefined) followed.afterLoad = afterLoad;
    followed.replicator.run().catch((error: unknown) => (followed.#failure = error));
    return followed;
  }

  private constructor(source: Source, target: Target, faulty: Cluster) {
    const master = source.masters[0]!;
    const onSkipped = (key: SkippedKey): void => void this.leftOut.add(idOf(key));
    const copier = new DumpCopier({ master, target, mirrored: DATABASES, onSkipped, onDropped: () => {} });
    const libraries = new LibraryCopier(source, target, new Findings(undefined));
    this.#close = () => {
      for (const each of [source, target, faulty]) each.close();
    };
    this.#loseReplies(faulty);
    this.replicator = new Replicator({
      source: master.endpoint,
      cluster: faulty,
      copyLibraries: () => libraries.copyChanged(),
      warn: (message) => this.warnings.push(message),
      onDropped: () => {},
      checkWrite: () => {},
      isLeftOut: (key) => this.leftOut.has(idOf(key)),
      keys: {
        deleteAll: (database) => copier.deleteAll(database),
        copy: async (keys) => {
          const offsets = await copier.copy(keys);
          for (const key of keys) this.copied.add(idOf(key));
          return offsets;
        },
      },
      loadRdb: async (chunks, isAgain) => {
        if (isAgain) await copier.deleteAll(undefined);
        const loader = new Loader(target.cluster, { replace: true, onSkipped });
        try {
          for await (const items of readRdb(chunks, 'the source')) {
            await loader.add(items.filter((item) => item.type === 'key'));
          }
        } finally {
          await loader.flush();
        }
        await this.afterLoad();
        this.loads++;
      },
    });
  }

  /** Waits for a condition, and fails as soon as the replicator does. */
  until(condition: () => boolean | Promise<boolean>, what: string): Promise<void> {
    return until(() => {
      if (this.#failure !== undefined) throw this.#failure;
      return condition();
    }, what);
  }

  async close(): Promise<void> {
    this.replicator.abort(new Error('the test has ended'));
    await this.replicator.run().catch(() => {});
    this.#close();
  }

  #loseReplies(cluster: Cluster): void {
    const connect = cluster.connect.bind(cluster);
    cluster.connect = async (node) => {
      const connection = await connect(node);
      const pipeline = connection.pipeline.bind(connection);
      connection.pipeline = async (commands, timeoutMs) => {
        const replies = await pipeline(commands, timeoutMs);
        if (this.repliesToLose === 0 || commands.length === 1) return replies;
        this.repliesToLose--;
        connection.close();
        throw new ConnectionError(`${connection.address}: the connection was closed`, true);
      };
      return connection;
    };
  }
}
