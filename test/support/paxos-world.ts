/**
 * Real `Acceptor`s and `Proposer`s on a faulty network and faulty disks, under a seeded schedule.
 *
 * The checker sees which votes are on which disk. A value is chosen once a majority of the acceptors has durably voted
 * for it in one ballot, and no proposer may report another. After the faults end, every proposer must learn the chosen
 * value.
 */

import { Prng } from '../../src/base/prng.ts';
import {
  ACCEPTOR_NEW,
  Acceptor,
  type AcceptorAnswer,
  type AcceptorState,
  decodeAcceptor,
  encodeAcceptor,
} from '../../src/paxos/acceptor.ts';
import type { Ballot } from '../../src/paxos/ballot.ts';
import { Proposer } from '../../src/paxos/proposer.ts';

export interface PaxosWorldOptions {
  readonly seed: number;
  readonly acceptorCount: number;
  readonly proposerCount: number;
  /** The number of steps with faults. */
  readonly stepCount: number;
  /** A deliberate misuse: proposers reuse their ballots, or one asks the members of another epoch. */
  readonly misuse?: 'ballot-reused' | 'wrong-epoch' | undefined;
}

export interface PaxosOutcome {
  /** The first violation, if any. */
  readonly fault: string | undefined;
  /** These counts show that proposers competed, and adopted each other's values. */
  readonly refusals: number;
  readonly adoptions: number;
  readonly crashes: number;
}

interface Request {
  readonly to: string;
  readonly from: number;
  /** The incarnation of the proposer. */
  readonly incarnation: number;
  readonly ballot: Ballot;
  /** Undefined for a prepare request. */
  readonly value: Uint8Array | undefined;
}

interface Answer {
  readonly to: number;
  readonly incarnation: number;
  readonly from: string;
  readonly answer: AcceptorAnswer;
}

/** The probability of each event. Each run draws its own (swarm testing). */
interface FaultRates {
  readonly attempt: number;
  readonly crashAcceptor: number;
  readonly crashProposer: number;
  readonly flush: number;
  readonly lost: number;
  /** The share of proposer-acceptor pairs that are disconnected. */
  readonly cut: number;
  readonly duplicated: number;
}

interface PendingWrite {
  readonly state: AcceptorState;
  readonly answer: Answer;
}

interface AcceptorNode {
  readonly id: string;
  acceptor: Acceptor;
  durable: Uint8Array;
  /** Oldest first. */
  writes: PendingWrite[];
}

interface ProposerNode {
  proposer: Proposer;
  incarnation: number;
  /** After the faults end, the ticks until its next attempt. */
  backoffTicks: number;
}

/** Beyond this many messages in flight, the oldest are lost. */
const messagesMax = 200;
const partitionSteps = 40;
const settleTicks = 3000;

export class PaxosWorld {
  readonly #options: PaxosWorldOptions;
  readonly #prng: Prng;
  readonly #rates: FaultRates;
  readonly #acceptorIds: readonly string[];
  readonly #acceptors: Map<string, AcceptorNode> = new Map();
  readonly #proposers: ProposerNode[] = [];
  readonly #proposed: Set<number> = new Set();
  /** The value and the durable votes of each ballot. */
  readonly #votes: Map<string, { readonly value: number; readonly voters: Set<string> }> = new Map();
  #messages: (Request | Answer)[] = [];
  readonly #cut: Set<string> = new Set();
  #chosen: number | undefined;
  #fault: string | undefined;
  #values = 0;
  #refusals = 0;
  #adoptions = 0;
  #crashes = 0;

