/** A request to change the topology. `changes.ts` computes the resulting epoch. */

import type { NodeId } from '../ports/transport.ts';
import type { SiteRole } from '../ring/sites.ts';
import type { MemberAddress } from './addresses.ts';
import type { TopologyMember } from './topology.ts';

export type TopologyRequest =
  /** Adds a node. Succeeds without a change if it is already a member or joining. */
  | { readonly kind: 'join'; readonly member: TopologyMember }
  /** Decommissions a member: it hands over its data and leaves. */
  | { readonly kind: 'leave'; readonly id: NodeId }
  /**
   * Removes dead members, whose data is rebuilt from the other replicas. Their processes must be stopped.
   * Accepted even during another change, which would otherwise wait for them forever. Like `replace`, it is refused if it
   * could lose a write (`removal-check.ts`). If the cluster requests either by itself, the members may return (`replacements.ts`).
   */
  | { readonly kind: 'remove'; readonly ids: readonly NodeId[]; readonly isAutomatic?: true }
  /** Replaces a dead member with a new node. */
  | {
      readonly kind: 'replace';
      readonly id: NodeId;
      readonly member: TopologyMember;
      readonly isAutomatic?: true;
    }
  /** Keeps machines that the cluster has replaced from returning. Succeeds without a change if none of them could. */
  | { readonly kind: 'forget'; readonly ids: readonly NodeId[] }
  | { readonly kind: 'weight'; readonly id: NodeId; readonly weight: number }
  /** Records where members now listen. Succeeds without a change if the topology has these addresses. */
  | { readonly kind: 'address'; readonly addresses: readonly MemberAddress[] }
  /**
   * Gives a site replicas, or with the role `new` takes them away. In a cluster without sites, it makes the members the
   * first site.
   */
  | { readonly kind: 'site'; readonly name: string; readonly role: SiteRole }
  /** Makes the table compact and proportional. Succeeds without a change if it is both. Only the nodes themselves request it. */
  | { readonly kind: 'rebalance' }
  /** Cancels the change in progress, as long as it has not finished copying. */
  | { readonly kind: 'cancel' }
  /**
   * Continues without permanently lost members even if they are a majority. The operator asserts that they
   * are dead, and accepts losing the data that only they held. Must be sent to only one node.
   */
  | { readonly kind: 'force'; readonly gone: readonly NodeId[] };
