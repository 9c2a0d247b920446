/** Holds an origin's unanswered requests: a stream for each group, and the requests that wait to be dispatched to one. */

import type { Environment, Scheduled } from '../environment.ts';
import type { Group } from '../layout.ts';
import type { GroupReplica } from '../replica/group-replica.ts';
import { Stream } from './stream.ts';
import type { StreamRequest } from './stream-request.ts';

/** What the table needs of a request. `LogRequest` describes the members. */
export interface TableRequest extends StreamRequest {
  resumeAt: number;
  dispatch(): void;
  expire(now: number): void;
}

export class RequestTable<Request extends TableRequest> implements Scheduled {
  readonly environment: Environment;
  /** Returns this node's replica of a group, if the node is a member. */
  readonly replicaOf: (group: Group) => GroupReplica | undefined;
  /** The streams by the id of their group. */
  readonly streams: Map<number, Stream<Request>> = new Map();
  isScheduled = false;
  /** The number of unanswered requests, without the parked ones. */
  count = 0;
  /** The waiting requests that are dispatched at the end of this event-loop iteration. */
  #ready: Request[] = [];
  /** The waiting requests that have a deadline or a time to resume. `tick` removes those that no longer wait. */
  readonly #timed: Set<Request> = new Set();

  constructor(environment: Environment, replicaOf: (group: Group) => GroupReplica | undefined) {
    this.environment = environment;
    this.replicaOf = replicaOf;
  }

  streamOf(group: Group): Stream<Request> {
    return this.streams.getOrInsertComputed(
      group.id,
      () => new Stream(this.environment, group, this.replicaOf),
    );
  }

  /** Dispatches a request at the end of the iteration. */
  retry(request: Request): void {
    request.moveTo('waiting');
    this.#ready.push(request);
    this.environment.schedule(this);
  }

  get hasReady(): boolean {
    return this.#ready.length > 0;
  }

  run(): void {
    for (const request of this.#ready.splice(0)) if (request.phase === 'waiting') request.dispatch();
  }

  /** Makes `tick` watch the deadline and `resumeAt` of a waiting request. `Router.tick` watches the requests in streams. */
  watch(request: Request): void {
    this.#timed.add(request);
  }

  tick(now: number): void {
    const { inFlight } = this.environment.context;
    for (const request of this.#timed) {
      if (request.phase !== 'waiting') this.#timed.delete(request);
      else if (now >= request.deadline || inFlight.closed) request.expire(now);
      else if (request.resumeAt !== 0 && now >= request.resumeAt) this.#resume(request);
    }
  }

  /** Dispatches the requests that wait for their `resumeAt`, although that time has not come. */
  resumeHeldBack(): void {
    for (const request of this.#timed)
      if (request.phase === 'waiting' && request.resumeAt !== 0) this.#resume(request);
  }

  #resume(request: Request): void {
    request.resumeAt = 0;
    this.retry(request);
  }
}
