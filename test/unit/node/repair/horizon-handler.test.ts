/**
 * The horizon handler, with comparisons that the test completes. A proof must hold for all replicas at the same moment.
 */

import assert from 'node:assert/strict';
import { describe, test } from 'node:test';
import { ByteReader, ByteWriter, bytesOf } from '../../../../src/base/bytes.ts';
import { CodedError } from '../../../../src/base/errors.ts';
import { TimestampOffset } from '../../../../src/causality/timestamp-offset.ts';
import { NODE_LIMITS_DEFAULT } from '../../../../src/node/api/options.ts';
import type { Link } from '../../../../src/node/cluster/peers/links.ts';
import type { TombstonesContext } from '../../../../src/node/repair/tombstones/dependencies.ts';
import type { ComparedPartition } from '../../../../src/node/repair/tombstones/horizon-handler.ts';
import { HorizonHandler } from '../../../../src/node/repair/tombstones/horizon-handler.ts';
import { LOG_SILENT } from '../../../../src/ports/log.ts';
import { Replica } from '../../../../src/replica/replica.ts';
import { place } from '../../../../src/ring/placement.ts';
import { rowKeyOf, rowKeySlot } from '../../../../src/rows/key.ts';
import { encodeRow, KIND_TOMBSTONE } from '../../../../src/rows/row.ts';
import { Topology } from '../../../../src/topology/topology.ts';
import { FENCE, FENCED, HORIZON } from '../../../../src/wire/horizon-messages.ts';
import { ManualStorage } from '../../../support/manual-storage.ts';
import { begin } from '../../../support/topologies.ts';

const wall = 1_700_000_000_000;
const equal: ComparedPartition = { oldestDifferenceTime: Number.POSITIVE_INFINITY };

/** The first replica of a partition with three replicas, and the comparisons that it has requested. */
class HorizonNode {
  readonly replica: Replica;
  readonly handler: HorizonHandler;
  readonly comparisons: { readonly peer: string; readonly equal: () => void }[] = [];
  readonly peers: readonly string[];
  readonly key = rowKeyOf('plum');
  readonly partition: number;
  readonly identity = { offset: new TimestampOffset(), generation: 0 };
  topology: Topology;

  constructor() {
    const members = ['a', 'b', 'c'].map((id) => ({ id, weight: 1, zone: 'z' }));
    const table = place(undefined, members, { partitionCount: 64, replicaCount: 3 });
    this.partition = table.partitionOfSlot(rowKeySlot(this.key));
    const [self, ...peers] = table.preferenceListOfPartition(this.partition) as [string, ...string[]];
    this.peers = peers;
    this.replica = new Replica({
      storage: new ManualStorage(true),
      durability: 'always',
      log: LOG_SILENT,
      wake: () => {},
      commitMetadata: () => undefined,
      partitionCount: 64,
    });
    this.replica.start({ time: 0, logical: 0 });
    this.topology = Topology.bootstrap(
      members.map((member) => ({ ...member, host: '', respPort: 1, peerPort: 2, httpPort: 0 })),
      table,
    );
    const topology = (): Topology => this.topology;
    const context = {
      self,
      groups: {
        unapplied: { oldestTimeIn: () => Number.POSITIVE_INFINITY },
      },
      get topology(): Topology {
        return topology();
      },
      limits: { ...NODE_LIMITS_DEFAULT, horizonIntervalMs: 1 },
      log: LOG_SILENT,
      replica: this.replica,
      links: { isLive: () => true, writerTo: () => new ByteWriter(64), writer: () => new ByteWriter(64) },
      now: () => 1000,
      wall: () => wall,
      identity: this.identity,
    } as unknown as TombstonesContext;
    this.handler = new HorizonHandler(context, {
      compare: (partition, peer, done) => {
        if (partition !== this.partition) done(new CodedError('unavailable', 'none', 'not now'), undefined);
        else this.comparisons.push({ peer, equal: () => done(undefined, equal) });
      },
      hintsClosedUpToOf: () => wall,
      isReady: () => true,
      isClockConfirmed: () => true,
      hasManyTombstones: () => false,
    });
    for (let now = 1000; this.comparisons.length < 2; now += 1) {
      assert.ok(now < 1200, 'a round of the partition begins');
      this.handler.tick(now);
    }
  }

  completeComparison(): void {
    this.comparisons.shift()!.equal();
  }

  /** Begins the leave of the second peer, so every partition loses an owner. */
  change(): void {
    const before = this.topology;
    this.topology = begin(before, { kind: 'leave', id: this.peers[1]! });
    this.handler.topologyChanged(before, this.topology);
  }

  /** Delivers a message of a round that a peer initiates. */
  receive(type: number, id: number, time: number): void {
    const writer = new ByteWriter();
    writer.u16(this.partition);
    writer.u48(time);
    const link = { member: { id: this.peers[0]! }, generation: 1 } as Link;
    this.handler.message(link, type, id, new ByteReader(writer.take()));
    this.replica.commit();
  }

  /** Reports that both peers and this node have raised their fences. */
  fenced(id: number): void {
    this.replica.commit();
    for (const peer of this.peers) {
      this.handler.message({ member: { id: peer } } as Link, FENCED, id, new ByteReader(new Uint8Array(0)));
    }
  }

  /** Reports the fences for every possible round id, which count from 1. */
  fencedAll(): void {
    for (let id = 1; id <= 64; id++) this.fenced(id);
  }

  get horizon(): number {
    return this.replica.horizons.horizonOf(this.partition);
  }

