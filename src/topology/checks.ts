/**
 * Validates topologies and new members. A topology from a peer or from disk is untrusted; one computed
 * locally satisfies the same checks.
 */

import { CodedError } from '../base/errors.ts';
import { machineCountOf } from '../ring/machines.ts';
import { checkSiteName } from '../ring/sites.ts';
import { type RingMember, type Table, WEIGHT_MAX } from '../ring/table.ts';
import { EPOCH_MAX, hasTwoTables, type TopologyContent, type TopologyMember } from './topology.ts';

const idPattern = /^[A-Za-z0-9._-]{1,64}(~[1-9][0-9]{0,2})?$/;
const hostPattern = /^[!-~]{1,253}$/;
const zoneLengthMax = 64;
const portMax = 0xffff;

/** Returns the error for an invalid request; nothing was changed. */
export function invalidRequest(fault: string): CodedError {
  return new CodedError('invalid', 'fail', `${fault}; nothing was changed`);
}

/** @throws CodedError `invalid` if one of the member's own fields is invalid */
export function checkMember(member: TopologyMember): void {
  const { id, host, zone, respPort, peerPort, httpPort } = member;
  if (!idPattern.test(id)) throw invalidRequest(`a node ID is 1 to 64 of A-Z a-z 0-9 . _ -, not "${id}"`);
  if (!hostPattern.test(host)) throw invalidRequest(`"${host}" is not a valid host for ${id}`);
  if (zone.length < 1 || zone.length > zoneLengthMax || !zone.isWellFormed()) {
    throw invalidRequest(`the zone of ${id} is not a text of 1 to ${zoneLengthMax} characters`);
  }
  checkWeight(id, member.weight);
  if (member.site !== undefined) checkSiteName(member.site);
  const ports = [respPort, peerPort, httpPort];
  for (const port of ports) {
    if (!Number.isInteger(port) || port < 0 || port > portMax)
      throw invalidRequest(`${port} is not a valid port for ${id}`);
    if (port !== 0 && ports.indexOf(port) !== ports.lastIndexOf(port)) {
      throw invalidRequest(`${id} has port ${port} twice`);
    }
  }
}

/** @throws CodedError `invalid`. */
export function checkWeight(id: string, weight: number): void {
  if (!(weight > 0 && weight <= WEIGHT_MAX)) {
    throw invalidRequest(`the weight of ${id} must be above 0 and at most ${WEIGHT_MAX}, not ${weight}`);
  }
}

/**
 * Checks that no other member uses one of this member's addresses. Port 0 means no port.
 *
 * @throws CodedError `invalid`, naming the other member
 */
export function checkAddresses(member: TopologyMember, others: Iterable<TopologyMember>): void {
  const own = portsOf(member);
  for (const other of others) {
    if (other.id === member.id || other.host !== member.host) continue;
    const taken = portsOf(other).find((port) => own.includes(port));
    if (taken === undefined) continue;
    throw invalidRequest(
      `${member.host}:${taken} cannot be an address of ${member.id}: it belongs to ${other.id}`,
    );
  }
}

function portsOf({ respPort, peerPort, httpPort }: TopologyMember): number[] {
  return [respPort, peerPort, httpPort].filter((port) => port !== 0);
}

/**
 * Checks that a topology is internally consistent.
 * @throws CodedError `invalid`, with the first fault found
 */
export function checkTopology(content: TopologyContent): void {
  const { epoch, phase, members, read, other, change } = content;
  if (!Number.isInteger(epoch) || epoch < 1 || epoch > EPOCH_MAX) throw invalid('epoch out of range');
  if (hasTwoTables(phase) !== (other !== undefined))
    throw invalid('copy and switch, and only these, have two tables');
  if (phase !== 'steady' && change === undefined) throw invalid('no change is in progress');
  const tables = other === undefined ? [read] : [read, other];
  for (const table of tables) {
    if (table.epoch > epoch) throw invalid('a table has a future epoch');
    if (table.partitionCount !== read.partitionCount) throw invalid('tables of two clusters');
  }
  const hasSites = read.sites.length > 0;
  for (const member of members) checkMember(member);
  if ([...members, ...(other?.members ?? [])].some(({ site }) => (site !== undefined) !== hasSites))
    throw invalid('only some members have a site');
  checkMembership(content, tables);
  if (change === undefined) return;
  if (change.epoch > epoch) throw invalid('the change begins in a future epoch');
  for (const { id } of members)
    if (change.gone.includes(id)) throw invalid(`${id} is both a member and listed as gone`);
}

/** Checks that the members match the nodes in the tables, except for those that are gone or enrolling. */
function checkMembership(content: TopologyContent, tables: readonly Table[]): void {
  const { phase, members, read, other, change, lost = [] } = content;
  const next = phase === 'copy' ? other! : read;
  const ids = new Set(members.map(({ id }) => id));
  if (ids.size !== members.length || ids.size === 0) throw invalid('members are missing or duplicated');
  for (const member of members) {
    const named =
      ringMember(next, member.id) ?? tables.map((table) => ringMember(table, member.id)).find(Boolean);
    if (named === undefined && isEnrolling(content, member.id)) continue;
    if (named === undefined) throw invalid(`${member.id} is a member but is in no ring table`);
    if (named.weight !== member.weight || named.zone !== member.zone || named.site !== member.site) {
      throw invalid(`${member.id} has a different weight, zone or site in the table`);
    }
  }
  for (const { id } of tables.flatMap((table) => table.members)) {
    if (!ids.has(id) && !change?.gone.includes(id))
      throw invalid(`${id} is in a table, and is neither a member nor listed as gone`);
  }
  if ((phase === 'steady' || phase === 'switch') && lost.length > 0)
    throw invalid('lost members are listed outside enrol and copy');
  if (phase === 'enrol' && change?.kind === 'replace' && machineCountOf(lost) !== 1)
    throw invalid('a replacement needs exactly one lost member, or those of one machine');
  for (const { id } of lost) {
    const isGone = !ids.has(id) && change!.gone.includes(id) && read.has(id);
    if (!isGone) throw invalid(`${id} is not listed as gone`);
  }
}

/** Returns true if the member is in no table because it is still enrolling. */
function isEnrolling({ phase, change }: TopologyContent, id: string): boolean {
  return phase === 'enrol' && change !== undefined && change.nodes.includes(id);
}

/** Returns a member's entry in a table. */
export function ringMember(table: Table, id: string): RingMember | undefined {
  return table.members[table.indexOf(id)];
}

function invalid(fault: string): CodedError {
  return new CodedError('invalid', 'none', `topology: ${fault}`);
}
