/** Identifies a connection to the node, so that its pipelined requests take effect in order within each group. */

/** Callers only create it, and pass it as `RequestOptions.order`. */
export class ConnectionOrder {
  /** The latest unanswered request for each group. */
  readonly latest: (object | undefined)[] = [];
  /** The epoch in which those were made. */
  epoch = 0;
  /** The requests that wait until those of that epoch are answered, and the epoch of the first. */
  later: object[] = [];
  laterEpoch = 0;
  /** The number of unanswered requests, without `later`, and of the writes among them. */
  requests = 0;
  writes = 0;
  /** How many of those writes are shared and not in `latest` (`logged/origin/shared-writes.ts`), and the round that they joined. */
  sharedWrites = 0;
  sharedRound = 0;
  /** Until this monotonic time, each of its writes gets a request of its own. */
  aloneUntil = 0;
  /** How many of its next requests are sent one at a time, because their replies may be large (`logged/origin/flow-control.ts`). */
  serialCount = 0;
  /** Returns false while the client has too many unread replies for a large one. */
  readonly hasRoom: () => boolean;

  constructor(hasRoom: () => boolean = () => true) {
    this.hasRoom = hasRoom;
  }
}
