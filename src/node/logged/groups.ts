/**
 * Constructs the node's replicated logs, and passes the node's inputs to them: messages, ticks, epochs and the ends of event-loop
 * iterations. docs/internals/consensus.md describes the protocol. Other modules call the public parts, such as `router`, directly.
 */

import type { ByteReader } from '../../base/bytes.ts';
import type { Timestamp } from '../../rows/row.ts';
import { FAMILY_GROUPS } from '../../wire/messages.ts';
import type { FlushDone } from '../api/api.ts';
import type { FamilyHandler } from '../cluster/peers/handler.ts';
import type { Link } from '../cluster/peers/link.ts';
import { Bypass } from './bypass.ts';
import { Elections } from './elections.ts';
import type { Environment } from './environment.ts';
import { EpochProgress } from './epoch-progress.ts';
import { GroupMember } from './group-member.ts';
import { GroupLayout } from './layout.ts';
import { LeaderDirectory } from './leader-directory.ts';
import { LostMajorities } from './lost-majorities.ts';
import { Members } from './members.ts';
import { Messenger } from './messenger.ts';
import { FallbackRecord } from './origin/fallback-record.ts';
import { type CommitFlush, flushGroups } from './origin/flush.ts';
import { Router } from './origin/router.ts';
import { settleGroups } from './origin/settle.ts';
import { LogReport } from './report.ts';
import { Scheduler } from './scheduler.ts';
import { UnappliedWrites } from './unapplied.ts';
import { WarmUp } from './warm-up.ts';

/** The interval between the ticks of members that have no work in progress, in milliseconds. */
const slowTickMs = 50;

export interface GroupsDependencies
  extends Pick<Environment, 'context' | 'storage' | 'random' | 'lane' | 'compare'> {
  /** Schedules the end of the event-loop iteration. */
  readonly wake: () => void;
}

export class Groups implements FamilyHandler {
  readonly family: number = FAMILY_GROUPS;
  /** What all parts below share. Its fields are read-only for them. Only this class, the assembly and the simulation set those. */
  readonly environment: { -readonly [Field in keyof Environment]: Environment[Field] };
  /** This node's replica of each of its groups, with the leader while this node leads. */
  readonly members: Members;
  /** Takes the requests of this node's clients to their leaders. */
  readonly router: Router;
  readonly directory: LeaderDirectory;
  readonly lostMajorities: LostMajorities;
  readonly bypass: Bypass;
  readonly unapplied: UnappliedWrites;
  readonly epochs: EpochProgress;
  readonly report: LogReport;
  readonly #messenger: Messenger;
  readonly #scheduler: Scheduler;
  readonly #warmUp: WarmUp;
  /** The members that may have work in progress, and so get every tick. */
  readonly #active: Set<GroupMember> = new Set();
  #slowTickAt = 0;

  constructor({ context, storage, random, lane, compare, wake }: GroupsDependencies) {
    this.#scheduler = new Scheduler(wake);
    this.#messenger = new Messenger(context, this);
    this.#warmUp = new WarmUp(context);
    const environment: Environment = {
      context,
      storage,
      random,
      layout: new GroupLayout(context.topology),
      messenger: this.#messenger,
      elections: new Elections(context.log),
      fallbacks: new FallbackRecord(context),
      isSuspended: false,
      leaderships: 0,
      retainedBytes: 0,
      isWarm: this.#warmUp.isOver,
      onFallback: undefined,
      lane,
      compare,
      schedule: (part) => this.#scheduler.add(part),
      replicaOf: ({ id }) => this.members.get(id)?.replica,
      control: (group, control, done, options) => this.router.control(group, control, done, options),
      inabilityOf: (node, group) => this.directory.inabilityOf(node, group),
      hasLostDisk: (node, group) => this.directory.lostDiskOf(node, group) !== undefined,
      isRefusing: (group) => this.directory.isRefusing(group),
      refusalOf: (group) => this.lostMajorities.refusal('fail', group),
    };
    this.environment = environment;
    this.members = new Members(environment);
    this.router = new Router(environment, ({ id }) => this.members.get(id)?.replica);
    this.directory = new LeaderDirectory(environment, this.members);
    this.lostMajorities = new LostMajorities(environment, this.directory);
    this.bypass = new Bypass(environment, this.members, this.router);
    this.unapplied = new UnappliedWrites(environment, this.members);
    this.epochs = new EpochProgress(environment, this.members, this.router);
    this.report = new LogReport(environment, this.members, this.directory, this.lostMajorities);
  }

  get layout(): GroupLayout {
    return this.environment.layout;
  }

