/**
 * Conditional transactions: steps that are executed atomically if all their preconditions hold.
 * They implement DURE.TRANSACT, `POST /v1/transactions` and the transactions of an embedded node. Unlike
 * MULTI/EXEC, which continues after a failed command, one failed step aborts the transaction.
 *
 * | Step              | Precondition or action                                                 | Result        |
 * |-------------------|------------------------------------------------------------------------|---------------|
 * | `EXISTS`          | the key exists                                                         | null          |
 * | `ABSENT`          | the key does not exist                                                 | null          |
 * | `VERSION` context | the key is unchanged since the read that returned this causal context  | null          |
 * | `VALUE` bytes     | the key has this value                                                 | null          |
 * | `GET`             | reads the value                                                        | value or null |
 * | `SET` value       | writes the value                                                       | null          |
 * | `SETJSON` JSON    | writes the value, as a document if the key holds one                   | null          |
 * | `DOCUMENT` JSON   | writes a document, unless the key holds another type                   | null          |
 * | `PEXPIRE` ms      | sets the TTL, if the key exists                                        | null          |
 * | `DEL`             | deletes the key                                                        | null          |
 * | `INCRBY` number   | adds to a 64-bit integer; a missing key counts as 0                    | the sum       |
 * | `COMMAND` tokens  | runs a collection command: its name and its arguments, without the key | its reply     |
 * | `PATCH` patch     | applies a JSON Patch (`src/commands/objects/patch-step.ts`)            | its sums      |
 * | `KEEPTTL`         | gives a written value the expiry from before the transaction           | null          |
 *
 * Preconditions are evaluated first, against the state before the transaction. The actions then run in order, and
 * each sees the effects of the earlier ones. Steps are part of the peer protocol, so only additive changes
 * are allowed.
 *
 * A `SET` fails if its key has a `VERSION` step and holds a JSON document. The caller has then read the document, and would
 * turn it into a string by writing it back. A `DEL` before the `SET` replaces the document deliberately.
 */

import {
  BYTES_EMPTY,
  type ByteString,
  byteString,
  bytesOf,
  displayText,
  equalBytes,
} from '../../base/bytes.ts';
import { CodedError } from '../../base/errors.ts';
import { unpackArguments } from '../../base/packed-arguments.ts';
import { isSteps, type Steps, type Stepwise } from '../../base/steps.ts';
import { WorkBudget } from '../../json/budget.ts';
import type {
  KeysApi,
  KeysView,
  NodeApi,
  RequestOptions,
  TransactionFunction,
  UpdateReply,
  WriteProgress,
} from '../../node/api/api.ts';
import { parseInteger } from '../../resp/number.ts';
import { ErrorReply, type RespValue } from '../../resp/value.ts';
import { slotOf } from '../../ring/slots.ts';
import type { Collection } from '../../rows/collection.ts';
import { setDocument } from '../../rows/document.ts';
import { KIND_JSON } from '../../rows/names.ts';
import {
  BODY_DELETE_UNSEEN,
  BODY_TOMBSTONE,
  EXPIRE_AT_MAX,
  KIND_STRING,
  type RowBody,
} from '../../rows/row.ts';
import { documentTextOf, putDocument } from '../objects/document-step.ts';
import { encodePatchFailure, patchedKey } from '../objects/patch-step.ts';
import { TRANSACTION_BYTES_MAX } from '../session/queued-commands.ts';
import { incremented } from '../strings/integer.ts';
import { readOnlyOptions } from './read-only.ts';

/** The transaction's name in the peer protocol. */
export const CONDITIONAL_TRANSACTION = 'transact';

export const STEP_NAMES = [
  'EXISTS',
  'ABSENT',
  'VERSION',
  'VALUE',
  'GET',
  'SET',
  'PEXPIRE',
  'DEL',
  'INCRBY',
  'COMMAND',
  'PATCH',
  'KEEPTTL',
  'SETJSON',
  'DOCUMENT',
] as const;
export type StepName = (typeof STEP_NAMES)[number];

export interface Step {
  readonly key: ByteString;
  readonly name: StepName;
  /** Empty if the step takes no argument. */
  readonly argument: Uint8Array;
}

export type StepResult = Uint8Array | bigint | null;

