/**
 * RESTORE of a collection that is too large to decode at once. A linearizable key gets it in one transaction
 * (`restore-whole.ts`). Under other policies there may be no leader to do that in steps, so the node validates the payload in
 * slices, and then writes it in load steps (`src/commands/load/transaction.ts`), which other clients can observe.
 */

import { CodedError } from '../../base/errors.ts';
import { TYPE } from '../../rdb/codes.ts';
import { RdbError } from '../../rdb/rdb.ts';
import { ErrorReply, OK } from '../../resp/value.ts';
import { keyInDatabase } from '../../ring/databases.ts';
import { CHUNKED_BYTES_MAX } from '../../rows/chunked-string.ts';
import { errorReply, replyOfError, replyOrRefusal } from '../error-replies.ts';
import { performWith } from '../execution/node-requests.ts';
import { hasLinearizablePolicy } from '../execution/transaction-scope.ts';
import { loadLimitsOf, notifyRestored, sendSteps } from '../load/commands.ts';
import {
  markRetry,
  OUTCOME_CONFLICT,
  OUTCOME_EXPIRED,
  OUTCOME_WRITTEN,
  STEP_EXCLUSIVE,
  STEP_REPLACE,
} from '../load/step.ts';
import { type EncodedStep, type LoadLimits, StepEncoder } from '../load/step-encoder.ts';
import type { Call, Handler } from '../table/command.ts';
import { ERROR_BUSY_KEY, type RestoreRequest, reject, replyOfRdbError } from './restore-request.ts';
import { restoreWhole } from './restore-whole.ts';

const errorChanged = errorReply(
  'UNKNOWN another client deleted, replaced or expired the key while it was being restored; read the key to check',
);

/** A collection within both limits is decoded at once by its leader. This much is also validated at a time. */
const atomicElementsMax = 10_000;
const atomicBytesMax = 4 * 1024 * 1024;
/** A payload of this size has few elements, even if it is compressed. */
const smallPayloadBytes = 512;

/** The deadline of one attempt, and how long a step is retried. Milliseconds. */
const attemptMs = 5000;
const retryForMs = 30_000;
const retryDelayMs = 100;
/** Allows for the leader's clock being behind. */
const clockMarginMs = 1000;

/** Returns true for a RESTORE that must not be combined into a transaction before its payload is examined. */
export function mayNeedSteps({ command: { fullName }, args, data }: Call): boolean {
  if (fullName !== 'restore' && fullName !== 'restore-asking') return false;
  const payload = args[3]!;
  const excess = payload.length - smallPayloadBytes;
  // A still longer string is refused as a command, before its checksum is computed.
  return payload[0] === TYPE.string ? excess > data.pairBytesMax && excess <= CHUNKED_BYTES_MAX : excess > 0;
}

/**
 * @param parse returns the request, or throws a `CommandError`
 * @param atomically the handler for a collection that turns out to be small
 */
export function restoreInSteps(call: Call, parse: () => RestoreRequest, atomically: Handler): void {
  const request = replyOrRefusal(parse);
  if (request instanceof ErrorReply) reject(call, request);
  else new SteppedRestore(call, request).validate(atomically);
}

class SteppedRestore {
  readonly #call: Call;
  readonly #request: RestoreRequest;
  readonly #limits: LoadLimits;
  readonly #encoder: StepEncoder;
  /** True once a step may have changed the key. */
  #mayHaveWritten = false;
  /** True once a step has certainly changed the key. */
  #hasWritten = false;

  constructor(call: Call, request: RestoreRequest) {
    this.#call = call;
    this.#request = request;
    this.#limits = loadLimitsOf(call);
    this.#encoder = this.#newEncoder();
  }

  #newEncoder(): StepEncoder {
    const call = this.#call;
    const { replace, expireAt } = this.#request;
    const key = { database: call.session.database, key: keyInDatabase(call.key), expireAt };
    const flags = STEP_EXCLUSIVE | (replace ? STEP_REPLACE : 0);
    return new StepEncoder(key, flags, call.context.server.random.u32(), this.#limits);
  }

