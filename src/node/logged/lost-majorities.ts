/**
 * The groups whose majority have lost their disks, as this node knows them: for the errors of requests, the status and the operator's
 * acceptance. See "A lost majority" in docs/internals/lost-disks.md.
 *
 * Nothing here keeps such a group from serving. Its replicas do that, by not recovering (`src/log/lost-disks.ts`), and report it through
 * the leader directory. A node that has missed the report therefore gives a vaguer error, but never a wrong answer.
 */

import { CodedError } from '../../base/errors.ts';
import type { MetadataUpdate, PolicyDone } from '../api/api.ts';
import { describeLost, type LostDisk, type LostMajority, type RefusingGroup } from '../api/lost-majority.ts';
import { acceptanceOf, isAccepted } from '../cluster/policies/accepted-losses.ts';
import { notChanged } from '../cluster/state/state-changes.ts';
import type { Environment } from './environment.ts';
import type { Group } from './layout.ts';
import type { LeaderDirectory } from './leader-directory.ts';

type ChangeState = (update: MetadataUpdate, done: PolicyDone) => void;

export class LostMajorities {
  readonly #environment: Environment;
  readonly #directory: LeaderDirectory;
  /** True if the alarm for the current refusal has been raised. */
  #isAlarmed = false;

  constructor(environment: Environment, directory: LeaderDirectory) {
    this.#environment = environment;
    this.#directory = directory;
  }

  get #refusing(): readonly Group[] {
    if (!this.#directory.isAnyDiskLost) return [];
    return [...this.#environment.layout.groups.values()].filter((group) => this.#directory.isRefusing(group));
  }

  /** Returns undefined unless a group waits for an operator. */
  status(): LostMajority | undefined {
    const groups = this.#refusing;
    if (groups.length === 0) return undefined;
    const disks = groups.flatMap((group) =>
      group.candidates.flatMap((node) => this.#directory.lostDiskOf(node, group) ?? []),
    );
    const { metadata } = this.#environment.context.policies;
    const unaccepted = new Map(
      disks.flatMap((disk) => (isAccepted(metadata, disk) ? [] : [[disk.node, disk] as const])),
    );
    return {
      groups: groups.map((group) => this.#describe(group)),
      partitions: new Set(groups.flatMap(({ partitions }) => [...partitions])).size,
      disks: [...unaccepted.values()].sort((a, b) => (a.node < b.node ? -1 : 1)),
    };
  }

  #describe(group: Group): RefusingGroup {
    const { members, candidates, partitions } = group;
    const isLost = (node: string): boolean =>
      !candidates.includes(node) || this.#directory.lostDiskOf(node, group) !== undefined;
    return { members, lost: members.filter(isLost), partitions: partitions.size };
  }

  /** Returns the error for a request that needs a group, or all groups if none is given. Returns undefined if none of them refuses. */
  refusal(outcome: 'fail' | 'none', group?: Group): CodedError | undefined {
    const groups = group === undefined ? this.#refusing : this.#directory.isRefusing(group) ? [group] : [];
    if (groups.length === 0) return undefined;
    return new CodedError(
      'quorum-unreachable',
      outcome,
      `${describeLost(groups.map((each) => this.#describe(each)))}, so acknowledged writes may be missing: requests that need ` +
        'those replicas are refused until an operator runs "dure node accept-loss"; nothing was done',
    );
  }

  /** See `NodeApi.acceptLoss`. */
  accept(disks: readonly LostDisk[], changeState: ChangeState, done: PolicyDone): void {
    const { policies, log, wall } = this.#environment.context;
    const awaited = this.status()?.disks ?? [];
    const isKnown = (disk: LostDisk): boolean =>
      isAccepted(policies.metadata, disk) ||
      awaited.some(({ node, id }) => node === disk.node && id === disk.id);
    const unknown = disks.find((disk) => !isKnown(disk));
    if (unknown !== undefined) {
      const why = `no group waits for the acceptance of this loss at ${unknown.node}: see "dure status", and try again`;
      done(notChanged('invalid', why), undefined);
      return;
    }
    changeState(
      (entries) => acceptanceOf(entries, disks, wall()),
      (error, change) => {
        const meaning =
          'an operator has accepted that acknowledged writes may be missing, and the groups serve what remains';
        if (error === undefined)
          log.write('warn', 'loss-accepted', { nodes: disks.map(({ node }) => node).join(), meaning });
        done(error, change);
      },
    );
  }

  /** See `Node.acceptOwnLoss`. */
  acceptOwn(changeState: ChangeState, done: () => void): void {
    const { context, layout } = this.#environment;
    // The report of the replicas would otherwise wait for the next tick.
    this.#directory.update();
    const isSole = ({ members }: Group): boolean => members.length === 1;
    const [disk] = [...layout.groups.values()]
      .filter(isSole)
      .flatMap((group) => this.#directory.lostDiskOf(context.self, group) ?? []);
    if (disk === undefined) done();
    else this.accept([disk], changeState, () => done());
  }

  /** Raises an alarm when the first group begins to refuse. */
  tick(): void {
    const refusal = this.refusal('none');
    if (refusal !== undefined && !this.#isAlarmed)
      this.#environment.context.log.write('alarm', 'majority-lost', {
        meaning: refusal.message.split(';')[0]!,
      });
    this.#isAlarmed = refusal !== undefined;
  }
}
