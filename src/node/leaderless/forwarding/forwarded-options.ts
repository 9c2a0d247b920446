/** How a coordinator extends the deadline of a request. See "Long commands" in docs/internals/requests.md. */

/** The side that waits for a request, if it accepts a later deadline. */
export interface Requester {
  /** Reports that the request has this long from now. Returns false if nobody waits for it any more. */
  extendDeadline(milliseconds: number): boolean;
}
