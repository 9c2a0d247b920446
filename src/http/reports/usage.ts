/**
 * The cluster's keys and bytes by prefix. Each partition is counted by the first replica in its preference list that can, so the
 * members share the work, and no key counts twice. The partitions of a member that fails pass to their next replicas.
 */

import { decodeBase64Url, encodeBase64Url } from '../../base/base64.ts';
import type { NodeApi } from '../../node/api/api.ts';
import { databaseSlot } from '../../ring/databases.ts';
import type { Table } from '../../ring/table.ts';
import { Problem } from '../api/problem.ts';
import { REPORT_DEFAULTS } from './limits.ts';
import { type AskMember, isMissing, PROBLEM_DOWN } from './members.ts';
import type { MemberQuery, MissingMember, ReportQuery, StoredAmounts, UsageResponse } from './schemas.ts';
import type { Range } from './segments.ts';
import type { Selection } from './selection.ts';
import type { StorageSampler, UsagePart } from './storage-sampler.ts';
import { type Estimate, mergedNames, mergedTotal } from './tally.ts';

/** Returns the partitions that can hold selected keys. */
function partitionsOf(table: Table, { database = 0 }: Selection): number[] {
  if (database > 0) return [table.partitionOfSlot(databaseSlot(database))];
  return Array.from({ length: table.partitionCount }, (_, partition) => partition);
}

function bitmapOf(partitions: readonly number[], { partitionCount }: Table): string {
  const bits = new Uint8Array(Math.ceil(partitionCount / 8));
  for (const partition of partitions) bits[partition >> 3]! |= 1 << (partition & 7);
  return encodeBase64Url(bits);
}

/** Samples the partitions that another node has assigned to this one. @throws Problem; CodedError */
export async function samplePartitions(
  node: Pick<NodeApi, 'id' | 'topology' | 'isReadyFor'>,
  sampler: StorageSampler,
  selection: Selection,
  query: MemberQuery,
  signal: AbortSignal,
): Promise<UsagePart> {
  const table = node.topology.read;
  const bits = decodeBase64Url(query.partitions ?? '');
  if (bits?.length !== Math.ceil(table.partitionCount / 8))
    throw new Problem('invalid', 'partitions is not a bitmap of all partitions');
  const partitions = partitionsOf(table, selection).filter((each) => (bits[each >> 3]! >> (each & 7)) & 1);
  const checkReplica = (): void => {
    if (!partitions.every((each) => node.topology.read.preferenceListOfPartition(each).includes(node.id)))
      throw new Problem('unavailable', 'its partitions have moved to other members');
  };
  checkReplica();
  if (!partitions.every((partition) => node.isReadyFor(partition, true)))
    throw new Problem('unavailable', 'it has yet to verify or rebuild its data');
  const { database = 0 } = selection;
  const slots = partitions.map((partition): Range<number> => {
    const first = database > 0 ? databaseSlot(database) : table.firstSlotOf(partition);
    return [first, first + (database > 0 ? 1 : table.slotsPerPartition)];
  });
  const part = await sampler.sample({
    slots,
    slotsStored: Math.max(1, table.replicaCounts()[table.indexOf(node.id)] ?? 0) * table.slotsPerPartition,
    selection,
    milliseconds: (query.seconds ?? REPORT_DEFAULTS.usageSeconds) * 1000,
    signal,
  });
  // A former replica deletes its rows.
  checkReplica();
  return part;
}

export async function clusterUsage(
  node: Pick<NodeApi, 'members' | 'topology' | 'monotonic'>,
  query: ReportQuery,
  selection: Selection,
  ask: AskMember<UsagePart>,
): Promise<Omit<UsageResponse, 'isRestricted'>> {
  const { seconds = REPORT_DEFAULTS.usageSeconds, limit = REPORT_DEFAULTS.limit } = query;
  const table = node.topology.read;
  const members = new Map(node.members().map((member) => [member.id, member]));
  const endsAt = node.monotonic() + seconds * 1000;
  const parts: UsagePart[] = [];
  const missing = new Map<string, MissingMember>();
  // These are known beforehand, so that the others get all their partitions in one request.
  for (const { id, live } of members.values())
    if (!live) missing.set(id, { node: id, problem: PROBLEM_DOWN });
  let partitionsMissing = 0;

  /** Each repetition excludes another member. Only one may begin after `endsAt`, which bounds the time of the response. */
  const count = async (partitions: readonly number[], mayAsk: boolean): Promise<void> => {
    const leftMs = endsAt - node.monotonic();
    const replicaOf = (partition: number): string | undefined =>
      table.preferenceListOfPartition(partition).find((id) => members.has(id) && !missing.has(id));
    const shares = [...Map.groupBy(partitions, replicaOf)].map(async ([id, share]) => {
      if (id === undefined || !mayAsk) {
        partitionsMissing += share.length;
        return;
      }
      const time = Math.max(1, Math.round(leftMs / 1000));
      const part = await ask(members.get(id)!, {
        ...query,
        seconds: time,
        partitions: bitmapOf(share, table),
      });
      if (isMissing(part)) {
        missing.set(id, part);
        await count(share, leftMs > 0);
      } else parts.push(part);
    });
    await Promise.all(shares);
  };
  const partitions = partitionsOf(table, selection);
  await count(partitions, true);

  const summaries = parts.map(({ prefixes }) => prefixes);
  const prefixes = mergedNames(summaries);
  const sum = (of: 'segments' | 'segmentsRead'): number => parts.reduce((all, part) => all + part[of], 0);
  const sampledShare = sum('segmentsRead') / Math.max(1, sum('segments'));
  return {
    nodes: [...new Set(parts.map((part) => part.node))].sort(),
    missing: [...missing.values()],
    partitions: partitions.length,
    partitionsMissing,
    sampledShare,
    total: amountsOf(mergedTotal(summaries), sampledShare),
    prefixes: prefixes
      .slice(0, limit)
      .map((each) => ({ ...selection.prefixJson(each.name), ...amountsOf(each, sampledShare) })),
    hasMore: prefixes.length > limit,
  };
}

function amountsOf({ values, margins }: Estimate, sampledShare: number): StoredAmounts {
  // A sample may contain the parts of a large collection, and no head row. There is then at least one key, and by the rule of three
  // at most three times as many as one sampled key would stand for.
  const hasOnlyParts = values[0] === 0 && values[1] > 0;
  return {
    keys: hasOnlyParts ? 1 : Math.round(values[0]),
    keysMargin: Math.ceil(hasOnlyParts ? 3 / sampledShare : margins[0]),
    bytes: Math.round(values[1]),
    bytesMargin: Math.ceil(margins[1]),
  };
}
