/**
 * Updates of one key (INCR, SET NX) and programs over several of a slot: what decides by what is there.
 *
 * They go to the first live replica in ring order, so that those of one slot meet at one place, and wait there for its round.
 */

import type { ByteString, ByteWriter } from '../../base/bytes.ts';
import { CodedError } from '../../base/errors.ts';
import type { Policy } from '../../coordinator/policy.ts';
import { isSamePolicy, isSerial } from '../../coordinator/policy.ts';
import { policyText } from '../../coordinator/policy-text.ts';
import type { NodeId } from '../../ports/transport.ts';
import { slotOf } from '../../ring/slots.ts';
import type { RowKey } from '../../rows/key.ts';
import { rowKeyUserKey } from '../../rows/key.ts';
import { FORWARD_UPDATE } from '../../wire/messages.ts';
import type { Program, RequestOptions, UpdateDone, UpdateFunction, UpdateReply } from '../api/api.ts';
import type { StrictSlots } from '../consensus/slot-consensus.ts';
import type { NodeContext } from '../shared/context.ts';
import { deadlineError } from '../shared/context.ts';
import { ServedByOther } from '../shared/served-by-other.ts';
import type { RequestParts } from './admission.ts';
import { type Admission, notAReplica } from './admission.ts';
import type { ProgramView } from './batches/transaction-view.ts';
import type { Rounds } from './batches/update-batches.ts';
import { type UpdateCall, writeUpdateCall } from './forward-codec.ts';
import { type ForwardDone, ForwardFlight } from './forwarded-request.ts';
import type { Policies } from './policies.ts';
import { WHOLE, WHOLE_NAME } from './whole-collection.ts';

/** Arguments of one update, together: far below what a frame may hold. */
const argumentBytesMax = 8 * 1024 * 1024;

/** Programs that embed a node name their updates as they like: none is called so. */
const finishName = '@finish';
/** Looks at nothing and writes nothing: a round in which the lead of a slot does what is left to do. */
const finish: Program = { keysOf: () => [], run: () => null };
const ownPrograms: ReadonlyMap<string, Program> = new Map([
  [finishName, finish],
  [WHOLE_NAME, WHOLE],
]);

/** What updates and programs are called between nodes. */
export type UpdateTable = Pick<ReadonlyMap<string, UpdateFunction | Program>, 'get'>;

export class Updates {
  readonly #context: NodeContext;
  readonly #policies: Policies;
  readonly #admission: Admission;
  readonly #rounds: Rounds;
  readonly #strict: StrictSlots;
  readonly #known: UpdateTable;

  constructor({ context, policies, admission, rounds, strict }: RequestParts, known: UpdateTable) {
    this.#context = context;
    this.#policies = policies;
    this.#admission = admission;
    this.#rounds = rounds;
    this.#strict = strict;
    this.#known = known;
    strict.finish = (rowKey, done) => this.#finish(rowKey, done);
    strict.isAlwaysLed = (rowKey) => isSerial(policies.policyOf(rowKeyUserKey(rowKey)), context.n);
  }

