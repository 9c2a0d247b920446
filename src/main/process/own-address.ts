/**
 * Lets a node change its address. A member is identified by its id and its certificate, so it simply starts elsewhere.
 *
 * 1. It dials its peers: at their recorded addresses, at those in `members`, and at those that `join` leads to.
 * 2. Its handshake announces the new address, so the peers can dial back (`src/adapters/net/dial-targets.ts`).
 * 3. Each node requests an epoch with all new addresses that it knows (`src/topology/addresses.ts`). The moved node alone
 *    could not: when all have moved, it may be connected only to the one member that its `join` names.
 */

import { setTimeout as delay } from 'node:timers/promises';
import type { TcpTransport } from '../../adapters/net/tcp-transport.ts';
import { addressOf, formatAddress, httpAddresses, isSameAddress } from '../../base/address.ts';
import type { NodeApi } from '../../node/api/api.ts';
import type { Log } from '../../ports/log.ts';
import { type MemberAddress, unrecordedAmong } from '../../topology/addresses.ts';
import type { Topology } from '../../topology/topology.ts';
import type { Announcement } from '../../wire/handshake.ts';
import type { NodeConfig } from '../config/config.ts';
import { EXIT } from '../exit-codes.ts';
import type { IdentityFile } from './identity-file.ts';
import { type MemberAnswer, type QueryConfig, queryMembers } from './member-query.ts';
import { StartError } from './start-error.ts';

const pollMs = 50;
const retryMs = 500;
/** How long a starting node waits for the record, so that its first clients get no outdated slot map. */
const startWaitMs = 2000;

/**
 * Returns what a node's handshake says about its address.
 *
 * In epoch 1 each node takes the addresses from its own configuration, which may name proxies. A node then overrides them
 * only if it has really moved, as its directory shows.
 */
export function announcementOf(
  { self }: NodeConfig,
  topology: Topology,
  identity: IdentityFile | undefined,
): Announcement {
  const earlier = [topology.member(self.id), identity?.firstAddress];
  const differs = earlier.some((address) => address !== undefined && !isSameAddress(address, self));
  return { address: addressOf(self), mayHaveMoved: topology.epoch > 1 || differs };
}

/**
 * Checks that a node that starts at another address than the recorded one has moved, and is not a second process.
 *
 * @param reachedByPeers true if the node has no data, and a member has just reported a connection to its id
 * @throws StartError
 */
export async function checkMove(
  config: QueryConfig,
  topology: Topology,
  reachedByPeers: boolean,
): Promise<void> {
  const { nodeId, self } = config;
  const recorded = topology.member(nodeId)!;
  if (isSameAddress(recorded, self)) return;
  if (self.peerPort === 0 && topology.members.length > 1)
    throw new StartError(EXIT.config, `${nodeId} has peers, so it needs a peer port: set ports.peer.`);
  const { answers } = await queryMembers(config, httpAddresses([recorded]));
  const isTwin = ({ node }: MemberAnswer): boolean => node === nodeId;
  if (!reachedByPeers && !answers.some(isTwin)) return;
  throw new StartError(
    EXIT.failed,
    [
      `duplicate id: the cluster has a running node ${nodeId}, at ${formatAddress(recorded.host, recorded.peerPort)}. This one was not started, and nothing was changed.`,
      'To add a node, give it a nodeId of its own. To move that node here, stop it first.',
    ].join('\n'),
  );
}

/** Keeps the addresses in a running node's topology up to date. */
export class AddressRecorder {
  readonly #announcement: () => Announcement;
  readonly #node: NodeApi;
  readonly #transport: Pick<TcpTransport, 'movedPeers'> | undefined;
  readonly #log: Log;
  #timer: NodeJS.Timeout | undefined = undefined;
  /** Infinite while a request is in flight. */
  #requestAt = 0;

  constructor(
    announcement: () => Announcement,
    node: NodeApi,
    transport: Pick<TcpTransport, 'movedPeers'> | undefined,
    log: Log,
  ) {
    this.#announcement = announcement;
    this.#node = node;
    this.#transport = transport;
    this.#log = log;
  }

  /** Where this node and its connected peers listen, as far as they may have moved. */
  get presentAddresses(): MemberAddress[] {
    const peers = [...(this.#transport?.movedPeers ?? [])].map(([id, address]) => ({ id, ...address }));
    return [...this.#own, ...peers];
  }

  get #own(): MemberAddress[] {
    const { address, mayHaveMoved } = this.#announcement();
    return mayHaveMoved ? [{ id: this.#node.id, ...address }] : [];
  }

  /** Resolves once this node's own address is recorded, or after a short wait. */
  async start(): Promise<void> {
    this.#timer = setInterval(() => this.#poll(), 4 * pollMs).unref();
    const endAt = performance.now() + startWaitMs;
    while (unrecordedAmong(this.#node.topology, this.#own).length > 0 && performance.now() < endAt) {
      this.#poll();
      await delay(pollMs);
    }
  }

  stop(): void {
    clearInterval(this.#timer);
  }

  #poll(): void {
    const node = this.#node;
    // During another change, the announcements keep the members connected. They also do while the cluster awaits its id, because
    // a restarted voter cannot be confirmed until then.
    if (
      node.topology.phase !== 'steady' ||
      node.cluster.id === undefined ||
      performance.now() < this.#requestAt
    )
      return;
    const addresses = unrecordedAmong(node.topology, this.presentAddresses);
    if (addresses.length === 0) return;
    this.#requestAt = Number.POSITIVE_INFINITY;
    node.changeTopology({ kind: 'address', addresses }, (error) => {
      this.#requestAt = performance.now() + retryMs;
      const members = addresses.map(({ id, host, peerPort }) => `${id} at ${formatAddress(host, peerPort)}`);
      const fields = { members: members.join(', ') };
      if (error === undefined) this.#log.write('info', 'address-recorded', fields);
      else this.#log.write('warn', 'address-not-recorded', { ...fields, reason: error.message });
    });
  }
}
