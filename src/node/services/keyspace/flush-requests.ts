/** Chooses how a flush is ordered in the logs, and starts it. See docs/internals/flushes.md. */

import type { ByteString } from '../../../base/bytes.ts';
import { CodedError } from '../../../base/errors.ts';
import { isLinearizablePolicy, isLoggedPolicy, type Policy, policyFor } from '../../../policy/policy.ts';
import { ALL_DATABASES, databasePrefix } from '../../../ring/databases.ts';
import { WIDE_KEY } from '../../../ring/slots.ts';
import type { Timestamp } from '../../../rows/row.ts';
import type { FlushDone, RequestOptions, UpdateDone, UpdateReply, WriteProgress } from '../../api/api.ts';
import { flushWOf } from '../../cluster/policies/policies.ts';
import {
  decodeFlushReply,
  encodeFlushHeader,
  FLUSHING_PREFIX,
} from '../../execution/transactions/flushing.ts';
import type { CommitFlush } from '../../logged/origin/flush.ts';
import type { Updates } from '../../requests/updates.ts';
import { ClusterFlush, type LogFlush } from './cluster-flush.ts';
import type { KeyspaceLane } from './dependencies.ts';

export class FlushRequests {
  readonly #lane: KeyspaceLane;
  readonly #updates: Updates;
  readonly #refusal: () => CodedError | undefined;

  /** @param refusal returns why the node admits no request now */
  constructor(lane: KeyspaceLane, updates: Updates, refusal: () => CodedError | undefined) {
    this.#lane = lane;
    this.#updates = updates;
    this.#refusal = refusal;
  }

  /** See `NodeApi.flush`. */
  flush(options: RequestOptions, done: FlushDone, database: number | undefined): void {
    const lane = this.#lane;
    const databases = database === undefined ? ALL_DATABASES : [database];
    const log: LogFlush = (deadline, onFlush, logged) => {
      const onMark = (mark: Timestamp): void => onFlush({ mark, databases }, false);
      const commit: CommitFlush = (committed) =>
        this.#commit(databases, options.timeoutMs === undefined ? undefined : deadline, committed);
      if (!this.#isTransaction(options.policy)) lane.groups.flush(database, deadline, onMark, logged);
      else if (lane.topology.hasSites && lane.node.policies.linearizable !== 'all')
        lane.groups.flush(database, deadline, onMark, logged, commit);
      else
        commit((mark) => {
          if (!(mark instanceof CodedError))
            onFlush({ mark, databases }, lane.node.policies.linearizable === 'all');
          logged(mark instanceof CodedError ? mark : undefined);
        });
    };
    this.#start(log, options, done);
  }

  /**
   * Returns true if a plain flush runs as a transaction, which needs a majority of every group that has keys of its database.
   * Linearizable keys always get that. The other logged keys get it while it can succeed, and the rest do not use the logs.
   */
  #isTransaction(override: Policy | undefined): boolean {
    const { topology, groups, n } = this.#lane;
    const { policies } = this.#lane.node;
    // Only a transaction has a record in the change feed.
    if (policies.feed.isOn) return true;
    if (override === undefined ? policies.linearizable !== 'none' : isLinearizablePolicy(override, n))
      return true;
    return (
      !topology.hasSites &&
      isLoggedPolicy(override ?? policies.defaultPolicy, n) &&
      groups.report.mayAllCommit
    );
  }

  /** @param deadline undefined for that of any update */
  #commit(
    databases: readonly number[],
    deadline: number | undefined,
    done: (mark: Timestamp | CodedError) => void,
  ): void {
    const lane = this.#lane;
    const options: RequestOptions = {
      policy: { ...policyFor('PC/EC', lane.n), conflicts: 'last-write-wins', leaderless: false },
      spansSlots: true,
      ...(deadline === undefined ? {} : { timeoutMs: deadline - lane.node.now() }),
    };
    const key = databasePrefix(databases[0]!) || WIDE_KEY;
    this.#send(key, '', [], databases, options, (error, reply) =>
      done(error === undefined ? decodeFlushReply(reply).flush!.mark : flushErrorOf(error)),
    );
  }

  /** Runs an update with `RequestOptions.flushes`. */
  update(
    key: ByteString,
    name: string,
    args: readonly Uint8Array[],
    options: RequestOptions,
    done: UpdateDone,
  ): void {
    let result: readonly [UpdateReply, WriteProgress | undefined] = [null, undefined];
    const log: LogFlush = (_, onFlush, logged) =>
      this.#send(key, name, args, options.flushes ?? [], options, (error, reply, progress) => {
        if (error === undefined) {
          const { flush, inner } = decodeFlushReply(reply);
          result = [inner, progress];
          if (flush !== undefined) onFlush(flush, this.#lane.node.policies.linearizable === 'all');
        }
        logged(error);
      });
    this.#start(log, options, (error) =>
      error === undefined ? done(undefined, ...result) : done(error, null, undefined),
    );
  }

  #send(
    key: ByteString,
    name: string,
    args: readonly Uint8Array[],
    databases: readonly number[],
    options: RequestOptions,
    done: UpdateDone,
  ): void {
    const header = encodeFlushHeader(this.#lane.node.identity.highest(), databases);
    this.#updates.update(key, FLUSHING_PREFIX + name, [header, ...args], options, false, done);
  }

  #start(log: LogFlush, { policy, timeoutMs }: RequestOptions, done: FlushDone): void {
    const lane = this.#lane;
    const refusal = this.#refusal();
    if (refusal !== undefined) {
      done(new CodedError(refusal.code, 'fail', refusal.message));
      return;
    }
    const { flushW, flushWLeast } = lane.node.policies;
    const [most, least] = policy === undefined ? [flushW, flushWLeast] : [flushWOf(policy, lane.n), policy.w];
    const deadline = lane.node.now() + (timeoutMs ?? lane.node.limits.requestTimeoutMs);
    new ClusterFlush(lane, log, most, least, deadline, done).start();
  }
}

/** The error of an update speaks of a key. */
function flushErrorOf({ code, outcome, message }: CodedError): CodedError {
  if (outcome === 'unknown')
    return new CodedError(
      code,
      outcome,
      `the flush was not confirmed (${code}); it may take effect, entirely or not at all; flush again`,
    );
  return new CodedError(code, outcome, message.replace('nothing was written', 'nothing was flushed'));
}
