/** Metadata of the commands that copy the cluster to a file or to a Redis replica. */

import type { CommandSpec } from '../table/command.ts';
import { commandFamily } from '../table/families.ts';

export const REPLICATION_COMMANDS: readonly CommandSpec[] = commandFamily('server', [
  {
    name: 'sync',
    flags: 'admin noscript no_async_loading no_multi',
    since: '1.0.0',
    summary: 'Send a snapshot of the whole cluster as one RDB file',
    complexity: 'O(N) where N is the size of the data',
    order: 'barrier',
    differs:
      'Only for `redis-cli --rdb` and `--functions-rdb`: it needs `REPLCONF capa eof` and `REPLCONF rdb-only 1` first, and no command stream follows the file. It also needs the permission of `DURE.SNAPSHOT`. It fails if a key has siblings, or if Redis could not load the file.',
  },
  {
    name: 'psync',
    arity: -3,
    flags: 'admin noscript no_async_loading no_multi',
    since: '2.8.0',
    summary: 'Send the whole cluster, and then its changes, to a Redis or Valkey replica',
    complexity: 'O(N) where N is the size of the data',
    syntax: 'replicationid:string offset:integer',
    order: 'barrier',
    differs:
      'Needs the change feed, the permission of `DURE.SNAPSHOT`, and `REPLCONF listening-port` and `REPLCONF capa eof capa psync2` first. The replica gets only the keys that the feed covers, and no published messages. Each connection has a replication id of its own, which any node can continue.',
  },
  {
    name: 'replconf',
    arity: -1,
    flags: 'admin noscript loading stale allow_busy',
    since: '3.0.0',
    summary: 'Set the options of a following SYNC or PSYNC, or acknowledge an offset',
    complexity: 'O(1)',
    order: 'barrier',
    differs:
      'Accepts `ack`, `capa`, `listening-port`, `ip-address`, `version`, `rdb-only`, `rdb-filter-only`, `rdb-no-compress` and `rdb-no-checksum`. An `ip-address` such as `redis-8.8` names the version of the replica.',
  },
  {
    name: 'dure.waitreplicas',
    family: 'dure',
    flags: 'admin noscript no_multi',
    since: '0.6.0',
    summary: "Wait until this node's Redis replicas have every acknowledged write",
    complexity: 'O(N) for N replicas',
    syntax: 'timeout [PARTIAL]',
    order: 'barrier',
    differs:
      'Returns `OK` once each replica has applied every write that any node had acknowledged before the command, and has the current functions. It fails after `timeout` milliseconds (0 for never), if no replica is connected to this node, or if one is refused or disconnects. Without `PARTIAL`, it also fails if the change feed does not cover all keys.',
  },
]);
