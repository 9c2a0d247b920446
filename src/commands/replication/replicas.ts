/** The replicas that are connected to this node, and how INFO and ROLE show them. */

import type { RespValue } from '../../resp/value.ts';
import type { ServerContext } from '../server/server-context.ts';
import type { Session } from '../session/session.ts';
import type { CommandContext } from '../table/command.ts';
import { describeLeftOut } from './coverage.ts';
import { refusalsOf } from './refusals.ts';
import type { ReplicaLink, ReplicaState } from './replica-link.ts';

export const REPLICA_LINKS: WeakMap<Session, ReplicaLink> = new WeakMap();

const stateNames: Readonly<Record<ReplicaState, string>> = {
  handshake: 'wait_bgsave',
  file: 'send_bulk',
  loading: 'send_bulk',
  online: 'online',
};

export function replicasOf(server: ServerContext): ReplicaLink[] {
  const links: ReplicaLink[] = [];
  for (const session of server.sessions())
    if (session.isReplica && !session.closed) links.push(REPLICA_LINKS.get(session)!);
  return links;
}

/** Each replica has a stream of its own. This is the length of the longest. */
function masterOffsetOf(links: readonly ReplicaLink[]): number {
  return Math.max(0, ...links.map(({ progress }) => progress?.sent.offset ?? 0));
}

/** Returns the reply of a master to ROLE. */
export function masterRoleOf({ server }: CommandContext): RespValue {
  const links = replicasOf(server);
  const online = links
    .filter(({ state }) => state === 'online')
    .map(({ host, port, progress }) => [host, String(port), String(progress!.acknowledgedOffset)]);
  return ['master', masterOffsetOf(links), online];
}

/** Returns the fields of INFO replication. `behind_ms` is the time since a replica is known to have had all writes, or -1. */
export function replicaFields({ node, server }: CommandContext): (readonly [string, string | number])[] {
  const links = replicasOf(server);
  const lines = links.map(({ host, port, state, progress, heardAt }, index) => {
    const applied = progress?.applied;
    const values = [
      `ip=${host},port=${port},state=${stateNames[state]},offset=${progress?.acknowledgedOffset ?? 0}`,
      `lag=${Math.floor((node.monotonic() - heardAt) / 1000)}`,
      `behind_ms=${applied === undefined ? -1 : Math.max(0, Math.round(node.wall() - applied.time))}`,
    ];
    return [`slave${index}`, values.join(',')] as const;
  });
  const feed = links.length === 0 ? undefined : node.changes.status;
  const leftOut = feed && describeLeftOut(feed);
  const refused = refusalsOf(node).current.map(({ address }) => address);
  return [
    ['connected_slaves', links.length],
    ...lines,
    ...(leftOut === undefined ? [] : [['dure_slaves_lack', leftOut] as const]),
    ...(refused.length === 0 ? [] : [['dure_slaves_refused', refused.join()] as const]),
    ['master_replid', server.runId],
    ['master_repl_offset', masterOffsetOf(links)],
  ];
}
