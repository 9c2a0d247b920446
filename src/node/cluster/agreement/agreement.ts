/**
 * Chooses the next topology epoch or the next change of the cluster state, by one instance of Paxos for each position
 * (`position.ts`). The values are opaque here. See docs/internals/cluster-state.md.
 *
 * A node votes and proposes only at its own position. The topology's driver and the cluster state each make one proposal at a time,
 * and compete like the proposers of different nodes.
 */

import type { ByteReader } from '../../../base/bytes.ts';
import { CodedError, caught } from '../../../base/errors.ts';
import type { AcceptorAnswer } from '../../../paxos/acceptor.ts';
import type { Ballot } from '../../../paxos/ballot.ts';
import { isQuorum, type Memory, majorityOf } from '../../../paxos/quorum.ts';
import type { Random } from '../../../ports/random.ts';
import type { NodeId } from '../../../ports/transport.ts';
import { machineOf } from '../../../ring/machines.ts';
import {
  memoryOfIndex,
  readAccept,
  readAnswer,
  readPrepare,
  TOPOLOGY_ACCEPT,
  TOPOLOGY_ACCEPTED,
  TOPOLOGY_PREPARE,
  TOPOLOGY_PROMISE,
  TOPOLOGY_REFUSED,
  writeAccept,
  writeAnswer,
  writePrepare,
} from '../../../wire/topology-messages.ts';
import type { Link } from '../peers/links.ts';
import type { AgreementContext } from './dependencies.ts';
import { comparePositions, type Position } from './position.ts';
import { Proposal } from './proposal.ts';
import { Votes } from './votes.ts';

/** How long this node keeps a request that it cannot answer yet, in ms. The proposer repeats its request sooner. */
const keepRequestMs = 1000;

/** How long another proposer counts as active after it has competed with a proposal of this node and backed off, in ms. */
const contendedMs = 500;

/** What the agreement needs of the topology and the cluster state. */
export interface AgreementHost {
  position(): Position;
  /** Returns true if this node has all that was chosen before its position, and knows of nothing later. */
  isCaughtUp(): boolean;
  /** Returns true while the data of release 0.5.0 or earlier has no cluster id. */
  awaitsClusterId(): boolean;
  /** Returns the number of members that have not answered the disk check. */
  unansweredCount(): number;
  /** Called before a vote is stored. The position must be durable no later than the vote. */
  beforeVote(): void;
  /** Called if a member proposes at another position, so that whichever node is behind catches up. */
  positionDiffers(link: Link, position: Position): void;
  /** Returns the memory that a member has last reported, if any. */
  memoryOf(link: Link): Memory | undefined;
  /** Called when a proposal of this node finds the chosen value, which may be that of another proposal. @throws CodedError */
  chosen(value: Uint8Array): void;
}

/** PREPARE, or ACCEPT if it has a value. */
interface VoteRequest {
  readonly position: Position;
  readonly ballot: Ballot;
  readonly value: Uint8Array | undefined;
  /** Monotonic milliseconds. */
  readonly receivedAt: number;
}

export class Agreement {
  readonly votes: Votes;
  readonly #context: AgreementContext;
  readonly #random: Random;
  readonly #host: AgreementHost;
  readonly #proposals: Set<Proposal> = new Set();
  /** The latest request of each proposer that arrived shortly before this node could answer it. */
  readonly #earlyRequests: Map<NodeId, VoteRequest> = new Map();
  /** A majority of the members has answered the disk check in this run, so most losses have been noticed. */
  #isDiskChecked = false;
  #contendedUntil = 0;
  /** The proposal that this node made last. */
  #latest: Proposal | undefined = undefined;

  constructor(context: AgreementContext, random: Random, host: AgreementHost) {
    this.#context = context;
    this.#random = random;
    this.#host = host;
    this.votes = new Votes(context, random);
  }

  get position(): Position {
    return this.#host.position();
  }

  /** See `AgreementHost.isCaughtUp`. A node proposes only then. */
  get isCaughtUp(): boolean {
    return this.#host.isCaughtUp();
  }

  /** The value that this node has accepted at its position, if any. */
  get voted(): Uint8Array | undefined {
    return this.votes.votedAt(this.position);
  }

