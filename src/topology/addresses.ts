/**
 * The epoch that records new addresses of members.
 *
 * It is `steady` and has the tables of its predecessor, so a member that misses it still uses the right replicas. Unlike
 * every other change it therefore needs only a majority, and a member that is down does not keep another from moving.
 */

import { addressOf, isSameAddress, type NodeAddress } from '../base/address.ts';
import { checkMember } from './checks.ts';
import { Topology } from './topology.ts';

export interface MemberAddress extends NodeAddress {
  readonly id: string;
}

/** Returns those of the addresses that belong to members, and differ from the recorded ones. */
export function unrecordedAmong(topology: Topology, addresses: readonly MemberAddress[]): MemberAddress[] {
  return addresses.filter((address) => !isSameAddress(topology.member(address.id) ?? address, address));
}

/**
 * Returns a topology with these addresses, by default under the same epoch number.
 *
 * An address may also be recorded for another member. A running process listens there, so that member has moved too, and
 * its own address is recorded once it starts.
 *
 * @throws CodedError `invalid` for a malformed address
 */
export function withAddresses(
  topology: Topology,
  addresses: readonly MemberAddress[],
  epoch: number = topology.epoch,
): Topology {
  const { phase, read, other, change, lost } = topology;
  const members = topology.members.map((member) => {
    const moved = { ...member, ...addressOf(addresses.find(({ id }) => id === member.id) ?? member) };
    checkMember(moved);
    return moved;
  });
  return new Topology({ epoch, phase, members, read, other, change, lost });
}
