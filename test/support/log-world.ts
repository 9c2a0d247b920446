/**
 * A group of real `ReplicatedLog`s on fake hosts, under a seeded schedule. Messages are delayed and lost, writes are slow,
 * partial or fail, processes crash, and one disk at a time returns to an earlier state. Leaders duel and hand over.
 *
 * The checks use only what a host sees. Their numbers are those of the invariants in docs/internals/consensus.md.
 */

import assert from 'node:assert/strict';
import { Prng } from '../../src/base/prng.ts';
import { Entries } from '../../src/log/entries.ts';
import {
  type Ballot,
  type Entry,
  type Member,
  type Message,
  POSITION_NONE,
  type Position,
} from '../../src/log/messages.ts';
import { type LogHost, ReplicatedLog } from '../../src/log/replicated-log.ts';

interface Disk {
  readonly promised: Ballot;
  readonly base: Position;
  readonly evicted: Position;
  /** Those after `base`. */
  readonly entries: readonly Entry[];
  readonly applied: number;
  readonly isRecovering: boolean;
}

const emptyDisk: Disk = {
  promised: 0,
  base: POSITION_NONE,
  evicted: POSITION_NONE,
  entries: [],
  applied: 0,
  isRecovering: false,
};
/** A large payload fills a message, and four fill a follower's window. */
const [small, large] = [new Uint8Array(1), new Uint8Array(1024 * 1024)];
const faultSteps = 3000;
const settleRoundsMax = 400;

const entryOn = ({ base, entries }: Disk, index: number): Entry | undefined =>
  entries[index - base.index - 1];
const lastOn = ({ base, entries }: Disk): Position => entries.at(-1) ?? base;
const holds = (disk: Disk, entry: Entry): boolean =>
  entry.index <= disk.base.index || entryOn(disk, entry.index) === entry;
const isAtLeast = (a: Position, b: Position): boolean =>
  a.ballot === b.ballot ? a.index >= b.index : a.ballot > b.ballot;

class Host implements LogHost<Entry> {
  readonly self: Member;
  readonly peers: readonly Member[];
  readonly memberCount: number;
  readonly quorum: number;
  readonly diskState = 'intact';
  readonly epoch = 1;
  readonly health = 0;
  readonly busyEntries = 1;
  readonly retryMs = 100;
  mayVote = true;
  log!: ReplicatedLog<Entry>;
  disk: Disk = emptyDisk;
  /** What the disk returns to when it loses data. */
  image: Disk = emptyDisk;
  /** The indexes of the entries whose rows any of its disks has stored. Skipped entries are missing. */
  readonly rows: Set<number> = new Set();
  /** The number of checkpoints that it has taken. */
  skips = 0;
  /** The unread messages of each sender. `restarted` precedes those of a new process. */
  inbox: (Message<Entry> | 'restarted')[][] = [];
  /** The reads that wait for a round, and whether each has missed a committed entry. */
  reads: { readonly round: number; readonly isStale: boolean }[] = [];
  readonly #world: World;
  #writing: { readonly disk: Disk; readonly firstRow: number; isOutdated: boolean } | undefined;
  /** The first entry that was committed since the last start or checkpoint. */
  #firstRow = 1;
  /** The highest ballot that any of its processes has voted for. */
  #voted: Ballot = 0;
  #delivered = 0;
  #continued: { readonly entry: Entry; readonly isVoid: boolean }[] = [];

  constructor(world: World, self: Member, size: number) {
    this.#world = world;
    this.self = self;
    this.peers = Array.from({ length: size }, (_, at) => at).filter((member) => member !== self);
    this.memberCount = size;
    this.quorum = (size >> 1) + 1;
  }

  restart(): void {
    const { base, evicted, entries, promised, applied, isRecovering } = this.disk;
    const { hosts, random } = this.#world;
    const inMemory = entries.filter(({ index }) => index > evicted.index);
    const loaded = new Entries(base, evicted, inMemory, (index) => entryOn(this.disk, index));
    this.log = new ReplicatedLog(this, loaded, promised, random.u32());
    this.inbox = hosts.map(() => []);
    this.reads = [];
    this.#writing = undefined;
    this.#delivered = evicted.index;
    this.#firstRow = evicted.index + 1;
    this.log.commitUpTo(applied);
    this.log.storedApplied = this.log.commit;
    if (isRecovering) this.log.recover();
    for (const peer of this.peers) hosts[peer]!.inbox[this.self]?.push('restarted');
  }

  isLive(member: Member): boolean {
    return member !== this.#world.suspect;
  }