  *#stepsOf(encoder: StepEncoder): Generator<EncodedStep> {
    const { version, content } = this.#request;
    yield* encoder.steps({ version, payload: content, isLast: true });
  }

  /** Decodes the payload without writing, a slice per tick, and then starts to write. The first slice shows whether it is large. */
  validate(atomically: Handler): void {
    const call = this.#call;
    const steps = this.#stepsOf(this.#newEncoder());
    let isSmall = true;
    const validateSlice = (): boolean => {
      try {
        if (!reachesEnd(steps)) {
          isSmall = false;
          return false;
        }
      } catch (error) {
        if (!(error instanceof RdbError || error instanceof CodedError)) throw error;
        reject(call, error instanceof RdbError ? replyOfRdbError(error) : replyOfError(error));
        return true;
      }
      if (isSmall) {
        performWith(call, atomically, (reply) => call.reply(reply));
        call.sent();
      } else this.#writeNext(this.#stepsOf(this.#encoder));
      return true;
    };
    if (validateSlice()) return;
    if (hasLinearizablePolicy(call, call.key)) restoreWhole(call, this.#request);
    else call.context.server.poll(validateSlice);
  }

  #writeNext(steps: Iterator<EncodedStep>): void {
    const call = this.#call;
    const step: EncodedStep = steps.next().value;
    this.#send(step, (result) => {
      if (result instanceof CodedError) this.#abort(replyOfError(result));
      else if (result === OUTCOME_EXPIRED) call.reply(OK);
      else if (result === OUTCOME_CONFLICT && !this.#hasWritten) call.reply(ERROR_BUSY_KEY);
      else if (result === OUTCOME_CONFLICT) this.#abort(errorChanged);
      else if (step.isLast) {
        notifyRestored(call, call.key);
        call.reply(OK);
      } else {
        this.#hasWritten ||= result === OUTCOME_WRITTEN;
        this.#writeNext(steps);
      }
    });
  }

  /** Sends a step until it has an outcome. Before the key may have changed, an error is not retried. */
  #send(step: EncodedStep, done: (result: number | CodedError) => void): void {
    const { node, context, key } = this.#call;
    const giveUpAt = node.monotonic() + retryForMs;
    const attempt = (): void =>
      sendSteps(this.#call, [{ key, bytes: step.bytes }], node.wall() + attemptMs, (error, [outcome]) => {
        const isUnknown = error?.outcome === 'unknown';
        this.#mayHaveWritten ||= isUnknown || outcome === OUTCOME_WRITTEN;
        const isFinal =
          !this.#mayHaveWritten || error?.code === 'pair-too-large' || node.monotonic() > giveUpAt;
        if (error === undefined || isFinal) return done(error ?? outcome!);
        if (isUnknown) markRetry(step.bytes);
        // The unanswered attempt must have passed its deadline before the key can be finished.
        const retryAt =
          node.monotonic() + (isUnknown && step.mayCreate ? attemptMs + clockMarginMs : retryDelayMs);
        context.server.poll(() => {
          if (node.monotonic() < retryAt) return false;
          attempt();
          return true;
        });
      });
    attempt();
  }

  /** Deletes the unfinished key, and replies with the reason. */
  #abort(reason: ErrorReply): void {
    const call = this.#call;
    if (!this.#mayHaveWritten) {
      call.reply(reason);
      return;
    }
    this.#send(this.#encoder.abortStep(), (result) => {
      const cause = reason.message.split(';')[0];
      if (reason === errorChanged) call.reply(reason);
      else if (result === OUTCOME_WRITTEN)
        call.reply(new ErrorReply('ERR', `${cause}; the key was not restored, and does not exist now`));
      else
        call.reply(
          new ErrorReply('UNKNOWN', `${cause}; the key may be incomplete; restore it again with REPLACE`),
        );
    });
  }
}

/** Consumes steps up to the limits of one transaction. Returns true if the last step was among them. */
function reachesEnd(steps: Iterator<EncodedStep>): boolean {
  for (let [count, bytes] = [0, 0]; count < atomicElementsMax && bytes < atomicBytesMax;) {
    const step: EncodedStep = steps.next().value;
    if (step.isLast) return true;
    count += step.count;
    bytes += step.bytes.length;
  }
  return false;
}
