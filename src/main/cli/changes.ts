/** `dure changes enable`, `disable` and `status`. They use the Redis port, so they also work without the HTTP data API. */

import { type ByteString, bytesOf } from '../../base/bytes.ts';
import { type FeedDescription, feedJson } from '../../http/api/changes-json.ts';
import { ErrorReply, type RespValue } from '../../resp/value.ts';
import { parsePosition } from '../../rows/feed-position.ts';
import type { Cluster } from '../../transfer/cluster.ts';
import { TransferError } from '../../transfer/errors.ts';
import { fieldOf, listOf, textOf } from '../../transfer/replies.ts';
import type { Argument } from '../../transfer/resp-connection.ts';
import { EXIT } from '../exit-codes.ts';
import { feedLines, uncoveredLines } from './changes-view.ts';
import type { CommonOptions, SeedOptions } from './cluster-seeds.ts';
import { openSelectedCluster } from './open-cluster.ts';
import { isLossAccepted, LOSS_BY_DISABLING, lossByOptions } from './unarchived-changes.ts';

export interface EnableOptions extends CommonOptions {
  readonly isConfirmedAlready: boolean;
  readonly retentionMs: number | undefined;
  readonly bytesMax: number | undefined;
  /** Empty for all keys. */
  readonly prefixes: readonly ByteString[] | undefined;
}

/** Returns a reply of DURE.CHANGES that is no error. @throws TransferError */
export function checked(reply: RespValue): RespValue {
  if (!(reply instanceof ErrorReply)) return reply;
  throw new TransferError(reply.message);
}

async function ask(cluster: Cluster, ...args: readonly Argument[]): Promise<RespValue> {
  return checked(await cluster.call(['DURE.CHANGES', ...args]));
}

/** Returns undefined if the feed is off. @throws TransferError */
export async function describeFeed(cluster: Cluster): Promise<FeedDescription | undefined> {
  const reply = await ask(cluster, 'INFO');
  if (reply === null) return undefined;
  return {
    generation: Number(fieldOf(reply, 'generation')),
    floor: parsePosition(textOf(fieldOf(reply, 'floor'))),
    retentionMs: Number(fieldOf(reply, 'retention-ms')),
    bytesMax: Number(fieldOf(reply, 'max-bytes')),
    bytes: Number(fieldOf(reply, 'bytes')),
    prefixes: listOf(fieldOf(reply, 'prefixes')).map(textOf),
    uncovered: listOf(fieldOf(reply, 'uncovered')).map(textOf),
  };
}

/** Runs a subcommand that returns its output, or undefined if the user has declined, and resolves to the exit code. */
async function run(
  seeds: SeedOptions,
  name: string,
  action: (cluster: Cluster) => Promise<readonly string[] | undefined>,
): Promise<number> {
  using cluster = await openSelectedCluster(seeds, `changes ${name}`);
  const lines = await action(cluster);
  if (lines === undefined) return EXIT.failed;
  process.stdout.write(`${lines.join('\n')}\n`);
  return 0;
}

export function runChangesEnable(options: EnableOptions): Promise<number> {
  const { json, isConfirmedAlready, retentionMs, bytesMax, prefixes } = options;
  return run(options, 'enable', async (cluster) => {
    const before = await describeFeed(cluster);
    const loss = before && lossByOptions(before, { retentionMs, bytesMax, prefixes }, Date.now());
    if (loss !== undefined && !isConfirmedAlready && !(await isLossAccepted(cluster, loss))) return undefined;
    await ask(
      cluster,
      'ENABLE',
      ...(retentionMs === undefined ? [] : ['RETENTION', Math.round(retentionMs)]),
      ...(bytesMax === undefined ? [] : ['MAXBYTES', Math.round(bytesMax)]),
      ...(prefixes?.length === 0 ? ['ALL'] : (prefixes ?? []).flatMap((each) => ['PREFIX', bytesOf(each)])),
    );
    const feed = await describeFeed(cluster);
    if (feed === undefined) throw new TransferError('the change feed has been turned off again meanwhile');
    if (before !== undefined && before.generation !== feed.generation)
      process.stderr.write(
        'dure: other prefixes begin a new feed: earlier records are deleted, readers must copy their keys again, and a restore to a later time needs a new backup\n',
      );
    return json ? [JSON.stringify(feedJson(feed))] : feedLines(feed);
  });
}

export function runChangesDisable(seeds: SeedOptions, isConfirmedAlready: boolean): Promise<number> {
  return run(seeds, 'disable', async (cluster) => {
    const before = await describeFeed(cluster);
    if (before !== undefined && !isConfirmedAlready && !(await isLossAccepted(cluster, LOSS_BY_DISABLING)))
      return undefined;
    await ask(cluster, 'DISABLE');
    if (before === undefined) return ['The change feed was already off.'];
    return ['The change feed is off, and its records are deleted.', ...uncoveredLines(before)];
  });
}

export function runChangesStatus(seeds: SeedOptions, json: boolean): Promise<number> {
  return run(seeds, 'status', async (cluster) => {
    const feed = await describeFeed(cluster);
    if (json) return [JSON.stringify(feedJson(feed))];
    return feed === undefined
      ? ['The change feed is off. "dure changes enable" turns it on.']
      : feedLines(feed);
  });
}
