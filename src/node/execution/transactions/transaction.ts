/**
 * An operation that is ready to run on a view: its keys, their policies, and its code. Every path runs the code of commands
 * through it, so this is where their unexpected exceptions become errors.
 */

import type { ByteString } from '../../../base/bytes.ts';
import { CodedError } from '../../../base/errors.ts';
import { isSteps, type Steps, type Stepwise, stepsOf, thenInSteps } from '../../../base/steps.ts';
import { MovingKeys } from '../../../policy/moving-keys.ts';
import {
  isLinearizablePolicy,
  isLoggedPolicy,
  isSamePolicy,
  isSiblingsPolicy,
  type Policy,
} from '../../../policy/policy.ts';
import { policyText } from '../../../policy/policy-text.ts';
import { NO_DATABASES } from '../../../ring/databases.ts';
import { isInternalKey } from '../../../ring/internal-keys.ts';
import { slotOf } from '../../../ring/slots.ts';
import type { PreparedTransaction, TransactionFunction, UpdateReply } from '../../api/api.ts';
import { mixedKeysError } from '../../api/mixed-keys.ts';
import type { Policies } from '../../cluster/policies/policies.ts';
import { failureOf } from '../command-failure.ts';
import type { ExecutionLane } from '../dependencies.ts';
import { EffectRecorder } from '../effects/effect-recorder.ts';
import { argumentCountOf, type Operation } from '../operation.ts';
import { returnedFor } from '../remote/returned-request.ts';
import type { KeyPolicies, TransactionView } from './transaction-view.ts';

/**
 * Why it runs here. The index is part of the peer protocol.
 *
 * - `leaderless`: its policy uses no log.
 * - `fallback`: its group has no majority.
 * - `siblings`: a leader has found that it accesses a key with siblings.
 * - `log`: this node leads its group, or has a snapshot of its keys.
 */
export const PATHS = ['leaderless', 'fallback', 'siblings', 'log'] as const;

export type Path = (typeof PATHS)[number];

export class Transaction implements KeyPolicies {
  readonly lane: ExecutionLane;
  readonly keys: readonly ByteString[];
  /** The databases that its batch must lock as a whole. A script adds those that it turns out to list. */
  databases: ReadonlySet<number>;
  /** It does not read the keys that it writes. */
  readonly isBlind: boolean;
  /** See `PreparedTransaction`. */
  readonly areWritesIndependent: boolean;
  isLong = false;
  /** It has called `KeysView.takeTurn`, so it takes its turn before it runs again. */
  needsTurn = false;
  /** See `KeysView`. */
  hasWaited = false;
  /** See `RequestOptions`. */
  isUntouched = false;
  readonly #policies: Policies;
  readonly #operation: Operation;
  readonly #path: Path;
  readonly #known: TransactionFunction | undefined;
  readonly #prepared: PreparedTransaction | undefined;
  /** Memoized, so that they stay fixed if policies change before it runs. */
  #policiesOfKeys: Map<ByteString, Policy> | undefined = undefined;
  readonly #override: Policy | undefined;
  /** The usual case: all keys have one policy, and any may be accessed. */
  readonly #isUniform: boolean;

  /**
   * @param known the function of an update
   * @throws CodedError if the arguments are invalid, or the declared keys may not be used together
   */
  constructor(
    lane: ExecutionLane,
    policies: Policies,
    operation: Operation,
    path: Path,
    known?: TransactionFunction,
  ) {
    const { kind, key, args, policy } = operation;
    let prepared: PreparedTransaction | undefined;
    let declared: readonly ByteString[];
    try {
      prepared = known?.prepare?.(args, key);
      declared = prepared?.keys ?? known?.keysOf(args, key) ?? [key];
    } catch (thrown) {
      throw failureOf(lane.node, operation.operation, thrown);
    }
    this.lane = lane;
    this.keys = declared.length === 0 || declared.includes(key) ? declared : [key, ...declared];
    this.isBlind = kind === 'write' || prepared?.isBlind === true;
    this.areWritesIndependent = prepared?.areWritesIndependent === true;
    this.#policies = policies;
    this.#operation = operation;
    this.#path = path;
    this.#known = known;
    this.#prepared = prepared;
    this.#override = known && overrideOf(policy, policies.policyOf(key));
    this.#isUniform = path === 'log' && this.mayCrossSlots && !policies.hasPrefixes;
    this.databases = prepared?.databases ?? NO_DATABASES;
    for (const each of this.keys) this.policyOf(each);
    if (this.databases.size > 0) this.#checkLock();
  }

