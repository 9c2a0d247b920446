/** Decides whether a replica gets another attempt after a refusal, and records how its attempts end (`refusals.ts`). */

import type { Steps } from '../../base/steps.ts';
import type { NodeApi } from '../../node/api/api.ts';
import type { ErrorReply } from '../../resp/value.ts';
import type { Row } from '../../rows/row.ts';
import { refuse } from '../arguments.ts';
import { withoutValue } from '../session/option-variants.ts';
import type { Call } from '../table/command.ts';
import { endpointOfReplica } from './handshake.ts';
import { type Obstacle, type Refusal, type Refusals, ReplicaRefused, refusalsOf } from './refusals.ts';
import type { Sender } from './sender.ts';

/** After a refused key, the node tries another snapshot this rarely, in case the key has changed. */
const keyHoldMs = 10 * 60_000;
/** It tries this soon if the key has been deleted. Short-lived keys thus cause no stream of snapshots either. */
const deletedKeyHoldMs = 10_000;
/** After this many snapshots in a row that have failed for another reason, the node tries one each `failureHoldMs`. */
const failuresMax = 3;
const failureHoldMs = 60_000;

const failingSnapshots: Obstacle = {
  cause: 'its snapshots keep failing',
  action:
    'look for a lack of memory or disk space at the replica, or for a feed retention that is shorter than the transfer; name Redis 7.0 there with CONFIG SET replica-announce-ip redis-7.0',
};

export class Admission {
  readonly #call: Call;
  readonly #node: NodeApi;
  readonly #refusals: Refusals;
  readonly #address: string;
  readonly #declaration: string;

  /** @param declaration see `Refusal` */
  constructor(call: Call, declaration: string) {
    const { host, port } = endpointOfReplica(call.session);
    this.#call = call;
    this.#node = call.context.node;
    this.#refusals = refusalsOf(this.#node);
    this.#address = `${host}:${port}`;
    this.#declaration = declaration;
  }

  /**
   * Returns false if the replica must not resume, because its stream would have the refused write again.
   * @param check looks for the obstacles that need no snapshot
   * @throws CommandError while the last refusal holds
   */
  *admit(sender: Sender, check: () => void): Steps<boolean> {
    const last = this.#refusals.onHeard(this.#address);
    const isRetry = last !== undefined && last.holdMs > 0 && last.declaration === this.#declaration;
    if (isRetry && (yield* this.#holds(sender, last))) refuse(last.error.reply);
    check();
    if (!isRetry) this.#refusals.lift(this.#address);
    return !isRetry;
  }

  /** Keeps the refusal in the status during another attempt. */
  onTick(): void {
    this.#refusals.onHeard(this.#address);
  }

  onOnline(): void {
    this.#refusals.onOnline(this.#address);
  }

  onRefused(error: ReplicaRefused, holdMs: number = error.key === undefined ? 0 : keyHoldMs): void {
    if (!this.#refusals.onRefused(this.#address, { error, declaration: this.#declaration, holdMs })) return;
    this.#call.session.link.log?.('warn', 'replica-refused', {
      replica: this.#address,
      error: error.reply.text,
      meaning: 'the replica lacks data until that is resolved; the data in the cluster is unaffected',
    });
  }

  onSnapshotFailed({ message }: ErrorReply): void {
    if (this.#refusals.onSnapshotFailed(this.#address) < failuresMax) return;
    const detail = `${failingSnapshots.cause} (${message})`;
    this.onRefused(new ReplicaRefused(failingSnapshots, detail), failureHoldMs);
  }

  *#holds(sender: Sender, { error: { key }, at, holdMs }: Refusal): Steps<boolean> {
    const elapsedMs = this.#node.monotonic() - at;
    if (elapsedMs >= holdMs) return false;
    if (key === undefined || elapsedMs < deletedKeyHoldMs) return true;
    const options = withoutValue({ isUntouched: true });
    return (
      (yield* sender.request<Row | undefined>((done) => this.#node.read(key, options, done))) !== undefined
    );
  }
}
