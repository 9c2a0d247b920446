/**
 * The encoding of a topology for votes, messages and storage. Equal topologies have equal bytes.
 *
 *   header   u8 format (1) · u32 epoch · u8 phase (0 steady, 1 copy, 2 switch, 3 enrol)
 *   members  u16 count, each: text id · f64 weight · text zone · text host · u16 RESP, peer and HTTP port
 *   lost     like members
 *   change   u8 kind (0 for none); if present: u48 id · u8 1 if cancelled · u32 epoch · u48 start time
 *            · u16 count and ids of its nodes · u16 count and ids of those gone
 *   read     u32 epoch · u8 log2 of partitions · u8 N · u16 member count, each: text id · f64 weight
 *            · text zone; then each partition's replicas, primary first, u16 each
 *   other    like read; only in `copy` and `switch`
 *   revision u32; omitted if it is 0, as in the data of release 0.5.0
 *   replaced u16 count, each: text machine · text site · text host · u16 peer port · f64 weight · u48 time · u8 count · u8 1 if vacant; omitted if there are none
 *
 * A cluster with sites has format 2. Each zone is then followed by the text of the site, and each table's members by
 * u8 count and its sites, each: text name · u8 role (0 full, 1 witness, 2 new).
 *
 * A text is a u16 length followed by UTF-8. A table of 1024 partitions with three replicas takes 6 KiB.
 */

import { ByteReader, ByteWriter, byteString, readU32, utf8Bytes, utf8Text } from '../base/bytes.ts';
import { CodedError } from '../base/errors.ts';
import { SITE_ROLES, type Site } from '../ring/sites.ts';
import { SLOT_COUNT } from '../ring/slots.ts';
import { checkShape, listLengthOf, MEMBER_COUNT_MAX, type RingMember, Table } from '../ring/table.ts';
import { checkTopology, checkWeight } from './checks.ts';
import {
  type ChangeKind,
  hasTwoTables,
  type Replacement,
  Topology,
  type TopologyChange,
  type TopologyMember,
  type TopologyPhase,
} from './topology.ts';

const format = 1;
const formatWithSites = 2;
const textBytesMax = 1024;
const phases: readonly TopologyPhase[] = ['steady', 'copy', 'switch', 'enrol'];
const kinds: readonly (ChangeKind | undefined)[] = [
  undefined,
  'join',
  'leave',
  'remove',
  'replace',
  'weight',
  'site',
  'rebalance',
];

export function encodeTopology(topology: Topology): Uint8Array {
  const { epoch, phase, members, lost, change, read, other, revision, replacements } = topology;
  const writer = new ByteWriter(16_384);
  writer.u8(topology.hasSites ? formatWithSites : format);
  writer.u32(epoch);
  writer.u8(phases.indexOf(phase));
  writeMembers(writer, members);
  writeMembers(writer, lost);
  writeChange(writer, change);
  writeTable(writer, read);
  if (other !== undefined) writeTable(writer, other);
  if (revision > 0) writer.u32(revision);
  if (revision > 0 && replacements.length > 0) writeReplacements(writer, replacements);
  return writer.take();
}

/**
 * Returns the epoch of an encoded topology, or 0 if the bytes cannot be one. Decoding a large topology takes
 * milliseconds, and most received ones are already known.
 */
export function encodedEpoch(bytes: Uint8Array): number {
  return bytes.length > 5 && (bytes[0] === format || bytes[0] === formatWithSites) ? readU32(bytes, 1) : 0;
}

/**
 * Decodes a topology from untrusted bytes.
 *
 * @throws CodedError `protocol` if they are malformed, `invalid` if the topology is inconsistent
 */
export function decodeTopology(bytes: Uint8Array): Topology {
  const reader = new ByteReader(bytes);
  const hasSites = bytes[0] === formatWithSites;
  if (reader.u8() !== format && !hasSites) throw malformed('format');
  const epoch = reader.u32();
  const phase = phases[reader.u8()];
  if (phase === undefined) throw malformed('phase');
  const members = readMembers(reader, hasSites);
  const lost = readMembers(reader, hasSites);
  const change = readChange(reader);
  const read = readTable(reader, hasSites);
  const other = hasTwoTables(phase) ? readTable(reader, hasSites) : undefined;
  const revision = reader.remaining >= 4 ? reader.u32() : undefined;
  const replacements = reader.remaining > 0 ? readReplacements(reader) : [];
  if (reader.remaining > 0 || revision === 0) throw malformed('length');
  const content = { epoch, phase, members, lost, change, read, other, revision: revision ?? 0, replacements };
  checkTopology(content);
  return new Topology(content);
}

function writeMembers(writer: ByteWriter, members: readonly TopologyMember[]): void {
  writer.u16(members.length);
  for (const member of members) {
    writeRingMember(writer, member);
    writeText(writer, member.host);
    writer.u16(member.respPort);
    writer.u16(member.peerPort);
    writer.u16(member.httpPort);
  }
}

/** Members must be sorted by id. */
function readMembers(reader: ByteReader, hasSites: boolean): TopologyMember[] {
  const members: TopologyMember[] = [];
  for (let count = readCount(reader); count > 0; count--) {
    members.push({
      ...readRingMember(reader, hasSites),
      host: readText(reader),
      respPort: reader.u16(),
      peerPort: reader.u16(),
      httpPort: reader.u16(),
    });
  }
  checkSorted(members);
  return members;
}

