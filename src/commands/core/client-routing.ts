/**
 * Tells whether the client of a connection follows redirections, from what the connection has sent.
 *
 * The protocol has no word for that, and a library's cluster client and its plain client have the same name. A client
 * shows it by asking for the slot map or sending ASKING. Most cluster clients fetch the map over another connection, so
 * their keys count too: only a client that routes by the map sends this node many slots in a row of which it is the
 * primary. A connection that has shown neither is treated as plain, which is safe for every client.
 */

import type { ByteString } from '../../base/bytes.ts';
import type { NodeApi } from '../../node/api/api.ts';
import { slotOf } from '../../ring/slots.ts';
import type { Table } from '../../ring/table.ts';
import { servingSiteOf, siteTableOf } from './own-site.ts';

/** The commands that only a cluster client sends. */
export const CLUSTER_CLIENT_COMMANDS: ReadonlySet<string> = new Set([
  'cluster|slots',
  'cluster|shards',
  'asking',
]);

/** The connection name of `dure/client` in every release, unless the application sets another. */
export const DURE_CLIENT_NAME = 'dure-client';

/** At most this share of plain connections is taken for cluster clients by their keys. */
const mistakenShareMax = 1e-6;
/** Keys are observed for at most so many commands, which bounds the cost for a client with few slots. */
const commandsMax = 10_000;

export class ClientRouting {
  /** `unknown` while keys are observed. */
  kind: 'unknown' | 'plain' | 'cluster' = 'unknown';
  /** The slots seen so far, and the probability that a plain client would have sent only such slots. */
  #slots: Set<number> | undefined = undefined;
  #chance = 1;
  #commands = 0;

  /** Records the first key of a command. */
  observe(node: NodeApi, key: ByteString): void {
    const slot = slotOf(key);
    if (++this.#commands > commandsMax) this.#decide('plain');
    else if (this.#slots?.has(slot) !== true) this.#observeSlot(node, slot);
  }

  #observeSlot(node: NodeApi, slot: number): void {
    // During a membership change, the client may have the map of a node that is one epoch ahead or behind.
    const { other } = node.topology;
    const site = servingSiteOf(node);
    const second = site === undefined ? other : other?.ofSite(site);
    const tables = [siteTableOf(node), ...(second === undefined ? [] : [second])];
    const share = tables.reduce((sum, table) => sum + primaryShareOf(table, node.id), 0);
    if (share >= 1 || tables.every((table) => table.preferenceList(slot)[0] !== node.id)) {
      this.#decide('plain');
      return;
    }
    this.#slots ??= new Set();
    this.#slots.add(slot);
    this.#chance *= share;
    if (this.#chance < mistakenShareMax) this.#decide('cluster');
  }

  #decide(kind: 'plain' | 'cluster'): void {
    this.kind = kind;
    this.#slots = undefined;
  }
}

const primaryShares: WeakMap<Table, Map<string, number>> = new WeakMap();

/** Returns the share of the slots whose first replica is the member. */
function primaryShareOf(table: Table, id: string): number {
  let shares = primaryShares.get(table);
  if (shares === undefined) {
    shares = new Map();
    for (let partition = 0; partition < table.partitionCount; partition++) {
      const first = table.preferenceListOfPartition(partition)[0]!;
      shares.set(first, (shares.get(first) ?? 0) + 1 / table.partitionCount);
    }
    primaryShares.set(table, shares);
  }
  return shares.get(id) ?? 0;
}
