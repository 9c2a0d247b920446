/** The metadata of every command. Any other name gets the unknown-command error of Redis. */

import { BITMAP_COMMANDS } from './bitmaps/metadata.ts';
import { BLOCKING_COMMANDS } from './blocking/metadata.ts';
import { CHANGES_COMMANDS } from './changes/metadata.ts';
import { CLUSTER_COMMANDS } from './cluster/metadata.ts';
import { SENTINEL_COMMANDS } from './cluster/sentinel-metadata.ts';
import { CONNECTION_COMMANDS } from './connection/metadata.ts';
import { DUMP_COMMANDS } from './dump/metadata.ts';
import { DURE_COMMANDS } from './dure/metadata.ts';
import { SNAPSHOT_COMMANDS } from './dure/snapshot.ts';
import { GEO_COMMANDS } from './geo/metadata.ts';
import { HASHES_COMMANDS } from './hashes/metadata.ts';
import { HYPERLOGLOGS_COMMANDS } from './hyperloglog/metadata.ts';
import { JSON_COMMANDS } from './json/metadata.ts';
import { KEYS_COMMANDS } from './keys/metadata.ts';
import { SORT_COMMANDS } from './keys/sort-metadata.ts';
import { LISTS_COMMANDS } from './lists/metadata.ts';
import { LOAD_COMMANDS } from './load/metadata.ts';
import { MONITORING_COMMANDS } from './monitoring/metadata.ts';
import { PUBSUB_COMMANDS } from './pubsub/metadata.ts';
import { REPLICATION_COMMANDS } from './replication/metadata.ts';
import { FUNCTIONS_COMMANDS } from './scripting/functions-metadata.ts';
import { SCRIPTING_COMMANDS } from './scripting/metadata.ts';
import { DIAGNOSTICS_COMMANDS } from './server/diagnostics-metadata.ts';
import { SERVER_COMMANDS } from './server/metadata.ts';
import { UNSUPPORTED_COMMANDS } from './server/unsupported-metadata.ts';
import { SETS_COMMANDS } from './sets/metadata.ts';
import { SORTED_SETS_COMMANDS } from './sorted-sets/metadata.ts';
import { STREAMS_COMMANDS } from './streams/metadata.ts';
import { STRINGS_COMMANDS } from './strings/metadata.ts';
import type { CommandSpec } from './table/command.ts';
import { TRANSACTIONS_COMMANDS } from './transactions/metadata.ts';

export const COMMANDS: readonly CommandSpec[] = [
  ...STRINGS_COMMANDS,
  ...BITMAP_COMMANDS,
  ...HYPERLOGLOGS_COMMANDS,
  ...KEYS_COMMANDS,
  ...DUMP_COMMANDS,
  ...LOAD_COMMANDS,
  ...SORT_COMMANDS,
  ...HASHES_COMMANDS,
  ...STREAMS_COMMANDS,
  ...LISTS_COMMANDS,
  ...SETS_COMMANDS,
  ...SORTED_SETS_COMMANDS,
  ...BLOCKING_COMMANDS,
  ...GEO_COMMANDS,
  ...JSON_COMMANDS,
  ...TRANSACTIONS_COMMANDS,
  ...PUBSUB_COMMANDS,
  ...SCRIPTING_COMMANDS,
  ...FUNCTIONS_COMMANDS,
  ...CONNECTION_COMMANDS,
  ...SERVER_COMMANDS,
  ...REPLICATION_COMMANDS,
  ...DIAGNOSTICS_COMMANDS,
  ...MONITORING_COMMANDS,
  ...UNSUPPORTED_COMMANDS,
  ...CLUSTER_COMMANDS,
  ...SENTINEL_COMMANDS,
  ...DURE_COMMANDS,
  ...SNAPSHOT_COMMANDS,
  ...CHANGES_COMMANDS,
];