  /** Has what was left in the record of a slot decided, and its owners told. */
  #finish(rowKey: RowKey, done: () => void): void {
    const context = this.#context;
    const majority = Math.floor(context.n / 2) + 1;
    const policy = { r: majority, w: majority, strict: true };
    this.update(rowKeyUserKey(rowKey), finishName, [], { policy }, false, done);
  }

  update(
    key: ByteString,
    operation: string,
    args: readonly Uint8Array[],
    options: RequestOptions,
    forwarded: boolean,
    done: UpdateDone,
  ): void {
    const context = this.#context;
    const known = this.#known.get(operation) ?? ownPrograms.get(operation);
    const refusal =
      this.#admission.refusal(key, true) ?? argumentsError(args) ?? unknownError(known, operation);
    if (refusal !== undefined || known === undefined) {
      done(refusal, null, undefined);
      return;
    }
    context.tally.updates++;
    const slot = slotOf(key);
    const plan = context.plans.of(slot);
    const policy = this.#admission.policyOf(key, options, forwarded);
    if (!forwarded) context.unsafeUpdates.note(key, policy, context.n, operation, args);
    const deadline = this.#admission.deadline(options) + extraTimeMs(options, args);
    const needed = Math.max(policy.r, policy.w);
    const alone = plan.primary === undefined && this.#admission.canStandIn(plan, policy, needed);
    const here = plan.selfIsReplica ? plan.primary : alone ? plan.standIns[0] : undefined;
    const update = { known, operation, key, args, slot, policy, deadline, done };
    if (here === context.self || (forwarded && (plan.selfIsTarget || alone))) {
      this.#updateHere(update);
    } else if (forwarded) {
      done(notAReplica('fail'), null, undefined);
    } else {
      // Without any replica the first stand-in is where updates of the slot meet.
      const targets = alone
        ? plan.standIns.slice(0, 1)
        : plan.replicas.filter((id) => plan.remotesLive.includes(id));
      this.#forward(update, targets, (error, _row, reply, progress) => {
        if (this.#admission.standInAfter(error, slot, policy, needed) === undefined)
          done(error, reply, progress);
        else this.#updateHere(update);
      });
    }
  }

  #forward(update: Update, targets: readonly NodeId[], done: ForwardDone): void {
    const context = this.#context;
    const { key, policy, deadline } = update;
    const body = (writer: ByteWriter, isWhole: boolean): void =>
      writeUpdateCall(writer, update, context.scripts, isWhole);
    const request = { kind: FORWARD_UPDATE, key, policy, targets, repeatable: false, body };
    new ForwardFlight(context, request, deadline, done).start();
  }

  /**
   * The policy of each key that a program touches, from that of the first: if it is the first key's own, then each key
   * goes by its own; else it was said for the request, and holds for all.
   *
   * What it gives throws for a key that is linearizable where the first is not, or the other way round: only who leads a
   * slot may change the former, and others may change the latter meanwhile. What it gave once it gives again, though a policy
   * is set or the owners change before the program runs.
   */
  #policiesFrom(first: ByteString, policy: Policy, slot: number): (key: ByteString) => Policy {
    const override = overrideOf(policy, this.#policies.policyOf(first));
    let given: Map<ByteString, Policy> | undefined;
    return (key) => {
      if (key === first) return policy;
      const before = given?.get(key);
      if (before !== undefined) return before;
      const own = this.#policies.of(key, override);
      if (this.#strict.isLed(own, slot) === this.#strict.isLed(policy, slot)) {
        given ??= new Map();
        given.set(key, own);
        return own;
      }
      const [one, two] = [policy, own].map((each) => policyText(each, this.#context.n));
      const message = `a transaction is linearizable as a whole or not at all, and of its keys one is under ${one}, another under ${two}: set one policy for both (DURE.POLICY SET); nothing was written`;
      throw new CodedError('invalid', 'fail', message);
    };
  }

  #updateHere(update: Update): void {
    const { known, key, args, slot, policy, deadline } = update;
    const done: UpdateDone = (error, reply, progress) => {
      if (error instanceof ServedByOther) this.#sendOn(update, error.other);
      else update.done(error, reply, progress);
    };
    const { collections, plans, self } = this.#context;
    const isLed = this.#strict.isLed(policy, slot);
    const other = !isLed && plans.of(slot).primary === self ? collections.elsewhere(slot) : undefined;
    if (other !== undefined) {
      done(other, null, undefined);
      return;
    }
    if (deadline <= this.#context.now()) {
      done(deadlineError(this.#context, 'update', 'fail'), null, undefined);
      return;
    }
    try {
      const { keys, run } = programOf(known, key, args);
      const policyOf = this.#policiesFrom(key, policy, slot);
      for (const each of keys) policyOf(each);
      const program = { keys, run, policyOf, deadline, done };
      this.#rounds.enqueue(slot, isLed, program);
    } catch (error) {
      if (!(error instanceof CodedError)) throw error;
      done(error, null, undefined);
    }
  }

  /** Another node is to carry out what this one was about to. */
  #sendOn(update: Update, other: NodeId): void {
    this.#forward(update, [other], (error, _row, reply, progress) => update.done(error, reply, progress));
  }
}

/** An update or program that was admitted. */
interface Update extends UpdateCall {
  readonly known: UpdateFunction | Program;
  readonly key: ByteString;
  readonly slot: number;
  readonly policy: Policy;
  readonly deadline: number;
  readonly done: UpdateDone;
}

/**
 * What a request overrode to arrive at `policy` for a key whose own is `own`; undefined for nothing. The default TTL and the conflict rule
 * that it inherited from that key must not spread to the other keys of a program.
 */
function overrideOf(policy: Policy, own: Policy): Policy | undefined {
  if (isSamePolicy(policy, own)) return undefined;
  const { r, w, strict, ttlMs = 0, conflicts = 'last-write-wins', siblingsRead = 'newest' } = policy;
  return {
    ...{ r, w, strict },
    ...(ttlMs === (own.ttlMs ?? 0) ? {} : { ttlMs }),
    ...(conflicts === (own.conflicts ?? 'last-write-wins') ? {} : { conflicts }),
    ...(conflicts !== 'siblings' || siblingsRead === (own.siblingsRead ?? 'newest') ? {} : { siblingsRead }),
  };
}

/**
 * The default timeout suits a request for one key. A program of thousands of keys would miss it on a busy node, after it has sent its
 * writes: so it gets a millisecond more for each argument beyond the first 256, up to ten seconds.
 */
function extraTimeMs({ timeoutMs }: RequestOptions, { length }: readonly Uint8Array[]): number {
  return timeoutMs !== undefined || length <= 256 ? 0 : Math.min(length - 256, 10_000);
}

/** What an update or program does, with its arguments. */
function programOf(
  known: UpdateFunction | Program,
  key: ByteString,
  args: readonly Uint8Array[],
): { readonly keys: readonly ByteString[]; readonly run: (view: ProgramView) => UpdateReply } {
  if (typeof known !== 'function') {
    const prepared = known.prepare?.(args);
    const keys = prepared?.keys ?? known.keysOf(args);
    return {
      keys: keys.length === 0 || keys.includes(key) ? keys : [key, ...keys],
      run: (view) => (prepared === undefined ? known.run(view, args) : prepared.run(view)),
    };
  }
  const run = (view: ProgramView): UpdateReply => {
    const context = { key, wall: view.wall, contextOf: () => view.contextOf(key) };
    const { reply, body, isNew } = known(view.get(key), args, context);
    if (body !== undefined) view.put(key, body, isNew === true);
    return reply;
  };
  return { keys: [key], run };
}

/** The error for an update that this node does not know, or undefined. */
function unknownError(
  known: UpdateFunction | Program | undefined,
  operation: string,
): CodedError | undefined {
  if (known !== undefined) return undefined;
  const message = `this node does not know the update '${operation}'; nothing was written`;
  return new CodedError('unsupported', 'fail', message);
}

/** The error for arguments that no frame should carry, or undefined. */
function argumentsError(args: readonly Uint8Array[]): CodedError | undefined {
  let size = 0;
  for (const arg of args) size += arg.length;
  if (size <= argumentBytesMax) return undefined;
  return new CodedError(
    'pair-too-large',
    'fail',
    `the arguments are ${size} bytes together and the limit is ${argumentBytesMax}; nothing was written`,
  );
}
