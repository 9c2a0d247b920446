/**
 * Keeps a cluster from growing out of a node that would create a second one after losing its disk.
 *
 * A node with an empty directory cannot tell its first start from a start with a new disk while its former members are unreachable.
 * Only its configuration survives the disk, so that must say whether other members can exist.
 *
 * | The configuration has | With an empty directory, the node | Other machines may join |
 * |---|---|---|
 * | several `members` | creates a cluster only if all of them are empty | yes |
 * | `join`, or `standalone: false` | waits for a member, and creates a cluster only with `--new-cluster` | yes |
 * | neither: it is *standalone* | creates a cluster, unless a former member dials it (`former-members.ts`) | no |
 *
 * The memory engine is exempt from the last column, because it promises nothing across restarts.
 */

import { CodedError } from '../../base/errors.ts';
import type { NodeApi } from '../../node/api/api.ts';
import { Node } from '../../node/node.ts';
import { machineCountOf, machineOf } from '../../ring/machines.ts';
import { processOf } from '../../topology/processes.ts';
import type { NodeConfig } from '../config/config.ts';
import { readMembersFile } from './identity-file.ts';

const risk = 'after losing its disk, it could create a second, empty cluster';

/** A node that admits only the processes of its own machine. */
class StandaloneNode extends Node {
  override changeTopology(...[request, done]: Parameters<NodeApi['changeTopology']>): void {
    const machine = machineOf(this.id);
    const addsMachine = 'member' in request && machineOf(request.member.id) !== machine;
    if (!addsMachine || machineCountOf(this.topology.members) > 1) {
      super.changeTopology(request, done);
      return;
    }
    const message =
      `${machine} is standalone, so no node can join it: ${risk}. Nothing was changed. ` +
      `Set "standalone: false" on ${machine}, restart it, and try again`;
    done(new CodedError('invalid', 'fail', message), undefined);
  }
}

function mustStayAlone({ isStandalone, storage }: NodeConfig): boolean {
  return isStandalone && storage.engine !== 'memory';
}

export function nodeClassOf(config: NodeConfig): typeof Node {
  return mustStayAlone(config) ? StandaloneNode : Node;
}

/**
 * Returns why a standalone node must not start on its directory: the setting was removed after the cluster had grown, or the cluster
 * grew under an earlier release.
 */
export function standaloneProblem(config: NodeConfig): string | undefined {
  if (!mustStayAlone(config) || processOf(config.nodeId) !== 1) return undefined;
  const machines = new Set(readMembersFile(config)?.members.map(({ id }) => machineOf(id)));
  if (machines.size < 2) return undefined;
  return `${config.nodeId} has peers, but its configuration does not say so: ${risk}. Nothing was changed. Set "standalone: false", or name its peers in "join"`;
}
