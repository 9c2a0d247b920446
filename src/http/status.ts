/**
 * `GET /status`: this node's status (`src/node/api/status.ts`) as JSON, with the version and state of the
 * process.
 *
 * The schema is the contract that `dure status` relies on. docs/reference/status.json is an example.
 */

import { EVICTION_POLICIES } from '../node/api/eviction.ts';
import { LEADER_CHANGE_REASONS } from '../node/api/leader-changes.ts';
import { OBSTACLE_CODES } from '../node/api/replacement.ts';
import type { NodeStatus } from '../node/api/status.ts';
import { SITE_ROLES } from '../ring/sites.ts';
import { AUTHORITIES_SCHEMA, type NodeAuthorities } from './authorities.ts';
import { BOOLEAN, enumSchema, INTEGER, listSchema, NUMBER, objectSchema, STRING } from './schema.ts';

/** The response to `GET /status`. */
export interface StatusResponse extends NodeStatus {
  /** The Dure version. */
  readonly version: string;
  /** Why the process is not serving (starting, stopping); empty if it is. */
  readonly fault: string;
  readonly authorities: NodeAuthorities;
}

export const STATUS_SCHEMA: object = objectSchema(
  {
    node: STRING,
    version: STRING,
    fault: STRING,
    cluster: STRING,
    epoch: INTEGER,
    replicas: INTEGER,
    uptimeMs: NUMBER,
    verdict: enumSchema('well', 'degraded', 'critical'),
    reasons: listSchema(
      objectSchema({
        code: STRING,
        severity: enumSchema('degraded', 'critical'),
        subject: STRING,
        what: STRING,
        meaning: STRING,
        action: STRING,
      }),
    ),
    settled: BOOLEAN,
    members: listSchema(
      objectSchema(
        {
          id: STRING,
          host: STRING,
          respPort: INTEGER,
          httpPort: INTEGER,
          zone: STRING,
          state: enumSchema('owning', 'joining', 'leaving', 'gone'),
          status: enumSchema('alive', 'suspect', 'down', 'left'),
          reachable: BOOLEAN,
          phi: NUMBER,
          incarnation: INTEGER,
          silenceMs: NUMBER,
          clockOffsetMs: { type: 'number', nullable: true },
          replyP95Ms: NUMBER,
          seenThrough: STRING,
          lagMs: NUMBER,
          rebuildingMs: NUMBER,
        },
        { site: STRING, slowMs: NUMBER, delayMs: NUMBER, detourMs: NUMBER, storageDelayMs: NUMBER },
      ),
    ),
    partitions: objectSchema({
      count: INTEGER,
      withoutQuorum: INTEGER,
      onStandIns: INTEGER,
      onRebuilding: INTEGER,
      strays: INTEGER,
    }),
    storage: objectSchema(
      {
        engine: STRING,
        durable: BOOLEAN,
        state: enumSchema('ok', 'full', 'failed'),
        failure: STRING,
        bytesMemory: INTEGER,
        bytesDisk: INTEGER,
        rowsDamaged: INTEGER,
      },
      {
        stall: enumSchema('alone', 'shared'),
        limit: objectSchema(
          { bytesMax: INTEGER, policy: enumSchema(...EVICTION_POLICIES), bytes: INTEGER },
          { full: enumSchema('data', 'tombstones') },
        ),
        files: objectSchema({
          bytesLive: INTEGER,
          bytesDead: INTEGER,
          gets: INTEGER,
          getsFromFiles: INTEGER,
          bytesTaken: INTEGER,
          bytesWritten: INTEGER,
          stalls: INTEGER,
        }),
      },
    ),
  },
  {
    change: objectSchema({
      kind: enumSchema('join', 'leave', 'remove', 'replace', 'weight', 'site', 'rebalance'),
      nodes: listSchema(STRING),
      gone: listSchema(STRING),
      cancelled: BOOLEAN,
      phase: enumSchema('enrol', 'copy', 'switch'),
      sinceMs: NUMBER,
      busy: listSchema(STRING),
      waitsFor: listSchema(STRING),
      partitions: INTEGER,
      partitionsDone: INTEGER,
      bytes: NUMBER,
      bytesLeft: NUMBER,
      bytesPerSecond: NUMBER,
    }),
    hints: objectSchema({
      count: INTEGER,
      bytes: INTEGER,
      unreadable: INTEGER,
      loading: BOOLEAN,
      bytesMax: INTEGER,
      oldestAgeMs: NUMBER,
      delivered: INTEGER,
      targets: listSchema(
        objectSchema({
          target: STRING,
          count: INTEGER,
          bytes: INTEGER,
          oldestAgeMs: NUMBER,
          state: enumSchema('waiting', 'handing-over'),
          delivered: INTEGER,
          rowsPerSecond: NUMBER,
        }),
      ),
    }),
    repair: objectSchema({
      running: BOOLEAN,
      comparisons: INTEGER,
      equal: INTEGER,
      differing: INTEGER,
      unknown: INTEGER,
      roundAgeMs: { type: 'number', nullable: true },
      progress: NUMBER,
      rowsSent: INTEGER,
      rowsTaken: INTEGER,
      timeShare: NUMBER,
      descents: listSchema(
        objectSchema({
          peer: STRING,
          partition: INTEGER,
          ageMs: NUMBER,
          levels: listSchema(objectSchema({ of: INTEGER, differing: listSchema(INTEGER) })),
          rowsDiffering: INTEGER,
          rowsSent: INTEGER,
          rowsTaken: INTEGER,
        }),
      ),
    }),
    horizon: objectSchema({
      ageMs: NUMBER,
      alarmMs: NUMBER,
      held: INTEGER,
      heldBy: STRING,
      reason: STRING,
      raised: INTEGER,
      abandoned: INTEGER,
    }),
    authorities: AUTHORITIES_SCHEMA,
    clusterState: objectSchema(
      {
        version: INTEGER,
        revision: INTEGER,
        hasState: BOOLEAN,
        waitsFor: listSchema(STRING),
        strangers: listSchema(objectSchema({ node: STRING }, { clusterId: STRING })),
        differingSettings: listSchema(STRING),
      },
      { id: STRING },
    ),
    policies: objectSchema({ atRunTime: INTEGER, changedAt: INTEGER, fingerprint: STRING, inForce: STRING }),
    sites: listSchema(
      objectSchema({
        name: STRING,
        role: enumSchema(...SITE_ROLES),
        isOwn: BOOLEAN,
        members: INTEGER,
        reachable: INTEGER,
        roundTripMs: { type: 'number', nullable: true },
        lagMs: NUMBER,
        isLossSurvived: BOOLEAN,
      }),
    ),
    backup: objectSchema({ id: STRING, time: INTEGER, ageMs: NUMBER }),
    shrunkBackup: objectSchema({ id: STRING, time: INTEGER, ageMs: NUMBER }),
    changes: objectSchema(
      {
        bytes: NUMBER,
        bytesMax: NUMBER,
        retentionMs: NUMBER,
        isCutShort: BOOLEAN,
        spanMs: NUMBER,
        uncovered: INTEGER,
        isArchiveLate: BOOLEAN,
      },
      { archiveAgeMs: NUMBER },
    ),
    replacement: objectSchema(
      { nodes: listSchema(STRING), inMs: NUMBER },
      { obstacle: objectSchema({ code: enumSchema(...OBSTACLE_CODES), nodes: listSchema(STRING) }) },
    ),
    replaced: listSchema(objectSchema({ id: STRING, ageMs: NUMBER })),
    maintenanceMs: NUMBER,
    past: objectSchema({
      whole: BOOLEAN,
      state: enumSchema('sure', 'asking', 'new', 'lost'),
      generation: INTEGER,
      unheard: INTEGER,
      partitions: INTEGER,
      vouched: INTEGER,
      vouchedLoosely: INTEGER,
      progress: NUMBER,
      rowsTaken: INTEGER,
      sinceMs: NUMBER,
      reason: STRING,
    }),
    hasWeakerPolicy: BOOLEAN,
    wideShare: NUMBER,
    hotSlot: INTEGER,
    groupsCatchingUp: INTEGER,
    migration: STRING,
    groups: listSchema(
      objectSchema(
        { members: listSchema(STRING), partitions: INTEGER, leader: STRING, ballot: NUMBER },
        {
          lastChange: objectSchema({
            at: INTEGER,
            ageMs: NUMBER,
            leader: STRING,
            previous: STRING,
            reason: enumSchema(...LEADER_CHANGE_REASONS),
          }),
          followers: listSchema(
            objectSchema({ id: STRING, lagMs: NUMBER, lagEntries: { type: 'integer', nullable: true } }),
          ),
        },
      ),
    ),
    leaderChanges: objectSchema(Object.fromEntries(LEADER_CHANGE_REASONS.map((reason) => [reason, INTEGER]))),
    lostMajority: objectSchema({
      groups: listSchema(
        objectSchema({ members: listSchema(STRING), lost: listSchema(STRING), partitions: INTEGER }),
      ),
      partitions: INTEGER,
      disks: listSchema(objectSchema({ node: STRING, id: INTEGER })),
    }),
    withoutMajority: objectSchema({
      updates: INTEGER,
      firstAt: INTEGER,
      lastAt: INTEGER,
      ageMs: NUMBER,
      prefixes: listSchema(objectSchema({ prefix: STRING, updates: INTEGER })),
      hasMorePrefixes: BOOLEAN,
    }),
    unsafeUpdates: listSchema(
      objectSchema({ family: enumSchema('lock', 'counter', 'watch'), count: INTEGER, prefix: STRING }),
    ),
    siblings: objectSchema({
      reads: INTEGER,
      writes: INTEGER,
      refused: INTEGER,
      refusedAgoMs: { type: 'number', nullable: true },
      refusedPrefix: STRING,
      refusedWhy: STRING,
      valuesMax: INTEGER,
      valuesMost: INTEGER,
      valuesMostPrefix: STRING,
      actorsMost: INTEGER,
      actorsMostPrefix: STRING,
      rowBytesMost: INTEGER,
      readsByValues: listSchema(INTEGER),
      readsValuesSum: INTEGER,
    }),
  },
);