  /** A tombstone from before the fence arrives from a replica that holds it. */
  mergeOldTombstone(): void {
    const timestamp = { time: wall - 3_600_000, logical: 0, actor: 7, counter: 1 };
    const body = { kind: KIND_TOMBSTONE, value: bytesOf(''), expireAt: 0 };
    this.replica.merge(this.key, encodeRow(this.key, body, timestamp), undefined, 'sync');
    this.replica.commit();
  }
}

describe('the initiator of a horizon round', () => {
  test('raises the horizon when all replicas are fenced and equal', () => {
    const initiator = new HorizonNode();
    initiator.completeComparison();
    initiator.completeComparison();
    initiator.fencedAll();
    assert.equal(initiator.comparisons.length, 2, 'the proof begins');
    initiator.completeComparison();
    assert.equal(initiator.horizon, 0);
    initiator.completeComparison();
    assert.equal(initiator.horizon, wall - NODE_LIMITS_DEFAULT.horizonMarginMs);
  });

  test('abandons the round if a tombstone behind the fence arrives between two comparisons of the proof', () => {
    const initiator = new HorizonNode();
    initiator.completeComparison();
    initiator.completeComparison();
    initiator.fencedAll();
    initiator.completeComparison();
    // The first peer lacks the tombstone and still holds the row. The second has just sent it here.
    initiator.mergeOldTombstone();
    const { abandoned } = initiator.handler.status;
    initiator.completeComparison();
    assert.equal(initiator.horizon, 0, 'the first peer would resurrect the row');
    assert.equal(initiator.handler.status.raised, 0);
    assert.equal(initiator.handler.status.abandoned, abandoned + 1);
  });

  test('raises no horizon if it has lost rows during the proof', () => {
    const initiator = new HorizonNode();
    initiator.completeComparison();
    initiator.completeComparison();
    initiator.fencedAll();
    initiator.completeComparison();
    initiator.identity.generation++;
    initiator.completeComparison();
    assert.equal(initiator.horizon, 0);
  });

  test('raises the horizon if an old tombstone arrived before the proof', () => {
    const initiator = new HorizonNode();
    initiator.completeComparison();
    initiator.completeComparison();
    initiator.mergeOldTombstone();
    initiator.fencedAll();
    initiator.completeComparison();
    initiator.completeComparison();
    assert.equal(initiator.horizon, wall - NODE_LIMITS_DEFAULT.horizonMarginMs);
  });

  test('abandons the round when ownership changes, and begins none during the change', () => {
    const initiator = new HorizonNode();
    initiator.completeComparison();
    initiator.completeComparison();
    initiator.fencedAll();
    const proofs = initiator.comparisons.splice(0);
    assert.equal(proofs.length, 2);
    initiator.change();
    for (const { equal: complete } of proofs) complete();
    assert.equal(initiator.horizon, 0);
    for (let now = 2000; now < 3000; now++) initiator.handler.tick(now);
    assert.equal(initiator.comparisons.length, 0);
  });
});

test('no round begins while a member that is being replaced could still return with its hints', () => {
  const initiator = new HorizonNode();
  initiator.comparisons.splice(0);
  const { members, read } = initiator.topology;
  const d = { ...members[0]!, id: 'd' };
  const change = { kind: 'replace', id: 1, nodes: ['e'], gone: ['d'], epoch: 2, beganAt: 0 } as const;
  const content = { phase: 'enrol', members, read, other: undefined, change } as const;
  const adopt = (topology: Topology): void => {
    const before = initiator.topology;
    initiator.topology = topology;
    initiator.handler.topologyChanged(before, topology);
  };
  adopt(new Topology({ ...content, epoch: 2, lost: [d] }));
  // The round in progress times out, since its comparisons never complete.
  for (let now = 20_000; now < 20_200; now++) initiator.handler.tick(now);
  assert.equal(initiator.comparisons.length, 0);
  assert.equal(initiator.handler.status.heldBy, 'd');
  adopt(new Topology({ ...content, epoch: 3 }));
  for (let now = 40_000; initiator.comparisons.length < 2; now++) {
    assert.ok(now < 40_200, 'a round begins');
    initiator.handler.tick(now);
  }
});

describe("a replica in a peer's horizon round", () => {
  const time = wall - NODE_LIMITS_DEFAULT.horizonMarginMs;

  test('accepts only the commit of the round for which it raised its fence', () => {
    const replica = new HorizonNode();
    replica.receive(FENCE, 900, time);
    assert.equal(replica.replica.horizons.fenceOf(replica.partition), time);
    replica.receive(HORIZON, 901, time);
    assert.equal(replica.horizon, 0);
    replica.receive(HORIZON, 900, time);
    assert.equal(replica.horizon, time);
  });

  test('raises no fence while ownership changes, and ignores the commit of an earlier round', () => {
    const replica = new HorizonNode();
    replica.receive(FENCE, 900, time - 1000);
    replica.change();
    replica.receive(HORIZON, 900, time - 1000);
    assert.equal(replica.horizon, 0);
    replica.receive(FENCE, 902, time);
    assert.equal(replica.replica.horizons.fenceOf(replica.partition), time - 1000);
  });
});

test('a replica that has lost rows since its fence ignores the commit', () => {
  const time = wall - NODE_LIMITS_DEFAULT.horizonMarginMs;
  for (const losses of [0, 1]) {
    const replica = new HorizonNode();
    replica.receive(FENCE, 900, time);
    replica.identity.generation += losses;
    replica.receive(HORIZON, 900, time);
    assert.equal(replica.horizon, losses === 0 ? time : 0);
  }
});