  constructor(options: PaxosWorldOptions) {
    this.#options = options;
    this.#prng = new Prng(options.seed);
    this.#rates = {
      attempt: this.#prng.pick([0.01, 0.03, 0.1]),
      crashAcceptor: this.#prng.pick([0, 0.02, 0.1]),
      crashProposer: this.#prng.pick([0, 0.01, 0.05]),
      flush: this.#prng.pick([0.1, 0.25]),
      lost: this.#prng.pick([0, 0.1, 0.3]),
      cut: this.#prng.pick([0, 0.2, 0.4]),
      duplicated: this.#prng.pick([0, 0.1, 0.4]),
    };
    this.#acceptorIds = Array.from({ length: options.acceptorCount }, (_, index) => `a${index}`);
    // `s0` and `s1` are members of another epoch. They receive and answer every request, but their votes must not count.
    for (const id of [...this.#acceptorIds, 's0', 's1']) {
      const durable = encodeAcceptor(ACCEPTOR_NEW);
      const acceptor = new Acceptor(ACCEPTOR_NEW);
      this.#acceptors.set(id, { id, acceptor, durable, writes: [] });
    }
    for (let index = 0; index < options.proposerCount; index++) {
      this.#proposers.push({ proposer: this.#newProposer(index), incarnation: 0, backoffTicks: 0 });
    }
  }

  run(): PaxosOutcome {
    const { stepCount } = this.#options;
    for (let step = 0; step < stepCount && this.#fault === undefined; step++) {
      if (step % partitionSteps === 0) this.#drawPartition();
      this.#stepWithFaults();
    }
    if (this.#fault === undefined) this.#settle();
    return {
      fault: this.#fault,
      refusals: this.#refusals,
      adoptions: this.#adoptions,
      crashes: this.#crashes,
    };
  }

  #newProposer(index: number): Proposer {
    const value = ++this.#values;
    this.#proposed.add(value);
    const isWrong = this.#options.misuse === 'wrong-epoch' && index === 1;
    const acceptors = isWrong ? [this.#acceptorIds[0]!, 's0', 's1'] : this.#acceptorIds;
    return new Proposer({ node: `p${index}`, acceptors, value: Uint8Array.of(value) });
  }

  #stepWithFaults(): void {
    const { attempt, crashAcceptor, crashProposer, flush } = this.#rates;
    const draw = this.#prng.unit();
    const voters = [...this.#acceptors.values()];
    if (draw < attempt) this.#attempt(this.#prng.below(this.#proposers.length));
    else if (draw < attempt + crashAcceptor) this.#crashAcceptor(this.#prng.pick(voters));
    else if (draw < attempt + crashAcceptor + crashProposer)
      this.#crashProposer(this.#prng.below(this.#proposers.length));
    else if (draw < attempt + crashAcceptor + crashProposer + flush) this.#flushOne(this.#prng.pick(voters));
    else this.#deliverAny();
  }

  /** Runs without faults. Proposers back off for a random time between attempts. */
  #settle(): void {
    for (let tick = 0; tick < settleTicks && this.#fault === undefined; tick++) {
      for (const [index, sender] of this.#proposers.entries()) {
        if (sender.proposer.phase === 'chosen' || --sender.backoffTicks > 0) continue;
        sender.backoffTicks = this.#prng.between(5, 60);
        this.#attempt(index);
      }
      for (const voter of this.#acceptors.values()) while (voter.writes.length > 0) this.#flushOne(voter);
      const now = this.#messages;
      this.#messages = [];
      for (const message of now) this.#deliver(message);
      if (this.#proposers.every(({ proposer }) => proposer.phase === 'chosen')) return;
    }
    this.#fault ??= 'no value was chosen after the faults ended';
  }

  #attempt(index: number): void {
    const { proposer, incarnation } = this.#proposers[index]!;
    if (proposer.phase === 'chosen') return;
    const draw = this.#options.misuse === 'ballot-reused' ? 0 : this.#prng.u32();
    const ballot = proposer.attempt(draw);
    this.#ask({ from: index, incarnation, ballot, value: undefined });
  }

  #ask(request: Omit<Request, 'to'>): void {
    for (const to of this.#acceptors.keys()) this.#send({ ...request, to });
  }

  #send(message: Request | Answer): void {
    this.#messages.push(message);
    if (this.#messages.length > messagesMax) this.#messages.shift();
  }

  /** Picks any message in flight, and delivers, duplicates or loses it. */
  #deliverAny(): void {
    if (this.#messages.length === 0) return;
    const at = this.#prng.below(this.#messages.length);
    const message = this.#messages[at]!;
    if (!this.#prng.chance(this.#rates.duplicated)) this.#messages.splice(at, 1);
    const [sender, voter] = 'answer' in message ? [message.to, message.from] : [message.from, message.to];
    if (this.#cut.has(`${sender}/${voter}`) || this.#prng.chance(this.#rates.lost)) return;
    this.#deliver(message);
  }

  /** Draws a new network partition. */
  #drawPartition(): void {
    this.#cut.clear();
    for (const sender of this.#proposers.keys()) {
      for (const voter of this.#acceptors.keys()) {
        if (this.#prng.chance(this.#rates.cut)) this.#cut.add(`${sender}/${voter}`);
      }
    }
  }

  #deliver(message: Request | Answer): void {
    if ('answer' in message) this.#onAnswer(message);
    else this.#onRequest(message);
  }

  #onRequest(request: Request): void {
    const voter = this.#acceptors.get(request.to)!;
    const { ballot, value, from, incarnation } = request;
    const { acceptor, id } = voter;
    const reply = value === undefined ? acceptor.prepare(ballot) : acceptor.accept(ballot, value);
    if (reply.answer.kind === 'refused') this.#refusals++;
    const answer = { to: from, incarnation, from: id, answer: reply.answer };
    if (reply.mustStore) voter.writes.push({ state: reply.state, answer });
    else this.#send(answer);
  }

  #flushOne(voter: AcceptorNode): void {
    const write = voter.writes.shift();
    if (write === undefined) return;
    voter.durable = encodeAcceptor(write.state);
    voter.acceptor.stored(write.state);
    this.#recordVote(voter, write.state);
    this.#send(write.answer);
  }

