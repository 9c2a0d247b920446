/**
 * Numbers the updates for which this node is the origin, and tracks the lowest unanswered one, overall and in
 * each slot. Leaders drop the receipts below them.
 */

import { youngCopy } from '../../base/young-map.ts';

/** An unanswered request. It is a node of two linked lists, both in order of numbers: of all, and of its slot. */
export class RequestNumber {
  readonly number: number;
  readonly slot: number;
  previous: RequestNumber | undefined = undefined;
  next: RequestNumber | undefined = undefined;
  /** A slot's list is circular: its first request follows its last. */
  previousInSlot: RequestNumber = this;
  nextInSlot: RequestNumber = this;

  constructor(number: number, slot: number) {
    this.number = number;
    this.slot = slot;
  }
}

export class RequestNumbers {
  #next = 1;
  #first: RequestNumber | undefined = undefined;
  #last: RequestNumber | undefined = undefined;
  #firstInSlot: Map<number, RequestNumber> = new Map();

  /** All requests below this number have been answered. */
  get lowest(): number {
    return this.#first?.number ?? this.#next;
  }

  /** Like `lowest`, for the requests of one slot. */
  lowestIn(slot: number): number {
    return this.#firstInSlot.get(slot)?.number ?? this.#next;
  }

  hasOpen(slot: number): boolean {
    return this.#firstInSlot.has(slot);
  }

  open(slot: number): RequestNumber {
    const request = new RequestNumber(this.#next++, slot);
    request.previous = this.#last;
    if (this.#last === undefined) this.#first = request;
    else this.#last.next = request;
    this.#last = request;
    const first = this.#firstInSlot.get(slot);
    if (first === undefined) this.#firstInSlot.set(slot, request);
    else {
      request.previousInSlot = first.previousInSlot;
      request.nextInSlot = first;
      first.previousInSlot.nextInSlot = request;
      first.previousInSlot = request;
    }
    return request;
  }

  /** See `youngCopy`. */
  tick(): void {
    this.#firstInSlot = youngCopy(this.#firstInSlot);
  }

  /** Call it once for each request, when it is answered. */
  close(request: RequestNumber): void {
    const { slot, previous, next, previousInSlot, nextInSlot } = request;
    if (previous === undefined) this.#first = next;
    else previous.next = next;
    if (next === undefined) this.#last = previous;
    else next.previous = previous;
    previousInSlot.nextInSlot = nextInSlot;
    nextInSlot.previousInSlot = previousInSlot;
    if (nextInSlot === request) this.#firstInSlot.delete(slot);
    else if (this.#firstInSlot.get(slot) === request) this.#firstInSlot.set(slot, nextInSlot);
    // A request that was promoted to the old generation must not keep its successors alive.
    request.previous = request.next = undefined;
    request.previousInSlot = request.nextInSlot = request;
  }
}
