/**
 * The borrower's side of loans: the slots that this node has borrowed as the wide leader, and when it returns them. See
 * "Loans" in docs/internals/cross-slot.md.
 *
 * Loans are held in memory, for as long as no other node commits a wide record.
 */

import { ByteWriter } from '../../../base/bytes.ts';
import type { CodedError } from '../../../base/errors.ts';
import { compareBallots } from '../../../paxos/ballot.ts';
import { type ConsensusRecord, compareRecords } from '../../../replica/consensus-record.ts';
import { WIDE_SLOT } from '../../../ring/slots.ts';
import { rowKeySlot } from '../../../rows/key.ts';
import type { UpdateDone } from '../../api/api.ts';
import type { Leadership } from '../../consensus/leadership.ts';
import type { SlotConsensus } from '../../consensus/slot-consensus.ts';
import type { NodeContext } from '../../shared/context.ts';
import { backgroundConcurrency } from '../../shared/in-flight-requests.ts';
import { returnedFor } from '../../shared/returned-request.ts';
import { mayCrossSlots, sharesWideReplicas } from '../../shared/wide.ts';

/** A batch waits for its loans until none has arrived for this long, in milliseconds. */
const waitMs = 100;
/** A slot's earlier rows are usually applied by the second request. */
const requestsPerLoanMax = 3;
const inFlightMax = { loans: 256, returns: 64 };
const idleMsDefault = 60_000;
/** A slot is returned after this many consecutive transactions on it alone, over a sixtieth of the idle time. */
const singleUsesMax = 16;

/** The arguments that ask for a loan. The reply is its number, or null if the borrower must ask again. */
const lendArguments: readonly Uint8Array[] = [];

/** Returns the arguments that end a loan, if it is still the slot's latest. */
function returnArguments(number: number): readonly Uint8Array[] {
  const writer = new ByteWriter(6);
  writer.u48(number);
  return [writer.take()];
}

/** Times are monotonic milliseconds. */
interface Loan {
  readonly number: number;
  usedAt: number;
  /** When a transaction last used the slot together with another, and how many have used it alone since. */
  sharedAt: number;
  singleUses: number;
}

export type BorrowDone = (error: CodedError | undefined) => void;

interface LoanRequest {
  waiters: BorrowDone[];
  /** No batch waits for it any more. */
  isSlow: boolean;
}

/** A loan that is no longer used. */
interface Return {
  readonly number: number;
  /** The latest record that may have been computed under the loan. */
  lastRecord: number;
  state: 'awaiting-record' | 'ready' | 'sent';
}

/** Sends a `LOAN_TRANSACTION` to the leader of a slot. */
export type SendLoanRequest = (slot: number, args: readonly Uint8Array[], done: UpdateDone) => void;

export class Loans {
  leadership: Leadership;
  /** The slots that the running batch has read. They are kept until it ends, or it might never hold all at once. */
  inUse: ReadonlySet<number> | undefined = undefined;
  readonly #context: NodeContext;
  readonly #consensus: SlotConsensus;
  readonly #send: SendLoanRequest;
  readonly #idleMs: number;
  readonly #held: Map<number, Loan> = new Map();
  readonly #requests: Map<number, LoanRequest> = new Map();
  /** The slots whose requests have not been sent yet. */
  readonly #unsent: Set<number> = new Set();
  #isSending = false;
  /** The slots to stop using at the next tick. */
  readonly #unwanted: Set<number> = new Set();
  readonly #returns: Map<number, Return> = new Map();
  #returnsInFlight = 0;
  #isRecordRequested = false;
  #progressAt = 0;
  #scanAt = 0;
  /** True once a member has spoken protocol 6, so that lenders may have ignored their loans. */
  #isVoid = false;

  constructor(context: NodeContext, consensus: SlotConsensus, leadership: Leadership, send: SendLoanRequest) {
    this.leadership = leadership;
    this.#context = context;
    this.#consensus = consensus;
    this.#send = send;
    this.#idleMs = context.limits.loanIdleMs ?? idleMsDefault;
    leadership.borrowed = this.#held;
  }