export interface TransactResult {
  /**
   * The indices of the steps whose precondition failed, or of the one action that failed (such as GET or
   * INCRBY on the wrong type). If empty, all steps were applied; otherwise none was.
   */
  readonly failed: readonly number[];
  /** One result per step, if the transaction was applied. After a failed PATCH, SETJSON or DOCUMENT, the code and the message of its failure. */
  readonly results: readonly StepResult[];
}

/** Returns true if the transaction failed because it would have written a document back as a string. */
export function isDocumentRefused(steps: readonly Step[], { failed }: TransactResult): boolean {
  return failed.some((at) => steps[at]!.name === 'SET');
}

/** The commands allowed in a COMMAND step: single-key commands that return an integer, a string or null. */
const collectionCommands: ReadonlySet<string> = new Set([
  'HSET',
  'HDEL',
  'RPUSH',
  'LPUSH',
  'LPOP',
  'RPOP',
  'LREM',
  'SADD',
  'SREM',
  'ZADD',
  'ZREM',
  'XADD',
]);

/** Returns the tokens of a COMMAND step, or undefined if they are malformed or name a command that is not allowed there. */
export function collectionCommandOf(argument: Uint8Array): readonly Uint8Array[] | undefined {
  try {
    const tokens = unpackArguments(argument);
    return collectionCommands.has(byteString(tokens[0] ?? BYTES_EMPTY)) ? tokens : undefined;
  } catch (error) {
    if (error instanceof CodedError) return undefined;
    throw error;
  }
}

/**
 * Executes a command against a view.
 * @param args the command name, the key with its database prefix, and the remaining arguments
 */
export type CommandRunner = (
  view: KeysView,
  args: readonly Uint8Array[],
) => {
  readonly reply: RespValue;
  readonly events: readonly UpdateReply[];
  /** The view's error, if that is what the reply reports. */
  readonly error: CodedError | undefined;
};

/** Limits the total size of the values that one transaction returns. */
const resultBytesMax = 20 * 1024 * 1024;

function encodeSteps(steps: readonly Step[]): readonly Uint8Array[] {
  return steps.flatMap(({ key, name, argument }) => [bytesOf(key), bytesOf(name), argument]);
}

function decodeSteps(args: readonly Uint8Array[]): readonly Step[] {
  const steps: Step[] = [];
  for (let at = 0; at + 2 < args.length; at += 3) {
    const word = byteString(args[at + 1]!);
    const known = STEP_NAMES.find((each) => each === word);
    if (known === undefined) {
      const message = `this node does not know the step ${word} of a transaction; nothing was written`;
      throw new CodedError('unsupported', 'fail', message);
    }
    steps.push({ key: byteString(args[at]!), name: known, argument: args[at + 2]! });
  }
  return steps;
}

/**
 * Returns true if the key exists. Unlike `view.get`, this works under policies that reject reading one value
 * from several siblings.
 */
function exists(view: KeysView, key: ByteString): boolean {
  return view.versions(key, true).versions.length > 0;
}

/** Returns true if a step's precondition held before the transaction, or if the step is not a precondition. */
function preconditionHolds(view: KeysView, { key, name, argument }: Step): boolean {
  switch (name) {
    case 'EXISTS':
      return exists(view, key);
    case 'ABSENT':
      return !exists(view, key);
    case 'VERSION':
      // A value that no reader has seen yet has an empty context, which must never match.
      return argument.length > 0 && equalBytes(view.versions(key, true).context, argument);
    case 'VALUE': {
      const current = view.get(key);
      return current?.kind === KIND_STRING && equalBytes(current.value, argument);
    }
    default:
      return true;
  }
}

/** A pending write to a key. */
interface PendingWrite {
  readonly body: RowBody | undefined;
  /** See `KeysView.put`. */
  readonly isNew: boolean;
  readonly isSum?: boolean;
  /** The value of `body` is the text of a document. */
  readonly isDocument?: boolean;
}

/** The keyspace event of each step. */
const events: Partial<Readonly<Record<StepName, string>>> = {
  SET: 'set',
  DOCUMENT: 'json.set',
  PEXPIRE: 'expire',
  DEL: 'del',
  INCRBY: 'incrby',
};

function isWrite({ name }: Step): boolean {
  return name === 'COMMAND' || name === 'PATCH' || name === 'SETJSON' || name in events;
}

