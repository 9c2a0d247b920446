/**
 * Redis commands that Dure does not support, mostly because it has no master. Each returns an error that
 * explains why.
 */

import type { CommandSpec } from '../table/command.ts';
import { type CommandDefinition, commandFamily } from '../table/families.ts';

type Row = readonly [name: string, flags: string, since: string, syntax: string, tips?: string];

function unsupported(refusal: string, rows: readonly Row[]): CommandDefinition[] {
  return rows.map(([name, flags, since, syntax, tips = '']) => ({
    name,
    flags,
    tips,
    since,
    syntax,
    refusal,
    summary: `Not supported: ${refusal}`,
    complexity: 'O(1)',
    order: 'free',
  }));
}

const adminFlags = 'admin noscript no_async_loading';
const replicationFlags = 'admin noscript stale no_async_loading';
const replicaofSyntax = '(args=(host-port=host port:integer)|(no-one=(NO) ONE))';

const replicaRefusal =
  'a node cannot become a replica: every node accepts writes and replicates them itself; use `dure import` to copy or follow a Redis, and `dure export` or REPLICAOF at that Redis for the way back';

/** Unsupported top-level commands. */
export const UNSUPPORTED_COMMANDS: readonly CommandSpec[] = commandFamily('server', [
  ...unsupported(
    'a node writes no RDB or AOF file: use `dure backup` to back up the cluster, or `dure export` for one RDB file',
    [
      ['save', `${adminFlags} no_multi`, '1.0.0', ''],
      ['bgsave', adminFlags, '1.0.0', '[SCHEDULE]'],
      ['bgrewriteaof', adminFlags, '1.0.0', ''],
    ],
  ),
  ...unsupported(replicaRefusal, [
    ['replicaof', replicationFlags, '5.0.0', replicaofSyntax],
    ['slaveof', replicationFlags, '1.0.0', replicaofSyntax],
    [
      'failover',
      'admin noscript stale',
      '6.2.0',
      '[target=TO host port:integer [FORCE]] [ABORT] [TIMEOUT milliseconds]',
    ],
  ]),
  ...unsupported('to stop a node, send SIGTERM to its process', [
    [
      'shutdown',
      'admin noscript loading stale no_multi allow_busy',
      '7.0.0',
      '[save-selector=NOSAVE|SAVE] [NOW] [FORCE] [ABORT]',
    ],
  ]),
]);

export const UNSUPPORTED_CLIENT_SUBCOMMANDS: readonly CommandDefinition[] = unsupported(
  'clients cannot be paused: there is no master failover to pause them for',
  [
    ['pause', 'admin noscript loading stale', '2.9.50', 'timeout [mode=WRITE|ALL]'],
    ['unpause', 'admin noscript loading stale', '6.2.0', ''],
  ],
);

export const UNSUPPORTED_CONFIG_SUBCOMMANDS: readonly CommandDefinition[] = unsupported(
  'the configuration file is never rewritten: edit it to keep a CONFIG SET change across restarts',
  [
    [
      'rewrite',
      'admin noscript loading stale',
      '2.8.0',
      '',
      'request_policy:all_nodes response_policy:all_succeeded',
    ],
  ],
);

export const UNSUPPORTED_ACL_SUBCOMMANDS: readonly CommandDefinition[] = unsupported(
  'there is no ACL file: ACL SETUSER replicates users to all nodes, which persist them',
  [['load', 'admin noscript loading stale', '6.0.0', '']],
);

export const UNSUPPORTED_MODULE_SUBCOMMANDS: readonly CommandDefinition[] = unsupported(
  'modules are not supported',
  [
    ['load', adminFlags, '4.0.0', 'path [arg]...'],
    ['loadex', adminFlags, '7.0.0', 'path [configs=CONFIG name value]... [args=ARGS arg...]'],
    ['unload', adminFlags, '4.0.0', 'name'],
  ],
);

const clusterFlags = 'admin stale no_async_loading';

export const UNSUPPORTED_CLUSTER_SUBCOMMANDS: readonly CommandDefinition[] = unsupported(
  'slots are assigned automatically; use `dure node` to change the membership',
  [
    ['addslots', clusterFlags, '3.0.0', 'slot...'],
    ['addslotsrange', clusterFlags, '7.0.0', '(range=start-slot:integer end-slot:integer)...'],
    ['bumpepoch', clusterFlags, '3.0.0', '', 'nondeterministic_output'],
    ['delslots', clusterFlags, '3.0.0', 'slot...'],
    ['delslotsrange', clusterFlags, '7.0.0', '(range=start-slot:integer end-slot:integer)...'],
    ['failover', clusterFlags, '3.0.0', '[options=FORCE|TAKEOVER]'],
    ['flushslots', clusterFlags, '3.0.0', ''],
    ['forget', clusterFlags, '3.0.0', 'node-id'],
    ['meet', clusterFlags, '3.0.0', 'ip port:integer [cluster-bus-port:integer]'],
    ['replicate', clusterFlags, '3.0.0', 'node-id'],
    ['reset', 'admin noscript stale', '3.0.0', '[reset-type=HARD|SOFT]'],
    ['saveconfig', clusterFlags, '3.0.0', ''],
    ['set-config-epoch', clusterFlags, '3.0.0', 'config-epoch:integer'],
    [
      'setslot',
      clusterFlags,
      '3.0.0',
      'slot (subcommand=(importing=IMPORTING node-id)|(migrating=MIGRATING node-id)|(node=NODE node-id)|STABLE)',
    ],
  ],
);