  /** No decree can confirm a restarted voter before the cluster has an id. It counts as intact until then. */
  get memory(): Memory {
    const { memory } = this.votes;
    return memory === 'restarted' && this.#host.awaitsClusterId() ? 'intact' : memory;
  }

  /** True if another proposer, here or on another node, has recently competed with this node's or come too late. */
  get isContended(): boolean {
    return this.#context.now() < this.#contendedUntil;
  }

  // Proposing.

  /**
   * Proposes a value at this node's position. `advance` sends its first requests.
   *
   * @param deadline monotonic milliseconds
   */
  propose(value: Uint8Array, deadline: number): Proposal {
    const { topology, self, now } = this.#context;
    const { position } = this;
    const acceptors = topology.voters.map(({ id }) => id);
    const proposal = new Proposal(
      { self, acceptors, position, value, random: this.#random, deadline, phasesMs: this.#phasesMs },
      {
        prepare: (to, ballot) => this.#request(to, position, ballot, undefined),
        accept: (to, ballot, proposed) => this.#request(to, position, ballot, proposed),
      },
    );
    // A first ballot can exceed that of a proposer that is about to finish, and would make it start again.
    if (this.#mayDefer && (this.votes.promisedAt(position)?.node ?? self) !== self) proposal.backOff(now());
    this.#latest = proposal;
    if (this.#hasOpenProposal) this.#noteContention();
    this.#proposals.add(proposal);
    return proposal;
  }

  /**
   * False if the latest proposal has sent nothing. A busy proposer pauses only for a competitor that it has heard of, so a node that
   * waited at every position would be starved.
   */
  get #mayDefer(): boolean {
    return this.#latest?.hasAttempted !== false;
  }

  /** See `ProposalOptions.phasesMs`. */
  get #phasesMs(): number {
    return 2 * this.#context.links.interSiteRoundTripMs;
  }

  #noteContention(): void {
    this.#contendedUntil = this.#context.now() + this.#phasesMs + contendedMs;
  }

  get #hasOpenProposal(): boolean {
    return [...this.#proposals].some(({ isOver }) => !isOver);
  }

