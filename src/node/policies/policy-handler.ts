/**
 * Accepts run-time changes to policies and cluster metadata, stores them, and replicates them to all nodes.
 *
 * A change is stored locally, then sent to every live member, which acknowledges it once durable. Unavailable
 * members are not waited for. Instead, every few seconds each node sends the digest of its rules to the next
 * live peer; if the digests differ, both exchange and merge all their rules. No digests are sent until
 * something has been set at run time.
 *
 * `src/coordinator/policy-document.ts` explains why the nodes converge, and docs/internals/policies.md why
 * this needs no consensus.
 */

import type { ByteReader, ByteString } from '../../base/bytes.ts';
import type { ErrorCode } from '../../base/errors.ts';
import { CodedError } from '../../base/errors.ts';
import { Hlc } from '../../causality/hlc.ts';
import { type NoteStamp, replacedNote, versionsOf } from '../../coordinator/joined-note.ts';
import type { Policy } from '../../coordinator/policy.ts';
import { checkPolicy } from '../../coordinator/policy.ts';
import type { StampedRule } from '../../coordinator/policy-document.ts';
import {
  compareRules,
  isDropped,
  isJoined,
  JOINED_NOTES_MAX,
  NOTE_PREFIX,
  POLICY_RULES_MAX,
  PolicyDocument,
} from '../../coordinator/policy-document.ts';
import type { Storage } from '../../ports/storage.ts';
import type { NodeId } from '../../ports/transport.ts';
import { storedNote } from '../../replica/stored-bytes.ts';
import { META_PREFIX } from '../../rows/key.ts';
import { FAMILY_POLICY } from '../../wire/messages.ts';
import type { WiredRule } from '../../wire/policy-messages.ts';
import {
  POLICY_CHANGE,
  POLICY_DIGEST,
  POLICY_PAGE_RULES,
  POLICY_PREFIX_MAX,
  POLICY_REFUSED,
  POLICY_RULES,
  POLICY_STORED,
  readPolicyDigest,
  readPolicyRules,
  readRules,
  writePolicyChange,
  writePolicyDigest,
  writePolicyRefused,
  writePolicyRules,
  writePolicyStored,
} from '../../wire/policy-messages.ts';
import type { PolicyDone, VersionsChange } from '../api/api.ts';
import type { FamilyHandler } from '../peers/handler.ts';
import type { Link } from '../peers/links.ts';
import type { Policies } from '../requests/policies.ts';
import type { NodeContext } from '../shared/context.ts';
import { timestampNow } from '../shared/context.ts';

export const policiesKey: ByteString = `${META_PREFIX}policies`;

/** Interval between digest comparisons, each with one peer. */
const compareIntervalMs = 3000;
/** How long to wait for live members, each of which makes one small write. */
const acknowledgeMs = 2000;
/** How long a starting node waits for a live peer to fetch rules from. */
const companyMs = 1000;
/** Maximum changes in flight from this node. */
const changesMax = 64;
/** Maximum total size of all cluster metadata entries. */
const notesBytesMax = 4 * 1024 * 1024;
/** Minimum interval between warnings about a member's clock. */
const warnIntervalMs = 60_000;

/** A change that is stored locally and awaits acknowledgements. */
interface Underway {
  readonly waiting: Set<NodeId>;
  readonly acknowledged: NodeId[];
  readonly missed: NodeId[];
  readonly deadline: number;
  readonly done: PolicyDone;
}

function refuse(code: ErrorCode, message: string): CodedError {
  return new CodedError(code, 'fail', `${message}; nothing was changed`);
}

/** A rule that has no timestamp yet. */
interface Line extends Pick<StampedRule, 'prefix' | 'policy' | 'note'> {
  /** Builds the metadata value if it depends on the timestamp. */
  readonly noteAt?: (stamp: NoteStamp) => Uint8Array;
}

