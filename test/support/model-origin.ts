/**
 * The origin of the requests in `strict-model.ts`: a node that is no replica and never dies. See "Retries" in
 * docs/internals/consensus.md. Its attempts reach each node in order, but arbitrarily late. A reply arrives at
 * once, unless the origin has moved on.
 */

export interface Attempt<Request> {
  readonly request: Request;
  readonly to: number;
  /** The target's fence counter, as the origin last heard it. */
  readonly fence: number;
  readonly isInDoubt: boolean;
}

export class Origin<Request> {
  /** The latest attempt of each unanswered request. */
  readonly open: Map<Request, Attempt<Request>> = new Map();
  /** The attempts that each node has not read yet. */
  readonly unread: Attempt<Request>[][];
  readonly #fences: number[];

  constructor(nodes: number) {
    this.unread = Array.from({ length: nodes }, () => []);
    this.#fences = new Array(nodes).fill(0);
  }

  send(request: Request, to: number, isInDoubt: boolean): void {
    const attempt = { request, to, fence: this.#fences[to]!, isInDoubt };
    this.open.set(request, attempt);
    this.unread[to]!.push(attempt);
  }

  /** Handles a reply. Returns true if it answers the request; after a refusal, the origin tries again. */
  hear(attempt: Attempt<Request>, state: 'ok' | 'fail' | 'unknown', fence: number): boolean {
    const { request, to, isInDoubt } = attempt;
    if (this.open.get(request) !== attempt) return false;
    this.#fences[to] = fence;
    if (state === 'ok') return this.open.delete(request);
    this.send(request, to, isInDoubt || state === 'unknown');
    return false;
  }
}
