/** Links under a changing member list: members that stay, depart or return, and whose clocks count. */

import assert from 'node:assert/strict';
import { beforeEach, describe, it } from 'node:test';
import { ByteReader, ByteWriter } from '../../../../src/base/bytes.ts';
import { TimestampOffset } from '../../../../src/causality/timestamp-offset.ts';
import { GossipList } from '../../../../src/membership/gossip-list.ts';
import type { Member } from '../../../../src/node/api/options.ts';
import { NODE_LIMITS_DEFAULT } from '../../../../src/node/api/options.ts';
import type { Link } from '../../../../src/node/cluster/peers/links.ts';
import { Links } from '../../../../src/node/cluster/peers/links.ts';
import { LOG_SILENT } from '../../../../src/ports/log.ts';
import { FlushMarks } from '../../../../src/replica/flush-marks.ts';
import { FRAME_HEADER_BYTES, frameSequence } from '../../../../src/wire/frame.ts';
import { pumpedMember } from '../../../support/pumped-cluster.ts';

const membersOf = (...ids: readonly string[]): Member[] => ids.map((id) => pumpedMember(id));

/** Returns the gossip that a peer sends with a PING or PONG in the given incarnation. */
function gossipOf(id: string, incarnation: number, ...ids: readonly string[]): ByteReader {
  const limits = { entriesMax: 8, entriesUsual: 3 };
  const list = new GossipList(id, ids, incarnation, limits);
  list.advanceOwn({ epoch: 7, settledEpoch: 6, rebuildingSince: 0, hintsClosedUpTo: 5, hasRoom: false });
  const writer = new ByteWriter();
  list.write(writer, 0);
  return new ByteReader(writer.take());
}

class LinksFixture {
  now = 1000;
  wall = 1_700_000_000_000;
  readonly sent: { readonly peer: string; readonly frame: Uint8Array }[] = [];
  readonly events: string[] = [];
  isDrained = false;
  readonly links: Links;

  constructor(...ids: readonly string[]) {
    const transport = {
      bootId: 1,
      send: (peer: string, frame: Uint8Array) => this.sent.push({ peer, frame: frame.slice() }) > 0,
      isDrained: () => this.isDrained,
      reset: () => {},
      setPeers: () => {},
      viaOf: () => undefined,
      isSearching: () => false,
      acknowledge: () => {},
      suspect: () => {},
    };
    const events = {
      slownessChanged: () => {},
      livenessChanged: (link: Link) => {
        this.events.push(`${link.member.id} ${link.live ? 'live' : 'lost'}`);
      },
    };
    const options = {
      self: pumpedMember('b'),
      members: membersOf(...ids),
      transport,
      ownDelays: () => ({ storageMs: 0, busyMs: 0 }),
      random: { u32: () => 0 },
      limits: NODE_LIMITS_DEFAULT,
      log: LOG_SILENT,
      offset: new TimestampOffset(),
      now: this.now,
    };
    this.links = new Links(options, events, () => {});
    this.links.begin(0x2_0000, this.now);
  }

  up(...ids: readonly string[]): void {
    for (const id of ids) this.links.peerUp(id, this.now);
    this.links.frames.flush();
  }

  advance(ms: number): void {
    this.now += ms;
    this.wall += ms;
    this.links.tick(this.now, this.wall, new FlushMarks());
    this.links.frames.flush();
  }

  /** Delivers a peer's PONG for its last PING. Its clock is off by `offsetMs`. */
  pong(id: string, offsetMs = 0): void {
    const link = this.links.get(id)!;
    const gossip = gossipOf(id, 0x3_0000, 'a', 'b', 'c', 'd');
    this.links.frameReceived(link, this.now);
    this.links.pong(link, link.pingSequence, this.wall + offsetMs, gossip, this.now, this.wall);
  }
}

