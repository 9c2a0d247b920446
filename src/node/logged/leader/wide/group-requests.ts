/** Sends a leader's requests to other groups, one of each type to each at a time, and defers the effects of their replies. */

import { assert } from '../../../../base/assert.ts';
import type { CodedError } from '../../../../base/errors.ts';
import type { UpdateReply } from '../../../api/api.ts';
import type { Control, Environment } from '../../environment.ts';

/** The wait before a failed request is sent again. */
export const RETRY_MS = 20;

export class GroupRequests {
  readonly #environment: Environment;
  readonly #wake: () => void;
  /** For each type of request and recipient, the earliest time for the next request. It is infinity while one is unanswered. */
  readonly #nextAt: Map<string, number> = new Map();
  /**
   * The effects of the replies that have arrived. A reply may arrive after this leader was deposed, and must then change
   * nothing. So its effect waits for the next `run`, which a former leader does not get.
   */
  readonly #due: (() => void)[] = [];

  constructor(environment: Environment, wake: () => void) {
    this.#environment = environment;
    this.#wake = wake;
  }

  /** Applies the effects of the replies that have arrived. */
  run(): void {
    if (this.#due.length > 0) for (const step of this.#due.splice(0)) step();
  }

  isDue(type: Control['type'], to: number): boolean {
    return this.#environment.context.now() >= (this.#nextAt.get(`${type} ${to}`) ?? 0);
  }

  /**
   * Sends a request. A group that is retired, or whose members were all removed, serves nothing, and counts as having replied
   * null.
   */
  ask(to: number, control: Control, succeeded: (reply: UpdateReply) => void, rows?: Uint8Array): void {
    const environment = this.#environment;
    const name = `${control.type} ${to}`;
    assert(
      this.#nextAt.get(name) !== Number.POSITIVE_INFINITY,
      'a group has one unanswered request of each type',
    );
    const done = (error: CodedError | undefined, reply: UpdateReply): void => {
      this.#due.push(() => {
        this.#nextAt.set(name, error === undefined ? 0 : environment.context.now() + RETRY_MS);
        if (error === undefined) succeeded(reply);
      });
      this.#wake();
    };
    const group = environment.layout.groups.get(to);
    this.#nextAt.set(name, Number.POSITIVE_INFINITY);
    if (group === undefined || group.candidates.length === 0) done(undefined, null);
    else environment.control(group, control, done, rows === undefined ? {} : { rows });
  }
}
