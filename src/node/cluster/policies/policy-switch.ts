/**
 * Orders the old path of a key before the new one, when a change of policy moves it. See "Changing the path of a key" in
 * docs/internals/policies.md.
 *
 * Each node that learns of such a change holds its clients' requests for those keys, and then waits until
 *
 * 1. every member has the same rules, and has answered the writes that it began under earlier ones;
 * 2. the replicas have applied all that the logs hold by then; and
 * 3. the rows that were written without a log, or in another site, have reached their replicas.
 *
 * No node leads the switch, and a member keeps nothing but the latest question of each peer, so any node may restart at
 * any moment. No step ends by a timeout. All pass over a member that is marked down, and steps 2 and 3 do not
 * wait for the rows of one that is slow or has a full disk.
 */

import type { ByteReader } from '../../../base/bytes.ts';
import { MovingKeys } from '../../../policy/moving-keys.ts';
import type { PolicyTable } from '../../../policy/policy.ts';
import type { Random } from '../../../ports/random.ts';
import type { NodeId } from '../../../ports/transport.ts';
import type { SwitchQuestion, WireRule } from '../../../wire/policy-messages.ts';
import {
  readPolicySwitch,
  readRules,
  writePolicySwitch,
  writePolicySwitched,
} from '../../../wire/policy-messages.ts';
import { timestampNow } from '../identity/timestamps.ts';
import type { Link } from '../peers/links.ts';
import type { PoliciesContext } from './dependencies.ts';
import type { Policies } from './policies.ts';
import type { RequestGate } from './request-gate.ts';

/** A step is first repeated after so many milliseconds. A frame may have been lost, or its receiver may have restarted. */
const backoffMs = 150;
const backoffMsMax = 2000;
/** A switch that lasts so many milliseconds logs what it waits for. */
const warnAfterMs = 5000;

type Condition = () => boolean;
type SwitchSteps = Generator<Condition, void, void>;

/** What a switch needs of the policy document. */
export interface SwitchRules {
  /** Returns the run-time policies in force, and the unset ones. */
  own(): readonly WireRule[];
  /** Puts the rules of a peer in force. */
  adopt(link: Link, rules: readonly WireRule[]): void;
}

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
  readonly question: SwitchQuestion;
  readonly generation: number;
  readonly isTrue: Condition;
}

/** This node's own switch. */
interface Switch {
  readonly steps: SwitchSteps;
  mayProceed: Condition;
}

export class PolicySwitch {
  readonly #context: PoliciesContext;
  readonly #policies: Policies;
  readonly #gate: RequestGate;
  readonly #rules: SwitchRules;
  readonly #host: SwitchHost;
  #switch: Switch | undefined = undefined;
  /** The id of this node's latest question, and the members that have not answered it. */
  #questionId = 0;
  #unanswered: Set<NodeId> = new Set();
  /** The members that the switch has passed over. */
  readonly #missed: Set<NodeId> = new Set();
  #beganAt = 0;
  #hasWarned = false;
  readonly #openQuestions: Map<Link, OpenQuestion> = new Map();

  constructor(
    context: PoliciesContext,
    policies: Policies,
    gate: RequestGate,
    rules: SwitchRules,
    host: SwitchHost,
  ) {
    this.#context = context;
    this.#policies = policies;
    this.#gate = gate;
    this.#rules = rules;
    this.#host = host;
  }

  get isQuiet(): boolean {
    return this.#switch === undefined && this.#openQuestions.size === 0;
  }

  /** Call it as soon as other policies are in force. A switch in progress starts again if they move any key. */
  policiesChanged(before: PolicyTable): void {
    const { n, topology } = this.#context;
    const { moving, table } = this.#policies;
    const all = moving.with(before, table, { n, hasSites: topology.hasSites });
    if (all === moving) return;
    this.#begin(all);
    this.#distrustOwnRows();
  }

