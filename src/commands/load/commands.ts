/**
 * DURE.LOAD, the command behind `dure restore` and `dure import`. It takes load steps (`step.ts`) for keys of
 * any slots and databases, and runs one transaction per slot and policy.
 */

import { type ByteString, bytesOf, writeU48 } from '../../base/bytes.ts';
import { CodedError, type ErrorCode } from '../../base/errors.ts';
import type { RequestOptions } from '../../node/api/api.ts';
import type { Policy } from '../../policy/policy.ts';
import type { Element } from '../../rdb/values.ts';
import { ErrorReply, type RespValue } from '../../resp/value.ts';
import { databasePrefix } from '../../ring/databases.ts';
import { slotOf } from '../../ring/slots.ts';
import { CHUNKED_BYTES_MAX } from '../../rows/chunked-string.ts';
import { COLLECTION_BYTES_MAX } from '../../rows/collection.ts';
import { BODY_TOMBSTONE, EXPIRE_AT_MAX, KIND_STRING } from '../../rows/row.ts';
import { clampedIntegerOf, refuse, syntaxError } from '../arguments.ts';
import { errorReply, replyOfError } from '../error-replies.ts';
import { gather } from '../execution/node-requests.ts';
import { policyOf } from '../execution/transaction-scope.ts';
import type { Call, HandlerTable } from '../table/command.ts';
import {
  encodeStep,
  isOverwrite,
  markRetry,
  OUTCOME_WRITTEN,
  parseStep,
  STEP_ABORT,
  STEP_LAST,
  type Step,
} from './step.ts';
import type { LoadLimits } from './step-encoder.ts';
import { DEADLINE_BYTES, ERROR_LATE_STEP, isExpired, LOAD_TRANSACTION } from './transaction.ts';

/** Bounds the duration of a request, on which tombstone horizons rely. */
const timeoutMsMax = 10_000;
/** Errors that one key of a transaction causes, and that a retry would repeat. */
const errorsOfOneKey: ReadonlySet<ErrorCode> = new Set(['pair-too-large', 'siblings-full', 'invalid']);
const errorStep = errorReply(
  'ERR a load step is malformed; nothing was written; use the dure tool of the same release as the nodes',
);

/** A step and its key. */
export interface KeyStep {
  /** With the database prefix. */
  readonly key: ByteString;
  readonly bytes: Uint8Array;
}

interface PreparedStep extends KeyStep {
  readonly step: Step;
  readonly policy: Policy;
  readonly slot: number;
  /** The step's position in the reply. */
  readonly at: number;
}

export function loadLimitsOf({ node }: Call): Required<LoadLimits> {
  return {
    pairBytesMax: node.pairBytesMax,
    elementBytesMax: COLLECTION_BYTES_MAX,
    chunkedBytesMax: CHUNKED_BYTES_MAX,
  };
}

/** Returns the options of a request that must end by a wall-clock deadline. */
function optionsUntil({ requestOptions, node }: Call, deadline: number): RequestOptions {
  return { ...requestOptions, isSilent: true, timeoutMs: Math.min(deadline - node.wall(), timeoutMsMax) };
}

/**
 * Runs steps for distinct keys of one slot as a transaction.
 * @param deadline Unix milliseconds after which the transaction does nothing
 * @param isAdmitted `NodeApi.admitExcess` has admitted the steps
 */
export function sendSteps(
  call: Call,
  steps: readonly KeyStep[],
  deadline: number,
  done: (error: CodedError | undefined, outcomes: readonly number[]) => void,
  isAdmitted = false,
): void {
  const options = optionsUntil(call, deadline);
  if (options.timeoutMs! <= 0) {
    done(ERROR_LATE_STEP, []);
    return;
  }
  const args: Uint8Array[] = [new Uint8Array(DEADLINE_BYTES + (isAdmitted ? 1 : 0))];
  writeU48(args[0]!, 0, deadline);
  for (const { key, bytes } of steps) args.push(bytesOf(key), bytes);
  call.node.update(steps[0]!.key, LOAD_TRANSACTION, args, options, (error, reply, progress) => {
    if (progress !== undefined) call.session.recordWrite(progress);
    if (error === undefined) done(undefined, reply as readonly number[]);
    else done(error, []);
  });
}

