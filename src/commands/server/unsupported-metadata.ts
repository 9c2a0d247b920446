/**
 * Redis commands that Dure does not support, mostly because it has no master. Each returns an error that
 * explains why.
 */

import type { CommandSpec } from '../core/command.ts';

type Row = readonly [
  name: string,
  arity: number,
  flags: string,
  since: string,
  syntax: string,
  tips?: string,
];

function refused(group: string, refusal: string, rows: readonly Row[], categories = ''): CommandSpec[] {
  return rows.map(([name, arity, flags, since, syntax, tips = '']) => ({
    ...{ name, arity, flags, tips, group, since, syntax, refusal },
    categories: `admin ${flags.endsWith('fast') ? 'fast' : 'slow'} dangerous${categories}`,
    summary: `Not supported: ${refusal}`,
    complexity: 'O(1)',
    order: 'free',
  }));
}

const apart = 'admin noscript no_async_loading';
const follower = 'admin noscript stale no_async_loading';
const master = '(args=(host-port=host port:integer)|(no-one=(NO) ONE))';

/** Unsupported top-level commands. */
export const REFUSED_COMMANDS: readonly CommandSpec[] = [
  ...refused(
    'server',
    'snapshots are not supported: a node persists each write according to storage.durability, and the memory engine persists nothing',
    [
      ['save', 1, `${apart} no_multi`, '1.0.0', ''],
      ['bgsave', -1, apart, '1.0.0', '[SCHEDULE]'],
      ['bgrewriteaof', 1, apart, '1.0.0', ''],
      ['lastsave', 1, 'loading stale fast', '1.0.0', '', 'nondeterministic_output'],
    ],
  ),
  ...refused(
    'server',
    'there is no master-replica replication: every node accepts writes and replicates them itself; use DUMP and RESTORE to move keys to or from Redis',
    [
      ['replicaof', 3, follower, '5.0.0', master],
      ['slaveof', 3, follower, '1.0.0', master],
      [
        'failover',
        -1,
        'admin noscript stale',
        '6.2.0',
        '[target=TO host port:integer [FORCE]] [ABORT] [TIMEOUT milliseconds]',
      ],
      ['sync', 1, `${apart} no_multi`, '1.0.0', ''],
      ['psync', -3, `${apart} no_multi`, '2.8.0', 'replicationid:string offset:integer'],
      ['replconf', -1, 'admin noscript loading stale allow_busy', '3.0.0', ''],
    ],
  ),
  ...refused('server', 'to stop a node, send SIGTERM to its process', [
    [
      ...(['shutdown', -1, 'admin noscript loading stale no_multi allow_busy', '7.0.0'] as const),
      '[save-selector=NOSAVE|SAVE] [NOW] [FORCE] [ABORT]',
    ],
  ]),
  ...refused(
    'server',
    'there is no live command stream: use INFO commandstats, SLOWLOG GET, the metrics or keyspace notifications',
    [['monitor', 1, 'admin noscript loading stale', '1.0.0', '']],
  ),
];

export const REFUSED_OF_CLIENT: readonly CommandSpec[] = refused(
  'connection',
  'clients cannot be paused: there is no master failover to pause them for',
  [
    ['pause', -3, 'admin noscript loading stale', '2.9.50', 'timeout [mode=WRITE|ALL]'],
    ['unpause', 2, 'admin noscript loading stale', '6.2.0', ''],
  ],
  ' connection',
);

export const REFUSED_OF_CONFIG: readonly CommandSpec[] = refused(
  'server',
  'the configuration file is never rewritten: edit it to keep a CONFIG SET change across restarts',
  [
    [
      'rewrite',
      2,
      'admin noscript loading stale',
      '2.8.0',
      '',
      'request_policy:all_nodes response_policy:all_succeeded',
    ],
  ],
);

export const REFUSED_OF_ACL: readonly CommandSpec[] = refused(
  'server',
  'there is no ACL file: ACL SETUSER replicates users to all nodes, which persist them',
  [['load', 2, 'admin noscript loading stale', '6.0.0', '']],
);

export const REFUSED_OF_MODULE: readonly CommandSpec[] = refused('server', 'modules are not supported', [
  ['load', -3, apart, '4.0.0', 'path [arg]...'],
  ['loadex', -3, apart, '7.0.0', 'path [configs=CONFIG name value]... [args=ARGS arg...]'],
  ['unload', 3, apart, '4.0.0', 'name'],
]);

const node = 'admin stale no_async_loading';

export const REFUSED_OF_CLUSTER: readonly CommandSpec[] = refused(
  'cluster',
  'slots are assigned automatically; use `dure node` to change the membership',
  [
    ['addslots', -3, node, '3.0.0', 'slot...'],
    ['addslotsrange', -4, node, '7.0.0', '(range=start-slot:integer end-slot:integer)...'],
    ['bumpepoch', 2, node, '3.0.0', '', 'nondeterministic_output'],
    ['delslots', -3, node, '3.0.0', 'slot...'],
    ['delslotsrange', -4, node, '7.0.0', '(range=start-slot:integer end-slot:integer)...'],
    ['failover', -2, node, '3.0.0', '[options=FORCE|TAKEOVER]'],
    ['flushslots', 2, node, '3.0.0', ''],
    ['forget', 3, node, '3.0.0', 'node-id'],
    ['meet', -4, node, '3.0.0', 'ip port:integer [cluster-bus-port:integer]'],
    ['replicate', 3, node, '3.0.0', 'node-id'],
    ['reset', -2, 'admin noscript stale', '3.0.0', '[reset-type=HARD|SOFT]'],
    ['saveconfig', 2, node, '3.0.0', ''],
    ['set-config-epoch', 3, node, '3.0.0', 'config-epoch:integer'],
    [
      'setslot',
      -4,
      node,
      '3.0.0',
      'slot (subcommand=(importing=IMPORTING node-id)|(migrating=MIGRATING node-id)|(node=NODE node-id)|STABLE)',
    ],
  ],
);
