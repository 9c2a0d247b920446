/** Identifies a connection to the node, so that its pipelined requests take effect in order within each group. */

/** Callers only create it, and pass it as `RequestOptions.order`. */
export class ConnectionOrder {
  /** The latest unanswered request for each group. */
  readonly latest: (object | undefined)[] = [];
  /** The epoch whose groups index `latest`. */
  epoch = 0;
  /** The requests that wait until those of that epoch are answered. */
  later: object[] = [];
  /** The number of unanswered requests, without `later`, and of the writes among them. */
  requests = 0;
  writes = 0;
}