export function notifyRestored({ node }: Call, key: ByteString): void {
  if (node.eventClasses === 0) return;
  node.notifyKeyspaceEvent(key, 'new');
  node.notifyKeyspaceEvent(key, 'restore');
}

/** Validates the step at an argument, and drops the siblings that the key cannot have. */
function prepareStep(call: Call, at: number): PreparedStep {
  const keyAt = call.args.length - 2 * (call.keys.length - at);
  const bytes = call.args[keyAt + 1]!;
  const step = parseStep(bytes) ?? refuse(errorStep);
  const key = databasePrefix(step.database) + call.text(keyAt);
  const policy = policyOf(call, key);
  const prepared = { key, bytes, step, policy, slot: slotOf(key), at };
  if (step.kind !== KIND_STRING || step.elements.length <= 1) return prepared;
  const live = step.elements.filter((element) => !isExpired(element, call.node.wall()));
  const elements = live.length === 0 ? step.elements : live;
  const reduced = { ...step, elements: policy.conflicts === 'siblings' ? elements : elements.slice(0, 1) };
  return { ...prepared, bytes: encodeStep(reduced), step: reduced };
}

/**
 * Divides steps into transactions by slot and policy, because a transaction cannot mix linearizable keys with others. Overwrites form
 * transactions of their own, which read no key.
 */
function transactionsOf(steps: readonly PreparedStep[]): PreparedStep[][] {
  const transactions: PreparedStep[][] = [];
  const bySlot = new Map<number, PreparedStep[][]>();
  for (const step of steps) {
    const { slot } = step;
    const inSlot = bySlot.get(slot) ?? [];
    const transaction = inSlot.find(
      ([first]) => first!.policy === step.policy && isOverwrite(first!.bytes) === isOverwrite(step.bytes),
    );
    if (transaction !== undefined) transaction.push(step);
    else {
      const created = [step];
      transactions.push(created);
      inSlot.push(created);
      bySlot.set(slot, inSlot);
    }
  }
  return transactions;
}

/** Returns a lower bound of what steps add to keys that are new or being loaded. */
function contentBytesOf(steps: readonly PreparedStep[]): number {
  let bytes = 0;
  for (const { key, step } of steps) {
    if (step.index === 0) bytes += key.length;
    for (const { name, value } of step.elements) bytes += name.length + value.length;
  }
  return bytes;
}

/** One DURE.LOAD STEPS or OVERFILL. */
class LoadRequest {
  readonly #call: Call;
  readonly #deadline: number;
  /** By how much the steps may take a node above its size limit. */
  readonly #excessBytesMax: number;
  readonly #outcomes: RespValue[];

  constructor(call: Call, deadline: number, excessBytesMax: number, stepCount: number) {
    this.#call = call;
    this.#deadline = deadline;
    this.#excessBytesMax = excessBytesMax;
    this.#outcomes = new Array(stepCount).fill(null);
  }

