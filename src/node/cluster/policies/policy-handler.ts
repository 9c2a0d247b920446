/**
 * The node's entry point for run-time policies and cluster metadata. It routes calls and peer messages to these parts, and
 * catches up with the members at startup.
 *
 * - `local-changes.ts` accepts the changes of this node's clients, which `change-checks.ts` validates.
 * - `policy-store.ts` stores rules and puts them in force.
 * - `policy-broadcast.ts` sends a change to the live members, and collects their acknowledgements.
 * - `policy-sync.ts` merges the rules of peers, and finds missed changes by comparing digests.
 * - `policy-switch.ts` orders the requests around a change.
 *
 * `src/policy/policy-document.ts` explains why the nodes converge, and docs/internals/policies.md why
 * this needs no consensus.
 */

import type { ByteReader, ByteString } from '../../../base/bytes.ts';
import { CodedError } from '../../../base/errors.ts';
import type { Policy } from '../../../policy/policy.ts';
import type { TimestampedRule } from '../../../policy/policy-document.ts';
import { isPolicyRule, METADATA_ENTRY_PREFIX } from '../../../policy/policy-document.ts';
import type { Storage } from '../../../ports/storage.ts';
import { FAMILY_POLICY } from '../../../wire/messages.ts';
import type { WireRule } from '../../../wire/policy-messages.ts';
import {
  POLICY_CHANGE,
  POLICY_DIGEST,
  POLICY_REFUSED,
  POLICY_RULES,
  POLICY_STORED,
  POLICY_SWITCH,
  POLICY_SWITCHED,
  readRules,
} from '../../../wire/policy-messages.ts';
import type { PolicyDone, VersionsChange } from '../../api/api.ts';
import { timestampNow } from '../identity/timestamps.ts';
import type { FamilyHandler } from '../peers/handler.ts';
import type { Link } from '../peers/links.ts';
import type { PoliciesContext } from './dependencies.ts';
import { LocalChanges } from './local-changes.ts';
import type { Policies } from './policies.ts';
import { PolicyBroadcast } from './policy-broadcast.ts';
import { PolicyStore } from './policy-store.ts';
import { PolicySwitch, type SwitchHost } from './policy-switch.ts';
import { PolicySync } from './policy-sync.ts';
import { RequestGate } from './request-gate.ts';

/** How long a starting node waits for a live peer to fetch rules from. */
const peerWaitMs = 1000;
/** How long a client may take to send one command to every node. */
const claimMs = 10_000;

export class PolicyHandler implements FamilyHandler {
  readonly family: number = FAMILY_POLICY;
  readonly gate: RequestGate;
  readonly #context: PoliciesContext;
  readonly #store: PolicyStore;
  readonly #broadcast: PolicyBroadcast;
  readonly #sync: PolicySync;
  readonly #changes: LocalChanges;
  readonly #switch: PolicySwitch;
  readonly #claimed: WeakSet<TimestampedRule> = new WeakSet();
  /** The pending `learn` call and its deadline. */
  #catchUp: { readonly done: () => void; readonly deadline: number } | undefined = undefined;
  /** True until `learn` has completed. */
  isCatchingUp = false;
  /** True while changes are accepted. */
  open = false;

