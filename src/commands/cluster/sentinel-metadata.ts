/**
 * Metadata of the Sentinel commands, which non-cluster clients use to find a live node. See `sentinel.ts`.
 */

import type { CommandSpec } from '../table/command.ts';
import { helpSubcommand } from '../table/containers.ts';
import { commandFamily } from '../table/families.ts';

export const SENTINEL_COMMANDS: readonly CommandSpec[] = commandFamily('cluster', [
  {
    name: 'sentinel',
    arity: -2,
    flags: 'admin',
    since: '2.8.4',
    summary: 'A container for Sentinel commands',
    complexity: 'Depends on subcommand',
    differs:
      'Every node acts as a Sentinel on its Redis port. A non-cluster client that is given one or more nodes as its Sentinels fails over to another node when its own is lost. All nodes name the same master to an application, which is a client host with a library name. When that member fails, is decommissioned or drains, they publish `+sdown` and `+switch-master` to the subscribers of that application. No other event is published.',
    subcommands: [
      {
        name: 'get-master-addr-by-name',
        flags: 'admin loading stale',
        since: '2.8.4',
        summary: 'Get the address of a node that accepts reads and writes',
        complexity: 'O(1)',
        syntax: 'master-name',
        order: 'free',
        differs:
          'Returns the node that the application already uses. A new application gets another node than the queried one, if there is one.',
      },
      {
        name: 'masters',
        flags: 'admin loading stale',
        since: '2.8.4',
        summary: 'List the monitored masters',
        complexity: 'O(1)',
        order: 'free',
        differs:
          'Lists one master, that of `SENTINEL GET-MASTER-ADDR-BY-NAME`, under the name of the cluster (`clusterName`, by default `dure`).',
      },
      {
        name: 'master',
        flags: 'admin loading stale',
        since: '2.8.4',
        summary: 'Return the state of a master',
        complexity: 'O(1)',
        syntax: 'master-name',
        order: 'free',
        differs: 'As `SENTINEL MASTERS`.',
      },
      {
        name: 'sentinels',
        flags: 'admin loading stale',
        since: '2.8.4',
        summary: 'List the other nodes, each of which also acts as a Sentinel',
        complexity: 'O(N) where N is the number of nodes',
        syntax: 'master-name',
        order: 'free',
      },
      {
        name: 'replicas',
        flags: 'admin loading stale',
        since: '5.0.0',
        summary: 'List the monitored replicas',
        complexity: 'O(1)',
        syntax: 'master-name',
        order: 'free',
        differs:
          'Lists the other nodes that can serve. They report the role `slave` to the application that has asked, but accept its writes.',
      },
      {
        name: 'slaves',
        flags: 'admin loading stale',
        since: '2.8.0',
        summary: 'List the monitored replicas',
        complexity: 'O(1)',
        syntax: 'master-name',
        order: 'free',
        differs: 'As `SENTINEL REPLICAS`.',
      },
      {
        name: 'ckquorum',
        flags: 'admin loading stale',
        since: '2.8.4',
        summary: 'Check for a quorum',
        complexity: 'O(N) where N is the number of partitions',
        syntax: 'master-name',
        order: 'free',
        differs: 'Checks that this node can reach a quorum for every key.',
      },
      {
        name: 'myid',
        flags: 'admin loading stale',
        since: '6.2.0',
        summary: 'Return the node id',
        complexity: 'O(1)',
        order: 'free',
      },
      { ...helpSubcommand('6.2.0'), flags: 'admin loading stale' },
    ],
  },
]);
