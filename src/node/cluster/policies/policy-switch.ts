/**
 * Orders the old path of a key before the new one, when a change of policy moves it. See "Changing the path of a key" in
 * docs/internals/policies.md.
 *
 * Every member holds its clients' requests for those keys (`policy-changes.ts`). The node that runs the switch then waits until
 *
 * 1. every member has answered the writes that it began earlier;
 * 2. the replicas have applied all that the logs hold by then; and
 * 3. the rows that were written without a log, or in another site, have reached their replicas.
 *
 * A member keeps nothing but the latest question of each peer, so it may restart at any moment. All steps pass over a member that is
 * marked down, and the outcome names it. Steps 2 and 3 do not wait for the rows of one that is slow or has a full disk.
 */

import type { ByteReader } from '../../../base/bytes.ts';
import type { Random } from '../../../ports/random.ts';
import type { NodeId } from '../../../ports/transport.ts';
import {
  readSwitchQuestion,
  type SwitchQuestion,
  writePolicySwitch,
  writePolicySwitched,
} from '../../../wire/policy-messages.ts';
import { timestampNow } from '../identity/timestamps.ts';
import type { Link } from '../peers/links.ts';
import type { StateHandler } from '../state/state-handler.ts';
import type { PoliciesContext } from './dependencies.ts';
import type { Policies } from './policies.ts';
import type { RequestGate } from './request-gate.ts';

/** The delay before a step is first repeated, in ms. A frame may have been lost, or its receiver may have restarted. */
const backoffMs = 150;
const backoffMsMax = 2000;
/** How long a switch may last before the node logs what it waits for, in ms. */
const warnAfterMs = 5000;

type Condition = () => boolean;
type SwitchSteps = Generator<Condition, void, void>;

export type SwitchOutcome =
  /** `missed`: the members that it has passed over. They may have writes of the old path that no other node has. */
  | { readonly kind: 'finished'; readonly missed: readonly NodeId[] }
  /** Its deadline has passed, or the node stops. */
  | { readonly kind: 'unfinished'; readonly waitsFor: string };

/** What a switch needs of the rest of the node. */
export interface SwitchHost {
  readonly random: Random;
  /** Schedules the end of the event-loop iteration. */
  wake(): void;
  /** Sends the relays of this iteration, so that they are among the requests in flight. */
  sendRelays(): void;
  /** Returns true if a peer may have missed a row of this timestamp time or earlier, which anti-entropy will deliver. */
  mayLack(peer: NodeId, time: number): boolean;
}

/** A question that this node will answer once `isTrue` holds. */
interface OpenQuestion {
  readonly id: number;
  readonly generation: number;
  readonly isTrue: Condition;
}

/** This node's own switch. */
interface Switch {
  readonly steps: SwitchSteps;
  mayProceed: Condition;
  /** The revision of the cluster state that a member must have before it is asked. */
  readonly revision: number;
  readonly missed: Set<NodeId>;
}

interface Waiter {
  /** Monotonic milliseconds. */
  readonly deadline: number;
  readonly done: (outcome: SwitchOutcome) => void;
}

export class PolicySwitch {
  readonly #context: PoliciesContext;
  readonly #policies: Policies;
  readonly #gate: RequestGate;
  readonly #state: StateHandler;
  readonly #host: SwitchHost;
  #switch: Switch | undefined = undefined;
  /** The id of this node's latest question, and the members that have not answered it. */
  #questionId = 0;
  #unanswered: Set<NodeId> = new Set();
  #waiters: Waiter[] = [];
  #beganAt = 0;
  #hasWarned = false;
  readonly #openQuestions: Map<Link, OpenQuestion> = new Map();

  constructor(
    context: PoliciesContext,
    policies: Policies,
    gate: RequestGate,
    state: StateHandler,
    host: SwitchHost,
  ) {
    this.#context = context;
    this.#policies = policies;
    this.#gate = gate;
    this.#state = state;
    this.#host = host;
  }