  isSlow(member: Member): boolean {
    return member === this.#world.slow;
  }

  /** During faults a member distrusts a healthy leader at random, so that leaders duel. */
  trusts(leader: Member): boolean {
    const { random, distrustShare } = this.#world;
    return this.isLive(leader) && !this.isSlow(leader) && !random.chance(distrustShare);
  }

  send(to: Member, message: Message<Entry>): void {
    if (message.type === 'request-vote' || (message.type === 'vote' && message.isGranted)) {
      assert.ok(this.disk.promised >= message.ballot, 'a vote is stored before it is sent (1)');
      if (message.type === 'vote') this.#voted = Math.max(this.#voted, message.ballot);
    } else if (message.type === 'appended')
      assert.ok(message.ballot >= this.#voted, 'a vote binds the replica, also after data loss (5)');
    if (!this.#world.loses(this.self, to)) this.#world.hosts[to]!.inbox[this.self]!.push(message);
  }

  emptyEntry(position: Position): Entry {
    const { ballots, chosen, chosenIn } = this.#world;
    const { entries } = this.log;
    const last = chosen.at(-1);
    assert.ok(!ballots.has(position.ballot), 'a ballot is won once');
    ballots.add(position.ballot);
    if (last !== undefined && position.ballot > chosenIn)
      assert.ok(
        last.index <= entries.evicted.index || entries.has(last),
        'a leader has all committed entries (2)',
      );
    return { ...position, isContinued: false, payload: small };
  }

  committed(entry: Entry, isVoid: boolean): void {
    const world = this.#world;
    assert.equal(entry.index, ++this.#delivered, 'entries are committed in order');
    if (entry.index > world.chosen.length) {
      world.chosen.push(entry);
      world.chosenIn = this.log.promised;
      world.checkDisks();
    }
    assert.ok(world.chosen[entry.index - 1] === entry, 'all replicas commit the same entry');
    this.#continued.push({ entry, isVoid });
    if (entry.isContinued) return;
    for (const each of this.#continued.splice(0))
      assert.equal(each.isVoid, each.entry.ballot !== entry.ballot, 'only an unfinished write is void');
  }

  checkpoint(): Uint8Array {
    return small;
  }

  restore(): void {
    const { index, ballot } = this.log.entries.base;
    assert.equal(this.#world.chosen[index - 1]?.ballot ?? 0, ballot, 'a checkpoint is committed');
    this.#delivered = index;
    this.#firstRow = index + 1;
    this.skips++;
    this.#world.checkStable(index);
    if (this.#writing !== undefined) this.#writing.isOutdated = true;
  }

  deposed(): void {
    this.reads = [];
  }

  receive(from: Member, count: number): void {
    for (const message of this.inbox[from]!.splice(0, count)) {
      if (message === 'restarted') this.log.forget(from);
      else this.log.step(from, message);
    }
  }

  /** Ends the write in flight, or begins one with at most `count` entries. */
  store(count: number, fails: boolean): void {
    const { log } = this;
    const { entries, promised, isRecovering } = log;
    const writing = this.#writing;
    this.#writing = undefined;
    if (writing === undefined) {
      const { base, evicted } = entries;
      const from = Math.max(entries.stored, evicted.index);
      const last = Math.min(entries.last.index, from + count);
      const kept = this.disk.entries.filter(({ index }) => base.index < index && index <= from);
      for (let index = from + 1; index <= last; index++) kept.push(entries.at(index));
      const disk = {
        promised,
        base,
        evicted,
        entries: kept,
        applied: Math.min(log.commit, last),
        isRecovering,
      };
      this.#writing = { disk, firstRow: this.#firstRow, isOutdated: false };
      entries.beginWrite(last);
    } else if (!fails) {
      this.disk = writing.disk;
      for (let index = writing.firstRow; index <= this.disk.applied; index++) this.rows.add(index);
      this.#world.checkDisks();
      log.storedPromise = this.disk.promised;
      if (writing.isOutdated) return;
      log.storedApplied = this.disk.applied;
      this.#firstRow = Math.max(this.#firstRow, this.disk.applied + 1);
      entries.writeSucceeded();
    }
  }

  write(fragments: number, payload: Uint8Array): void {
    const { log } = this;
    for (let left = fragments; left > 0; left--)
      log.append({ index: log.entries.last.index + 1, ballot: log.promised, isContinued: left > 1, payload });
  }

  read(): void {
    this.reads.push({ round: this.log.confirm(), isStale: this.log.commit < this.#world.chosen.length });
  }

  endIteration(): void {
    const { log } = this;
    log.flush(this.#world.now);
    while (this.reads.length > 0 && this.reads[0]!.round <= log.confirmedRound)
      assert.ok(!this.reads.shift()!.isStale, 'a confirmed read has seen all committed entries (3, 4)');
    this.#world.checkStable(log.stable);
    log.entries.evictUpTo(Math.min(log.stable, log.storedApplied));
  }
}

class World {
  readonly random: Prng;
  readonly hosts: readonly Host[];
  /** The committed entries, and the ballot in which the last was committed. */
  readonly chosen: Entry[] = [];
  chosenIn: Ballot = 0;
  /** The ballots that were won. */
  readonly ballots: Set<Ballot> = new Set();
  now = 0;
  /** The member that the others consider down. */
  suspect: Member | undefined = undefined;
  /** The member that all consider slow. */
  slow: Member | undefined = undefined;
  distrustShare = 0.7;
  /** Bit sets of members: one side of a network partition, and those whose disks stall. */
  #side = 0;
  #stalled = 0;
  #lossShare: number;
  #checkedStable = 0;

  constructor(seed: number) {
    this.random = new Prng(seed);
    const size = this.random.pick([2, 3, 3, 3, 3, 4, 5]);
    this.#lossShare = this.random.pick([0, 0.03, 0.2]);
    this.hosts = Array.from({ length: size }, (_, self) => new Host(this, self, size));
    for (const host of this.hosts) host.restart();
  }

  loses(from: Member, to: Member): boolean {
    return (((this.#side >> from) ^ (this.#side >> to)) & 1) === 1 || this.random.chance(this.#lossShare);
  }

  /** Checks that the committed entries would survive if all processes crashed now. */
  checkDisks(): void {
    const last = this.chosen.at(-1);
    if (last === undefined) return;
    const { quorum } = this.hosts[0]!;
    const intact = this.hosts.map(({ disk }) => disk).filter(({ isRecovering }) => !isRecovering);
    const lacking = intact.filter((disk) => !holds(disk, last));
    assert.ok(this.hosts.length - lacking.length >= quorum, 'a majority stores a committed entry (1)');
    for (const disk of lacking) {
      const voters = intact.filter((other) => isAtLeast(lastOn(disk), lastOn(other)));
      assert.ok(voters.length < quorum, 'no log without a committed entry could win an election (2)');
    }
  }

  /** Checks that a majority has stored the rows of each entry up to `index`, and not merely skipped it. */
  checkStable(index: number): void {
    while (this.#checkedStable < index) {
      const next = ++this.#checkedStable;
      const holders = this.hosts.filter(({ rows }) => rows.has(next));
      assert.ok(holders.length >= this.hosts[0]!.quorum, 'a majority has applied a stable entry (6)');
    }
  }

  /** Each run has its own mix of faults (swarm testing). */
  runFaults(): void {
    const { random, hosts } = this;
    const faults: readonly ((host: Host) => void)[] = [
      ({ log }) => log.elect(),
      (host) => host.restart(),
      (host) => this.#loseData(host),
      ({ log: { entries } }) => entries.dropUpTo(entries.evicted),
      ({ log, peers }) => log.role === 'leader' && log.transferTo(random.pick(peers)),
      (host) => {
        host.image = random.pick([host.disk, host.disk, emptyDisk]);
      },
      (host) => {
        host.mayVote = random.chance(0.85);
      },
      ({ self }) => {
        this.suspect = random.chance(0.3) ? self : undefined;
      },
      ({ self }) => {
        this.slow = random.chance(0.3) ? self : undefined;
      },
      () => {
        this.#side = random.below(1 << hosts.length);
      },
      ({ self }) => {
        this.#stalled = random.below(2) << self;
      },
    ];
    const mix = [faults[0]!, ...faults.flatMap((fault) => new Array(random.pick([0, 1, 1, 3])).fill(fault))];
    const faultShare = random.pick([0.06, 0.15, 0.3]) / hosts.length;
    const requestShare = random.pick([0.03, 0.2]);
    for (let step = 0; step < faultSteps; step++) {
      const host = random.pick(hosts);
      this.now += 3;
      if (random.chance(faultShare)) random.pick(mix)(host);
      const { log, peers, self } = host;
      if (random.chance(0.04) && !hosts.some(({ log }) => log.role === 'leader')) log.elect();
      host.receive(random.pick(peers), random.below(5));
      if (((this.#stalled >> self) & 1) === 0 && random.chance(0.7))
        host.store(random.pick([1, 1, 100]), random.chance(0.05));
      if (log.isEstablished && random.chance(requestShare))
        host.write(random.pick([1, 1, 3]), random.pick([small, small, large]));
      if (log.isEstablished && random.chance(requestShare)) host.read();
      if (random.chance(0.2)) log.tick(this.now);
      host.endIteration();
    }
  }

  #loseData(host: Host): void {
    if (this.hosts.some((other) => other !== host && other.disk.isRecovering)) return;
    host.disk = { ...host.image, isRecovering: true };
    host.restart();
  }

  /** Once faults end, all replicas catch up and fall silent. Then a majority goes on without the leader. */
  checkProgress(): void {
    this.#side = this.#lossShare = this.distrustShare = 0;
    this.suspect = this.slow = undefined;
    for (const host of this.hosts) host.mayVote = true;
    const leader = this.#settle(this.hosts);
    if (this.hosts.length === leader.quorum) return;
    this.suspect = leader.self;
    this.#side = 1 << leader.self;
    const survivors = this.hosts.filter((host) => host !== leader);
    const successor = this.#settle(survivors);
    successor.write(6, large);
    successor.read();
    assert.ok(this.#settle(survivors) === successor, 'a healthy leader stays');
  }

  /**
   * One member misses entries and returns with a slow disk. Then so many others fail, possibly the leader among them, that
   * the majority needs it. It must skip a long backlog, and only that.
   */
  checkBacklog(): void {
    const { random, hosts } = this;
    this.#lossShare = 0;
    const leader = this.#settle(hosts);
    if (hosts.length === leader.quorum) return;
    const late = random.pick(hosts.filter((host) => host !== leader));
    const others = hosts.filter((host) => host !== late);
    const isLong = random.chance(0.7);
    this.suspect = late.self;
    this.#side = 1 << late.self;
    for (let left = isLong ? 200 : 6; left > 0; left--) leader.write(1, large);
    this.#settle(others);
    this.suspect = undefined;
    this.#side = 0;
    late.restart();
    for (let round = random.below(60); round > 0; round--) this.#round(hosts, late);
    assert.equal(late.skips, 0, 'a follower that holds up no commit skips nothing');

    const first = random.below(others.length);
    const survivors = [late, ...[...others, ...others].slice(first, first + leader.quorum - 1)];
    const index = this.chosen.length + 1;
    this.distrustShare = survivors.includes(leader) ? 0 : 1;
    if (survivors.includes(leader)) leader.write(1, small);
    else survivors[1]!.log.elect();
    for (let round = 0; this.chosen.length < index; round++) {
      assert.ok(round < 45, 'a commit does not wait for a backlog');
      this.#round(survivors, late);
    }
    this.distrustShare = 0;
    assert.equal(late.skips, Number(isLong), 'only a long backlog is skipped');
    const { log } = this.#settle(hosts);
    const holders = hosts.filter(({ rows }) => rows.has(index - 1));
    assert.equal(log.holdersOf(index - 1), holders.length, 'a skipped entry does not count as stored');
  }

  /** Runs 20 ms of some hosts. The disk of a `slow` one stores one entry in each write. */
  #round(hosts: readonly Host[], slow?: Host): void {
    this.now += 20;
    for (const host of hosts) {
      for (const peer of host.peers) host.receive(peer, Infinity);
      host.store(host === slow ? 1 : Infinity, false);
      host.log.tick(this.now);
      host.endIteration();
    }
  }

  /** Returns the leader, once all of `hosts` have applied its log and it has confirmed its reads. */
  #settle(hosts: readonly Host[]): Host {
    for (let round = 0; round < settleRoundsMax; round++) {
      this.#round(hosts);
      const ballot = Math.max(...hosts.map(({ log }) => log.promised));
      const leader = hosts.find(({ log }) => log.role === 'leader' && log.promised === ballot);
      if (leader === undefined) {
        if (round % 20 === 0) hosts[(round / 20) % hosts.length]!.log.elect();
        continue;
      }
      const isDone = ({ log, disk }: Host): boolean =>
        log.isQuiescent && !disk.isRecovering && disk.applied === leader.log.entries.last.index;
      if (hosts.every(isDone) && leader.reads.length === 0) return leader;
    }
    assert.fail(`the group settles after faults end, but its roles are ${hosts.map(({ log }) => log.role)}`);
  }
}

/**
 * Returns the number of committed entries.
 * @throws Error if a check fails
 */
export function runLogWorld(seed: number): number {
  const world = new World(seed);
  world.runFaults();
  world.checkProgress();
  return world.chosen.length;
}

/** @throws Error if a commit waits for the backlog of a follower, or a check fails */
export function runBacklog(seed: number): void {
  new World(seed).checkBacklog();
}