  constructor(context: PoliciesContext, policies: Policies, storage: Storage, host: SwitchHost) {
    const isOpen = (): boolean => this.open;
    this.#context = context;
    this.#store = new PolicyStore(context, policies, storage, (before) =>
      this.#switch.policiesChanged(before),
    );
    this.#broadcast = new PolicyBroadcast(context, isOpen);
    this.#sync = new PolicySync(context, this.#store, isOpen);
    this.#changes = new LocalChanges(context, policies, this.#store, this.#broadcast, isOpen);
    this.gate = new RequestGate(context, policies);
    const rules = {
      own: () => this.#store.inForce.rules().filter(isPolicyRule),
      adopt: (link: Link, received: readonly WireRule[]) => this.#sync.adopt(link, received),
    };
    this.#switch = new PolicySwitch(context, policies, this.gate, rules, host);
  }

  /**
   * Loads the stored document, and repeats a switch that an earlier process did not finish.
   *
   * @throws CodedError if storage cannot be read
   */
  start(): void {
    this.#store.start();
    if (this.#store.hasSwitchRecord) this.#switch.resume();
  }

  /** The highest timestamp of any change made or seen here, in milliseconds. */
  get timestampUsed(): number {
    return this.#store.hlc.time;
  }

  /** Stops accepting changes, and completes those in flight with the acknowledgements received so far. */
  stop(): void {
    this.open = false;
    this.#store.stop();
    this.#switch.stop();
    this.#broadcast.stop();
  }

  /** True if no change is waiting for acknowledgements or for its switch. */
  get isQuiet(): boolean {
    return this.#broadcast.pendingCount === 0 && this.#switch.isQuiet;
  }

  tick(now: number): void {
    this.#broadcast.tick(now);
    this.#tryCatchUp(now);
    this.#switch.tick(now);
    this.endIteration();
    this.#sync.tick(now);
  }

  /** Call it at the end of each event-loop iteration, before requests are sent. */
  endIteration(): void {
    if (!this.#store.isStarted) return;
    this.#switch.advance();
    if (this.gate.isOpen) this.#store.clearSwitchRecord();
  }

  // Catching up at startup.

  /**
   * Fetches the rules of the live members, and calls `done` once they are in force here. Otherwise changes
   * made while this node was down, or before it joined, would not apply to its first clients.
   */
  learn(done: () => void): void {
    this.isCatchingUp = true;
    const caughtUp = (): void => {
      this.isCatchingUp = false;
      done();
    };
    this.#catchUp = { done: caughtUp, deadline: this.#context.now() + peerWaitMs };
    this.#tryCatchUp(this.#context.now());
  }

  #tryCatchUp(now: number): void {
    if (this.#catchUp === undefined) return;
    const { done, deadline } = this.#catchUp;
    const links = [...this.#context.links.all()];
    const mayAsk = this.open && links.some((link) => link.live);
    if (!mayAsk && links.length > 0 && now < deadline) return;
    this.#catchUp = undefined;
    for (const link of links) if (link.live) this.#sync.sendDigest(link);
    // An empty change acts as a barrier: messages are ordered, so each peer acknowledges it after sending its
    // rules.
    this.#broadcast.send([], () => this.#store.whenStored(done));
  }

  // Local changes.

  /** See `NodeApi.setPolicy`. */
  change(prefix: ByteString, given: Policy | undefined, done: PolicyDone): void {
    this.#changes.change(prefix, given, done);
  }

  /** See `NodeApi.setMetadata`. */
  changeMetadata(entries: ReadonlyMap<ByteString, Uint8Array | undefined>, done: PolicyDone): void {
    this.#changes.changeMetadata(entries, done);
  }

  /** See `NodeApi.updateMetadataVersions`. */
  changeVersions(changes: ReadonlyMap<ByteString, VersionsChange>, done: PolicyDone): void {
    this.#changes.changeVersions(changes, done);
  }

  /** See `NodeApi.claimMetadataChange`. */
  claimChange(name: ByteString): boolean {
    const rule = this.#store.durable.get(METADATA_ENTRY_PREFIX + name);
    if (rule === undefined || rule.node === this.#context.self || this.#claimed.has(rule)) return false;
    this.#claimed.add(rule);
    return timestampNow(this.#context) - rule.time < claimMs;
  }

  // Peer messages.

  message(link: Link, type: number, id: number, reader: ByteReader): void {
    if (type === POLICY_CHANGE) this.#sync.onChange(link, id, readRules(reader));
    else if (type === POLICY_STORED) this.#broadcast.answered(id, link.member.id, true);
    else if (type === POLICY_REFUSED) {
      const code = reader.text();
      this.#context.log.write('warn', 'policy-refused', { peer: link.member.id, code });
      this.#broadcast.answered(id, link.member.id, false);
    } else if (type === POLICY_DIGEST) this.#sync.onDigest(link, reader);
    else if (type === POLICY_RULES) this.#sync.onRules(link, reader);
    else if (type === POLICY_SWITCH) this.#switch.onQuestion(link, id, reader);
    else if (type === POLICY_SWITCHED) this.#switch.onAnswer(link, id, reader);
    else throw new CodedError('protocol', 'none', `policy message of unknown type ${type}`);
  }

  livenessChanged(link: Link): void {
    if (link.live) this.#sync.memberLive(link);
    else this.#broadcast.memberLost(link.member.id);
  }
}