export class PolicyHandler implements FamilyHandler {
  readonly family: number = FAMILY_POLICY;
  readonly #context: NodeContext;
  readonly #policies: Policies;
  readonly #storage: Storage;
  readonly #hlc = new Hlc();
  /** The document that is in force and durable. */
  #document: PolicyDocument = PolicyDocument.EMPTY;
  /** The latest document submitted to storage; it includes everything in `#document`. */
  #laid: PolicyDocument = PolicyDocument.EMPTY;
  /** Number of local changes waiting for storage. */
  #storing = 0;
  readonly #underway: Map<number, Underway> = new Map();
  #id = 0;
  #compareAt = 0;
  #compareNext = 0;
  #warnAt = 0;
  /** True once the stored document is loaded; only then are peers' rules accepted. */
  #isStarted = false;
  /** The pending `learn` call and its deadline. */
  #learning: { readonly done: () => void; readonly deadline: number } | undefined = undefined;
  /** True while changes are accepted. */
  open = false;

  constructor(context: NodeContext, policies: Policies, storage: Storage) {
    this.#context = context;
    this.#policies = policies;
    this.#storage = storage;
  }

  /**
   * Loads the stored document.
   *
   * @throws CodedError if storage cannot be read
   */
  start(): void {
    const note = storedNote(this.#storage, policiesKey);
    this.#isStarted = true;
    if (note === undefined) return;
    const document = PolicyDocument.ofNote(note);
    if (document === undefined) {
      this.#context.log.write('alarm', 'policies-damaged', {
        meaning:
          'the policies set at run time could not be read back: the configured ones apply until another node ' +
          'sends them; check "dure policy list"',
      });
      return;
    }
    this.#laid = document;
    this.#observe(document.rules());
    this.#apply(document);
  }

  /** The highest timestamp of any change made or seen here, in milliseconds. */
  get timestampUsed(): number {
    return this.#hlc.time;
  }

  /** Advances the clock, so that later local changes supersede these rules. */
  #observe(rules: readonly StampedRule[]): void {
    for (const { time, logical } of rules) this.#hlc.observe(time, logical);
  }

  /** Stops accepting changes, and completes those in flight with the acknowledgements received so far. */
  stop(): void {
    this.open = false;
    this.#isStarted = false;
    for (const [id, underway] of this.#underway) {
      underway.missed.push(...underway.waiting);
      this.#finish(id, underway);
    }
  }

  /** True if no change is waiting for acknowledgements. */
  get isQuiet(): boolean {
    return this.#underway.size === 0;
  }

  #apply(document: PolicyDocument): void {
    this.#document = document;
    this.#policies.use(document);
  }

  // Catching up at startup.

  /**
   * Fetches the rules of the live members, and calls `done` once they are in force here. Otherwise changes
   * made while this node was down, or before it joined, would not apply to its first clients.
   */
  learn(done: () => void): void {
    this.#learning = { done, deadline: this.#context.now() + companyMs };
    this.#askAll(this.#context.now());
  }

  #askAll(now: number): void {
    if (this.#learning === undefined) return;
    const { done, deadline } = this.#learning;
    const links = [...this.#context.links.all()];
    const mayAsk = this.open && links.some((link) => link.live);
    if (!mayAsk && links.length > 0 && now < deadline) return;
    this.#learning = undefined;
    for (const link of links) if (link.live) this.#compareWith(link);
    // An empty change acts as a barrier: messages are ordered, so each peer acknowledges it after sending its
    // rules.
    this.#tellAll([], () => this.#whenStored(done));
  }

  /** Calls `done` once the submitted document is in force, or storage has rejected it. */
  #whenStored(done: () => void): void {
    if (this.#laid === this.#document) done();
    else this.#context.replica.note(policiesKey, this.#laid.note(), { stored: () => done() });
  }

  // Local changes.

  /** See `NodeApi.setPolicy`. */
  change(prefix: ByteString, policy: Policy | undefined, done: PolicyDone): void {
    const refusal = this.#refusal() ?? this.#refusalOfPolicy(prefix, policy);
    if (refusal !== undefined) done(refusal, undefined);
    else this.#take([{ prefix, policy }], done);
  }

  /** See `NodeApi.setNotes`. */
  changeNotes(notes: ReadonlyMap<ByteString, Uint8Array | undefined>, done: PolicyDone): void {
    const refusal = this.#refusal() ?? this.#refusalOfNotes(notes);
    if (refusal !== undefined) {
      done(refusal, undefined);
      return;
    }
    const lines = [...notes].map(([name, note]) => {
      const line = { prefix: NOTE_PREFIX + name, policy: undefined };
      return note === undefined ? line : { ...line, note };
    });
    this.#take(lines, done);
  }

  /** See `NodeApi.changeVersions`. */
  changeVersions(changes: ReadonlyMap<ByteString, VersionsChange>, done: PolicyDone): void {
    const refusal = this.#refusal();
    if (refusal !== undefined) {
      done(refusal, undefined);
      return;
    }
    const contents = new Map<ByteString, Uint8Array>();
    const lines = [...changes].map(([name, change]): Line => {
      const prefix = NOTE_PREFIX + name;
      const known = this.#laid.get(prefix)?.note;
      const content = change(versionsOf(known));
      contents.set(name, content);
      return { prefix, policy: undefined, noteAt: (stamp) => replacedNote(known, content, stamp) };
    });
    const why = this.#refusalOfNotes(contents);
    if (why !== undefined) done(why, undefined);
    else this.#take(lines, done);
  }

  #take(lines: readonly Line[], done: PolicyDone): void {
    const context = this.#context;
    const rules = lines.map(({ noteAt, ...line }): StampedRule => {
      const stamp = { ...this.#hlc.next(Math.floor(timestampNow(context))), node: context.self };
      return { ...line, ...stamp, ...(noteAt === undefined ? {} : { note: noteAt(stamp) }) };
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
      for (const { prefix, policy } of rules) {
        if (prefix.startsWith(NOTE_PREFIX)) continue;
        context.log.write('info', 'policy-changed', { prefix, by: context.self, set: policy !== undefined });
      }
      this.#tellAll(rules, done);
    });
  }

  /** Returns the error for a change that cannot be accepted now, if any. */
  #refusal(): CodedError | undefined {
    if (!this.open) return refuse('unavailable', 'this node is starting or stopping');
    if (this.#context.links.isClockDoubted(this.#context.now(), this.#context.wall())) {
      return refuse('clock-offset', 'the clock of this node differs from most others: use another node');
    }
    const aheadMs = this.#hlc.time - timestampNow(this.#context);
    if (aheadMs > this.#context.limits.clockOffsetMaxMs) {
      // A rule has a future timestamp, from a clock that has since gone back. Peers would reject an even
      // later one.
      const message = `a policy's timestamp is ${Math.ceil(aheadMs)} ms ahead of this node's clock, and other nodes would reject a later one: try again in a few seconds`;
      return refuse('clock-offset', message);
    }
    if (this.#underway.size + this.#storing >= changesMax) {
      return refuse('overloaded', `${changesMax} policy changes are already in progress on this node`);
    }
    return undefined;
  }

  #refusalOfNotes(notes: ReadonlyMap<ByteString, Uint8Array | undefined>): CodedError | undefined {
    const all = new Map([...this.#laid.notes(), ...notes]);
    let bytes = 0;
    for (const note of all.values()) bytes += note?.length ?? 0;
    if (bytes > notesBytesMax) {
      return refuse(
        'invalid',
        `the cluster metadata would take ${bytes} bytes, and the limit is ${notesBytesMax}`,
      );
    }
    const added = [...notes.keys()]
      .map((name) => ({ prefix: NOTE_PREFIX + name }))
      .filter(({ prefix }) => this.#laid.get(prefix) === undefined);
    if (added.length === 0) return undefined;
    const { size, joinedCount } = this.#laid;
    if (added.some(isJoined)) {
      if (joinedCount + added.length <= JOINED_NOTES_MAX) return undefined;
      return refuse('invalid', `the limit is ${JOINED_NOTES_MAX} users, some that were deleted included`);
    }
    if (size - joinedCount + added.length <= POLICY_RULES_MAX) return undefined;
    return refuse('invalid', `the limit is ${POLICY_RULES_MAX} cluster metadata entries, policies included`);
  }

  #refusalOfPolicy(prefix: ByteString, policy: Policy | undefined): CodedError | undefined {
    if (prefix.startsWith(NOTE_PREFIX)) return refuse('invalid', 'this prefix is reserved');
    if (prefix.length > POLICY_PREFIX_MAX) {
      const { length } = prefix;
      return refuse('invalid', `the prefix is ${length} bytes and the limit is ${POLICY_PREFIX_MAX}`);
    }
    const known = this.#laid.get(prefix);
    if (policy === undefined) {
      if (known?.policy !== undefined) return undefined;
      const why = 'only run-time policies can be unset; DURE.POLICY LIST or dure policy list shows them';
      return refuse('invalid', `no policy was set at run time for this prefix: ${why}`);
    }
    try {
      checkPolicy(policy, this.#context.topology.read.replicaCount);
    } catch (error) {
      if (!(error instanceof CodedError)) throw error;
      return refuse('invalid', error.message);
    }
    if (known !== undefined || this.#laid.size - this.#laid.joinedCount < POLICY_RULES_MAX) return undefined;
    return refuse(
      'invalid',
      `policies of ${POLICY_RULES_MAX} prefixes were set at run time, unset ones included, which is the limit`,
    );
  }

  /** Stores rules durably and puts them in force, then calls `stored`. */
  #store(rules: readonly StampedRule[], stored: (error: CodedError | undefined) => void): void {
    this.#observe(rules);
    const laid = this.#laid.with(rules);
    if (laid === this.#document) {
      stored(undefined);
      return;
    }
    this.#laid = laid;
    this.#context.replica.note(policiesKey, laid.note(), {
      stored: (error) => {
        if (error === undefined) {
          // Storage completes in order, so this includes everything in force, except entries that both
          // documents had dropped.
          this.#apply(laid);
        } else if (this.#laid === laid) {
          this.#laid = this.#document;
        } else {
          // A later document includes these rules and may still be stored.
          stored(new CodedError(error.code, 'unknown', error.message));
          return;
        }
        stored(error);
      },
    });
  }

  #tellAll(rules: readonly StampedRule[], done: PolicyDone): void {
    const { self, links, now } = this.#context;
    this.#id = (this.#id + 1) >>> 0;
    const deadline = now() + acknowledgeMs;
    const underway: Underway = { waiting: new Set(), acknowledged: [self], missed: [], deadline, done };
    for (const link of links.all()) {
      const { id } = link.member;
      const writer = link.live && this.open ? links.writer(link) : undefined;
      if (writer === undefined) {
        underway.missed.push(id);
        continue;
      }
      writePolicyChange(writer, this.#id, ...rules);
      underway.waiting.add(id);
    }
    this.#underway.set(this.#id, underway);
    this.#settle(this.#id, underway);
  }

  #settle(id: number, underway: Underway): void {
    if (underway.waiting.size === 0) this.#finish(id, underway);
  }

  #finish(id: number, { acknowledged, missed, done }: Underway): void {
    this.#underway.delete(id);
    done(undefined, { acknowledged: acknowledged.sort(), missed: missed.sort() });
  }

  /** Records a member's reply to a change, or that none will come. */
  #answered(id: number, member: NodeId, isStored: boolean): void {
    const underway = this.#underway.get(id);
    if (underway?.waiting.delete(member) !== true) return;
    (isStored ? underway.acknowledged : underway.missed).push(member);
    this.#settle(id, underway);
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
      if (this.#isStarted && !this.#document.hasDigest(digest)) this.#show(link, true);
    } else if (type === POLICY_RULES) this.#rulesFrom(link, reader);
    else throw new CodedError('protocol', 'none', `policy message of unknown type ${type}`);
  }

  #changeFrom(link: Link, id: number, rules: readonly WiredRule[]): void {
    const believed = this.#believed(link, rules);
    const { generation } = link;
    const answer = (code: string | undefined): void => {
      const writer = link.generation === generation ? this.#context.links.writer(link) : undefined;
      if (writer === undefined) return;
      if (code === undefined) writePolicyStored(writer, id);
      else writePolicyRefused(writer, id, code);
    };
    if (!this.#isStarted) answer('unavailable');
    else if (believed.length < rules.length) answer('clock-offset');
    else {
      this.#store(believed, (error) => {
        const code = error?.code ?? this.#notInForce(believed);
        // Send the later rule now, so that the sender need not wait for the next digest comparison.
        if (code === 'straggler' && link.generation === generation) this.#show(link, false);
        answer(code);
      });
    }
  }

  /**
   * Returns why a received rule is not in force: a later one exists for its prefix, or the document is full.
   */
  #notInForce(rules: readonly StampedRule[]): ErrorCode | undefined {
    for (const rule of rules) {
      const known = this.#laid.get(rule.prefix);
      if (known === undefined && isDropped(rule)) continue;
      if (known === undefined) return 'overloaded';
      if (!isJoined(rule) && compareRules(known, rule) > 0) return 'straggler';
    }
    return undefined;
  }

  #rulesFrom(link: Link, reader: ByteReader): void {
    const { isLast, wanted, digest, rules } = readPolicyRules(reader);
    if (!this.#isStarted) return;
    const believed = this.#believed(link, rules);
    // If the disk hangs, do not submit the same document again every few seconds.
    if (this.#laid.with(believed) !== this.#laid) this.#store(believed, () => {});
    if (isLast && wanted && !this.#laid.hasDigest(digest)) this.#show(link, false);
  }

  /**
   * Drops rules whose timestamp is beyond the maximum clock offset, so that one bad clock cannot win for
   * years.
   */
  #believed(link: Link, rules: readonly WiredRule[]): readonly WiredRule[] {
    const { limits, log, now } = this.#context;
    const timeMax = timestampNow(this.#context) + limits.clockOffsetMaxMs;
    const believed = rules.filter(({ time }) => time <= timeMax);
    if (believed.length < rules.length && now() >= this.#warnAt) {
      this.#warnAt = now() + warnIntervalMs;
      log.write('warn', 'policy-from-the-future', { peer: link.member.id });
    }
    return believed;
  }

  /**
   * Sends all local rules to a peer.
   *
   * @param wanted true to request the peer's rules in return
   */
  #show(link: Link, wanted: boolean): void {
    const { digest } = this.#laid;
    const rules = this.#laid.rules();
    for (let at = 0; at === 0 || at < rules.length; at += POLICY_PAGE_RULES) {
      const writer = this.#context.links.writer(link);
      if (writer === undefined) return;
      const isLast = at + POLICY_PAGE_RULES >= rules.length;
      writePolicyRules(writer, { isLast, wanted, digest, rules: rules.slice(at, at + POLICY_PAGE_RULES) });
    }
  }

  #compareWith(link: Link): void {
    const writer = this.#context.links.writer(link);
    if (writer !== undefined) writePolicyDigest(writer, this.#document.digest);
  }

  tick(now: number): void {
    for (const [id, underway] of this.#underway) {
      if (now < underway.deadline) continue;
      underway.missed.push(...underway.waiting);
      this.#finish(id, underway);
    }
    this.#askAll(now);
    if (now < this.#compareAt) return;
    this.#compareAt = now + compareIntervalMs;
    if (!this.open || this.#document.size === 0) return;
    const live = [...this.#context.links.all()].filter((link) => link.live);
    const link = live[this.#compareNext++ % live.length];
    if (link !== undefined) this.#compareWith(link);
  }

  livenessChanged(link: Link): void {
    if (!link.live) {
      for (const id of [...this.#underway.keys()]) this.#answered(id, link.member.id, false);
    } else if (this.open && this.#document.size > 0) {
      this.#compareWith(link);
    }
  }
}
