/**
 * Turns append-only files into the items of an RDB: replays them on a temporary node, and exports that node.
 *
 * A replay on the cluster itself would show every past value to its clients, depend on the keys that exist there, and be
 * unsafe to repeat. This way nothing is written unless the whole log is valid, and the result is loaded, checked and compared
 * like any RDB file.
 */

import { rm } from 'node:fs/promises';
import { join } from 'node:path';
import { byteString } from '../../../base/bytes.ts';
import { plural } from '../../../base/format.ts';
import type { RdbItem, UnsupportedKey } from '../../../rdb/items.ts';
import type { Cluster } from '../../cluster.ts';
import { TransferError } from '../../errors.ts';
import { readLibraries, writeSnapshot } from '../../export/export.ts';
import { FileOutput } from '../../export/output.ts';
import { readRdb } from '../../rdb-input.ts';
import { ConnectionError } from '../../resp-connection.ts';
import { withSnapshot } from '../../snapshot.ts';
import { idOf } from '../database-key.ts';
import type { ImportHost, ImportOutput } from '../host.ts';
import { unshifted, withExpiries } from './expiry-shift.ts';
import type { LogPart } from './log-reader.ts';
import { type ForeignLog, Replayer } from './replayer.ts';

/** Reads the result, as often as needed. */
export type ReadItems = (
  open: (path: string) => Promise<AsyncIterable<Uint8Array>>,
) => AsyncIterable<readonly RdbItem[]>;

export interface Replayed {
  readonly items: ReadItems;
  /** True if the log was a base file without any commands after it. */
  readonly isBaseOnly: boolean;
  /** The keys whose value the node does not have. They are also the last of `items`. */
  readonly lost: readonly UnsupportedKey[];
}

/** Has field expiry, so every value suits it. */
const content = { server: 'redis-7.4', database: undefined, dropsFieldExpiry: false, isTemporary: true };

/**
 * @param directory receives temporary files, which the caller removes
 * @param foreign undefined for Dure's own change feed
 * @throws TransferError
 */
export async function replay(
  log: AsyncIterable<LogPart>,
  directory: string,
  { output, withScratchNode }: Pick<ImportHost, 'output' | 'withScratchNode'>,
  foreign?: ForeignLog,
): Promise<Replayed> {
  const dataDir = join(directory, 'node');
  const path = join(directory, 'result.rdb');
  const replayer = await withScratchNode(dataDir, async (cluster) => {
    const replayer = await apply(log, cluster, output, foreign);
    await save(cluster, path, output);
    return replayer;
  });
  await rm(dataDir, { recursive: true });
  output.progress = undefined;
  output.say(`Replayed ${countsOf(replayer)} in a temporary node.`);
  const { lost, fields, commandCount } = replayer;
  const isBase = fields.some(({ name, value }) => name === 'aof-base' && byteString(value) === '1');
  const lostKeys = Array.from(lost.values(), (key) => ({
    ...key,
    database: replayer.databaseOf(key.database),
  }));
  return {
    isBaseOnly: isBase && commandCount === 0,
    lost: lostKeys,
    items: async function* (open) {
      yield fields;
      for await (const items of readRdb(await open(path), path)) {
        yield items.flatMap((item): RdbItem | [] => {
          if (item.type === 'aux' || item.type === 'function') return item;
          if (lost.has(idOf(item))) return [];
          const database = replayer.databaseOf(item.database);
          return { ...(item.type === 'key' ? withExpiries(item, unshifted) : item), database };
        });
      }
      yield lostKeys;
    },
  };
}

function countsOf({ keyCount, commandCount }: Replayer): string {
  return `${plural(keyCount, 'key')} and ${plural(commandCount, 'command')}`;
}

async function apply(
  log: AsyncIterable<LogPart>,
  cluster: Cluster,
  output: ImportOutput,
  foreign: ForeignLog | undefined,
): Promise<Replayer> {
  let replayer: Replayer | undefined;
  try {
    const own = new Replayer(cluster, await cluster.connect(cluster.nodes[0]!), foreign);
    replayer = own;
    output.progress = () => `Replaying: ${countsOf(own)}`;
    for await (const part of log)
      await ('items' in part ? own.addItems(part.items) : own.addCommands(part.commands));
    return own;
  } catch (error) {
    if (!(error instanceof ConnectionError)) throw error;
    throw new TransferError(`the temporary node for the append-only file failed: ${error.message}`);
  } finally {
    // Also after a failure, so that no request is still being retried when the node stops.
    await replayer?.flush();
  }
}

async function save(cluster: Cluster, path: string, output: ImportOutput): Promise<void> {
  using file = new FileOutput(path, false);
  const libraries = await readLibraries(cluster);
  await withSnapshot(cluster, { warn: (message) => output.warn(message) }, (snapshot) =>
    writeSnapshot(snapshot, libraries, file, content, ({ keys }) => {
      output.progress = () => `Saving the result of the replay: ${plural(keys, 'key')}`;
    }),
  );
  await file.commit();
}
