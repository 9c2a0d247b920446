/**
 * Decides when a node that has known other members, or has `join`, bootstraps although it has no stored topology. If none ever did,
 * the nodes would wait for each other after a full stop. If one did while its cluster exists, there would be two.
 *
 * | The directory | Condition | Why there is no second cluster |
 * |---|---|---|
 * | is a bootstrap node's, still in epoch 1 | | The configuration yields the same cluster again. |
 * | is a bootstrap node's, with the memory engine | every member's HTTP port refuses connections | No process runs, so the data is gone. |
 * | any other | the operator passes `--new-cluster`, and no member answers | The operator asserts it. |
 *
 * A configuration does not show whether its node is a bootstrap node: one that joined may list only itself, or the nodes of its
 * site. So a node that starts in epoch 1 records the table's hash in `bootstrap.json`, and later bootstraps only that table.
 * A node that bootstraps without its data draws a new cluster id. If the operator was wrong, the former members refuse it.
 */

import { existsSync, readFileSync, rmSync } from 'node:fs';
import { join } from 'node:path';
import { setTimeout as delay } from 'node:timers/promises';
import { writeDurably } from '../../adapters/storage/durable-file.ts';
import { httpAddresses } from '../../base/address.ts';
import type { Log } from '../../ports/log.ts';
import { machineCountOf } from '../../ring/machines.ts';
import type { Table } from '../../ring/table.ts';
import type { Topology } from '../../topology/topology.ts';
import type { NodeConfig } from '../config/config.ts';
import { EXIT } from '../exit-codes.ts';
import { firstTableOf, hasReleasedTable } from './first-table.ts';
import { deleteMembersFile, type MembersFile, readMembersFile } from './identity-file.ts';
import { JOIN_TIMES, type JoinConfig, type JoinTimes, NEW_CLUSTER_ADVICE } from './joining.ts';
import { otherAddresses, queryMembers } from './member-query.ts';
import { StartError } from './start-error.ts';

/** How long `--new-cluster` waits for an address that neither answers nor refuses. A member may only be busy. */
const newClusterWaitMs = 15_000;

function pathOf({ dataDir }: NodeConfig): string {
  return join(dataDir, 'bootstrap.json');
}

function recordOf(table: Table): string {
  return `${JSON.stringify({ format: 1, firstTableHash: table.hash })}\n`;
}

function hasRecord(config: NodeConfig, record: string): boolean {
  return existsSync(pathOf(config)) && readFileSync(pathOf(config), 'utf8') === record;
}

/**
 * Records whether this is a bootstrap node of the cluster in which it starts. Call it at each start.
 *
 * @param table the table with which it starts
 */
export function recordBootstrap(
  config: NodeConfig,
  topology: Topology | undefined,
  table: Table,
  log: Log,
): void {
  if (topology !== undefined && topology.epoch > 1) {
    if (!table.has(config.nodeId)) rmSync(pathOf(config), { force: true });
    return;
  }
  try {
    if (!hasRecord(config, recordOf(table))) writeDurably(pathOf(config), recordOf(table));
  } catch (error) {
    // A node must start on a full disk. Without the record, a bootstrap only needs the operator's confirmation.
    log.write('warn', 'bootstrap-file-write-failed', { reason: String(error) });
  }
}

/** Returns the HTTP addresses of all other members that the configuration or `members.json` names. */
export function knownAddresses(config: NodeConfig, saved: MembersFile | undefined): string[] {
  const listed = saved?.members.map(({ http }) => http) ?? [];
  return otherAddresses(config, [...config.join, ...httpAddresses(config.members), ...listed]);
}

/** Returns true if the configuration describes the first epoch of the cluster in `members.json`. */
export function isBootstrapNode(config: NodeConfig, saved: MembersFile): boolean {
  if (config.join.length === 0) return true;
  // A node that has always been alone has `join` in order to join others.
  if (machineCountOf(saved.members) < 2) return false;
  // The new cluster would wait for a bootstrap node that has left.
  if (!config.members.every((member) => saved.members.some(({ id }) => id === member.id))) return false;
  return hasRecord(config, recordOf(firstTableOf(config, hasReleasedTable(config))));
}

/**
 * For a bootstrap node: returns true if it is to bootstrap again, and false if it is to join.
 *
 * @throws StartError if, for two minutes, no member answers and some may be running
 */
export async function mustBootstrapAgain(
  config: JoinConfig,
  saved: MembersFile,
  log: Log,
  times: JoinTimes,
): Promise<boolean> {
  if (saved.epoch === 1) return true;
  // Nothing shows whether a member without an HTTP port still runs.
  const canAskAll = saved.members.every(({ id, http }) => http !== '' || id === config.nodeId);
  if (config.storage.engine !== 'memory' || !(canAskAll || config.join.length === 0)) return false;
  const { noResponseMsMax, pauseMsMax } = { ...JOIN_TIMES, ...times };
  const endAt = performance.now() + noResponseMsMax;
  for (let isFirst = true; ; isFirst = false) {
    const { answers, silent } = await queryMembers(config, knownAddresses(config, saved));
    if (answers.length > 0) return false;
    if (silent.length === 0) {
      const meaning = 'no member runs, and the memory engine keeps nothing: the cluster starts again, empty';
      log.write('warn', 'cluster-created', { meaning });
      return true;
    }
    const problems = `no member answers, but one may still run at ${silent.join(', ')}`;
    if (isFirst) log.write('warn', 'joining', { problems, action: NEW_CLUSTER_ADVICE });
    if (performance.now() > endAt)
      throw new StartError(
        EXIT.failed,
        `node ${config.nodeId} could not join: ${problems}.\n${NEW_CLUSTER_ADVICE}.`,
      );
    await delay(pauseMsMax);
  }
}

/**
 * Applies `--new-cluster`: forgets the former members, and returns the configuration without `join`. Changes nothing if a
 * member answers. A stored topology takes precedence in any case.
 */
export async function withNewCluster(config: NodeConfig, log: Log): Promise<NodeConfig> {
  const warn = (warning: string): void => log.write('warn', 'config-warning', { warning });
  const addresses = knownAddresses(config, readMembersFile(config));
  const { answers } = await queryMembers(config, addresses, newClusterWaitMs);
  if (answers.length > 0) {
    warn('--new-cluster is ignored, because a member answers; remove it');
    return config;
  }
  // Without `join`, the flag is the ordinary way to make the first start.
  if (config.join.length > 0 || readMembersFile(config) !== undefined)
    warn('--new-cluster: this node creates a cluster unless its database has one; omit the flag from now on');
  deleteMembersFile(config);
  return { ...config, join: [], joinToken: undefined };
}
