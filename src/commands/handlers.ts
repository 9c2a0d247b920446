/**
 * Handlers: what each command of the table does, by its full name (`get`, `client|list`).
 */

import { ACL_HANDLERS } from './acl.ts';
import { BITS_HANDLERS } from './bits.ts';
import { BLOCKING_HANDLERS } from './blocking.ts';
import { CLIENT_HANDLERS } from './client.ts';
import { CLUSTER_HANDLERS } from './cluster.ts';
import type { Handler, HandlerTable, InstantHandler } from './command.ts';
import { COMMAND_HANDLERS } from './command-command.ts';
import { CONFIG_HANDLERS } from './config.ts';
import { CONNECTION_HANDLERS } from './connection.ts';
import { COPY_HANDLERS } from './copy.ts';
import { DIAGNOSTICS_HANDLERS } from './diagnostics.ts';
import { DUMPS_HANDLERS } from './dumps.ts';
import { DURE_HANDLERS } from './dure.ts';
import { FUNCTIONS_HANDLERS } from './functions.ts';
import { GEO_HANDLERS } from './geo.ts';
import { HASH_EXPIRY_HANDLERS } from './hash-expiry.ts';
import { HASHES_HANDLERS } from './hashes.ts';
import { HELP_HANDLERS } from './help.ts';
import { HYPERLOGLOGS_HANDLERS } from './hyperloglogs.ts';
import { INFO_HANDLERS } from './info.ts';
import { KEYS_HANDLERS } from './keys.ts';
import { LCS_HANDLERS } from './lcs.ts';
import { LISTS_HANDLERS } from './lists.ts';
import { MONITORING_HANDLERS } from './monitoring.ts';
import { atomically } from './multi-key.ts';
import { OBJECT_HANDLERS } from './object.ts';
import { POLICY_HANDLERS } from './policy.ts';
import { PUBSUB_HANDLERS } from './pubsub.ts';
import { SCAN_HANDLERS } from './scan.ts';
import { SCRIPTS_HANDLERS } from './scripts.ts';
import { SENTINEL_HANDLERS } from './sentinel.ts';
import { SERVER_HANDLERS } from './server.ts';
import { SETS_HANDLERS } from './sets.ts';
import { SORT_HANDLERS } from './sort.ts';
import { SORTED_SET_ALGEBRA_HANDLERS } from './sorted-set-algebra.ts';
import { SORTED_SETS_HANDLERS } from './sorted-sets.ts';
import { STREAM_GROUPS_HANDLERS } from './stream-groups.ts';
import { STREAM_READS_HANDLERS } from './stream-reads.ts';
import { STREAMS_HANDLERS } from './streams.ts';
import { getNow, STRINGS_HANDLERS, setNow } from './strings.ts';
import { COMMANDS } from './table.ts';
import { TOPOLOGY_HANDLERS } from './topology.ts';
import { TRANSACTIONS_HANDLERS } from './transactions.ts';

const families: readonly HandlerTable[] = [
  STRINGS_HANDLERS,
  BITS_HANDLERS,
  HYPERLOGLOGS_HANDLERS,
  KEYS_HANDLERS,
  HASHES_HANDLERS,
  HASH_EXPIRY_HANDLERS,
  STREAMS_HANDLERS,
  STREAM_GROUPS_HANDLERS,
  STREAM_READS_HANDLERS,
  LISTS_HANDLERS,
  SETS_HANDLERS,
  SORTED_SETS_HANDLERS,
  SORTED_SET_ALGEBRA_HANDLERS,
  BLOCKING_HANDLERS,
  GEO_HANDLERS,
  COPY_HANDLERS,
  DUMPS_HANDLERS,
  SORT_HANDLERS,
  LCS_HANDLERS,
  SCAN_HANDLERS,
  OBJECT_HANDLERS,
  TRANSACTIONS_HANDLERS,
  PUBSUB_HANDLERS,
  SCRIPTS_HANDLERS,
  FUNCTIONS_HANDLERS,
  CONNECTION_HANDLERS,
  CLIENT_HANDLERS,
  SERVER_HANDLERS,
  ACL_HANDLERS,
  DIAGNOSTICS_HANDLERS,
  MONITORING_HANDLERS,
  CONFIG_HANDLERS,
  INFO_HANDLERS,
  COMMAND_HANDLERS,
  CLUSTER_HANDLERS,
  SENTINEL_HANDLERS,
  DURE_HANDLERS,
  POLICY_HANDLERS,
  TOPOLOGY_HANDLERS,
  HELP_HANDLERS,
];

const specs = new Map(COMMANDS.map((spec) => [spec.name, spec]));

export const HANDLERS: ReadonlyMap<string, Handler> = new Map(
  families
    .flatMap((family) => Object.entries(family))
    .map(([name, handler]) => [name, specs.has(name) ? atomically(specs.get(name)!, handler) : handler]),
);

/** The commands worth a short cut. */
export const INSTANTS: ReadonlyMap<string, InstantHandler> = new Map([
  ['get', getNow],
  ['set', setNow],
]);
