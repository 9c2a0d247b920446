/**
 * Counts the members that have a write, for WAIT and for W above a majority. The count begins at a majority, which the commit proves.
 * It rises only if a caller waits for more: the origin then asks the leader how many members have stored the rows. All results of one
 * answer share an instance, whose index is that answer's commit index.
 */

import type { UpdateDone, WriteProgress } from '../../api/api.ts';
import type { ControlOptions, Environment } from '../environment.ts';
import type { Group } from '../layout.ts';

export class LogProgress implements WriteProgress {
  acknowledgements: number;
  settled: boolean;
  readonly source: { readonly group: Group };
  readonly #environment: Environment;
  readonly #index: number;
  #isExpedited = false;

  constructor(environment: Environment, source: { readonly group: Group }, index: number) {
    this.#environment = environment;
    this.source = source;
    this.#index = index;
    this.acknowledgements = source.group.quorum;
    this.settled = source.group.members.length === 1;
  }

  /** Keeps asking the leader for one more acknowledgement, until all members have the entry or the leader reports no more. */
  expedite(): void {
    if (this.#isExpedited || this.settled) return;
    const wanted = this.acknowledgements + 1;
    this.#isExpedited = true;
    this.waitFor(wanted, undefined, {}, () => {
      this.#isExpedited = false;
      this.settled =
        this.acknowledgements < wanted || this.acknowledgements === this.source.group.members.length;
      this.expedite();
    });
  }

  /**
   * Calls `done` once `count` members have applied the entry, or fewer are live, and the borrowed rows up to it have reached
   * their owners. `done` gets false if the leader has not confirmed that in time.
   * @param owners the ids of the groups whose deliveries are awaited; by default all groups that can commit
   */
  waitFor(
    count: number,
    owners: readonly number[] | undefined,
    options: ControlOptions,
    done: (isSettled: boolean) => void,
  ): void {
    const onReply: UpdateDone = (error, reply) => {
      if (error === undefined) this.acknowledgements = Math.max(this.acknowledgements, reply as number);
      done(error === undefined);
    };
    this.#environment.control(
      this.source.group,
      { type: 'settle', index: this.#index, count, owners },
      onReply,
      options,
    );
  }
}
