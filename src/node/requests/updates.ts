/** Admits read-modify-write requests: commands that depend on a value, transactions and scripts. */

import type { ByteString } from '../../base/bytes.ts';
import { CodedError } from '../../base/errors.ts';
import type { UpdateDone } from '../api/api.ts';
import { bytesOfArguments, updateOperation } from '../execution/operation.ts';
import type { ForwardedOptions } from '../leaderless/forwarding/forwarded-options.ts';
import type { LeaderlessUpdates } from '../leaderless/updates/updates.ts';
import type { RequestLane } from './dependencies.ts';
import type { PathChoice } from './path-choice.ts';

/** The limit on the total size of an update's arguments, well below the frame limit. */
const argumentBytesMax = 24 * 1024 * 1024;

export class Updates {
  readonly #lane: RequestLane;
  readonly #paths: PathChoice;
  readonly #leaderless: LeaderlessUpdates;

  constructor(lane: RequestLane, paths: PathChoice, leaderless: LeaderlessUpdates) {
    this.#lane = lane;
    this.#paths = paths;
    this.#leaderless = leaderless;
  }

  update(
    key: ByteString,
    name: string,
    args: readonly Uint8Array[],
    options: ForwardedOptions,
    forwarded: boolean,
    done: UpdateDone,
  ): void {
    const lane = this.#lane;
    const { admission, transactions } = lane;
    const bytes = bytesOfArguments(args);
    const bytesMax = (bytes > argumentBytesMax && transactions.argumentBytesMaxOf(name)) || argumentBytesMax;
    const refusal =
      bytes > bytesMax
        ? argumentsError(bytes, bytesMax)
        : admission.refusal(key, options.isReadOnly !== true, options.isUndo);
    if (refusal !== undefined) {
      done(refusal, null, undefined);
      return;
    }
    lane.node.counters.updates += options.commandCount ?? 1;
    const policy = admission.policyOf(key, options, forwarded);
    const operation = updateOperation(key, policy, name, args, options);
    if (forwarded) this.#leaderless.coordinate(operation, options, done);
    else {
      lane.node.unsafeUpdates.record(key, policy, lane.n, name, args);
      this.#paths.update(operation, options, done);
    }
  }
}

/** Returns the error for arguments that are too large for a frame. */
function argumentsError(size: number, bytesMax: number): CodedError {
  return new CodedError(
    'pair-too-large',
    'fail',
    `the arguments are ${size} bytes together and the limit is ${bytesMax}; nothing was written`,
  );
}
