/**
 * Stores this node's policy document, and puts its rules in force. The document holds the policies that were set at run time,
 * and the cluster metadata.
 *
 * A rule is in force once it is durable, except that a peer's policy is in force as soon as it arrives. Otherwise a node with
 * a full or hung disk would keep sending requests down a key's old path, after the other nodes had switched to the new one.
 */

import type { ByteString } from '../../../base/bytes.ts';
import { CodedError } from '../../../base/errors.ts';
import { Hlc } from '../../../causality/hlc.ts';
import type { PolicyTable } from '../../../policy/policy.ts';
import type { TimestampedRule } from '../../../policy/policy-document.ts';
import { isPolicyRule, PolicyDocument } from '../../../policy/policy-document.ts';
import type { Storage } from '../../../ports/storage.ts';
import { readMetadata } from '../../../replica/stored-bytes.ts';
import { META_PREFIX } from '../../../rows/key.ts';
import type { WireRule } from '../../../wire/policy-messages.ts';
import type { PoliciesContext } from './dependencies.ts';
import type { Policies } from './policies.ts';

export const policiesKey: ByteString = `${META_PREFIX}policies`;
/** This record exists from the write of a changed policy until the end of its switch. */
const switchKey: ByteString = `${META_PREFIX}policy-switch`;

export class PolicyStore {
  readonly #context: PoliciesContext;
  readonly #policies: Policies;
  readonly #storage: Storage;
  readonly #policiesChanged: (before: PolicyTable) => void;
  /** Timestamps local changes. It is never behind a rule that was loaded or submitted. */
  readonly hlc: Hlc = new Hlc();
  #durable: PolicyDocument = PolicyDocument.EMPTY;
  #submitted: PolicyDocument = PolicyDocument.EMPTY;
  /** The policies that were received from peers, durable or not. */
  #adopted: PolicyDocument = PolicyDocument.EMPTY;
  #inForce: PolicyDocument = PolicyDocument.EMPTY;
  #hasSwitchRecord = false;
  #isStarted = false;

  /** @param policiesChanged called with the previous table, whenever rules are put in force between `start` and `stop` */
  constructor(
    context: PoliciesContext,
    policies: Policies,
    storage: Storage,
    policiesChanged: (before: PolicyTable) => void,
  ) {
    this.#context = context;
    this.#policies = policies;
    this.#storage = storage;
    this.#policiesChanged = policiesChanged;
  }

  /** The latest document that storage has confirmed. */
  get durable(): PolicyDocument {
    return this.#durable;
  }

  /** The latest document submitted to storage. It includes everything in `durable`. */
  get submitted(): PolicyDocument {
    return this.#submitted;
  }

  /** The durable document, merged with the policies of peers. */
  get inForce(): PolicyDocument {
    return this.#inForce;
  }

  /** True if the switch of a changed policy has not ended. Just after `start`, that is the switch of an earlier process. */
  get hasSwitchRecord(): boolean {
    return this.#hasSwitchRecord;
  }

  /** True from `start` until `stop`. Only then are the rules of peers accepted. */
  get isStarted(): boolean {
    return this.#isStarted;
  }

  /**
   * Loads the stored document.
   *
   * @throws CodedError if storage cannot be read
   */
  start(): void {
    const bytes = readMetadata(this.#storage, policiesKey);
    this.#isStarted = true;
    if (bytes === undefined) return;
    const document = PolicyDocument.decode(bytes);
    if (document === undefined) {
      this.#context.log.write('alarm', 'policies-damaged', {
        meaning:
          'the policies set at run time could not be read back: the configured ones apply until another node ' +
          'sends them; check "dure policy list"',
      });
      return;
    }
    this.#submitted = document;
    this.#durable = document;
    this.#inForce = document;
    this.#observe(document.rules());
    this.#policies.use(document);
    this.#hasSwitchRecord = readMetadata(this.#storage, switchKey) !== undefined;
  }

  stop(): void {
    this.#isStarted = false;
  }

  /** Stores rules durably and puts them in force, then calls `stored`. */
  store(rules: readonly TimestampedRule[], stored: (error: CodedError | undefined) => void): void {
    this.#observe(rules);
    const submitted = this.#submitted.with(rules);
    if (submitted === this.#durable) {
      stored(undefined);
      return;
    }
    this.#submitted = submitted;
    if (
      rules.some(
        (rule) => isPolicyRule(rule) && this.#durable.get(rule.prefix) !== submitted.get(rule.prefix),
      )
    ) {
      this.#hasSwitchRecord = true;
      this.#context.replica.writeMetadata(switchKey, Uint8Array.of(1), { stored: () => {} });
    }
    this.#context.replica.writeMetadata(policiesKey, submitted.encode(), {
      stored: (error) => {
        if (error === undefined) {
          // Storage completes in order, so this includes everything in force, except entries that both
          // documents had dropped.
          this.#durable = submitted;
          this.#putInForce();
        } else if (this.#submitted === submitted) {
          this.#submitted = this.#durable;
        } else {
          // A later document includes these rules and may still be stored.
          stored(new CodedError(error.code, 'unknown', error.message));
          return;
        }
        stored(error);
      },
    });
  }

  /** Calls `done` once the submitted document is in force, or storage has rejected it. */
  whenStored(done: () => void): void {
    if (this.#submitted === this.#durable) done();
    else this.#context.replica.writeMetadata(policiesKey, this.#submitted.encode(), { stored: () => done() });
  }

  /** Puts the policies among a peer's rules in force, without storing them. */
  adoptPolicies(rules: readonly WireRule[]): void {
    const policies = rules.filter(isPolicyRule);
    if (this.#inForce.with(policies) === this.#inForce) return;
    this.#adopted = this.#adopted.with(policies);
    this.#putInForce();
  }

  /**
   * Call it while no switch is in progress. The record stays as long as a document awaits storage, because that document may
   * change a policy, whose switch begins only once it is durable.
   */
  clearSwitchRecord(): void {
    if (!this.#hasSwitchRecord || this.#submitted !== this.#durable) return;
    this.#hasSwitchRecord = false;
    this.#context.replica.writeMetadata(switchKey, undefined, { stored: () => {} });
  }

  #putInForce(): void {
    const before = this.#policies.table;
    this.#inForce = this.#durable.with(this.#adopted.rules());
    this.#policies.use(this.#inForce);
    if (this.#isStarted) this.#policiesChanged(before);
  }

  /** Advances the clock, so that later local changes supersede these rules. */
  #observe(rules: readonly TimestampedRule[]): void {
    for (const { time, logical } of rules) this.hlc.observe(time, logical);
  }
}
