/** The handler of every command, by full name (`get`, `client|list`). */

import { ACL_HANDLERS } from './acl/commands.ts';
import { BITMAP_HANDLERS } from './bitmaps/commands.ts';
import { BLOCKING_HANDLERS } from './blocking/commands.ts';
import { CHANGES_HANDLERS } from './changes/commands.ts';
import { refusingFeedKey } from './changes/feed-key.ts';
import { CLUSTER_HANDLERS } from './cluster/commands.ts';
import { SENTINEL_HANDLERS } from './cluster/sentinel.ts';
import { CLIENT_HANDLERS } from './connection/client.ts';
import { CONNECTION_HANDLERS } from './connection/commands.ts';
import { DUMP_HANDLERS } from './dump/commands.ts';
import { DURE_HANDLERS } from './dure/commands.ts';
import { POLICY_HANDLERS } from './dure/policy.ts';
import { SNAPSHOT_HANDLERS } from './dure/snapshot.ts';
import { TOPOLOGY_HANDLERS } from './dure/topology.ts';
import { GEO_HANDLERS } from './geo/commands.ts';
import { HASHES_HANDLERS } from './hashes/commands.ts';
import { HASH_EXPIRY_HANDLERS } from './hashes/field-expiry.ts';
import { HYPERLOGLOGS_HANDLERS } from './hyperloglog/commands.ts';
import { JSON_ARRAY_HANDLERS } from './json/arrays.ts';
import { JSON_READ_HANDLERS } from './json/reads.ts';
import { JSON_SCALAR_HANDLERS } from './json/scalars.ts';
import { JSON_WRITE_HANDLERS } from './json/writes.ts';
import { KEYS_HANDLERS } from './keys/commands.ts';
import { COPY_HANDLERS } from './keys/copy.ts';
import { OBJECT_HANDLERS } from './keys/object.ts';
import { SCAN_HANDLERS } from './keys/scan.ts';
import { SORT_HANDLERS } from './keys/sort.ts';
import { LISTS_HANDLERS } from './lists/commands.ts';
import { LOAD_HANDLERS } from './load/commands.ts';
import { LOAD_PROBE_HANDLERS } from './load/probes.ts';
import { COMMANDS } from './metadata.ts';
import { MONITORING_HANDLERS } from './monitoring/commands.ts';
import { atomically } from './multi-key.ts';
import { PUBSUB_HANDLERS } from './pubsub/commands.ts';
import { REPLICATION_HANDLERS } from './replication/commands.ts';
import { SCRIPTING_HANDLERS } from './scripting/commands.ts';
import { FUNCTIONS_HANDLERS } from './scripting/functions.ts';
import { SERVER_HANDLERS } from './server/commands.ts';
import { CONFIG_HANDLERS } from './server/config.ts';
import { DIAGNOSTICS_HANDLERS } from './server/diagnostics.ts';
import { HELP_HANDLERS } from './server/help.ts';
import { INFO_HANDLERS } from './server/info.ts';
import { COMMAND_HANDLERS } from './server/introspection.ts';
import { SETS_HANDLERS } from './sets/commands.ts';
import { SORTED_SETS_HANDLERS } from './sorted-sets/commands.ts';
import { SORTED_SET_ALGEBRA_HANDLERS } from './sorted-sets/set-operations.ts';
import { STREAMS_HANDLERS } from './streams/commands.ts';
import { STREAM_GROUPS_HANDLERS } from './streams/consumer-groups.ts';
import { STREAM_DELETIONS_HANDLERS } from './streams/deletions.ts';
import { STREAM_READS_HANDLERS } from './streams/reads.ts';
import { getFastPath, STRINGS_HANDLERS, setFastPath } from './strings/commands.ts';
import { STRING_CONDITION_HANDLERS } from './strings/conditions.ts';
import { LCS_HANDLERS } from './strings/lcs.ts';
import { MSETEX_HANDLERS } from './strings/msetex.ts';
import { STRING_UPDATE_HANDLERS } from './strings/updates.ts';
import type { FastPathHandler, Handler, HandlerTable } from './table/command.ts';
import { TRANSACTIONS_HANDLERS } from './transactions/commands.ts';

const families: readonly HandlerTable[] = [
  STRINGS_HANDLERS,
  STRING_UPDATE_HANDLERS,
  STRING_CONDITION_HANDLERS,
  MSETEX_HANDLERS,
  BITMAP_HANDLERS,
  HYPERLOGLOGS_HANDLERS,
  KEYS_HANDLERS,
  HASHES_HANDLERS,
  HASH_EXPIRY_HANDLERS,
  STREAMS_HANDLERS,
  STREAM_GROUPS_HANDLERS,
  STREAM_DELETIONS_HANDLERS,
  STREAM_READS_HANDLERS,
  LISTS_HANDLERS,
  SETS_HANDLERS,
  SORTED_SETS_HANDLERS,
  SORTED_SET_ALGEBRA_HANDLERS,
  BLOCKING_HANDLERS,
  GEO_HANDLERS,
  JSON_READ_HANDLERS,
  JSON_WRITE_HANDLERS,
  JSON_SCALAR_HANDLERS,
  JSON_ARRAY_HANDLERS,
  COPY_HANDLERS,
  DUMP_HANDLERS,
  LOAD_HANDLERS,
  LOAD_PROBE_HANDLERS,
  SORT_HANDLERS,
  LCS_HANDLERS,
  SCAN_HANDLERS,
  OBJECT_HANDLERS,
  TRANSACTIONS_HANDLERS,
  PUBSUB_HANDLERS,
  SCRIPTING_HANDLERS,
  FUNCTIONS_HANDLERS,
  CONNECTION_HANDLERS,
  CLIENT_HANDLERS,
  SERVER_HANDLERS,
  REPLICATION_HANDLERS,
  ACL_HANDLERS,
  DIAGNOSTICS_HANDLERS,
  MONITORING_HANDLERS,
  CONFIG_HANDLERS,
  INFO_HANDLERS,
  COMMAND_HANDLERS,
  CLUSTER_HANDLERS,
  SENTINEL_HANDLERS,
  DURE_HANDLERS,
  SNAPSHOT_HANDLERS,
  CHANGES_HANDLERS,
  POLICY_HANDLERS,
  TOPOLOGY_HANDLERS,
  HELP_HANDLERS,
];

const specs = new Map(COMMANDS.map((spec) => [spec.name, spec]));

function wrapped(name: string, handler: Handler): Handler {
  const spec = specs.get(name);
  const atomic = spec === undefined ? handler : atomically(spec, handler);
  return specs.get(name.split('|')[0]!)?.family === 'stream' ? refusingFeedKey(atomic) : atomic;
}

export const HANDLERS: ReadonlyMap<string, Handler> = new Map(
  families
    .flatMap((family) => Object.entries(family))
    .map(([name, handler]) => [name, wrapped(name, handler)]),
);

/** The commands that have a fast path. */
export const FAST_PATHS: ReadonlyMap<string, FastPathHandler> = new Map([
  ['get', getFastPath],
  ['set', setFastPath],
]);
