/** The thresholds of `src/commands/`. `src/autoscale/` has none. */

import type { Thresholds } from './threshold.ts';

export const COMMAND_THRESHOLDS: Thresholds = {
  'commands/blocking/blocked-clients.ts': { retriesMax: [1, 2] },
  'commands/changes/record-json.ts': { jsonPieceBytes: [6, 30] },
  'commands/changes/visible-feed.ts': { PAGE_RECORDS_MAX: [1, 3] },
  'commands/collections/collections.ts': { UNPAUSED_ORDER_SIZE_MAX: [0, 3] },
  'commands/dump/restore-steps.ts': {
    atomicElementsMax: [1, 4],
    atomicBytesMax: [64],
    smallPayloadBytes: [0, 32],
  },
  'commands/execution/barrier-reads.ts': { SNAPSHOT_KEYS_MAX: [1, 2] },
  'commands/execution/large-keys.ts': { keysMax: [1] },
  'commands/execution/node-requests.ts': {
    partsMax: [1, 2],
    nodePartsMax: [2],
    partsMin: [1],
    UNPAUSED_KEYS_MAX: [1, 2],
  },
  // With fewer, a cell could be larger than the world.
  'commands/geo/geohash.ts': { cellsMax: 'unit/commands/geo' },
  'commands/json/drafts.ts': { sharedBytesMin: [0], heldRatioMax: [1000] },
  'commands/keys/scan.ts': { countMax: [1, 3], pageKeys: [1, 3] },
  'commands/keys/sort.ts': { unloadedKeysMax: [1, 2], divisibleLookupsMax: [0, 2] },
  'commands/lists/commands.ts': { packedItemsMax: [0, 2] },
  'commands/load/step-encoder.ts': { STEP_ELEMENTS_MAX: [1, 3], stepBytesMax: [200, 5000] },
  'commands/multi-key.ts': { partsInFlightMax: [1, 2] },
  'commands/pipeline-transactions.ts': {
    scriptsMax: [1, 2],
    keysMax: [2, 4],
    bytesMax: [64, 256],
    groupChangesMin: [1, 2],
  },
  'commands/replication/progress.ts': { marksMax: [2] },
  'commands/replication/replica-link.ts': { checkpointsMax: [1], pageRecordsMax: [1, 3], backlogBytes: [64] },
  'commands/replication/snapshot-file.ts': { backlogBytes: [64] },
  // The time limit is no threshold. It grows, because the other knobs make a listing slow.
  'commands/scripting/listings.ts': { listingMsMax: [50_000], pageKeysMin: [2, 5], countPageKeys: [1, 3] },
  'commands/scripting/runner.ts': { discoveryCallsMax: [0, 2] },
  'commands/server/key-count.ts': { quickKeysMax: 'unit/commands/key-count' },
  'commands/session/message-order.ts': { heldBytesMax: 'unit/commands/message-order' },
  'commands/session/order-rules.ts': { CONCURRENT_KEYS_MAX: [1, 4] },
  'commands/session/pipeline-order.ts': { activeMax: [1, 3] },
  'commands/session/policy-prefix.ts': { cacheSizeMax: [1] },
  'commands/session/recent-reads.ts': { keysMax: 'unit/commands/recent-reads' },
  'commands/session/session.ts': { trackedWritesMax: [2] },
  'commands/sets/commands.ts': { hashedSetsMax: [1], hashedBytesMax: [16] },
  'commands/streams/consumer-groups.ts': { deliveredPerStep: [1, 2] },
  'commands/transactions/codec.ts': { decodedBytesMax: [0, 32], shortBytesMax: [0, 16] },
  'commands/transactions/execution.ts': { barrierReadsMax: [1, 2] },
};