  /** Runs the steps, and replies with this node's time and the outcome or error of each. */
  run(steps: readonly PreparedStep[]): void {
    const call = this.#call;
    const transactions = transactionsOf(steps);
    gather<undefined>(
      call,
      transactions.map(([first]) => first!.key),
      (_, at, done) => this.#runTransaction(transactions[at]!, () => done(undefined, undefined)),
      () => call.reply([Math.floor(call.node.wall()), this.#outcomes]),
    );
  }

  #runTransaction(transaction: readonly PreparedStep[], done: () => void): void {
    const onOutcomes = (error: CodedError | undefined, outcomes: readonly number[]): void => {
      let left = transaction.length;
      const stepDone = (): void => {
        if (--left === 0) done();
      };
      for (const [index, step] of transaction.entries()) {
        if (error === undefined) this.#finish(step, outcomes[index]!, stepDone);
        else if (transaction.length > 1 && errorsOfOneKey.has(error.code)) {
          // Find the key that failed the transaction.
          if (error.outcome === 'unknown') markRetry(step.bytes);
          this.#runTransaction([step], stepDone);
        } else this.#fail(step, error, stepDone);
      }
    };
    // Steps beyond the allowance take the usual admission, which passes those that add nothing.
    const isAdmitted =
      this.#excessBytesMax > 0 &&
      this.#call.node.admitExcess(transaction[0]!.key, contentBytesOf(transaction), this.#excessBytesMax);
    sendSteps(this.#call, transaction, this.#deadline, onOutcomes, isAdmitted);
  }

  #finish(prepared: PreparedStep, outcome: number, done: () => void): void {
    const { key, step, at } = prepared;
    this.#outcomes[at] = outcome;
    if (outcome !== OUTCOME_WRITTEN || (step.flags & (STEP_LAST | STEP_ABORT)) !== STEP_LAST) done();
    else if (step.kind === KIND_STRING && step.elements.length > 1) this.#addSiblings(prepared, done);
    else {
      notifyRestored(this.#call, key);
      done();
    }
  }

  #fail({ at }: PreparedStep, error: CodedError, done: () => void): void {
    const isTooLarge = error.code === 'pair-too-large' || error.code === 'siblings-full';
    this.#outcomes[at] = isTooLarge ? new ErrorReply('TOOLARGE', error.message) : replyOfError(error);
    done();
  }

  /** Writes a string blindly, without the default TTL of its policy. */
  #write(
    { key, policy }: PreparedStep,
    { value, expireAt = 0 }: Element,
    done: (error?: CodedError) => void,
  ): void {
    const { node, session } = this.#call;
    const options = optionsUntil(this.#call, this.#deadline);
    if (options.timeoutMs! <= 0) {
      done(ERROR_LATE_STEP);
      return;
    }
    const own = policy.ttlMs === undefined ? options : { ...options, policy: { ...policy, ttlMs: 0 } };
    node.write(key, { kind: KIND_STRING, value, expireAt }, own, (error, progress) => {
      if (progress !== undefined) session.recordWrite(progress);
      done(error);
    });
  }

  /** Adds the newer siblings to the oldest, in order. If one does not fit, the key is deleted again. */
  #addSiblings(prepared: PreparedStep, done: () => void): void {
    const { node, requestOptions } = this.#call;
    const { key, step } = prepared;
    const failed = ({ code, message }: CodedError): void =>
      this.#fail(prepared, new CodedError(code, 'unknown', message), done);
    const deleteKey = (cause: CodedError): void =>
      node.readVersions(key, requestOptions, (error, read) => {
        if (error !== undefined) return failed(error);
        const options = { ...requestOptions, context: read!.context };
        node.write(key, BODY_TOMBSTONE, options, (failure) => failed(failure ?? cause));
      });
    const newer = step.elements.slice(0, -1);
    const addNext = (error?: CodedError): void => {
      if (error !== undefined) (errorsOfOneKey.has(error.code) ? deleteKey : failed)(error);
      else if (newer.length > 0) this.#write(prepared, newer.pop()!, addNext);
      else {
        notifyRestored(this.#call, key);
        done();
      }
    };
    addNext();
  }
}

function loadSteps(call: Call): void {
  if (call.args.length % 2 === 0) syntaxError();
  runSteps(call, 0);
}

function overfill(call: Call): void {
  if (call.args.length % 2 === 1) syntaxError();
  runSteps(call, clampedIntegerOf(call.args[3]!));
}

function runSteps(call: Call, excessBytesMax: number): void {
  const deadline = Math.max(0, Math.min(clampedIntegerOf(call.args[2]!), EXPIRE_AT_MAX));
  const steps = call.keys.map((_, at) => prepareStep(call, at));
  new LoadRequest(call, deadline, excessBytesMax, steps.length).run(steps);
}

/** Replies with the time, `LoadLimits`, and the fields of INFO that show whether a load fits, since its user may lack INFO. */
function limits(call: Call): void {
  const { pairBytesMax, elementBytesMax, chunkedBytesMax } = loadLimitsOf(call);
  const { node, server } = call.context;
  const { dataBytes, evictedKeys } = node.stats();
  const capacity = [
    `maxmemory:${node.sizeLimit.bytesMax}`,
    `maxmemory_policy:${node.sizeLimit.policy}`,
    `used_memory:${dataBytes}`,
    `evicted_keys:${evictedKeys}`,
    `dure_storage_engine:${server.stats().storageEngine}`,
    `run_id:${server.runId}`,
  ];
  call.reply([
    Math.floor(node.wall()),
    pairBytesMax,
    elementBytesMax,
    bytesOf(capacity.join('\r\n')),
    chunkedBytesMax,
  ]);
}

export const LOAD_HANDLERS: HandlerTable = {
  'dure.load|steps': loadSteps,
  'dure.load|overfill': overfill,
  'dure.load|limits': limits,
};