  get isQuiet(): boolean {
    return this.#switch === undefined && this.#openQuestions.size === 0;
  }

  get isRunning(): boolean {
    return this.#switch !== undefined;
  }

  get #entersLog(): boolean {
    const { moving, table, announced = table } = this.#policies;
    return moving.includesLogged(announced, this.#context.n);
  }

  /**
   * Makes the leaders on this node read from a majority, until their rows are compared with the other replicas.
   *
   * A leader normally reads only its own rows. A leaderless write of the old path may be missing there: its coordinator
   * crashed, or the switch passed over the leader because it was slow or had a full disk. The leader would then return,
   * or update, an outdated value. A node calls this with each question of step 3, and so before any node uses the new path.
   */
  distrustOwnRows(): void {
    if (this.#entersLog) this.#context.groups.members.markIncomplete('unverified');
  }

  /**
   * Runs a switch for the keys that the gate holds. One that is in progress starts again.
   * @param deadline monotonic milliseconds
   */
  run(deadline: number, done: Waiter['done']): void {
    if (this.#switch === undefined) {
      this.#beganAt = this.#context.now();
      this.#hasWarned = false;
    }
    this.#waiters.push({ deadline, done });
    this.#switch = {
      steps: this.#run(),
      mayProceed: () => true,
      revision: this.#state.revision,
      missed: new Set(),
    };
    this.#host.wake();
  }

  stop(): void {
    this.#openQuestions.clear();
    this.#expire(Number.POSITIVE_INFINITY);
  }

  // This node's switch.