  #request(to: NodeId, position: Position, ballot: Ballot, value: Uint8Array | undefined): void {
    const { links, self, now } = this.#context;
    if (to === self) {
      this.#onRequest(self, { position, ballot, value, receivedAt: now() });
      return;
    }
    const writer = links.writerTo(to);
    if (writer === undefined) return;
    if (value === undefined) writePrepare(writer, position.epoch + 1, ballot, position.revision);
    else writeAccept(writer, position.epoch + 1, ballot, value, position.revision);
  }

  /** Answers the requests that had to wait, and runs the proposals. Call it on each tick, and at the end of each iteration. */
  advance(): void {
    if (this.#earlyRequests.size + this.#proposals.size === 0) return;
    const now = this.#context.now();
    for (const [from, request] of [...this.#earlyRequests]) {
      this.#earlyRequests.delete(from);
      if (now - request.receivedAt < keepRequestMs) this.#onRequest(from, request);
    }
    for (const proposal of this.#proposals) {
      if (now >= proposal.deadline || comparePositions(proposal.position, this.position) !== 0)
        proposal.isOver = true;
      if (proposal.isOver) this.#proposals.delete(proposal);
      else proposal.tick(now);
    }
  }

  #onAnswer(from: NodeId, epoch: number, answer: AcceptorAnswer, memory: Memory): void {
    // An answer names its ballot, which only one attempt of one proposal has.
    for (const proposal of [...this.#proposals]) {
      if (proposal.isOver || proposal.position.epoch !== epoch) continue;
      proposal.answered(from, answer, memory, this.#context.now());
      const { chosen } = proposal;
      if (chosen === undefined || proposal.isOver) continue;
      proposal.isOver = true;
      const error = caught(() => this.#host.chosen(chosen));
      if (error instanceof CodedError)
        this.#context.log.write('alarm', 'topology-unreadable', { message: error.message });
    }
  }

  // Voting.

  /** Handles the Paxos messages of the topology's family. @throws CodedError `protocol` */
  message(link: Link, type: number, id: number, reader: ByteReader): void {
    if (type === TOPOLOGY_PREPARE || type === TOPOLOGY_ACCEPT) {
      const { epoch, ballot, value } =
        type === TOPOLOGY_ACCEPT ? readAccept(reader) : { ...readPrepare(reader), value: undefined };
      const position = { epoch: epoch - 1, revision: id };
      const order = comparePositions(position, this.position);
      if (order !== 0) this.#host.positionDiffers(link, position);
      if (order < 0 || this.#hasOpenProposal) this.#noteContention();
      this.#onRequest(link.member.id, { position, ballot, value, receivedAt: this.#context.now() });
    } else if (type === TOPOLOGY_PROMISE || type === TOPOLOGY_ACCEPTED || type === TOPOLOGY_REFUSED) {
      const { epoch, answer } = readAnswer(type, reader);
      this.#onAnswer(link.member.id, epoch - 1, answer, memoryOfIndex(id));
    } else throw new CodedError('protocol', 'none', `topology message of unknown type ${type}`);
  }

  #onRequest(from: NodeId, request: VoteRequest): void {
    const { position, ballot, value } = request;
    const order = comparePositions(position, this.position);
    if (order < 0) return;
    if (order > 0 || !this.#mayVote()) {
      this.#earlyRequests.set(from, request);
      return;
    }
    // The memory may be confirmed while the answer is being stored, but only for later positions.
    const { memory } = this;
    this.#host.beforeVote();
    this.votes.answer(position, ballot, value, (answer) =>
      this.#answer(from, position.epoch, answer, memory),
    );
  }

  #mayVote(): boolean {
    const { identity, topology } = this.#context;
    const { members, joiningNodes } = topology;
    const answered = members.length - this.#host.unansweredCount();
    // A joining node may never start.
    this.#isDiskChecked ||= identity.isSettled && 2 * answered > members.length - joiningNodes.length;
    return this.#isDiskChecked && this.isCaughtUp;
  }

  #answer(to: NodeId, epoch: number, answer: AcceptorAnswer, memory: Memory): void {
    const { links, self } = this.#context;
    if (to === self) {
      this.#onAnswer(self, epoch, answer, memory);
      return;
    }
    const writer = links.writerTo(to);
    if (writer !== undefined) writeAnswer(writer, epoch + 1, answer, memory);
  }

  // Predicting a quorum.

  #memoryOf(id: NodeId): Memory {
    const link = this.#context.links.get(id);
    return link === undefined ? this.memory : (this.#host.memoryOf(link) ?? 'intact');
  }

  /** Returns true if the voters that satisfy the predicate would be a quorum. */
  hasQuorum(mayAnswer: (id: NodeId) => boolean): boolean {
    const { voters } = this.#context.topology;
    const answers = voters.filter(({ id }) => mayAnswer(id)).map(({ id }) => this.#memoryOf(id));
    return isQuorum(voters.length, answers);
  }

  /**
   * Says why a change got no quorum, and what to do.
   *
   * @param awaited the voters that did not answer its last attempt
   */
  describeMissingVotes(awaited: readonly NodeId[]): string {
    const { topology, links } = this.#context;
    const voters = topology.voters.map(({ id }) => id);
    const majority = majorityOf(voters.length);
    const missing = voters.filter((id) => !links.isLive(id) || awaited.includes(id));
    const answering = voters.filter((id) => !missing.includes(id));
    const doubtful = answering.filter((id) => this.#memoryOf(id) !== 'intact');
    const needs =
      answering.length >= majority && doubtful.length > 0
        ? `more than ${majority} of ${voters.length} votes, because ${doubtful.join(', ')} restarted and could have an old or new disk`
        : `the votes of ${majority} of ${voters.length} members`;
    const what = `a change needs ${needs}${missing.length === 0 ? '' : `, and no answer came from ${missing.join(', ')}`}`;
    const unreachable = voters.filter((id) => !links.isLive(id));
    if (unreachable.length === 0) return `${what}: try again`;
    // A machine that still runs a process is not lost.
    const running = topology.members.filter(({ id }) => links.isLive(id)).map(({ id }) => machineOf(id));
    const lost = unreachable.map((id) => (running.includes(machineOf(id)) ? id : machineOf(id)));
    return (
      `${what}: restart or reconnect the missing members; only if they are permanently lost, run ` +
      `"dure node remove ${lost.join(' ')} --force"`
    );
  }
}
