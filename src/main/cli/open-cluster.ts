/** Connects `dure backup`, `restore`, `import` and `export` to the cluster that their options select. */

import { type Cluster, NoSeedAnswers, openCluster } from '../../transfer/cluster.ts';
import { TransferError } from '../../transfer/errors.ts';
import { describeNoResponse, loginOf, type SeedOptions, seedsOf } from './cluster-seeds.ts';

/**
 * @param command the subcommand to name in an error message
 * @throws TransferError
 */
export async function openSelectedCluster(options: SeedOptions, command: string): Promise<Cluster> {
  let seeds: readonly string[];
  try {
    seeds = seedsOf(options);
  } catch (error) {
    throw new TransferError((error as Error).message.trimEnd());
  }
  return await openCluster(seeds, loginOf(options)).catch((error: unknown) => {
    throw error instanceof NoSeedAnswers ? new TransferError(describeNoResponse(error, command)) : error;
  });
}
