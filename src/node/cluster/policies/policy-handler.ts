/**
 * Accepts run-time changes to policies and cluster metadata, stores them, and replicates them to all nodes.
 *
 * A change is stored locally, then sent to every live member, which acknowledges it once durable. Unavailable
 * members are not waited for, and slow ones not for long. Instead, every few seconds each node sends the digest of its rules to the next
 * live peer; if the digests differ, both exchange and merge all their rules. No digests are sent until
 * something has been set at run time.
 *
 * `src/policy/policy-document.ts` explains why the nodes converge, and docs/internals/policies.md why
 * this needs no consensus. `policy-switch.ts` orders the requests around a change.
 */

import type { ByteReader, ByteString } from '../../../base/bytes.ts';
import type { ErrorCode } from '../../../base/errors.ts';
import { CodedError } from '../../../base/errors.ts';
import { Hlc } from '../../../causality/hlc.ts';
import { type VersionId, versionsOf, writeRegister } from '../../../policy/multi-value-register.ts';
import type { Policy } from '../../../policy/policy.ts';
import { checkPolicy } from '../../../policy/policy.ts';
import type { TimestampedRule } from '../../../policy/policy-document.ts';
import {
  compareRules,
  isDropped,
  isMultiValue,
  isPolicyRule,
  isScript,
  isScriptEntry,
  METADATA_ENTRY_PREFIX,
  MULTI_VALUE_ENTRIES_MAX,
  POLICY_RULES_MAX,
  PolicyDocument,
} from '../../../policy/policy-document.ts';
import type { Storage } from '../../../ports/storage.ts';
import type { NodeId } from '../../../ports/transport.ts';
import { readMetadata } from '../../../replica/stored-bytes.ts';
import { META_PREFIX } from '../../../rows/key.ts';
import { FAMILY_POLICY } from '../../../wire/messages.ts';
import type { WireRule } from '../../../wire/policy-messages.ts';
import {
  POLICY_CHANGE,
  POLICY_DIGEST,
  POLICY_PAGE_RULES,
  POLICY_PREFIX_MAX,
  POLICY_REFUSED,
  POLICY_RULES,
  POLICY_STORED,
  POLICY_SWITCH,
  POLICY_SWITCHED,
  readPolicyDigest,
  readPolicyRules,
  readRules,
  writePolicyChange,
  writePolicyDigest,
  writePolicyRefused,
  writePolicyRules,
  writePolicyStored,
} from '../../../wire/policy-messages.ts';
import type { PolicyDone, VersionsChange } from '../../api/api.ts';
import { timestampNow } from '../identity/timestamps.ts';
import type { FamilyHandler } from '../peers/handler.ts';
import type { Link } from '../peers/links.ts';
import { hasWaitedForSlow } from '../peers/slow-waits.ts';
import type { PoliciesContext } from './context.ts';
import { PolicySwitch, type SwitchHost } from './policy-switch.ts';
import type { Policies } from './policy-table.ts';
import { RequestGate } from './request-gate.ts';

export const policiesKey: ByteString = `${META_PREFIX}policies`;
/** This record exists from the write of a changed policy until the end of its switch. */
const switchKey: ByteString = `${META_PREFIX}policy-switch`;

/** Interval between digest comparisons, each with one peer. */
const compareIntervalMs = 3000;
/** How long to wait for live members, each of which makes one small write. */
const acknowledgeMs = 2000;
/** How long a starting node waits for a live peer to fetch rules from. */
const peerWaitMs = 1000;
/** Maximum changes in flight from this node. */
const changesMax = 64;
/** Maximum total size of all cluster metadata entries, except scripts. */
const metadataBytesMax = 4 * 1024 * 1024;
/** How long a client may take to send one command to every node. */
const claimMs = 10_000;
/** Minimum interval between warnings about a member's clock. */
const warnIntervalMs = 60_000;

/** A change that is stored locally and awaits acknowledgements. */
interface PendingChange {
  readonly waiting: Set<NodeId>;
  readonly acknowledged: NodeId[];
  readonly missed: NodeId[];
  readonly sentAt: number;
  /** Brief for scripts, which a node fetches when it needs them. */
  readonly patience: 'brief' | 'patient';
  readonly done: PolicyDone;
}

