/**
 * The parameters of `CONFIG GET` and `CONFIG SET`, derived from the node's configuration. They use Redis's
 * names where an equivalent exists, since tools query those, and the prefix `dure-` otherwise.
 */

import { bytesOf, displayText, utf8Text } from '../../base/bytes.ts';
import { logSettings } from '../../commands/monitoring/log-settings.ts';
import type { Statistics } from '../../commands/monitoring/statistics.ts';
import { fixedSetting, integerSetting, memoryBytesOf } from '../../commands/server/config-parameters.ts';
import type { Setting } from '../../commands/server/server-context.ts';
import type { NodeApi } from '../../node/api/api.ts';
import {
  EVENTS_METADATA_KEY,
  eventClassesIn,
  eventClassesOf,
  formatEventClasses,
} from '../../node/api/events.ts';
import {
  EVICTION_POLICIES,
  MAXMEMORY_METADATA_KEY,
  MAXMEMORY_POLICY_METADATA_KEY,
} from '../../node/api/eviction.ts';
import { CROSS_SLOT_METADATA_KEY } from '../../node/api/options.ts';
import { policyText } from '../../policy/policy-text.ts';
import { DATABASE_COUNT } from '../../ring/databases.ts';
import type { RespServer } from '../../server/resp-server.ts';
import type { NodeConfig } from './config.ts';

/** Returns the parameters of a node whose Redis listener is `server`. */
export function settingsOf(
  config: NodeConfig,
  server: RespServer,
  node: NodeApi,
  statistics: Statistics,
): readonly Setting[] {
  const { storage, limits } = config;
  const durable = storage.engine !== 'memory';
  const fixed: Readonly<Record<string, string>> = {
    port: String(config.respListenPort),
    bind: config.bind,
    dir: config.dataDir,
    databases: String(DATABASE_COUNT),
    save: '',
    appendonly: durable ? 'yes' : 'no',
    appendfsync: storage.durability === 'always' ? 'always' : 'everysec',
    'protected-mode': config.protectedMode ? 'yes' : 'no',
    'tcp-keepalive': '300',
    'busy-reply-threshold': String(limits.scriptTimeMs),
    'lua-time-limit': String(limits.scriptTimeMs),
    'cluster-enabled': 'yes',
    'proto-max-bulk-len': String(server.limits.request.bulkBytesMax),
    'dure-node-id': config.nodeId,
    'dure-cluster-name': config.clusterName,
    'dure-config-file': config.file ?? '',
    'dure-partitions': String(node.topology.partitionCount),
    'dure-replicas': String(node.topology.read.replicaCount),
    'dure-storage-engine': storage.engine,
    'dure-storage-durability': storage.durability,
    'dure-pair-bytes-max': String(limits.pairBytesMax),
    'dure-request-timeout-ms': String(limits.requestTimeoutMs),
  };
  return [
    ...clusterSettings(config, node),
    ...logSettings(statistics),
    ...Object.entries(fixed).map(([name, value]) => fixedSetting(name, () => value)),
    fixedSetting('client-output-buffer-limit', () => {
      const { outputBytesHard, outputBytesSoft, outputSoftMs } = server.limits;
      const limit = `${outputBytesHard} ${outputBytesSoft} ${Math.round(outputSoftMs / 1000)}`;
      return `normal ${limit} slave ${limit} pubsub ${limit}`;
    }),
    fixedSetting(
      'requirepass',
      () => (config.password === undefined ? '' : '********'),
      'ACL SETUSER default resetpass >PASSWORD changes it on all nodes',
    ),
    // The policies in effect, which DURE.POLICY may have changed since the configuration was loaded.
    fixedSetting(
      'dure-policy',
      () => formatPolicies(node, (prefix) => prefix === ''),
      'DURE.POLICY SET changes it',
    ),
    fixedSetting(
      'dure-policies',
      () => formatPolicies(node, (prefix) => prefix !== ''),
      'DURE.POLICY SET changes it',
    ),
    integerSetting(
      'maxclients',
      [1, 4_294_967_295],
      () => server.limits.clientsMax,
      (clientsMax) => {
        server.limits = { ...server.limits, clientsMax };
      },
    ),
    integerSetting(
      'tracking-table-max-keys',
      [0, Number.MAX_SAFE_INTEGER],
      () => node.tracking.keysMax,
      (keysMax) => {
        node.tracking.keysMax = keysMax;
      },
    ),
    integerSetting(
      'timeout',
      [0, 2_147_483],
      () => Math.round(server.limits.idleTimeoutMs / 1000),
      (seconds) => {
        server.limits = { ...server.limits, idleTimeoutMs: seconds * 1000 };
      },
    ),
  ];
}

/** These are cluster metadata, so they apply whichever node a client writes to. */
function clusterSettings({ storage }: NodeConfig, node: NodeApi): readonly Setting[] {
  /** @param parse returns the text to store, or undefined for an invalid value */
  const setting = (
    name: string,
    get: () => string,
    parse: (value: string) => string | undefined,
    problem: string,
  ): Setting => ({
    name,
    get,
    problem: (value) => (parse(value) === undefined ? problem : undefined),
    set: (value, done) =>
      node.setMetadata(new Map([[name, bytesOf(parse(value)!)]]), (error) => done(error?.message)),
  });
  return [
    setting(
      EVENTS_METADATA_KEY,
      () => formatEventClasses(eventClassesIn(node.metadata)),
      // The entry is not the text that CONFIG GET shows, which omits `n` beside `A`.
      (value) => (eventClassesOf(value) === undefined ? undefined : [...new Set(value)].join('')),
      "Invalid event class character. Use 'Ag$lshzxeKEtmdn'.",
    ),
    setting(
      CROSS_SLOT_METADATA_KEY,
      () => (node.mayCrossSlots ? 'atomic' : 'split'),
      (value) => (/^(atomic|split)$/i.test(value) ? value.toLowerCase() : undefined),
      'argument(s) must be one of the following: atomic, split',
    ),
    setting(
      MAXMEMORY_METADATA_KEY,
      // That of the machine, of which `node.sizeLimit` is this process's share.
      () => utf8Text(node.metadata.get(MAXMEMORY_METADATA_KEY) ?? bytesOf(String(storage.memoryBytesMax))),
      (value) => memoryBytesOf(value)?.toString(),
      'argument must be a memory value',
    ),
    setting(
      MAXMEMORY_POLICY_METADATA_KEY,
      () => node.sizeLimit.policy,
      (value) => EVICTION_POLICIES.find((name) => name === value.toLowerCase()),
      `argument(s) must be one of the following: ${EVICTION_POLICIES.join(', ')}`,
    ),
  ];
}

/** Formats the policies of the selected prefixes on one line: `cart: PA/EC SIBLINGS; lock: PC/EC`. */
function formatPolicies(node: NodeApi, isSelected: (prefix: string) => boolean): string {
  return node
    .policies()
    .filter(({ prefix }) => isSelected(prefix))
    .map(({ prefix, policy }) => {
      return `${displayText(prefix)} ${policyText(policy, node.topology.read.replicaCount)}`.trimStart();
    })
    .join('; ');
}
