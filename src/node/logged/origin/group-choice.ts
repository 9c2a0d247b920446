/** Chooses the group that runs a request and the mode in which it runs, and learns from the requests that leaders return. */

import { CodedError } from '../../../base/errors.ts';
import { NO_DATABASES } from '../../../ring/databases.ts';
import { slotOf, WIDE_SLOT } from '../../../ring/slots.ts';
import type { ReturnReason } from '../../execution/remote/returned-request.ts';
import type { Environment } from '../environment.ts';
import { roundTripMsOf } from '../environment.ts';
import type { Group } from '../layout.ts';
import { slotsOfDatabases } from '../layout.ts';
import { comparesReplicas } from '../leader/latest-rows.ts';
import { type LoanKey, loanKeyOf } from '../loan-key.ts';
import type { GroupReplica } from '../replica/group-replica.ts';
import { joinConnection } from './connection-queue.ts';
import type { LogRequest, RequestMode } from './request.ts';
import type { RequestTable } from './request-table.ts';

/** A request that keeps being returned waits so many milliseconds, for a loan or an epoch to arrive. */
const pauseMs = 10;
/** One that needs an unavailable key waits longer, because each return costs an entry. */
const unavailablePauseMs = 50;
/** After so many returns, the wide leader has to run it. */
const returnsMax = 6;
/** A read of more keys runs at a leader. */
const snapshotKeysMax = 1024;

export class GroupChoice {
  readonly #environment: Environment;
  readonly #table: RequestTable;
  /** The partitions that this origin's writes across groups have had the wide leader borrow, until it reports otherwise. */
  readonly #borrowed: Set<LoanKey> = new Set();

  constructor(environment: Environment, table: RequestTable) {
    this.#environment = environment;
    this.#table = table;
  }

  #ownerOf({ plans }: LogRequest, slot: number): Group | undefined {
    return this.#environment.layout.ownerOf(plans.of(slot));
  }

  /** Returns the owner of a request's first key. */
  homeOf(request: LogRequest): Group | undefined {
    return this.#ownerOf(request, request.slot);
  }

  /** Finds out whether a request's keys span groups, and gives it its place among those of its connection. */
  place(request: LogRequest): void {
    const { lane, operation, options } = request;
    const home = this.homeOf(request);
    const maySpan = options.spansSlots === true && this.#environment.layout.groups.size > 1;
    if (operation.kind === 'update' && (operation.isReadOnly || maySpan)) {
      try {
        request.transaction = lane.transactions.prepare(operation, 'log');
      } catch (error) {
        // The leader reports it, in the order of the connection.
        if (!(error instanceof CodedError)) throw error;
      }
      const keys = request.transaction?.keys ?? [];
      request.mayBorrow = maySpan && keys.some((key) => this.#ownerOf(request, slotOf(key)) !== home);
      const databases = request.transaction?.databases ?? NO_DATABASES;
      if (request.mayBorrow && !operation.isReadOnly)
        for (const key of keys) this.#borrowed.add(loanKeyOf(lane, slotOf(key)));
      // A read-only transaction of one key goes to the leader. It may be the read of a large collection, whose index only the
      // leader has.
      request.mayReadLocally = keys.length > 1 && keys.length <= snapshotKeysMax && databases.size === 0;
      if (maySpan && databases.size > 0)
        request.mayBorrow ||= slotsOfDatabases(lane, databases).some(
          (slot) => this.#ownerOf(request, slot) !== home,
        );
    }
    joinConnection(request, request.mayBorrow ? 0 : (home?.number ?? 0));
  }

  /** Returns undefined if the group no longer exists. */
  groupOf(request: LogRequest): Group | undefined {
    if (request.role === 'control') return this.#environment.layout.groups.get(request.group!.id);
    if (request.mayBorrow) return this.#ownerOf(request, WIDE_SLOT);
    const home = this.homeOf(request);
    if (home === undefined || !this.#seemsLent(request, home)) return home;
    const wide = this.#ownerOf(request, WIDE_SLOT);
    // The loan may have ended since the owner reported it. A first attempt therefore goes to the owner rather than wait for
    // the wide group to elect a leader.
    return request.returns > 0 || (wide && this.#table.streamOf(wide).search.leader) !== undefined
      ? wide
      : home;
  }

  /**
   * A request for one slot follows only the owner's report. After an occasional MSET over random keys, the loans soon end, and
   * the wide leader would have to return a GET or SET for each of them.
   */
  #seemsLent({ lane, slot, options, operation }: LogRequest, home: Group): boolean {
    const { lent } = this.#table.streamOf(home);
    if (lent.size > 0 && lent.has(loanKeyOf(lane, slot))) return true;
    return options.spansSlots === true && !operation.isReadOnly && this.#borrowed.has(loanKeyOf(lane, slot));
  }

  /** @param replica this node's replica of the request's group */
  modeOf(request: LogRequest, replica: GroupReplica | undefined): RequestMode {
    const { operation, previous, options, lane, slot, mayReadLocally } = request;
    if (!operation.isReadOnly) return 'logged';
    if (options.wait !== undefined) return 'read';
    // A read behind an unanswered write of its connection follows that write to the leader, and leaves a receipt. The
    // connection's later writes need not wait for it: if the read is repeated, the receipt answers it, so it does not see
    // them.
    if (previous?.mode === 'logged' && options.order!.writes > 0) return 'logged';
    // A read behind one at the leader goes there too, so that both can be in flight together. In another mode, it would have
    // to wait for the answer to its predecessor (`Router.dispatch`).
    if (previous?.mode === 'read') return 'read';
    if (!mayReadLocally || comparesReplicas(operation.policy, lane)) return 'read';
    return replica?.serves(lane, slot) ? 'local' : 'read';
  }

  /** Records why a leader has returned a request, so that the next choice is better. */
  returned(request: LogRequest, reason: ReturnReason | undefined): void {
    const { context } = this.#environment;
    const home = this.homeOf(request);
    const lent = home && this.#table.streamOf(home).lent;
    const loanKey = loanKeyOf(request.lane, request.slot);
    if (reason === 'out-of-order') return;
    request.returnReason = reason;
    // If one of those loans has ended, the others are probably brief too.
    if (reason === 'moved' && this.#borrowed.has(loanKey)) this.#borrowed.clear();
    if (reason === 'lent') lent?.add(loanKey);
    else if (reason === 'moved') lent?.delete(loanKey);
    else if (reason === 'wide') request.mayBorrow = true;
    if (++request.returns <= 2) return;
    request.resumeAt = context.now() + (reason === 'unavailable' ? unavailablePauseMs : pauseMs);
    request.mayBorrow ||=
      reason === 'lent' && request.returns > (roundTripMsOf(context, request.group!) > 0 ? 0 : returnsMax);
  }
}