  /**
   * Logs a flush mark in each group that holds keys of the database and has a majority. `origin/flush.ts` describes how.
   * @param database undefined for all databases
   * @param onMark called before `done`, unless the flush fails first
   * @param commit runs the flush as a transaction of the cluster lane, which chooses the mark. That lane's groups are then not paused
   */
  flush(
    database: number | undefined,
    deadline: number,
    onMark: (mark: Timestamp) => void,
    done: FlushDone,
    commit?: CommitFlush,
  ): void {
    flushGroups(this.environment, database, deadline, onMark, done, commit);
  }

  /**
   * Calls `done` once the live replicas of all groups, except slow or unable ones, have stored the rows of all entries so far. It
   * skips a group that cannot commit, and still reports true. It reports false if one of the other groups has not confirmed in time.
   */
  settleAll(done: (isSettled: boolean) => void): void {
    settleGroups(this.environment, done);
  }

  stop(): void {
    for (const { leader } of this.members.values()) leader?.stop();
    this.router.stop();
    this.environment.fallbacks.save();
  }

  // Epochs.

  /** Call it as soon as the plans follow a new epoch, and before any request runs in that epoch. */
  adoptTopology(): void {
    this.environment.layout = new GroupLayout(this.environment.context.topology);
    this.members.followLayout();
    for (const member of this.#active) if (member.isRetired) this.#active.delete(member);
  }

  topologyChanged(): void {
    // A disk that has lost epochs has also lost the rows of the partitions that the node gained in those epochs.
    if (this.environment.context.readiness.reason === 'lost') this.members.markIncomplete();
    this.router.topologyChanged();
    this.directory.invalidate();
    this.members.scheduleAll();
    this.#slowTickAt = 0;
  }

  // The event loop.

  /** Call it before the iteration's write batch is submitted. */
  run(): void {
    this.#scheduler.run();
  }

  /** Call it after the write batch is submitted, and before the iteration's frames are sent. */
  send(): void {
    for (const part of this.#scheduler.send())
      if (part instanceof GroupMember && !part.isRetired) this.#active.add(part);
    if (this.environment.leaderships !== this.directory.leaderships) this.directory.update();
    this.unapplied.check();
    this.#scheduler.finish();
  }

  /** Call it on every tick. */
  onTick(now: number): void {
    const { environment, router } = this;
    this.#warmUp.tick(now);
    environment.isWarm = this.#warmUp.isOver;
    router.tick(now);
    this.unapplied.check();
    if (now < this.#slowTickAt) {
      for (const member of this.#active) {
        if (member.isActive) member.tick(now);
        else this.#active.delete(member);
      }
      return;
    }
    this.#slowTickAt = now + slowTickMs;
    environment.elections.tick(now);
    environment.fallbacks.tick(now);
    this.members.updateDoubt();
    this.directory.update();
    this.lostMajorities.tick();
    for (const member of this.members.values()) {
      member.tick(now);
      if (member.leader !== undefined) continue;
      // A member that needs a leader searches for one as a request would. The search starts an election if there is none.
      if (member.needsLeader || member.replica.lag.needsLeader(now))
        router.streamOf(member.replica.group).search.verify(now);
      else if (member.wantsLeader) router.streamOf(member.replica.group).search.find(now);
    }
  }

  get isQuiet(): boolean {
    return this.#active.size + this.router.count + this.unapplied.waitCount === 0;
  }

  // Peers.

  message(link: Link, type: number, _id: number, frame: ByteReader): void {
    this.#messenger.receive(link, type, frame);
  }

  framesLost(link: Link): void {
    this.#messenger.framesLost(link);
  }

  /**
   * The peer's disk may have lost entries that it had acknowledged, so this node's leaders forget its progress. If all
   * members of a group have lost entries, the group may have forgotten a loan and serve those partitions itself. So a leader
   * that has borrowed from one of the peer's groups borrows again before the next use.
   */
  peerRestarted({ member: { id } }: Link): void {
    for (const { replica, leader } of this.members.values()) {
      if (replica.group.members.includes(id)) replica.log.forget(replica.group.members.indexOf(id));
      leader?.executor.ownership.borrower?.distrust(id);
      leader?.dropWaitsOf(id);
    }
  }

  livenessChanged(link: Link): void {
    if (link.live) this.directory.sendTo(link);
    else for (const { leader } of this.members.values()) leader?.dropWaitsOf(link.member.id);
    this.directory.invalidate();
    this.#slowTickAt = 0;
    this.router.livenessChanged();
  }
}
