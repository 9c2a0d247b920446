/** Sends the requests that serve many reads or writes at once; see the role `shared` in `request.ts`. */

import type { RowKey } from '../../../rows/key.ts';
import { rowKeySlot } from '../../../rows/key.ts';
import type { UpdateDone } from '../../api/api.ts';
import type { Operation } from '../../execution/operation.ts';
import { readOperation } from '../../execution/operation.ts';
import type { LoggedLane } from '../dependencies.ts';
import type { Environment } from '../environment.ts';
import { roundTripMsOf } from '../environment.ts';
import type { Group } from '../layout.ts';
import { type LoanKey, loanKeyOf } from '../loan-key.ts';
import type { GroupReplica } from '../replica/group-replica.ts';
import type { Outages } from './outages.ts';
import type { BarrierSender, GroupBarrier } from './read-barriers.ts';
import { ReadBarriers } from './read-barriers.ts';
import type { LogRequest } from './request.ts';
import { controlOperation, SHARED_TIMEOUT_SHARE } from './request.ts';
import type { RequestTable } from './request-table.ts';
import type { SharedSender } from './shared-reads.ts';
import { SharedReads } from './shared-reads.ts';
import type { WriteSender } from './shared-writes.ts';
import { SharedWrites } from './shared-writes.ts';

/** A barrier's request is never sent as an attempt. Its stream only asks for the commit index. */
const barrierOperation = readOperation('', { r: 1, w: 1, strict: true });

export class SharedRequests implements BarrierSender, SharedSender, WriteSender {
  readonly reads: SharedReads;
  readonly writes: SharedWrites;
  readonly #environment: Environment;
  readonly #table: RequestTable;
  readonly #outages: Outages;
  readonly #replicaOf: (group: Group) => GroupReplica | undefined;
  readonly #barriers: ReadBarriers;

  constructor(
    environment: Environment,
    table: RequestTable,
    outages: Outages,
    replicaOf: (group: Group) => GroupReplica | undefined,
  ) {
    this.#environment = environment;
    this.#table = table;
    this.#outages = outages;
    this.#replicaOf = replicaOf;
    this.#barriers = new ReadBarriers(environment, this);
    this.reads = new SharedReads(environment, this);
    this.writes = new SharedWrites(environment, table, this);
  }

  /** A round trip to another site could outlast the short timeout. */
  isPrompt(group: Group): boolean {
    const { context } = this.#environment;
    const hasLeader = this.#table.streams.get(group.id)?.search.state === 'following';
    return (
      hasLeader &&
      !context.inFlight.closed &&
      (context.interSiteRoundTripMs === 0 || roundTripMsOf(context, group) === 0)
    );
  }

  joinBarrier(lane: LoggedLane, group: Group, rowKey: RowKey): GroupBarrier | undefined {
    const slot = rowKeySlot(rowKey);
    const replica = this.#replicaOf(group);
    if (replica === undefined || !this.isPrompt(group) || !replica.serves(lane, slot)) return undefined;
    // No leader will return this read to say that a loan has ended, so the origin learns it from its own replica.
    const { lent } = this.#table.streamOf(group);
    if (lent.size > 0) lent.delete(loanKeyOf(lane, slot));
    return this.#barriers.join(lane, replica, rowKey);
  }

  askPosition(group: Group, units: readonly LoanKey[], done: (index: number | undefined) => void): void {
    const request = this.#newRead(barrierOperation, (_, reply) =>
      done(typeof reply === 'number' ? reply : undefined),
    );
    request.mode = 'local';
    request.readLoanKeys = units;
    this.send(request, group);
  }

  lookUp(group: Group, keys: Uint8Array, done: (reply: Uint8Array | undefined) => void): void {
    const operation = controlOperation({ type: 'look-up' }, keys);
    const request = this.#newRead(operation, (_, reply) =>
      done(reply instanceof Uint8Array ? reply : undefined),
    );
    request.mode = 'read';
    this.send(request, group);
  }

  #newRead(operation: Operation, done: UpdateDone): LogRequest {
    const timeoutMs = SHARED_TIMEOUT_SHARE * this.#environment.context.limits.requestTimeoutMs;
    return this.#table.create('shared', this.#environment.lane('cluster'), operation, { timeoutMs }, done);
  }

  send(request: LogRequest, group: Group): void {
    request.group = group;
    if (this.isPrompt(group) && this.#outages.isLive(request))
      this.#table.streamOf(group).add(request, request.startedAt);
    else this.#table.abandon(request);
  }

  /** Abandons the requests that this iteration has collected. The node must have closed its table of in-flight requests. */
  stop(): void {
    this.#barriers.run();
    this.reads.run();
    this.writes.run();
  }
}