/** Buffers the writes of a transaction, which are applied only after its last step succeeds. */
class WriteBuffer {
  readonly #view: KeysView;
  /** Keyspace events, as alternating keys and event names. */
  readonly events: UpdateReply[] = [];
  readonly #pending: Map<ByteString, PendingWrite> = new Map();
  readonly #perform: CommandRunner;
  readonly #wantsEvents: boolean;
  /** Collections modified in place, with their earlier change counts for rollback. */
  readonly #opened: { readonly collection: Collection; readonly changes: number }[] = [];
  /** Shared by all documents and patches of the transaction. */
  readonly #budget = new WorkBudget(() => this.#view.takeTurn?.());
  /** Explains the step that has failed. */
  failure: readonly StepResult[] = [];

  constructor(view: KeysView, perform: CommandRunner, wantsEvents: boolean) {
    this.#wantsEvents = wantsEvents;
    this.#view = view;
    this.#perform = perform;
  }

  /** Rolls back the changes to collections. */
  undo(): void {
    for (const { collection, changes } of this.#opened.reverse()) collection.rollBack(changes);
    this.#view.discardEffects?.();
  }

  #command(key: ByteString, tokens: readonly Uint8Array[]): StepResult | undefined {
    // Fail the step: the buffered write to this key would overwrite the in-place change.
    if (this.#pending.has(key)) return undefined;
    // Opening it for the rollback reveals nothing. The command itself decides whether it needs the old value.
    this.#view.additionKey = key;
    const collection = this.#view.collection(key);
    this.#opened.push({ collection, changes: collection.changes });
    const { reply, events: emitted } = this.#perform(this.#view, [
      tokens[0]!,
      bytesOf(key),
      ...tokens.slice(1),
    ]);
    this.#view.additionKey = undefined;
    if (reply instanceof ErrorReply) return undefined;
    this.events.push(...emitted);
    if (reply instanceof Uint8Array) return reply;
    return typeof reply === 'number' || typeof reply === 'bigint' ? BigInt(reply) : null;
  }

  *#patch(key: ByteString, patch: Uint8Array): Steps<StepResult | undefined> {
    const outcome = yield* patchedKey(this.#view, key, this.#pending.get(key), patch, this.#budget);
    if ('code' in outcome) {
      this.failure = encodePatchFailure(outcome);
      return undefined;
    }
    const { before, text, sums } = outcome;
    if (text === undefined) return sums;
    if (before.kind === KIND_JSON && this.#pending.get(key)?.isDocument === true)
      this.#change(key, { ...before, value: text });
    else if (before.kind === KIND_JSON) {
      const collection = this.#view.collection(key);
      this.#opened.push({ collection, changes: collection.changes });
      setDocument(collection, text);
    } else this.#change(key, { kind: KIND_STRING, value: text, expireAt: before.expireAt });
    if (this.#wantsEvents) this.events.push(bytesOf(key), before.kind === KIND_JSON ? 'json.set' : 'set');
    return sums;
  }

  *#document(key: ByteString, value: Uint8Array): Steps<StepResult | undefined> {
    const text = yield* documentTextOf(value, this.#kindOf(key), this.#budget);
    if ('code' in text) {
      this.failure = encodePatchFailure(text);
      return undefined;
    }
    this.#pending.set(key, {
      body: { kind: KIND_JSON, value: text, expireAt: 0 },
      isNew: true,
      isDocument: true,
    });
    return null;
  }

  /** A key that did not exist keeps the expiry that the transaction or its policy gives it. */
  #keepExpiry(key: ByteString): void {
    const pending = this.#pending.get(key);
    const [newest] = this.#view.versions(key, true).versions;
    if (pending?.body === undefined || newest === undefined) return;
    const { expireAt } = newest;
    // A new value without an expiry would get that of the policy.
    this.#pending.set(key, {
      body: { ...pending.body, expireAt },
      isNew: expireAt !== 0,
      isDocument: pending.isDocument === true,
    });
  }

  #get(key: ByteString): RowBody | undefined {
    const pending = this.#pending.get(key);
    return pending === undefined ? this.#view.get(key) : pending.body;
  }

  /** Records the keyspace events that a step is about to cause. */
  recordEvents({ key, name }: Step): void {
    const event = events[name];
    if (event === undefined) return;
    const pending = this.#pending.get(key);
    const existed =
      pending === undefined
        ? this.#view.isUnknown?.(key) === true || exists(this.#view, key)
        : pending.body !== undefined;
    if (existed) this.events.push(bytesOf(key), event);
    else if (name === 'SET' || name === 'DOCUMENT' || name === 'INCRBY')
      this.events.push(bytesOf(key), 'new', bytesOf(key), event);
  }

  /** Buffers a write that derives from the current value. */
  #change(key: ByteString, body: RowBody, isSum = false): void {
    const before = this.#pending.get(key);
    const isNew = before?.isNew === true;
    this.#pending.set(key, { ...before, body, isNew, isSum: !isNew && (isSum || before?.isSum === true) });
  }

  #kindOf(key: ByteString): number | undefined {
    const pending = this.#pending.get(key);
    return (pending === undefined ? this.#view.versions(key, true).versions[0] : pending.body)?.kind;
  }

  holdsDocument(key: ByteString): boolean {
    return this.#kindOf(key) === KIND_JSON;
  }

  /** Turns `SETJSON` into the step that suits the type of its key. Like `SET`, it also writes a key whose replicas are unreachable. */
  resolved(step: Step): Step {
    if (step.name !== 'SETJSON') return step;
    const isKnown = this.#pending.has(step.key) || this.#view.isUnknown?.(step.key) !== true;
    return { ...step, name: isKnown && this.holdsDocument(step.key) ? 'DOCUMENT' : 'SET' };
  }

  /** Executes a step, and returns its result, or undefined if it fails. */
  execute({ key, name, argument }: Step): Stepwise<StepResult | undefined> {
    switch (name) {
      case 'GET': {
        const current = this.#get(key);
        if (current === undefined) return null;
        return current.kind === KIND_STRING ? current.value : undefined;
      }
      case 'SET':
        this.#pending.set(key, { body: { kind: KIND_STRING, value: argument, expireAt: 0 }, isNew: true });
        return null;
      case 'DOCUMENT':
        return this.#document(key, argument);
      case 'PEXPIRE': {
        const current = this.#get(key);
        const expireAt = Math.min(this.#view.wall + Number(byteString(argument)), EXPIRE_AT_MAX);
        if (current !== undefined) this.#change(key, { ...current, expireAt });
        return null;
      }
      case 'DEL':
        this.#pending.set(key, { body: undefined, isNew: true });
        return null;
      case 'INCRBY': {
        const current = this.#get(key);
        const delta = parseInteger(argument);
        if (delta === undefined || (current !== undefined && current.kind !== KIND_STRING)) return undefined;
        const sum = incremented(current?.value, delta);
        if (sum instanceof ErrorReply) return undefined;
        const value = bytesOf(String(sum));
        this.#change(key, { kind: KIND_STRING, value, expireAt: current?.expireAt ?? 0 }, true);
        return BigInt(sum);
      }
      case 'COMMAND':
        return this.#command(key, unpackArguments(argument));
      case 'PATCH':
        return this.#patch(key, argument);
      case 'KEEPTTL':
        this.#keepExpiry(key);
        return null;
      default:
        return null;
    }
  }

  write(): void {
    for (const [key, { body, isNew, isSum, isDocument }] of this.#pending) {
      if (body !== undefined && isDocument === true) putDocument(this.#view, key, body, isNew);
      else if (body !== undefined) this.#view.put(key, body, isNew, isSum);
      else this.#view.put(key, exists(this.#view, key) ? BODY_TOMBSTONE : BODY_DELETE_UNSEEN, true);
    }
  }
}

/**
 * Replies with the indices of the failed steps and the results. If an extra argument follows the steps, the
 * reply includes keyspace events.
 */
export const conditionalTransaction = (perform: CommandRunner): TransactionFunction => ({
  keysOf: (args) => [...new Set(decodeSteps(args).map(({ key }) => key))],
  *run(view, args): Steps<UpdateReply> {
    const steps = decodeSteps(args);
    const unmet = steps.flatMap((step, at) => (preconditionHolds(view, step) ? [] : [at]));
    if (unmet.length > 0) return [unmet, []];
    const wantsEvents = args.length % 3 === 1;
    const buffer = new WriteBuffer(view, perform, wantsEvents);
    const results: StepResult[] = [];
    const readKeys = new Set(steps.filter(({ name }) => name === 'VERSION').map(({ key }) => key));
    let bytes = 0;
    for (const [at, given] of steps.entries()) {
      const step = buffer.resolved(given);
      if (wantsEvents) buffer.recordEvents(step);
      const isRefused = step.name === 'SET' && readKeys.has(step.key) && buffer.holdsDocument(step.key);
      const work = isRefused ? undefined : buffer.execute(step);
      const result = isSteps(work) ? yield* work : work;
      if (result === undefined) {
        buffer.undo();
        return [[at], buffer.failure];
      }
      if (result instanceof Uint8Array) bytes += result.length;
      results.push(result);
    }
    if (bytes > resultBytesMax) {
      const message = `the transaction reads ${bytes} bytes of values, and the limit is ${resultBytesMax}`;
      throw new CodedError('invalid', 'fail', `${message}; nothing was written`);
    }
    buffer.write();
    return [[], results, buffer.events];
  },
});

type Reply = readonly [readonly number[], readonly StepResult[], (readonly (Uint8Array | string)[])?];

type TransactDone = (
  error: CodedError | undefined,
  transacted: TransactResult | undefined,
  progress: WriteProgress | undefined,
) => void;

/**
 * Submits a transaction to a node.
 * @param steps must not be empty
 */
export function transact(
  node: Pick<NodeApi, 'update' | 'mayCrossSlots' | 'eventClasses' | 'notifyKeyspaceEvent'>,
  steps: readonly Step[],
  options: RequestOptions,
  done: TransactDone,
): void {
  const refusal = validateSteps(node, steps);
  if (refusal === undefined) sendConditional(node, steps, options, done);
  else done(refusal, undefined, undefined);
}

/** Like `transact`, for steps that are known to be valid. */
export function sendConditional(
  node: Pick<KeysApi, 'update' | 'mayCrossSlots' | 'eventClasses' | 'notifyKeyspaceEvent'>,
  steps: readonly Step[],
  options: RequestOptions,
  done: TransactDone,
): void {
  const wantsEvents = node.eventClasses !== 0 && options.isSilent !== true;
  const args = [...encodeSteps(steps), ...(wantsEvents ? [BYTES_EMPTY] : [])];
  const own = steps.some(isWrite) ? options : readOnlyOptions(options);
  node.update(steps[0]!.key, CONDITIONAL_TRANSACTION, args, own, (error, reply, progress) => {
    if (error !== undefined) done(error, undefined, undefined);
    else {
      const [failed, results, keyEvents = []] = reply as Reply;
      for (let at = 0; at < keyEvents.length; at += 2) {
        node.notifyKeyspaceEvent(byteString(keyEvents[at] as Uint8Array), keyEvents[at + 1] as string);
      }
      done(undefined, { failed, results }, progress);
    }
  });
}

/** Returns an error if the steps cannot run as one transaction. */
function validateSteps(node: Pick<NodeApi, 'mayCrossSlots'>, steps: readonly Step[]): CodedError | undefined {
  const first = steps[0]!.key;
  const bytes = steps.reduce(
    (sum, { key, name, argument }) => sum + key.length + name.length + argument.length + 12,
    0,
  );
  if (bytes > TRANSACTION_BYTES_MAX) {
    return invalidError(`a transaction may have at most ${TRANSACTION_BYTES_MAX} bytes of keys and values`);
  }
  const slot = slotOf(first);
  const crossSlot = steps.find(({ key }) => slotOf(key) !== slot);
  if (crossSlot === undefined || node.mayCrossSlots) return undefined;
  return invalidError(
    `the keys of a transaction must be in one slot, and ${quoted(first)} and ${quoted(crossSlot.key)} are not: give them a common {tag}, as in {user7}:cart and {user7}:total`,
  );
}

function invalidError(why: string): CodedError {
  return new CodedError('invalid', 'fail', `${why}; nothing was written`);
}

/** Quotes a key for an error message, truncating a long one. */
function quoted(key: ByteString): string {
  return `'${displayText(key.slice(0, 64))}${key.length > 64 ? '…' : ''}'`;
}