function writeChange(writer: ByteWriter, change: TopologyChange | undefined): void {
  writer.u8(kinds.indexOf(change?.kind));
  if (change === undefined) return;
  writer.u48(change.id);
  writer.u8(change.isCancelled ? 1 : 0);
  writer.u32(change.epoch);
  writer.u48(change.beganAt);
  writeIds(writer, change.nodes);
  writeIds(writer, change.gone);
}

function readChange(reader: ByteReader): TopologyChange | undefined {
  const code = reader.u8();
  const kind = kinds[code];
  if (kind === undefined) {
    if (code === 0) return undefined;
    throw malformed('kind of change');
  }
  const id = reader.u48();
  const flags = reader.u8();
  if (flags > 1) throw malformed('flags');
  const epoch = reader.u32();
  const beganAt = reader.u48();
  const nodes = readIds(reader);
  const gone = readIds(reader);
  const change = { kind, id, nodes, gone, epoch, beganAt };
  return flags === 1 ? { ...change, isCancelled: true } : change;
}

function writeReplacements(writer: ByteWriter, replacements: readonly Replacement[]): void {
  writer.u16(replacements.length);
  for (const { machine, site = '', host, peerPort, weight, at, count, isVacant } of replacements) {
    writeText(writer, machine);
    writeText(writer, site);
    writeText(writer, host);
    writer.u16(peerPort);
    writer.f64(weight);
    writer.u48(at);
    writer.u8(count);
    writer.u8(Number(isVacant));
  }
}

function readReplacements(reader: ByteReader): Replacement[] {
  const replacements = Array.from({ length: readCount(reader) }, (): Replacement => {
    const [machine, site] = [readText(reader), readText(reader) || undefined];
    const address = { host: readText(reader), peerPort: reader.u16() };
    const fields = { machine, site, ...address, weight: reader.f64(), at: reader.u48(), count: reader.u8() };
    const flags = reader.u8();
    if (flags > 1) throw malformed('flags');
    checkWeight(fields.machine, fields.weight);
    return { ...fields, isVacant: flags === 1 };
  });
  if (replacements.length === 0) throw malformed('length');
  return replacements;
}

function writeTable(writer: ByteWriter, table: Table): void {
  writer.u32(table.epoch);
  writer.u8(Math.log2(table.partitionCount));
  writer.u8(table.replicaCount);
  writer.u16(table.members.length);
  for (const member of table.members) writeRingMember(writer, member);
  if (table.sites.length > 0) writer.u8(table.sites.length);
  for (const { name, role } of table.sites) {
    writeText(writer, name);
    writer.u8(SITE_ROLES.indexOf(role));
  }
  for (let partition = 0; partition < table.partitionCount; partition++) {
    for (const index of table.replicaIndices(partition)) writer.u16(index);
  }
}

/** The `Table` constructor does the remaining validation. */
function readTable(reader: ByteReader, hasSites: boolean): Table {
  const epoch = reader.u32();
  const partitionCount = 2 ** Math.min(reader.u8(), Math.log2(SLOT_COUNT) + 1);
  const replicaCount = reader.u8();
  checkShape(partitionCount, replicaCount);
  const members: RingMember[] = [];
  for (let count = readCount(reader); count > 0; count--) members.push(readRingMember(reader, hasSites));
  const sites = hasSites ? Array.from({ length: reader.u8() }, () => readSite(reader)) : [];
  const shape = { epoch, partitionCount, replicaCount, members, sites };
  const length = partitionCount * listLengthOf(shape);
  const bytes = reader.raw(length * 2);
  const lists = new Uint16Array(length);
  for (let place = 0; place < length; place++) {
    lists[place] = (bytes[2 * place]! << 8) | bytes[2 * place + 1]!;
  }
  return new Table({ ...shape, lists });
}

function readSite(reader: ByteReader): Site {
  const name = readText(reader);
  const role = SITE_ROLES[reader.u8()];
  if (role === undefined) throw malformed('role of a site');
  return { name, role };
}

function writeRingMember(writer: ByteWriter, { id, weight, zone, site }: RingMember): void {
  writeText(writer, id);
  writer.f64(weight);
  writeText(writer, zone);
  if (site !== undefined) writeText(writer, site);
}

function readRingMember(reader: ByteReader, hasSites: boolean): RingMember {
  const member = { id: readText(reader), weight: reader.f64(), zone: readText(reader) };
  return hasSites ? { ...member, site: readText(reader) } : member;
}

function writeIds(writer: ByteWriter, ids: readonly string[]): void {
  writer.u16(ids.length);
  for (const id of ids) writeText(writer, id);
}

function readIds(reader: ByteReader): string[] {
  const ids: string[] = [];
  for (let count = readCount(reader); count > 0; count--) ids.push(readText(reader));
  return ids;
}

function writeText(writer: ByteWriter, text: string): void {
  writer.text(byteString(utf8Bytes(text)));
}

function readText(reader: ByteReader): string {
  const length = reader.u16();
  if (length > textBytesMax) throw malformed('text');
  return utf8Text(reader.raw(length));
}

/** Reads a count of members or ids. */
function readCount(reader: ByteReader): number {
  const count = reader.u16();
  if (count > MEMBER_COUNT_MAX) throw malformed('count');
  return count;
}

function checkSorted(members: readonly TopologyMember[]): void {
  for (let at = 1; at < members.length; at++) {
    if (members[at - 1]!.id >= members[at]!.id) throw malformed('order of members');
  }
}

function malformed(field: string): CodedError {
  return new CodedError('protocol', 'none', `not a topology: invalid ${field}`);
}