describe('when the member list changes,', () => {
  let fixture: LinksFixture;
  beforeEach(() => {
    fixture = new LinksFixture('a', 'b', 'c');
    fixture.up('a', 'c');
    fixture.pong('a');
    fixture.pong('c');
  });

  it('remaining members keep their links and state, under new numbers', () => {
    const { links } = fixture;
    const link = links.get('c')!;
    const before = links.view(link, fixture.now);
    assert.equal(before.incarnation, 0x3_0000);
    assert.deepEqual([before.epoch, before.settledEpoch, before.hintsClosedUpTo], [7, 6, 5]);
    assert.equal(link.number, 2);
    links.setMembers(membersOf('b', 'c', 'd', 'e'), fixture.now);
    assert.equal(links.get('c'), link);
    assert.equal(link.number, 1);
    assert.deepEqual(links.view(link, fixture.now), before);
    assert.ok(link.live && link.up);
    assert.equal(links.incarnation, 0x2_0000);
    assert.deepEqual(
      [...links.all()].map(({ member }) => member.id),
      ['c', 'd', 'e'],
    );
    assert.equal(links.get('d')!.live, false);
    assert.deepEqual(fixture.events, ['a live', 'c live', 'a lost']);
  });

  it('a removed member is sent its pending messages, and is then reported as lost', () => {
    const { links } = fixture;
    const link = links.get('a')!;
    fixture.sent.length = 0;
    const generation = link.generation;
    links.writer(link)!.u8(1);
    links.setMembers(membersOf('b', 'c'), fixture.now);
    assert.deepEqual(
      fixture.sent.map(({ peer }) => peer),
      ['a'],
    );
    assert.equal(links.get('a'), undefined);
    assert.ok(!link.live && !link.up && link.generation > generation);
    assert.equal(links.writer(link), undefined);
    assert.deepEqual(fixture.events, ['a live', 'c live', 'a lost']);
    fixture.advance(10_000);
    links.peerDown('a', 'late', fixture.now);
    links.peerUp('a', fixture.now);
    assert.equal(links.isLive('a'), false);
    assert.deepEqual(
      fixture.events.filter((event) => event.startsWith('a')),
      ['a live', 'a lost'],
    );
  });

  it('the rest of a frame is ignored if that frame removes its sender', () => {
    const { links } = fixture;
    const link = links.get('a')!;
    links.setMembers(membersOf('b', 'c'), fixture.now);
    fixture.sent.length = 0;
    links.pinged(link, 1, gossipOf('a', 0x9_0000, 'a', 'b', 'c'), fixture.now, fixture.wall);
    links.pong(link, 1, fixture.wall, gossipOf('a', 0x9_0000, 'a', 'b', 'c'), fixture.now, fixture.wall);
    links.probeRequested(link, links.get('c'), fixture.now);
    links.frames.flush();
    assert.ok(fixture.sent.every(({ peer }) => peer !== 'a'));
    assert.equal(links.view(links.get('c')!, fixture.now).incarnation, 0x3_0000);
  });

  it('a member that returns gets a new link, whose frame numbers continue', () => {
    const { links } = fixture;
    for (let i = 0; i < 5; i++) {
      links.writer(links.get('a')!)!.u8(1);
      links.frames.flush();
    }
    const last = frameSequence(fixture.sent.filter(({ peer }) => peer === 'a').at(-1)!.frame);
    const before = links.get('a');
    links.setMembers(membersOf('b', 'c'), fixture.now);
    links.setMembers(membersOf('a', 'b', 'c'), fixture.now);
    const link = links.get('a')!;
    assert.notEqual(link, before);
    assert.equal(links.view(link, fixture.now).incarnation, 0);
    fixture.up('a');
    const next = frameSequence(fixture.sent.filter(({ peer }) => peer === 'a').at(-1)!.frame);
    assert.ok(next > last, `${next} after ${last}`);
  });

  it('links take the new addresses and zones of their members', () => {
    const { links } = fixture;
    const moved = { ...pumpedMember('c', 'west'), host: '127.0.0.9' };
    links.setMembers([pumpedMember('a'), pumpedMember('b', 'east'), moved], fixture.now);
    assert.equal(links.get('c')!.member, moved);
    assert.equal(links.zoneOf('c'), 'west');
    assert.equal(links.zoneOf('b'), 'east');
    assert.deepEqual(fixture.events, ['a live', 'c live']);
  });

  it('a node that is no longer a member keeps its links and its incarnation', () => {
    const { links } = fixture;
    links.setMembers(membersOf('a', 'c'), fixture.now);
    assert.ok(links.isLive('a') && links.isLive('c') && links.isLive('b'));
    fixture.advance(200);
    assert.equal(links.incarnation, 0x2_0000);
    links.setMembers(membersOf('a', 'b', 'c'), fixture.now);
    assert.equal(links.incarnation, 0x2_0000);
  });

  it('no live peer is reported as lost, however often that happens', () => {
    const { links } = fixture;
    for (let round = 0; round < 40; round++) {
      const many = Array.from({ length: 1 + (round % 7) * 5 }, (_, i) => `x${i}`);
      links.setMembers(membersOf('a', 'b', 'c', ...many), fixture.now);
      fixture.advance(100);
      fixture.pong('a');
      fixture.pong('c');
      assert.ok(links.isLive('a') && links.isLive('c'));
    }
    assert.deepEqual(fixture.events, ['a live', 'c live']);
  });
});