  /** Call it at the end of each event-loop iteration, and on each tick. */
  advance(): void {
    if (this.isQuiet) return;
    for (const [link, open] of this.#openQuestions) if (open.isTrue()) this.#answer(link, open);
    while (this.#switch?.mayProceed() === true) {
      const current = this.#switch;
      const step = current.steps.next();
      if (step.done === true) this.#end(current);
      else current.mayProceed = step.value;
    }
  }

  tick(now: number): void {
    if (this.#switch !== undefined) this.#expire(now);
    if (this.#switch === undefined || this.#hasWarned || now - this.#beganAt < warnAfterMs) return;
    this.#hasWarned = true;
    this.#context.log.write('warn', 'policy-switch-waiting', {
      waitsFor: this.#waitsFor,
      meaning: 'requests for the keys of a changed policy wait, and may fail; no data is lost',
    });
  }

  get #waitsFor(): string {
    return [...this.#unanswered].sort().join(' ') || 'the logs';
  }

  #expire(now: number): void {
    const expired = this.#waiters.filter(({ deadline }) => now >= deadline);
    this.#waiters = this.#waiters.filter(({ deadline }) => now < deadline);
    if (this.#waiters.length === 0) this.#switch = undefined;
    for (const { done } of expired) done({ kind: 'unfinished', waitsFor: this.#waitsFor });
  }

  *#run(): SwitchSteps {
    const context = this.#context;
    yield* this.#askAll('answered');
    // A log that has borrowed partitions delivers their rows to the owner's log. The first pass may settle the owner's
    // log before those rows arrive, and the new path would then read without them. So a cluster with several groups
    // takes a second pass.
    yield* this.#settleLogs();
    if (context.topology.members.length > context.n) yield* this.#settleLogs();
    const { hasSites } = context.topology;
    const question = hasSites && this.#entersLog ? 'repaired' : 'replicated';
    yield* this.#askAll(question);
    // A relay takes two steps: to one replica of another site, and from there to the others.
    if (hasSites) yield* this.#askAll(question);
    // A comparison that began with an earlier question may have ended before the last writes of the old path. A leader would
    // then trust rows that lack those writes, so one more question makes it compare again.
    if (this.#entersLog) yield* this.#askAll('replicated');
  }

  #end({ missed }: Switch): void {
    this.#switch = undefined;
    for (const { done } of this.#waiters.splice(0)) done({ kind: 'finished', missed: [...missed].sort() });
  }

  *#settleLogs(): SwitchSteps {
    const { groups, now } = this.#context;
    for (let attempt = 0; ; attempt++) {
      let outcome: 'settled' | 'failed' | undefined;
      groups.settleAll((isSettled) => {
        outcome = isSettled ? 'settled' : 'failed';
        this.#host.wake();
      });
      yield () => outcome !== undefined;
      if (outcome === 'settled') return;
      const retryAt = now() + this.#backoffMs(attempt);
      yield () => now() >= retryAt;
    }
  }

  /** All nodes switch at once, and retries at a fixed rate would keep a full link overloaded. */
  #backoffMs(attempt: number): number {
    const ms = Math.min(backoffMsMax, (backoffMs + this.#context.interSiteRoundTripMs) * 2 ** attempt);
    return ms * (1 + this.#host.random.u32() / 2 ** 32);
  }

  *#askAll(question: SwitchQuestion): SwitchSteps {
    const { links, self, now } = this.#context;
    const { sync, former } = this.#state;
    const { revision, missed } = this.#switch!;
    const id = ++this.#questionId;
    const unanswered = new Set([self, ...[...links.all()].map(({ member }) => member.id)]);
    const isTrueHere = this.#conditionOf(question);
    const asked: Map<NodeId, { readonly attempts: number; readonly repeatAt: number }> = new Map();
    this.#unanswered = unanswered;
    const ask = (member: NodeId): void => {
      const link = links.get(member);
      const { attempts, repeatAt } = asked.get(member) ?? { attempts: 0, repeatAt: now() };
      if (link === undefined) unanswered.delete(member);
      else if (links.isDown(member)) {
        unanswered.delete(member);
        missed.add(member);
      } else if (link.live && now() >= repeatAt && (sync.reportOf(link)?.revision ?? 0) >= revision) {
        const writer = links.writer(link);
        if (writer === undefined) return;
        writePolicySwitch(writer, id, question);
        former.writePolicies(writer);
        asked.set(member, { attempts: attempts + 1, repeatAt: now() + this.#backoffMs(attempts) });
      }
    };
    yield () => {
      if (isTrueHere()) unanswered.delete(self);
      for (const member of unanswered) if (member !== self) ask(member);
      return unanswered.size === 0;
    };
  }

  onAnswer(link: Link, id: number, reader: ByteReader): void {
    if (id === this.#questionId) this.#unanswered.delete(link.member.id);
    this.#state.former.readPolicies(reader);
    this.#host.wake();
  }

  // The questions of peers.

  onQuestion(link: Link, id: number, reader: ByteReader): void {
    const question = readSwitchQuestion(reader);
    const { generation } = link;
    this.#state.former.readPolicies(reader);
    const known = this.#openQuestions.get(link);
    if (known?.id === id && known.generation === generation) return;
    this.#openQuestions.set(link, { id, generation, isTrue: this.#conditionOf(question) });
    this.#host.wake();
  }

  #answer(link: Link, { id, generation }: OpenQuestion): void {
    this.#openQuestions.delete(link);
    const writer = link.generation === generation ? this.#context.links.writer(link) : undefined;
    if (writer === undefined) return;
    writePolicySwitched(writer, id);
    this.#state.former.writePolicies(writer);
  }

  /** Returns the condition under which this node answers a question that arrives now. */
  #conditionOf(question: SwitchQuestion): Condition {
    if (question === 'answered') return () => this.#gate.isDrained;
    const { inFlight, links, groups } = this.#context;
    this.distrustOwnRows();
    this.#host.sendRelays();
    const isReplicated = inFlight.whenAnsweredHaveEnded();
    if (question === 'replicated') return isReplicated;
    const time = timestampNow(this.#context);
    const isRepaired = ({ live, member: { id } }: Link): boolean =>
      !live || links.isSlow(id) || groups.directory.hasFullDisk(id) || !this.#host.mayLack(id, time);
    return () => isReplicated() && [...links.all()].every(isRepaired);
  }
}