function notChanged(code: ErrorCode, message: string): CodedError {
  return new CodedError(code, 'fail', `${message}; nothing was changed`);
}

/** A rule that has no timestamp yet. */
interface DraftRule extends Pick<TimestampedRule, 'prefix' | 'policy' | 'metadata'> {
  /** Builds the metadata value if it depends on the timestamp. */
  readonly metadataAt?: (timestamp: VersionId) => Uint8Array;
}

export class PolicyHandler implements FamilyHandler {
  readonly family: number = FAMILY_POLICY;
  readonly gate: RequestGate;
  readonly #switch: PolicySwitch;
  readonly #context: PoliciesContext;
  readonly #policies: Policies;
  readonly #storage: Storage;
  readonly #hlc = new Hlc();
  /** The document that is durable. */
  #document: PolicyDocument = PolicyDocument.EMPTY;
  /** The latest document submitted to storage; it includes everything in `#document`. */
  #submitted: PolicyDocument = PolicyDocument.EMPTY;
  /** The policies of peers. They are in force before they are durable, so that a full or hung disk keeps no old path in use. */
  #adopted: PolicyDocument = PolicyDocument.EMPTY;
  /** Both documents, merged. */
  #inForce: PolicyDocument = PolicyDocument.EMPTY;
  #hasSwitchRecord = false;
  /** Number of local changes waiting for storage. */
  #storing = 0;
  readonly #pending: Map<number, PendingChange> = new Map();
  readonly #claimed: WeakSet<TimestampedRule> = new WeakSet();
  #id = 0;
  #compareAt = 0;
  #compareNext = 0;
  #warnAt = 0;
  /** True once the stored document is loaded; only then are peers' rules accepted. */
  #isStarted = false;
  /** The pending `learn` call and its deadline. */
  #catchUp: { readonly done: () => void; readonly deadline: number } | undefined = undefined;
  /** True until `learn` has completed. */
  isCatchingUp = false;
  /** True while changes are accepted. */
  open = false;

  constructor(context: PoliciesContext, policies: Policies, storage: Storage, host: SwitchHost) {
    this.#context = context;
    this.#policies = policies;
    this.#storage = storage;
    this.gate = new RequestGate(context, policies);
    const rules = {
      own: () => this.#inForce.rules().filter(isPolicyRule),
      adopt: (link: Link, received: readonly WireRule[]) => this.#adopt(link, received),
    };
    this.#switch = new PolicySwitch(context, policies, this.gate, rules, host);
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
    this.#document = document;
    this.#inForce = document;
    this.#observe(document.rules());
    this.#policies.use(document);
    this.#hasSwitchRecord = readMetadata(this.#storage, switchKey) !== undefined;
    if (this.#hasSwitchRecord) this.#switch.resume();
  }

  /** The highest timestamp of any change made or seen here, in milliseconds. */
  get timestampUsed(): number {
    return this.#hlc.time;
  }

  /** Advances the clock, so that later local changes supersede these rules. */
  #observe(rules: readonly TimestampedRule[]): void {
    for (const { time, logical } of rules) this.#hlc.observe(time, logical);
  }

  /** Stops accepting changes, and completes those in flight with the acknowledgements received so far. */
  stop(): void {
    this.open = false;
    this.#isStarted = false;
    this.#switch.stop();
    for (const [id, pending] of this.#pending) {
      pending.missed.push(...pending.waiting);
      this.#finish(id, pending);
    }
  }

  /** True if no change is waiting for acknowledgements or for its switch. */
  get isQuiet(): boolean {
    return this.#pending.size === 0 && this.#switch.isQuiet;
  }

  #putInForce(): void {
    const before = this.#policies.table;
    this.#inForce = this.#document.with(this.#adopted.rules());
    this.#policies.use(this.#inForce);
    if (this.#isStarted) this.#switch.policiesChanged(before);
  }