describe('the clock check after a membership change', () => {
  it('ignores a new member until it has replied', () => {
    const fixture = new LinksFixture('a', 'b');
    const { links } = fixture;
    fixture.up('a');
    fixture.pong('a');
    const confirmed = (): boolean => links.isClockConfirmed(fixture.now, fixture.wall);
    assert.ok(confirmed());
    links.setMembers(membersOf('a', 'b', 'c', 'd'), fixture.now);
    assert.ok(confirmed(), 'two members that have not replied do not count');
    fixture.up('c', 'd');
    assert.ok(confirmed());
    assert.equal(links.isClockSkewed(fixture.now, fixture.wall), false);
    fixture.pong('c', 60_000);
    fixture.pong('d', 60_000);
    assert.ok(!confirmed());
    assert.ok(links.isClockSkewed(fixture.now, fixture.wall), 'they count once they have replied');
  });

  it('still reports skew when members that have not replied are added', () => {
    const fixture = new LinksFixture('a', 'b');
    const { links } = fixture;
    fixture.up('a');
    fixture.pong('a', 60_000);
    assert.ok(links.clocks.isSelfSkewed);
    links.setMembers(membersOf('a', 'b', 'c', 'd'), fixture.now);
    fixture.up('c', 'd');
    assert.ok(links.isClockSkewed(fixture.now, fixture.wall));
  });

  it("trusts a sole member's clock until the new member has replied", () => {
    const fixture = new LinksFixture('b');
    assert.ok(fixture.links.isClockConfirmed(fixture.now, fixture.wall));
    fixture.links.setMembers(membersOf('a', 'b'), fixture.now);
    assert.ok(fixture.links.isClockConfirmed(fixture.now, fixture.wall));
    fixture.up('a');
    fixture.pong('a', 60_000);
    assert.ok(!fixture.links.isClockConfirmed(fixture.now, fixture.wall));
  });
});

describe('a deferred message', () => {
  it('is sent in order with the next regular message, or on the next tick', () => {
    const s = new LinksFixture('a', 'b');
    s.up('a');
    s.advance(5);
    const link = s.links.get('a')!;
    const late = (): void => s.links.deferredWriter(link)!.raw(new Uint8Array([1, 1, 1]));
    const sentSince = (act: () => void): readonly Uint8Array[] => {
      const from = s.sent.length;
      act();
      return s.sent.slice(from).map(({ frame }) => frame.subarray(FRAME_HEADER_BYTES));
    };
    const nothing = sentSince(() => {
      late();
      s.links.frames.flush();
    });
    const both = sentSince(() => {
      s.links.writer(link)!.raw(new Uint8Array([2, 2]));
      late();
      s.links.frames.flush();
    });
    const alone = sentSince(() => {
      late();
      s.links.frames.flush();
      s.advance(5);
    });
    assert.deepEqual(nothing, []);
    assert.deepEqual(
      both.map((bytes) => [...bytes]),
      [[1, 1, 1, 2, 2, 1, 1, 1]],
    );
    assert.deepEqual([...alone[0]!.subarray(0, 3)], [1, 1, 1]);
  });

  it('is dropped with its connection, and does not delay later messages', () => {
    const s = new LinksFixture('a', 'b');
    s.up('a');
    s.advance(5);
    const link = s.links.get('a')!;
    s.links.deferredWriter(link)!.raw(new Uint8Array([1]));
    s.links.peerDown('a', 'reset', s.now);
    s.up('a');
    s.links.frames.flush();
    const from = s.sent.length;
    s.links.writer(link)!.raw(new Uint8Array([2]));
    s.links.frames.flush();
    assert.deepEqual(
      s.sent.slice(from).map(({ frame }) => [...frame.subarray(FRAME_HEADER_BYTES)]),
      [[2]],
    );
  });
});

describe('the buffer of a large frame', () => {
  it('is reused, but only after the transport has drained', () => {
    const fixture = new LinksFixture('a', 'b');
    fixture.up('a');
    const send = (bytes: number): ArrayBufferLike => {
      const writer = fixture.links.writerTo('a')!;
      writer.raw(new Uint8Array(bytes));
      const { buffer } = writer.bytes;
      fixture.links.frames.flush();
      return buffer;
    };
    const large = send(2 ** 21);
    assert.notEqual(send(10), large);
    fixture.isDrained = true;
    assert.equal(send(2 ** 21), large);
  });
});

it('a frame ends beyond 1 MiB, but the rows of a transaction share one up to 48 MiB', () => {
  const fixture = new LinksFixture('a', 'b');
  fixture.up('a');
  const framesFor = (mebibytes: number, staysWithPrevious: boolean): number => {
    fixture.sent.length = 0;
    fixture.links.writerTo('a')!.raw(new Uint8Array(mebibytes * 2 ** 20));
    fixture.links.writerTo('a', staysWithPrevious)!.u8(1);
    fixture.links.frames.flush();
    return fixture.sent.length;
  };
  assert.deepEqual([framesFor(0.5, false), framesFor(1, false)], [1, 2]);
  assert.deepEqual([framesFor(47, true), framesFor(48, true)], [1, 2]);
});