  get #entersLog(): boolean {
    return this.#policies.moving.includesLogged(this.#policies.table, this.#context.n);
  }

  /**
   * Makes the leaders on this node read from a majority, until their rows are compared with the other replicas.
   *
   * A leader normally reads only its own rows. A leaderless write of the old path may be missing there: its coordinator
   * crashed, or the switch passed over the leader because it was slow or had a full disk. The leader would then return,
   * or update, an outdated value. A node first calls this when it learns of the change, and so before it lets any other
   * node finish its switch.
   */
  #distrustOwnRows(): void {
    if (this.#entersLog) this.#context.groups.markUnverified();
  }

  /** Repeats a switch that an earlier process did not finish. Which keys it moved is not recorded. */
  resume(): void {
    this.#begin(MovingKeys.ALL);
  }

  #begin(moving: MovingKeys): void {
    if (this.#switch === undefined) {
      this.#beganAt = this.#context.now();
      this.#hasWarned = false;
    }
    this.#missed.clear();
    this.#gate.close(moving);
    this.#switch = { steps: this.#run(), mayProceed: () => true };
    this.#host.wake();
  }

  stop(): void {
    this.#switch = undefined;
    this.#openQuestions.clear();
    this.#gate.stop();
  }

  // This node's switch.

  /** Call it at the end of each event-loop iteration, and on each tick. */
  advance(): void {
    if (this.isQuiet) return;
    for (const [link, open] of this.#openQuestions) if (open.isTrue()) this.#answer(link, open);
    while (this.#switch?.mayProceed() === true) {
      const current = this.#switch;
      const step = current.steps.next();
      if (step.done === true) this.#end();
      else current.mayProceed = step.value;
    }
  }

  tick(now: number): void {
    this.#gate.tick(now);
    if (this.#switch === undefined || this.#hasWarned || now - this.#beganAt < warnAfterMs) return;
    this.#hasWarned = true;
    this.#context.log.write('warn', 'policy-switch-waiting', {
      waitsFor: [...this.#unanswered].sort().join(' ') || 'the logs',
      meaning: 'requests for the keys of a changed policy wait, and may fail; no data is lost',
    });
  }

  *#run(): SwitchSteps {
    const context = this.#context;
    yield* this.#askAll('answered');
    // A log that has borrowed partitions delivers their rows to the owner's log. The first pass may settle the owner's
    // log before those rows arrive, and the new path would then read without them. So a cluster with several groups
    // takes a second pass.
    yield* this.#settleLogs();
    if (context.topology.members.length > context.n) yield* this.#settleLogs();
    if (!context.topology.hasSites) yield* this.#askAll('replicated');
    else {
      const question = this.#entersLog ? 'repaired' : 'replicated';
      // A relay takes two steps: to one replica of another site, and from there to the others.
      yield* this.#askAll(question);
      yield* this.#askAll(question);
    }
  }

  #end(): void {
    const { log, now } = this.#context;
    // A comparison that began with the switch may have ended before the last writes of the old path. The leader would
    // then trust rows that lack those writes, so it must compare again.
    this.#distrustOwnRows();
    this.#switch = undefined;
    log.write('info', 'policy-switched', {
      pauseMs: Math.round(now() - this.#beganAt),
      missed: [...this.#missed].sort().join(' '),
    });
    this.#gate.open();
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
        this.#missed.add(member);
      } else if (link.live && now() >= repeatAt) {
        const writer = links.writer(link);
        if (writer === undefined) return;
        writePolicySwitch(writer, id, question, this.#rulesFor(question));
        asked.set(member, { attempts: attempts + 1, repeatAt: now() + this.#backoffMs(attempts) });
      }
    };
    yield () => {
      if (isTrueHere()) unanswered.delete(self);
      for (const member of unanswered) if (member !== self) ask(member);
      return unanswered.size === 0;
    };
  }

  /** The first question and its answer carry the rules, so that both nodes have the same ones afterwards. */
  #rulesFor(question: SwitchQuestion): readonly WireRule[] {
    return question === 'answered' ? this.#rules.own() : [];
  }

  onAnswer(link: Link, id: number, reader: ByteReader): void {
    if (id === this.#questionId) this.#unanswered.delete(link.member.id);
    this.#rules.adopt(link, readRules(reader));
    this.#host.wake();
  }

  // The questions of peers.

  onQuestion(link: Link, id: number, reader: ByteReader): void {
    const { question, rules } = readPolicySwitch(reader);
    const { generation } = link;
    this.#rules.adopt(link, rules);
    const known = this.#openQuestions.get(link);
    if (known?.id === id && known.generation === generation) return;
    this.#openQuestions.set(link, { id, question, generation, isTrue: this.#conditionOf(question) });
    this.#host.wake();
  }

  #answer(link: Link, { id, question, generation }: OpenQuestion): void {
    this.#openQuestions.delete(link);
    const writer = link.generation === generation ? this.#context.links.writer(link) : undefined;
    if (writer !== undefined) writePolicySwitched(writer, id, this.#rulesFor(question));
  }

  /** Returns the condition under which this node answers a question that arrives now. */
  #conditionOf(question: SwitchQuestion): Condition {
    if (question === 'answered') return () => this.#gate.isDrained;
    const { inFlight, links, groups } = this.#context;
    this.#host.sendRelays();
    const isReplicated = inFlight.whenAnsweredHaveEnded();
    if (question === 'replicated') return isReplicated;
    const time = timestampNow(this.#context);
    const isRepaired = ({ live, member: { id } }: Link): boolean =>
      !live || links.isSlow(id) || groups.hasFullDisk(id) || !this.#host.mayLack(id, time);
    return () => isReplicated() && [...links.all()].every(isRepaired);
  }
}