  /** Call it at the end of each event-loop iteration, before requests are sent. */
  endIteration(): void {
    if (!this.#isStarted) return;
    this.#switch.advance();
    if (!this.#hasSwitchRecord || !this.gate.isOpen || this.#submitted !== this.#document) return;
    this.#hasSwitchRecord = false;
    this.#context.replica.writeMetadata(switchKey, undefined, { stored: () => {} });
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
    for (const link of links) if (link.live) this.#sendDigest(link);
    // An empty change acts as a barrier: messages are ordered, so each peer acknowledges it after sending its
    // rules.
    this.#broadcast([], () => this.#whenStored(done));
  }

  /** Calls `done` once the submitted document is in force, or storage has rejected it. */
  #whenStored(done: () => void): void {
    if (this.#submitted === this.#document) done();
    else this.#context.replica.writeMetadata(policiesKey, this.#submitted.encode(), { stored: () => done() });
  }

  // Local changes.

  /** See `NodeApi.setPolicy`. */
  change(prefix: ByteString, given: Policy | undefined, done: PolicyDone): void {
    const isProtected = this.#policies
      .list()
      .some((each) => each.prefix === prefix && each.policy.evict === false);
    const policy = given !== undefined && isProtected ? { evict: false, ...given } : given;
    const rejection = this.#checkAvailable() ?? this.#checkPolicy(prefix, policy);
    if (rejection !== undefined) done(rejection, undefined);
    else this.#commit([{ prefix, policy }], done);
  }

  /** See `NodeApi.setMetadata`. */
  changeMetadata(entries: ReadonlyMap<ByteString, Uint8Array | undefined>, done: PolicyDone): void {
    const rejection = this.#checkAvailable() ?? this.#checkMetadata(entries);
    if (rejection !== undefined) {
      done(rejection, undefined);
      return;
    }
    const drafts = [...entries].map(([name, bytes]) => {
      const draft = { prefix: METADATA_ENTRY_PREFIX + name, policy: undefined };
      return bytes === undefined ? draft : { ...draft, metadata: bytes };
    });
    this.#commit(drafts, done);
  }

  /** See `NodeApi.updateMetadataVersions`. */
  changeVersions(changes: ReadonlyMap<ByteString, VersionsChange>, done: PolicyDone): void {
    const rejection = this.#checkAvailable();
    if (rejection !== undefined) {
      done(rejection, undefined);
      return;
    }
    const contents = new Map<ByteString, Uint8Array>();
    const drafts = [...changes].map(([name, change]): DraftRule => {
      const prefix = METADATA_ENTRY_PREFIX + name;
      const known = this.#submitted.get(prefix)?.metadata;
      const content = change(versionsOf(known));
      contents.set(name, content);
      return {
        prefix,
        policy: undefined,
        metadataAt: (timestamp) => writeRegister(known, content, timestamp),
      };
    });
    const why = this.#checkMetadata(contents);
    if (why !== undefined) done(why, undefined);
    else this.#commit(drafts, done);
  }

  /** See `NodeApi.claimMetadataChange`. */
  claimChange(name: ByteString): boolean {
    const rule = this.#document.get(METADATA_ENTRY_PREFIX + name);
    if (rule === undefined || rule.node === this.#context.self || this.#claimed.has(rule)) return false;
    this.#claimed.add(rule);
    return timestampNow(this.#context) - rule.time < claimMs;
  }

  #commit(drafts: readonly DraftRule[], done: PolicyDone): void {
    const context = this.#context;
    const rules = drafts.map(({ metadataAt, ...draft }): TimestampedRule => {
      const timestamp = { ...this.#hlc.next(Math.floor(timestampNow(context))), node: context.self };
      return {
        ...draft,
        ...timestamp,
        ...(metadataAt === undefined ? {} : { metadata: metadataAt(timestamp) }),
      };
    });
    this.#storing++;
    this.#store(rules, (error) => {
      this.#storing--;
      if (error !== undefined) {
        done(
          new CodedError(error.code, error.outcome === 'none' ? 'fail' : error.outcome, error.message),
          undefined,
        );
        return;
      }
      for (const { prefix, policy } of rules.filter(isPolicyRule)) {
        context.log.write('info', 'policy-changed', { prefix, by: context.self, set: policy !== undefined });
      }
      this.#broadcast(rules, done);
    });
  }

  /** Returns the error for a change that cannot be accepted now, if any. */
  #checkAvailable(): CodedError | undefined {
    if (!this.open) return notChanged('unavailable', 'this node is starting or stopping');
    if (this.#context.links.isClockSkewed(this.#context.now(), this.#context.wall())) {
      return notChanged('clock-offset', 'the clock of this node differs from most others: use another node');
    }
    const aheadMs = this.#hlc.time - timestampNow(this.#context);
    if (aheadMs > this.#context.limits.clockOffsetMaxMs) {
      // A rule has a future timestamp, from a clock that has since gone back. Peers would reject an even
      // later one.
      const message = `a policy's timestamp is ${Math.ceil(aheadMs)} ms ahead of this node's clock, and other nodes would reject a later one: try again in a few seconds`;
      return notChanged('clock-offset', message);
    }
    if (this.#pending.size + this.#storing >= changesMax) {
      return notChanged('overloaded', `${changesMax} policy changes are already in progress on this node`);
    }
    return undefined;
  }

  #checkMetadata(entries: ReadonlyMap<ByteString, Uint8Array | undefined>): CodedError | undefined {
    // The document itself enforces the limits of scripts.
    const isCounted = (name: ByteString): boolean => !isScriptEntry({ prefix: METADATA_ENTRY_PREFIX + name });
    if (![...entries.keys()].some(isCounted)) return undefined;
    const all = new Map([...this.#submitted.metadataEntries(), ...entries]);
    let bytes = 0;
    for (const [name, value] of all) if (isCounted(name)) bytes += value?.length ?? 0;
    if (bytes > metadataBytesMax) {
      return notChanged(
        'invalid',
        `the cluster metadata would take ${bytes} bytes, and the limit is ${metadataBytesMax}`,
      );
    }
    const added = [...entries.keys()]
      .map((name) => ({ prefix: METADATA_ENTRY_PREFIX + name }))
      .filter(({ prefix }) => this.#submitted.get(prefix) === undefined);
    if (added.length === 0) return undefined;
    const { ruleCount, multiValueCount } = this.#submitted;
    if (added.some(isMultiValue)) {
      if (multiValueCount + added.length <= MULTI_VALUE_ENTRIES_MAX) return undefined;
      return notChanged(
        'invalid',
        `the limit is ${MULTI_VALUE_ENTRIES_MAX} users, including some deleted ones`,
      );
    }
    if (ruleCount + added.length <= POLICY_RULES_MAX) return undefined;
    return notChanged(
      'invalid',
      `the limit is ${POLICY_RULES_MAX} cluster metadata entries, policies included`,
    );
  }

  #checkPolicy(prefix: ByteString, policy: Policy | undefined): CodedError | undefined {
    if (prefix.startsWith(METADATA_ENTRY_PREFIX)) return notChanged('invalid', 'this prefix is reserved');
    if (prefix.length > POLICY_PREFIX_MAX) {
      const { length } = prefix;
      return notChanged('invalid', `the prefix is ${length} bytes and the limit is ${POLICY_PREFIX_MAX}`);
    }
    const known = this.#submitted.get(prefix);
    if (policy === undefined) {
      if (known?.policy !== undefined) return undefined;
      const why = 'only run-time policies can be unset; DURE.POLICY LIST or dure policy list shows them';
      return notChanged('invalid', `no policy was set at run time for this prefix: ${why}`);
    }
    const sites = this.#context.topology.read.sites.map(({ name }) => name);
    if (policy.home !== undefined && !sites.includes(policy.home))
      return notChanged(
        'invalid',
        `there is no site ${policy.home}: the cluster has ${sites.join(', ') || 'no sites'}`,
      );
    try {
      checkPolicy(policy, this.#context.topology.read.replicaCount);
    } catch (error) {
      if (!(error instanceof CodedError)) throw error;
      return notChanged('invalid', error.message);
    }
    if (known !== undefined || this.#submitted.ruleCount < POLICY_RULES_MAX) return undefined;
    return notChanged(
      'invalid',
      `policies of ${POLICY_RULES_MAX} prefixes were set at run time (including those unset since), which is the limit`,
    );
  }

  /** Stores rules durably and puts them in force, then calls `stored`. */
  #store(rules: readonly TimestampedRule[], stored: (error: CodedError | undefined) => void): void {
    this.#observe(rules);
    const submitted = this.#submitted.with(rules);
    if (submitted === this.#document) {
      stored(undefined);
      return;
    }
    this.#submitted = submitted;
    if (
      rules.some(
        (rule) => isPolicyRule(rule) && this.#document.get(rule.prefix) !== submitted.get(rule.prefix),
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
          this.#document = submitted;
          this.#putInForce();
        } else if (this.#submitted === submitted) {
          this.#submitted = this.#document;
        } else {
          // A later document includes these rules and may still be stored.
          stored(new CodedError(error.code, 'unknown', error.message));
          return;
        }
        stored(error);
      },
    });
  }

  #broadcast(rules: readonly TimestampedRule[], done: PolicyDone): void {
    const { self, links, now } = this.#context;
    this.#id = (this.#id + 1) >>> 0;
    const pending: PendingChange = {
      waiting: new Set(),
      acknowledged: [self],
      missed: [],
      sentAt: now(),
      patience: rules.length > 0 && rules.every(isScript) ? 'brief' : 'patient',
      done,
    };
    for (const link of links.all()) {
      const { id } = link.member;
      const writer = link.live && this.open ? links.writer(link) : undefined;
      if (writer === undefined) {
        pending.missed.push(id);
        continue;
      }
      writePolicyChange(writer, this.#id, ...rules);
      pending.waiting.add(id);
    }
    this.#pending.set(this.#id, pending);
    this.#settle(this.#id, pending);
  }

  #settle(id: number, pending: PendingChange): void {
    if (pending.waiting.size === 0) this.#finish(id, pending);
  }

