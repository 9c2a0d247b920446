/**
 * Logs a warning on a joining node whose join is blocked by a member that is down. The existing members have
 * logged `member-down`, but the joining node started later, so its log would otherwise show nothing.
 */

import type { Log } from '../../../ports/log.ts';
import { memberState } from '../../../topology/member-state.ts';
import type { Topology } from '../../../topology/topology.ts';
import type { MemberView, NodeApi } from '../../api/api.ts';

/** Acknowledgements take a moment to propagate, so shorter waits are not logged. In milliseconds. */
const warnAfterMs = 5000;
/** Interval between repeated warnings, in milliseconds. */
const repeatIntervalMs = 60_000;

export class JoinWait {
  readonly #id: string;
  readonly #log: Log;
  /** When the join became blocked; undefined while it is not. */
  #since: number | undefined;
  #warnedAt = Number.NEGATIVE_INFINITY;

  constructor(id: string, log: Log) {
    this.#id = id;
    this.#log = log;
  }

  /** Must be called several times a second. @param now monotonic time in milliseconds */
  check(node: Pick<NodeApi, 'topology' | 'members'>, now: number): void {
    const { topology } = node;
    // Skip the member scan in the common case, when the node is not joining.
    const isJoining = topology.phase !== 'steady' && memberState(topology, this.#id) === 'joining';
    const waitsFor = isJoining ? blockingMembers(topology, node.members()) : [];
    if (waitsFor.length === 0) {
      this.#since = undefined;
      return;
    }
    this.#since ??= now;
    if (now - this.#since < warnAfterMs || now - this.#warnedAt < repeatIntervalMs) return;
    this.#warnedAt = now;
    this.#log.write('warn', 'join-blocked', {
      waitsFor: waitsFor.join(','),
      phase: topology.phase,
      sinceMs: Math.round(now - this.#since),
      action: actionOf(waitsFor, topology),
    });
  }
}

/** Returns the members that are unreachable and have not completed their part of the current epoch. */
function blockingMembers({ epoch }: Topology, members: readonly MemberView[]): string[] {
  return members.filter(({ live, settledEpoch }) => !live && settledEpoch < epoch).map(({ id }) => id);
}

function actionOf(waitsFor: readonly string[], { phase }: Topology): string {
  const names = waitsFor.join(', ');
  const them = waitsFor.length === 1 ? 'it' : 'they';
  const cancel = phase === 'switch' ? '' : ', or cancel the join with "dure node cancel"';
  return `start ${names} again; if ${them} will not come back, "dure node remove ${waitsFor.join(' ')}"${cancel}`;
}