  /** A crash keeps only the durable state. */
  #crashAcceptor(voter: AcceptorNode): void {
    this.#crashes++;
    voter.writes = [];
    voter.acceptor = new Acceptor(decodeAcceptor(voter.durable));
  }

  /** The proposer restarts with another value and no state. Its earlier messages stay in flight. */
  #crashProposer(index: number): void {
    const sender = this.#proposers[index]!;
    this.#crashes++;
    sender.proposer = this.#newProposer(index);
    sender.incarnation++;
  }

  #onAnswer({ to, incarnation, from, answer }: Answer): void {
    const sender = this.#proposers[to]!;
    const { proposer } = sender;
    // The transport drops replies to an earlier incarnation.
    if (sender.incarnation !== incarnation) return;
    const { ballot } = answer;
    if (answer.kind === 'promised') {
      if (!proposer.promised(from, ballot, answer.vote)) return;
      if (!proposer.isOwn) this.#adoptions++;
      this.#ask({ from: to, incarnation, ballot: proposer.ballot, value: proposer.value });
    } else if (answer.kind === 'accepted') {
      if (proposer.accepted(from, ballot)) this.#checkChosen(proposer.value[0]!);
    } else {
      proposer.refused(from, ballot, answer.promised);
    }
  }

  /** Checks a value that a proposer reports as chosen. */
  #checkChosen(value: number): void {
    if (!this.#proposed.has(value)) this.#fault ??= `${value} is chosen, but was never proposed`;
    if (this.#chosen === undefined) this.#fault ??= `${value} is reported as chosen, but is not`;
    else if (this.#chosen !== value)
      this.#fault ??= `${value} is reported as chosen after ${this.#chosen} was`;
  }

  #recordVote(voter: AcceptorNode, { vote }: AcceptorState): void {
    if (vote === undefined || !this.#acceptorIds.includes(voter.id)) return;
    const value = vote.value[0]!;
    const { round, node, draw } = vote.ballot;
    const name = `${round}/${node}/${draw}`;
    let recorded = this.#votes.get(name);
    if (recorded === undefined) {
      recorded = { value, voters: new Set() };
      this.#votes.set(name, recorded);
    }
    if (recorded.value !== value) this.#fault ??= `ballot ${name} has two values`;
    recorded.voters.add(voter.id);
    if (recorded.voters.size * 2 <= this.#acceptorIds.length) return;
    if (this.#chosen !== undefined && this.#chosen !== value) {
      this.#fault ??= `${value} is chosen after ${this.#chosen} was`;
    }
    this.#chosen ??= value;
  }
}
