/**
 * Tells a membership change how far this node's logs have followed it. Rebalancing asks when it may copy a partition, and the topology
 * asks when the next epoch may begin. "Handover" in docs/internals/consensus.md describes the protocol.
 */

import type { CodedError } from '../../base/errors.ts';
import type { LaneScope } from '../../wire/messages.ts';
import type { Environment } from './environment.ts';
import type { Members } from './members.ts';
import type { Router } from './origin/router.ts';
import type { Stream } from './origin/stream.ts';
import type { GroupReplica } from './replica/group-replica.ts';

export class EpochProgress {
  readonly #environment: Environment;
  readonly #members: Members;
  readonly #router: Pick<Router, 'streams'>;
  /** The last epoch for which `hasApplied` is known to be true. */
  #appliedEpoch = 0;

  constructor(environment: Environment, members: Members, router: Pick<Router, 'streams'>) {
    this.#environment = environment;
    this.#members = members;
    this.#router = router;
  }

  /**
   * Calls `done` once the owners of a moving partition send its new rows to this node, and a majority has all earlier rows. A copy
   * that began sooner could miss a write that is in neither the copied rows nor the rows that the owners send.
   */
  beforeCopy(partition: number, done: (error: CodedError | undefined) => void): void {
    const environment = this.#environment;
    const { epoch, read, hasSites } = environment.context.topology;
    const scopes: LaneScope[] = hasSites ? ['cluster', 'site'] : ['cluster'];
    const settle = (error?: CodedError): void => {
      const scope = scopes.pop();
      if (scope === undefined || error !== undefined) {
        done(error);
        return;
      }
      const plan = environment.lane(scope).plans.of(read.firstSlotOf(partition));
      const owner = plan.otherMask === 0 ? undefined : environment.layout.ownerOf(plan);
      if (owner === undefined || owner.candidates.length === 0) settle();
      else environment.control(owner, { type: 'settle', count: 1, epoch }, settle);
    };
    settle();
  }

  /**
   * True if the next epoch may begin, as far as this node's logs are concerned. Each of its groups that gains or loses partitions has
   * logged the current epoch, awaits no release, and has delivered its rows of earlier epochs. This node's replica of each is
   * complete.
   */
  get isSettled(): boolean {
    const { epoch } = this.#environment.context.topology;
    const isSettled = ({ group, state, isComplete, log, epochIndex }: GroupReplica): boolean =>
      !group.isChanging ||
      (state.epoch === epoch &&
        state.awaited.length === 0 &&
        log.storedApplied >= epochIndex &&
        isComplete &&
        state.undelivered.every((delivery) => delivery.epoch === epoch));
    if (!this.#members.replicas.every(isSettled)) return false;
    this.#appliedEpoch = epoch;
    return this.needsNoReceipts;
  }

  /**
   * Returns true if this node's replicas of the groups that give up partitions have stored the rows of all entries before the entry
   * that began a `copy` epoch. If reads move to the new groups while it is false, this node may lack rows of a partition that it
   * keeps, and no log would send them. `beforeTopologyChange` then has the node rebuild that partition.
   * @param epoch the current epoch or, at startup, the stored one
   */
  hasApplied(epoch: number): boolean {
    const { topology } = this.#environment.context;
    const isCurrent = epoch === topology.epoch;
    // The groups that give up partitions delete their logs after `switch`, so nothing can be known about an older epoch.
    if (!isCurrent && (topology.phase !== 'switch' || topology.epoch > epoch + 1)) return false;
    const hasApplied = ({ group, state, log, epochIndex, isComplete }: GroupReplica): boolean =>
      !(isCurrent ? group.isChanging && group.isOwner : group.isMirror) ||
      (isComplete && state.epoch >= epoch && log.storedApplied >= epochIndex);
    return this.#appliedEpoch === epoch || this.#members.replicas.every(hasApplied);
  }

  /**
   * True if no request of this node waits at a group that the next epoch retires. That group's receipts are deleted with its log, and
   * this node could then never learn whether its request had run.
   */
  get needsNoReceipts(): boolean {
    const needsReceipts = ({ search, requests, parked }: Stream): boolean =>
      !search.group.isOwner &&
      [...requests.values(), ...parked.requests.values()].some(
        ({ operation }) => operation.operation !== 'deliver',
      );
    const { phase } = this.#environment.context.topology;
    return phase !== 'switch' || ![...this.#router.streams.values()].some(needsReceipts);
  }
}