  /** Only a leader can lock a database, and with sites only a leader of linearizable keys. */
  #checkLock(): void {
    if (this.lane.scope === 'site' || this.#path === 'siblings' || isSiblingsPolicy(this.policy))
      throw invalid(
        `a transaction cannot mix a command on all keys with a key under ${policyText(this.policy, this.lane.n)}: send that command separately; nothing was written`,
      );
    if (!this.isLogged) throw returnedFor('needs-log');
  }

  /** Returns false if the transaction lists keys without a lock, because its user has chosen a weaker guarantee. */
  requireLock(database: number): boolean {
    if (this.databases.has(database)) return true;
    const isStrict = this.isLogged && this.mayCrossSlots && isLinearizablePolicy(this.policy, this.lane.n);
    if (!isStrict && this.databases.size === 0) return false;
    this.databases = new Set([...this.databases, database]);
    return true;
  }

  get argumentCount(): number {
    return argumentCountOf(this.#operation);
  }

  /** See `PreparedTransaction`. */
  get retryAt(): number | undefined {
    return this.#prepared?.retryAt;
  }

  get mayFlush(): boolean {
    return this.#prepared?.mayFlush === true;
  }

  get policy(): Policy {
    return this.#operation.policy;
  }

  get isLogged(): boolean {
    return this.#path === 'log';
  }

  get isPlainRead(): boolean {
    return this.#operation.kind === 'read';
  }

  get touchesKeys(): boolean {
    return !this.isPlainRead && !this.isUntouched;
  }

  get avoidsForeignCollections(): boolean {
    return this.#prepared?.avoidsForeignCollections === true;
  }

  get declaresAllKeys(): boolean {
    return this.#prepared?.declaresAllKeys === true;
  }

  get hasScript(): boolean {
    return this.#prepared?.hasScript === true;
  }

  get isReadOnly(): boolean {
    return this.#operation.isReadOnly;
  }

  get mayCrossSlots(): boolean {
    return this.#operation.spansSlots || this.lane.crossSlot === 'atomic';
  }

  /** @throws CodedError, `KeyNotLoaded` or `WouldBlock`, after which the view must be rolled back. So do its steps. */
  run(view: TransactionView): Stepwise<UpdateReply> {
    if (!this.#policies.feed.isOn || this.isReadOnly) return this.#run(view);
    const effects = new EffectRecorder(this.#policies, this.areWritesIndependent);
    view.effects = effects;
    const end = (reply: UpdateReply): UpdateReply => {
      effects.end(this.isLogged && this.lane.scope === 'cluster');
      return reply;
    };
    const work = this.#run(view);
    if (isSteps(work)) return recorded(work, effects, end);
    const derivation = effects.endCommand();
    return isSteps(derivation) ? thenInSteps(derivation, () => end(work)) : end(work);
  }

  #run(view: TransactionView): Stepwise<UpdateReply> {
    const { key, body } = this.#operation;
    if (this.#known !== undefined) return this.#runUpdate(this.#known, view);
    if (body === undefined) return view.rowOf(key) ?? null;
    view.put(key, body, true);
    return null;
  }

  #runUpdate(known: TransactionFunction, view: TransactionView): Stepwise<UpdateReply> {
    const { key, args, operation } = this.#operation;
    try {
      const work = this.#prepared === undefined ? known.run(view, args, key) : this.#prepared.run(view);
      return isSteps(work) ? this.#runSteps(work) : work;
    } catch (thrown) {
      throw failureOf(this.lane.node, operation, thrown);
    }
  }

  *#runSteps(steps: Steps<UpdateReply>): Steps<UpdateReply> {
    try {
      return yield* steps;
    } catch (thrown) {
      throw failureOf(this.lane.node, this.#operation.operation, thrown);
    }
  }

  /** True if it must take the log while its partition is lent. One on siblings, or after a fallback, cannot. */
  get respectsLoans(): boolean {
    return this.#path === 'leaderless' && !isSiblingsPolicy(this.#operation.policy);
  }

  /**
   * If the operation's policy is its first key's own, each key uses its own. Otherwise it is a per-request override and
   * applies to all keys.
   * @throws CodedError if the transaction may not access the key, or not on this path
   */
  policyOf(key: ByteString): Policy {
    const operation = this.#operation;
    if (this.areWritesIndependent || key === operation.key) return operation.policy;
    if (this.#policies.moving !== MovingKeys.NONE) this.#checkMoving(key);
    if (this.#isUniform) return operation.policy;
    let policy = this.#policiesOfKeys?.get(key);
    if (policy === undefined) {
      policy = isInternalKey(key) ? operation.policy : this.#policies.of(key, this.#override);
      this.#checkSlot(key);
      if (!isInternalKey(key)) this.#checkPolicy(key, policy);
      this.#policiesOfKeys ??= new Map();
      this.#policiesOfKeys.set(key, policy);
    }
    return policy;
  }

  /** Returns what `policyOf` has returned for a key. It never throws. */
  usedPolicyOf(key: ByteString): Policy {
    return this.#policiesOfKeys?.get(key) ?? this.#operation.policy;
  }

  /**
   * Fails the transaction if it accesses an undeclared key whose policy is being changed. An origin holds back requests for
   * such keys until the change is over, but it knows only their declared keys. This transaction was therefore not held back,
   * and could use the key under one policy while other requests already use the other.
   */
  #checkMoving(key: ByteString): void {
    const { moving } = this.#policies;
    if (!moving.has(key) || this.keys.some((declared) => moving.has(declared))) return;
    const message =
      'the policy of a key that the command does not declare is being changed; nothing was written';
    throw new CodedError('deadline-exceeded', 'fail', message);
  }

  #checkSlot(key: ByteString): void {
    const { key: first, policy } = this.#operation;
    const mayCross = this.mayCrossSlots;
    if ((mayCross && this.isLogged) || slotOf(key) === slotOf(first)) return;
    if (!mayCross)
      throw invalid(
        'a transaction or script is limited to one slot, and this key is in another: give its keys a common {tag}',
      );
    if (this.#path === 'siblings' || isSiblingsPolicy(policy))
      throw invalid(
        'a transaction or script with a key under SIBLINGS is limited to one slot: give its keys a common {tag}; nothing was written',
      );
    throw returnedFor('needs-log');
  }

  #checkPolicy(key: ByteString, own: Policy): void {
    const { n, scope, topology } = this.lane;
    const { key: first, policy } = this.#operation;
    if (scope === 'site') checkSameHome(this.#policies.homeOf(first), this.#policies.homeOf(key));
    if (own === policy) return;
    const hasSiblings = this.#path === 'siblings' || isSiblingsPolicy(own) || isSiblingsPolicy(policy);
    const isMixed = isLinearizablePolicy(own, n) !== isLinearizablePolicy(policy, n);
    if (isMixed && (scope === 'site' || topology.hasSites || (hasSiblings && topology.members.length > 1)))
      throw mixedKeysError({ key: first, policy }, { key, policy: own }, n);
    if (this.isLogged && hasSiblings) throw returnedFor('siblings');
    const needsLog = this.#path === 'fallback' ? own.strict : this.#path === 'leaderless';
    if (needsLog && !hasSiblings && isLoggedPolicy(own, n)) throw returnedFor('needs-log');
  }
}

function invalid(message: string): CodedError {
  return new CodedError('invalid', 'fail', message);
}

/** @throws CodedError if two keys of a transaction run in different sites */
function checkSameHome(one: string | undefined, other: string | undefined): void {
  if (one === other) return;
  const [first, second] = [one, other].map((home) => (home === undefined ? 'no HOME' : `HOME=${home}`));
  const message = `the keys of a transaction must have the same home: one has ${first}, another ${second}; nothing was written`;
  throw new CodedError('invalid', 'fail', message);
}

/**
 * Returns the override that turned a key's `own` policy into `policy`, or undefined if there is none. A
 * default TTL or conflict rule that was inherited from that key must not spread to the transaction's other
 * keys.
 */
function overrideOf(policy: Policy, own: Policy): Policy | undefined {
  if (isSamePolicy(policy, own)) return undefined;
  const {
    r,
    w,
    strict,
    leaderless = false,
    ttlMs = 0,
    conflicts = 'last-write-wins',
    siblingsRead = 'newest',
  } = policy;
  return {
    r,
    w,
    strict,
    ...(leaderless === (own.leaderless ?? false) ? {} : { leaderless }),
    ...(ttlMs === (own.ttlMs ?? 0) ? {} : { ttlMs }),
    ...(conflicts === (own.conflicts ?? 'last-write-wins') ? {} : { conflicts }),
    ...(conflicts !== 'siblings' || siblingsRead === (own.siblingsRead ?? 'newest') ? {} : { siblingsRead }),
  };
}

function* recorded(
  work: Steps<UpdateReply>,
  effects: EffectRecorder,
  end: (reply: UpdateReply) => UpdateReply,
): Steps<UpdateReply> {
  const reply = yield* work;
  yield* stepsOf(effects.endCommand());
  return end(reply);
}
