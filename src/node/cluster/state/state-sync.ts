/**
 * Spreads the cluster state, and knows what each live member has.
 *
 * A proposer sends the chosen decree to all members. Each node reports its revision to all members when it gets one, when it has
 * stored it, in each epoch, and when it connects or frames were lost. A node that sees a later revision in a report asks for the whole state.
 */

import type { ByteReader, ByteWriter } from '../../../base/bytes.ts';
import { CodedError } from '../../../base/errors.ts';
import {
  type Greeting,
  readGreeting,
  readReport,
  STATE_ASK,
  STATE_DECREE,
  STATE_GREETING,
  STATE_REPORT,
  STATE_SNAPSHOT,
  type StateReport,
  writeGreeting,
  writeReport,
  writeStateMessage,
} from '../../../wire/state-messages.ts';
import type { Agreement } from '../agreement/agreement.ts';
import type { AgreementContext } from '../agreement/dependencies.ts';
import { comparePositions, type Position } from '../agreement/position.ts';
import type { FormerRules } from '../former-rules/former-rules.ts';
import type { Link } from '../peers/links.ts';
import { applyDecree, type ClusterState, decodeDecree, decodeState, encodeState } from './cluster-state.ts';
import type { StateStore } from './state-store.ts';

/** Interval at which an unanswered greeting or request for the state is repeated, in milliseconds. */
const repeatMs = 500;

export interface SyncDependencies {
  readonly store: StateStore;
  readonly agreement: Agreement;
  readonly former: FormerRules;
  readonly settings: Pick<Greeting, 'settings' | 'stated'>;
  /** Called with a state that is later than this node's. */
  install(state: ClusterState): void;
}

export class StateSync {
  readonly #context: AgreementContext;
  readonly #deps: SyncDependencies;
  /** Of the current process of each peer. */
  readonly #reports: WeakMap<Link, StateReport> = new WeakMap();
  readonly #greetings: WeakMap<Link, Greeting> = new WeakMap();
  /** Nothing is reported before the node has checked its disk, which decides its actor and its memory. */
  #isOpen = false;
  #greetAt = 0;
  #askAt = 0;
  #asked = 0;

  constructor(context: AgreementContext, deps: SyncDependencies) {
    this.#context = context;
    this.#deps = deps;
  }

  /** Returns undefined for a member that is not live, or has not reported yet. */
  reportOf(link: Link): StateReport | undefined {
    return link.live ? this.#reports.get(link) : undefined;
  }

  /** Likewise. */
  greetingOf(link: Link): Greeting | undefined {
    return link.live ? this.#greetings.get(link) : undefined;
  }

  /** Returns true if the current process of a live member has sent all that belongs to a greeting. */
  hasHeard(link: Link): boolean {
    const isTold = this.#greetings.has(link) && this.#reports.has(link);
    return link.live && isTold && this.#deps.former.hasHeard(link);
  }

  #isLater(position: Position): boolean {
    const { state } = this.#deps.store;
    return state === undefined ? position.revision > 0 : comparePositions(position, state) > 0;
  }

  /** The live members that have a later state. */
  get #ahead(): Link[] {
    return [...this.#context.links.all()].filter((link) => {
      const report = this.reportOf(link);
      return report !== undefined && this.#isLater(report);
    });
  }

  get isBehind(): boolean {
    return this.#ahead.length > 0;
  }

  // Sending.

  open(): void {
    if (this.#isOpen) return;
    this.#isOpen = true;
    for (const link of this.#context.links.all()) this.greet(link);
  }

  /** Exchanges greetings and reports with a member. */
  greet(link: Link, wantsReply = true): void {
    if (!this.#isOpen) return;
    const { former, settings } = this.#deps;
    if (wantsReply) former.greet(link);
    const greeting = { wantsReply, actor: this.#context.identity.actor, ...settings };
    this.#send(link, STATE_GREETING, (writer) => writeGreeting(writer, greeting));
    this.#report(link);
  }

  reportToAll(): void {
    if (this.#isOpen) for (const link of this.#context.links.all()) this.#report(link);
  }

  #report(link: Link): void {
    const { store, agreement } = this.#deps;
    const { state, revision, storedRevision } = store;
    const report = {
      epoch: state?.epoch ?? 0,
      revision,
      storedRevision,
      topologyEpoch: this.#context.topology.epoch,
      memory: agreement.memory,
      run: agreement.votes.run,
    };
    this.#send(link, STATE_REPORT, (writer) => writeReport(writer, report));
  }

  /** Sends a decree that a proposal of this node has found chosen to all members, and applies it. */
  announce(value: Uint8Array): void {
    for (const link of this.#context.links.all())
      this.#send(link, STATE_DECREE, (writer) => writer.raw(value));
    this.#onDecree(value);
  }

  #send(link: Link, type: number, writeBody: (writer: ByteWriter) => void): void {
    const writer = this.#context.links.writer(link);
    if (writer !== undefined) writeStateMessage(writer, type, writeBody);
  }

  /** Asks one of the members that are ahead for the state, and another one if no answer comes. */
  fetch(now: number): void {
    if (now < this.#askAt) return;
    const ahead = this.#ahead;
    if (ahead.length === 0) return;
    this.#askAt = now + repeatMs;
    this.#send(ahead[this.#asked++ % ahead.length]!, STATE_ASK, () => {});
  }

  tick(now: number): void {
    if (now < this.#greetAt) return;
    this.#greetAt = now + repeatMs;
    this.fetch(now);
    for (const link of this.#context.links.all()) if (link.live && !this.hasHeard(link)) this.greet(link);
  }

  // Receiving.

  /** Call it before the first message of a peer's new process. */
  forget(link: Link): void {
    this.#reports.delete(link);
    this.#greetings.delete(link);
    this.#deps.former.forget(link);
  }

  /** @throws CodedError `protocol` */
  message(link: Link, type: number, reader: ByteReader): void {
    const body = reader.blobReader();
    const { state } = this.#deps.store;
    if (type === STATE_REPORT) this.#reports.set(link, readReport(body));
    else if (type === STATE_GREETING) {
      const greeting = readGreeting(body);
      this.#greetings.set(link, greeting);
      if (greeting.wantsReply) this.greet(link, false);
    } else if (type === STATE_ASK) {
      if (state !== undefined) this.#send(link, STATE_SNAPSHOT, (writer) => writer.raw(encodeState(state)));
    } else if (type === STATE_SNAPSHOT) {
      this.#askAt = 0;
      this.#installIfLater(decodeState(body.rest()));
    } else if (type === STATE_DECREE) this.#onDecree(body.rest());
    else throw new CodedError('protocol', 'none', `state message of unknown type ${type}`);
    this.fetch(this.#context.now());
  }

  /** A decree that does not follow this node's state is dropped. Its proposer's next report leads to the whole state. */
  #onDecree(value: Uint8Array): void {
    const next = applyDecree(this.#deps.store.state, decodeDecree(value));
    if (next !== undefined) this.#installIfLater(next);
  }

  #installIfLater(state: ClusterState): void {
    if (this.#isLater(state)) this.#deps.install(state);
  }
}
