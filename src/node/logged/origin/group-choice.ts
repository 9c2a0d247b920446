/**
 * Chooses the group that runs a request: the owner of its first key, or the wide group.
 * What the origin knows about loans is only a hint. If the choice is wrong, the leader returns the request and says why.
 */

import { CodedError } from '../../../base/errors.ts';
import { NO_DATABASES } from '../../../ring/databases.ts';
import { slotOf, WIDE_SLOT } from '../../../ring/slots.ts';
import type { ReturnReason } from '../../execution/remote/returned-request.ts';
import type { Transaction } from '../../execution/transactions/transaction.ts';
import { type Environment, liveCountOf } from '../environment.ts';
import { type Group, slotsOfDatabases } from '../layout.ts';
import { type LoanKey, loanKeyOf } from '../loan-key.ts';
import type { KeyedRequest } from './keyed-request.ts';
import type { LogRequest, Requests } from './request.ts';

/** The most keys of a read-only transaction that the origin executes itself. A larger one runs at a leader. */
const snapshotKeysMax = 1024;

export class GroupChoice {
  readonly #environment: Environment;
  readonly #table: Requests;
  /** The loan keys that the wide leader has probably borrowed for this origin's wide writes. */
  readonly #borrowed: Set<LoanKey> = new Set();

  constructor(table: Requests) {
    this.#environment = table.environment;
    this.#table = table;
  }

  #ownerOf({ plans }: KeyedRequest, slot: number): Group | undefined {
    return this.#environment.layout.ownerOf(plans.of(slot));
  }

  firstOwnerOf(request: KeyedRequest): Group | undefined {
    return this.#ownerOf(request, request.slot);
  }

  /**
   * Sets `mayBorrow` and `mayReadLocally` of an update from its declared keys. Returns its transaction, or undefined if the
   * keys do not matter, as for a write that cannot span groups.
   */
  inspectKeys(request: KeyedRequest, firstOwner: Group | undefined): Transaction | undefined {
    const { lane, operation, options } = request;
    const maySpan = options.spansSlots === true && this.#environment.layout.groups.size > 1;
    if (!operation.isReadOnly && !maySpan) return undefined;
    let transaction: Transaction | undefined;
    try {
      transaction = lane.transactions.prepare(operation, 'log');
    } catch (error) {
      // The leader will meet the same error, and report it in the order of the connection's requests.
      if (!(error instanceof CodedError)) throw error;
    }
    if (transaction !== undefined)
      transaction.isUntouched = operation.isReadOnly && options.isUntouched === true;
    const keys = transaction?.keys ?? [];
    const databases = transaction?.databases ?? NO_DATABASES;
    request.mayBorrow = maySpan && keys.some((key) => this.#ownerOf(request, slotOf(key)) !== firstOwner);
    if (request.mayBorrow && !operation.isReadOnly)
      for (const key of keys) this.#borrowed.add(loanKeyOf(lane, slotOf(key)));
    // Without `prefersReplica`, a read-only transaction of one key is likely to read a large collection, whose index only the leader has.
    const isOfRows = keys.length > 1 || options.prefersReplica === true;
    request.mayReadLocally = isOfRows && keys.length <= snapshotKeysMax && databases.size === 0;
    if (maySpan && databases.size > 0)
      request.mayBorrow ||= slotsOfDatabases(lane, databases).some(
        (slot) => this.#ownerOf(request, slot) !== firstOwner,
      );
    return transaction;
  }

  /** Returns undefined if the request's site has been removed, so that no group there owns the key. */
  groupOf(request: KeyedRequest): Group | undefined {
    if (request.mayBorrow) return this.#ownerOf(request, WIDE_SLOT);
    const firstOwner = this.firstOwnerOf(request);
    if (firstOwner === undefined || !this.#seemsLent(request, firstOwner)) return firstOwner;
    const wide = this.#ownerOf(request, WIDE_SLOT);
    // The loan may have ended since the origin learned of it. So if the wide group cannot run a request now, one that has not been
    // returned yet tries the owner. It would otherwise wait for an election, or fall back, without need.
    return request.returns > 0 || (wide !== undefined && this.#canRun(wide, request)) ? wide : firstOwner;
  }

  #canRun(group: Group, request: KeyedRequest): boolean {
    const hasLeader = this.#table.streamOf(group).search.leader !== undefined;
    return hasLeader && liveCountOf(this.#environment.context, group) >= request.quorumIn(group);
  }

  /**
   * A request for one slot takes its partition for lent only if the owner has said so. Only a write of several slots also relies
   * on `#borrowed`. After an occasional MSET over random keys, the loans soon end, and if GET and SET relied on `#borrowed`, the
   * wide leader would have to return one request for each of those partitions.
   */
  #seemsLent({ lane, slot, options, operation }: KeyedRequest, firstOwner: Group): boolean {
    const { lent } = this.#table.streamOf(firstOwner);
    if (lent.size > 0 && lent.has(loanKeyOf(lane, slot))) return true;
    return options.spansSlots === true && !operation.isReadOnly && this.#borrowed.has(loanKeyOf(lane, slot));
  }

  /** Returns true if a request is with the wide group only because its partition was lent some time ago. */
  reliesOnOldLoan(request: KeyedRequest): boolean {
    return !request.mayBorrow && !request.isLoanConfirmed && this.isWithWideLeader(request);
  }

  /** Returns true if a request is with the wide group because it may borrow, or because its partition is lent. */
  isWithWideLeader(request: KeyedRequest): boolean {
    if (request.mayBorrow) return true;
    const firstOwner = this.firstOwnerOf(request);
    return firstOwner !== undefined && firstOwner.id !== request.group?.id;
  }

  /** Makes the requests for a request's partition go to its owner, until that reports a loan again. */
  forgetLoan(request: KeyedRequest): void {
    this.learn(request, this.firstOwnerOf(request), 'moved');
  }

  /** Records what a returned request shows about the loan of its first key, so that later requests go to the right group. */
  learn({ lane, slot }: LogRequest, firstOwner: Group | undefined, reason: ReturnReason | undefined): void {
    const lent = firstOwner && this.#table.streamOf(firstOwner).lent;
    const loanKey = loanKeyOf(lane, slot);
    if (reason === 'lent') lent?.add(loanKey);
    else if (reason === 'moved') lent?.delete(loanKey);
    // If one loan in `#borrowed` has ended, the others have probably ended too.
    if (reason === 'moved' && this.#borrowed.has(loanKey)) this.#borrowed.clear();
  }
}