  #finish(id: number, { acknowledged, missed, done }: PendingChange): void {
    this.#pending.delete(id);
    done(undefined, { acknowledged: acknowledged.sort(), missed: missed.sort() });
  }

  /** Records a member's reply to a change, or that none will come. */
  #answered(id: number, member: NodeId, isStored: boolean): void {
    const pending = this.#pending.get(id);
    if (pending?.waiting.delete(member) !== true) return;
    (isStored ? pending.acknowledged : pending.missed).push(member);
    this.#settle(id, pending);
  }

  // Peer messages.

  message(link: Link, type: number, id: number, reader: ByteReader): void {
    if (type === POLICY_CHANGE) this.#changeFrom(link, id, readRules(reader));
    else if (type === POLICY_STORED) this.#answered(id, link.member.id, true);
    else if (type === POLICY_REFUSED) {
      const code = reader.text();
      this.#context.log.write('warn', 'policy-refused', { peer: link.member.id, code });
      this.#answered(id, link.member.id, false);
    } else if (type === POLICY_DIGEST) {
      const digest = readPolicyDigest(reader);
      if (this.#isStarted && !this.#document.hasDigest(digest)) this.#sendRules(link, true);
    } else if (type === POLICY_RULES) this.#rulesFrom(link, reader);
    else if (type === POLICY_SWITCH) this.#switch.onQuestion(link, id, reader);
    else if (type === POLICY_SWITCHED) this.#switch.onAnswer(link, id, reader);
    else throw new CodedError('protocol', 'none', `policy message of unknown type ${type}`);
  }

  #changeFrom(link: Link, id: number, rules: readonly WireRule[]): void {
    const plausible = this.#plausibleRules(link, rules);
    const { generation } = link;
    const answer = (code: string | undefined): void => {
      const writer = link.generation === generation ? this.#context.links.writer(link) : undefined;
      if (writer === undefined) return;
      if (code === undefined) writePolicyStored(writer, id);
      else writePolicyRefused(writer, id, code);
    };
    if (!this.#isStarted) answer('unavailable');
    else if (plausible.length < rules.length) answer('clock-offset');
    else {
      this.#adoptPolicies(plausible);
      this.#store(plausible, (error) => {
        const code = error?.code ?? this.#notInForce(plausible);
        // Send the later rule now, so that the sender need not wait for the next digest comparison.
        if (code === 'straggler' && link.generation === generation) this.#sendRules(link, false);
        answer(code);
      });
    }
  }

  /**
   * Returns why a received rule is not in force: a later one exists for its prefix, or the document is full.
   */
  #notInForce(rules: readonly TimestampedRule[]): ErrorCode | undefined {
    for (const rule of rules) {
      const known = this.#submitted.get(rule.prefix);
      if (known === undefined && (isDropped(rule) || isScriptEntry(rule))) continue;
      if (known === undefined) return 'overloaded';
      if (!isMultiValue(rule) && compareRules(known, rule) > 0) return 'straggler';
    }
    return undefined;
  }

  #rulesFrom(link: Link, reader: ByteReader): void {
    const { isLast, wanted, digest, rules } = readPolicyRules(reader);
    if (!this.#isStarted) return;
    this.#adopt(link, rules);
    if (isLast && wanted && !this.#submitted.hasDigest(digest)) this.#sendRules(link, false);
  }

  /** Merges the rules of a peer that expects no acknowledgement. */
  #adopt(link: Link, rules: readonly WireRule[]): void {
    if (!this.#isStarted) return;
    const plausible = this.#plausibleRules(link, rules);
    this.#adoptPolicies(plausible);
    // If the disk hangs, do not submit the same document again every few seconds.
    if (this.#submitted.with(plausible) !== this.#submitted) this.#store(plausible, () => {});
  }

  #adoptPolicies(rules: readonly WireRule[]): void {
    const policies = rules.filter(isPolicyRule);
    if (this.#inForce.with(policies) === this.#inForce) return;
    this.#adopted = this.#adopted.with(policies);
    this.#putInForce();
  }

  /**
   * Drops rules whose timestamp is beyond the maximum clock offset, so that one bad clock cannot win for
   * years.
   */
  #plausibleRules(link: Link, rules: readonly WireRule[]): readonly WireRule[] {
    const { limits, log, now } = this.#context;
    const timeMax = timestampNow(this.#context) + limits.clockOffsetMaxMs;
    const plausible = rules.filter(({ time }) => time <= timeMax);
    if (plausible.length < rules.length && now() >= this.#warnAt) {
      this.#warnAt = now() + warnIntervalMs;
      log.write('warn', 'policy-from-the-future', { peer: link.member.id });
    }
    return plausible;
  }

  /**
   * Sends all local rules to a peer.
   *
   * @param wanted true to request the peer's rules in return
   */
  #sendRules(link: Link, wanted: boolean): void {
    const { digest } = this.#submitted;
    const rules = this.#submitted.rules();
    for (let at = 0; at === 0 || at < rules.length; at += POLICY_PAGE_RULES) {
      const writer = this.#context.links.writer(link);
      if (writer === undefined) return;
      const isLast = at + POLICY_PAGE_RULES >= rules.length;
      writePolicyRules(writer, { isLast, wanted, digest, rules: rules.slice(at, at + POLICY_PAGE_RULES) });
    }
  }

  #sendDigest(link: Link): void {
    const writer = this.#context.links.writer(link);
    if (writer !== undefined) writePolicyDigest(writer, this.#document.digest);
  }

  tick(now: number): void {
    for (const [id, pending] of this.#pending) {
      const { waiting, sentAt, patience } = pending;
      const waitedMs = now - sentAt;
      if (waitedMs < acknowledgeMs && !hasWaitedForSlow(this.#context.links, waiting, waitedMs, patience))
        continue;
      pending.missed.push(...pending.waiting);
      this.#finish(id, pending);
    }
    this.#tryCatchUp(now);
    this.#switch.tick(now);
    this.endIteration();
    if (now < this.#compareAt) return;
    this.#compareAt = now + compareIntervalMs;
    if (!this.open || this.#document.size === 0) return;
    const live = [...this.#context.links.all()].filter((link) => link.live);
    const link = live[this.#compareNext++ % live.length];
    if (link !== undefined) this.#sendDigest(link);
  }

  livenessChanged(link: Link): void {
    if (!link.live) {
      for (const id of [...this.#pending.keys()]) this.#answered(id, link.member.id, false);
    } else if (this.open && this.#document.size > 0) {
      this.#sendDigest(link);
    }
  }
}
