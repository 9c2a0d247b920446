/**
 * Keeps a node with an empty directory and no `join` from founding a cluster that exists already.
 *
 * A cluster is founded only when all of `members` are empty. But that list lacks the nodes that have joined later, and a
 * node that began alone has no list at all. Those nodes still dial this one, at least every 0.8 s, also after they have replaced it. So it listens on its peer
 * port before it founds a cluster, creates a CA or writes `identity.json`, and then joins through whoever has called.
 *
 * Former members may all be down too. So a node that others could have joined alone keeps waiting for them (`standalone.ts`).
 */

import { setTimeout as delay } from 'node:timers/promises';
import { type Caller, listenForCallers } from '../../adapters/net/caller-listener.ts';
import type { PeerTls } from '../../adapters/net/peer-tls.ts';
import { httpAddresses } from '../../base/address.ts';
import type { Log } from '../../ports/log.ts';
import { introductionOf } from '../../wire/handshake.ts';
import type { NodeConfig } from '../config/config.ts';
import { EXIT } from '../exit-codes.ts';
import { JOIN_TIMES } from './joining.ts';
import { portError, StartError } from './start-error.ts';

const listenMs = 1000;
/** A caller that also allows plain text tries that at its second attempt. */
const plainTextRetryMs = 1000;
const pollMs = 20;
const firstStartAdvice =
  'If its cluster exists, start the other members: this node then rejoins. To create a cluster, start it once with --new-cluster';

export interface FormerMembersOptions {
  readonly config: NodeConfig;
  readonly tls: PeerTls | undefined;
  /** False if the node would create a CA. It then trusts no caller. */
  readonly mayJoin: boolean;
  /** False if only a caller lets the node start. */
  readonly mayStartAlone: boolean;
  readonly log: Log;
  /** Ends the wait early, and frees the port. */
  readonly signal?: AbortSignal;
}

/**
 * Resolves with the HTTP addresses through which the node must join; with none if it may start from its configuration.
 *
 * @throws StartError if a former member runs, but the node cannot join through it; or if it needs a caller, and none dials
 */
export async function listenForFormerMembers(options: FormerMembersOptions): Promise<string[]> {
  const { config, mayJoin, mayStartAlone, log, signal } = options;
  const endAt = performance.now() + JOIN_TIMES.noResponseMsMax;
  let callers = await collectCallers(options);
  for (let isFirst = true; callers.length === 0 && !mayStartAlone && !signal?.aborted; isFirst = false) {
    const problems = `${config.nodeId} has no data and is not standalone, and no member dials it`;
    if (performance.now() > endAt) throw new StartError(EXIT.failed, `${problems}.\n${firstStartAdvice}.`);
    if (isFirst) log.write('warn', 'joining', { problems, action: firstStartAdvice });
    callers = await collectCallers(options);
  }
  // A listed member that has data prevents the founding, and brings this node up to date.
  if (callers.some((caller) => isListed(config, caller))) return [];
  const addresses = mayJoin ? callers.flatMap(httpAddressOf) : [];
  if (addresses.length > 0) return [...new Set(addresses)];
  const caller = callers.find(({ hello }) => hello !== undefined) ?? callers[0];
  if (caller === undefined) return [];
  throw new StartError(EXIT.failed, cannotRejoinMessage(config, caller, mayJoin));
}

async function collectCallers({ config, tls, mayJoin, signal }: FormerMembersOptions): Promise<Caller[]> {
  const callers: Caller[] = [];
  const bind = { host: config.bind, port: config.self.peerPort };
  const close = await listenForCallers(bind, tls, (caller) => {
    if (isFormerMember(config, caller)) callers.push(caller);
  }).catch((error: NodeJS.ErrnoException) => {
    throw portError(error, config, 'peerPort');
  });
  const startedAt = performance.now();
  const isOver = (): boolean => {
    if (callers.some((caller) => isListed(config, caller) || httpAddressOf(caller).length > 0)) return true;
    const extraMs = mayJoin && callers.some(({ hello }) => hello === undefined) ? plainTextRetryMs : 0;
    return performance.now() - startedAt > listenMs + extraMs;
  };
  while (!isOver() && !signal?.aborted) await delay(pollMs);
  // The rest of the startup may have blocked the event loop, so read what has arrived meanwhile.
  await delay(pollMs);
  close();
  return callers;
}

function isFormerMember({ clusterName, nodeId, members }: NodeConfig, { hello }: Caller): boolean {
  // A caller with TLS may be a listed member that is empty too, and has a different configuration.
  if (hello === undefined) return members.length === 1;
  const isForThisNode = hello.clusterName === clusterName && hello.nodeIdExpected === nodeId;
  return isForThisNode && introductionOf(hello).kind !== 'empty';
}

function isListed({ members }: NodeConfig, { hello }: Caller): boolean {
  return members.some(({ id }) => id === hello?.nodeId);
}

function httpAddressOf({ hello }: Caller): string[] {
  return hello?.greeting === undefined ? [] : httpAddresses([hello.greeting.address]);
}

function cannotRejoinMessage(
  { nodeId, dataDir }: NodeConfig,
  { from, hello }: Caller,
  mayJoin: boolean,
): string {
  const caller = hello === undefined ? `a node at ${from}` : `${hello.nodeId} at ${from}`;
  const problem = [
    `${nodeId} has no data, but ${caller} dials it as a member of a running cluster.`,
    `${nodeId} was not started, because it would create a second, empty cluster. The data on the members is intact.`,
  ];
  const ifGone = 'If that cluster is no longer wanted, stop its nodes, or choose another peer port.';
  if (hello === undefined) {
    return [
      ...problem,
      'The members use TLS, and this node has no certificate. To rejoin and rebuild, do one of these, and start it again:',
      `  Restore authority.crt and authority.key from your backup to ${dataDir}/peers.`,
      `  Run "dure node token ${nodeId}" on a member that has the CA key, and pass the token to --join.`,
      '  If the CA key is lost, move the members to a new CA: see "Rotating certificates" in docs/operating/security.md.',
      ifGone,
    ].join('\n');
  }
  const remedy = mayJoin
    ? 'That member has not announced an HTTP address. To rejoin and rebuild, start this node with --join http://HOST:PORT, the HTTP address of any member.'
    : 'The members use plain text. To rejoin and rebuild, set "insecure: true" as they have, and start this node again.';
  return [...problem, remedy, ifGone].join('\n');
}
