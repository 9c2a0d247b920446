/**
 * Decides when a node that has `join` and no stored topology bootstraps its cluster instead of joining it. If none ever did,
 * the nodes would wait for each other after a full stop. If one did while its cluster exists, there would be two.
 *
 * | The directory | No member answers, and | Why there is no second cluster |
 * |---|---|---|
 * | is a bootstrap node's, still in epoch 1 | | The configuration yields the same cluster again. |
 * | is a bootstrap node's, with the memory engine | every member's HTTP port refuses connections | No process runs, so the data is gone. |
 * | any other | the operator passes `--new-cluster` | The operator asserts it. |
 *
 * A configuration does not show whether its node is a bootstrap node: one that joined may list only itself, or the nodes of its
 * site. So a node that starts in epoch 1 records the table's hash in `bootstrap.json`, and later bootstraps only that table.
 *
 * A flag that was left in a unit file asserts nothing about today's cluster. So the file `new-cluster` records that the last
 * start had the flag. The next one then ignores it, if the cluster has grown meanwhile.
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
import { JOIN_TIMES, type JoinConfig, type JoinTimes, NEW_CLUSTER_ADVICE, queryTopology } from './joining.ts';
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

/** Returns the HTTP addresses of all members that the configuration or `members.json` names. */
export function knownAddresses(config: NodeConfig, saved: MembersFile | undefined): string[] {
  const listed = saved?.members.map(({ http }) => http).filter((address) => address !== '') ?? [];
  return [...config.join, ...httpAddresses(config.members), ...listed];
}

/** Returns true if the configuration describes the first epoch of the cluster in `members.json`. */
export function isBootstrapNode(config: NodeConfig, saved: MembersFile): boolean {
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
  // Nothing shows whether a member without an HTTP port still runs.
  const canAskAll = saved.members.every(({ id, http }) => http !== '' || id === config.nodeId);
  if (saved.epoch > 1 && !(config.storage.engine === 'memory' && canAskAll)) return false;
  const { noResponseMsMax, pauseMsMax } = { ...JOIN_TIMES, ...times };
  const endAt = performance.now() + noResponseMsMax;
  for (let isFirst = true; ; isFirst = false) {
    const { answers, silent } = await queryTopology(config, knownAddresses(config, saved), 1);
    if (answers > 0) return false;
    if (saved.epoch === 1) return true;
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

function flagPathOf({ dataDir }: NodeConfig): string {
  return join(dataDir, 'new-cluster');
}

/**
 * Applies `--new-cluster`: forgets the former members, and returns the configuration without `join`. Changes nothing if a
 * member answers, or the flag was left in place. A stored topology takes precedence in any case.
 */
export async function withNewCluster(config: NodeConfig, log: Log): Promise<NodeConfig> {
  const warn = (warning: string): void => log.write('warn', 'config-warning', { warning });
  const saved = readMembersFile(config);
  if (existsSync(flagPathOf(config)) && (saved?.epoch ?? 1) > 1) {
    warn(
      '--new-cluster is ignored, because the last start had it too; remove it. If this cluster is lost as well, ' +
        'start the node once without the flag, and then with it',
    );
    return config;
  }
  const { answers } = await queryTopology(config, knownAddresses(config, saved), 1, newClusterWaitMs);
  if (answers === 0) deleteMembersFile(config);
  writeDurably(flagPathOf(config), '');
  if (answers > 0) {
    warn('--new-cluster is ignored, because a member answers; remove it');
    return config;
  }
  warn('--new-cluster: this node creates a cluster unless its database has one; omit the flag from now on');
  return { ...config, join: [], joinToken: undefined };
}

/** Records a start without `--new-cluster`, after which the flag counts again. */
export function forgetNewCluster(config: NodeConfig): void {
  rmSync(flagPathOf(config), { force: true });
}