  /**
   * Keeps the loans under a new ballot, unless another leader may have committed a record since the previous one. Without
   * a record, it cannot have written or returned a slot.
   * @returns false if the slots must be borrowed again
   */
  continueUnder(next: Leadership): boolean {
    const { ballot, prepared } = this.leadership;
    const found = next.prepared.recovered.get(WIDE_SLOT);
    if (found === undefined || this.#isVoid) return false;
    const isOwn = compareBallots(found.ballot, ballot) === 0;
    if (!isOwn && compareRecords(found, prepared.recovered.get(WIDE_SLOT)) !== 0) return false;
    this.leadership = next;
    next.borrowed = this.#held;
    // A record in doubt may have outdated the cached versions, which are tied to these objects.
    for (const [slot, loan] of this.#held) this.#held.set(slot, { ...loan });
    for (const each of this.#returns.values()) each.lastRecord = 0;
    return true;
  }

  get count(): number {
    return this.#held.size;
  }

  /** Returns an object that identifies the slot's loan, or undefined if it is not held. */
  loanOf(slot: number): object | undefined {
    return this.#held.get(slot);
  }

  /** Calls `done` once the slot is held, or with the error for the transactions that need it. */
  borrow(slot: number, done: BorrowDone): void {
    const known = this.#requests.get(slot);
    if (this.#held.has(slot)) done(undefined);
    else if (known?.isSlow === true) done(returnedFor('slot-busy'));
    else if (known !== undefined) known.waiters.push(done);
    else {
      this.#progressAt = this.#context.now();
      this.#returns.delete(slot);
      this.#requests.set(slot, { waiters: [done], isSlow: false });
      this.#unsent.add(slot);
      this.#sendRequests();
    }
  }

  /** It does not recurse, however many requests fail at once. */
  #sendRequests(): void {
    if (this.#isSending) return;
    this.#isSending = true;
    const concurrency = backgroundConcurrency(inFlightMax.loans, this.#context.limits.requestsMax);
    for (const slot of this.#unsent) {
      if (this.#requests.size - this.#unsent.size >= concurrency) break;
      this.#unsent.delete(slot);
      this.#request(slot, requestsPerLoanMax);
    }
    this.#isSending = false;
  }

  #request(slot: number, requestsLeft: number): void {
    this.#send(slot, lendArguments, (error, number) => {
      if (error === undefined && typeof number !== 'number' && requestsLeft > 1) {
        this.#request(slot, requestsLeft - 1);
        return;
      }
      const { waiters } = this.#requests.get(slot)!;
      this.#requests.delete(slot);
      if (typeof number === 'number') this.#onGranted(slot, number);
      const failure = typeof number === 'number' ? undefined : (error ?? returnedFor('slot-busy'));
      for (const waiter of waiters) waiter(failure);
      this.#sendRequests();
    });
  }

  #onGranted(slot: number, number: number): void {
    const now = this.#context.now();
    this.#context.counters.loans++;
    this.#progressAt = now;
    this.#held.set(slot, { number, usedAt: now, sharedAt: now, singleUses: 0 });
  }

  /** Records that a transaction has read these slots, each listed once. */
  used(slots: ReadonlySet<number>): void {
    const now = this.#context.now();
    for (const slot of slots) {
      const loan = this.#held.get(slot);
      if (loan === undefined) continue;
      loan.usedAt = now;
      if (slots.size > 1) {
        loan.sharedAt = now;
        loan.singleUses = 0;
        this.#unwanted.delete(slot);
      } else if (++loan.singleUses >= singleUsesMax && now - loan.sharedAt >= this.#idleMs / 60) {
        this.#unwanted.add(slot);
      }
    }
  }

  /** Starts returning a slot, unless a transaction over several slots uses it first. */
  giveBack(slot: number): void {
    this.#unwanted.add(slot);
  }

  isReturning(slot: number): boolean {
    return this.#unwanted.has(slot) || this.#returns.has(slot);
  }

  /**
   * Call it with each committed record. One that follows a slot's last use shows that this node still led then, and
   * if it has none of the slot's rows, no later record will.
   */
  onCommitted({ number, rows }: ConsensusRecord): void {
    if (this.#returns.size === 0) return;
    const carried = new Set(rows.map(({ rowKey }) => rowKeySlot(rowKey)));
    for (const [slot, each] of this.#returns)
      if (each.state === 'awaiting-record' && number > each.lastRecord && !carried.has(slot))
        each.state = 'ready';
  }

  tick(now: number): void {
    const { links, plans, self, wideRoundTripMs } = this.#context;
    const isLeader = this.#consensus.isLeader(this.leadership);
    const isDeposed = !isLeader && plans.of(WIDE_SLOT).primary !== self;
    if (this.#requests.size > 0 && (isDeposed || now - this.#progressAt >= waitMs + 6 * wideRoundTripMs))
      this.#stopWaiting();
    this.#isVoid ||= links.hasOlderPeer;
    if (!isLeader) return;
    if (now >= this.#scanAt) this.#findIdle(now);
    for (const slot of this.#unwanted)
      if (!this.#requests.has(slot) && this.inUse?.has(slot) !== true) this.#stopUsing(slot);
    if (this.#returns.size > 0) this.#sendReturns();
  }

  /** A slot that is busy with a long command must not hold up the transactions of other slots. */
  #stopWaiting(): void {
    for (const request of [...this.#requests.values()]) {
      const { waiters } = request;
      request.isSlow = true;
      request.waiters = [];
      for (const waiter of waiters) waiter(returnedFor('slot-busy'));
    }
  }

  /** Linearizable reads of a slot with other replicas go to the wide leader while it is lent. */
  #findIdle(now: number): void {
    const context = this.#context;
    this.#scanAt = now + this.#idleMs / 60;
    for (const [slot, { usedAt }] of this.#held) {
      const isIdle = now - usedAt >= this.#idleMs && !sharesWideReplicas(context, slot);
      if (isIdle || !mayCrossSlots(context)) this.#unwanted.add(slot);
    }
  }

  #stopUsing(slot: number): void {
    const loan = this.#held.get(slot);
    this.#unwanted.delete(slot);
    if (loan === undefined) return;
    this.#held.delete(slot);
    this.#returns.set(slot, {
      number: loan.number,
      lastRecord: this.leadership.number,
      state: 'awaiting-record',
    });
  }

  #sendReturns(): void {
    const concurrency = backgroundConcurrency(inFlightMax.returns, this.#context.limits.requestsMax);
    const { committedNumber, pending } = this.leadership;
    for (const [slot, each] of this.#returns) {
      if (this.#returnsInFlight >= concurrency) return;
      if (each.state === 'ready') this.#sendReturn(slot, each);
      // Rows that cannot be delivered stay pending, and another record would carry them again.
      else if (
        each.state === 'awaiting-record' &&
        (each.lastRecord >= committedNumber || pending.length === 0)
      )
        this.#requestRecord();
    }
  }

  /** If it fails, the slot stays lent, and its next request borrows it again. */
  #sendReturn(slot: number, each: Return): void {
    each.state = 'sent';
    this.#returnsInFlight++;
    this.#send(slot, returnArguments(each.number), () => {
      this.#returnsInFlight--;
      if (this.#returns.get(slot) === each) this.#returns.delete(slot);
    });
  }

  /** Makes the wide leader commit a record, by returning a loan that does not exist. */
  #requestRecord(): void {
    if (this.#isRecordRequested) return;
    this.#isRecordRequested = true;
    this.#send(WIDE_SLOT, returnArguments(0), () => {
      this.#isRecordRequested = false;
    });
  }
}
