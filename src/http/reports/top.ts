/**
 * The hottest keys and prefixes of the cluster. For the same few seconds, every member samples the key accesses of its own clients
 * (`src/commands/monitoring/access-sample.ts`). A request thus counts once, however many nodes it involves.
 */

import type { AccessSample } from '../../commands/monitoring/access-sample.ts';
import type { Statistics } from '../../commands/monitoring/statistics.ts';
import type { NodeApi } from '../../node/api/api.ts';
import { databaseOf } from '../../ring/databases.ts';
import { keyJson } from '../api/key.ts';
import type { ReportEnvironment } from './environment.ts';
import { REPORT_DEFAULTS } from './limits.ts';
import { type AskMember, checkSamplings, isMissing } from './members.ts';
import type { AccessRates, ReportQuery, TopResponse } from './schemas.ts';
import type { Selection } from './selection.ts';
import { type Estimate, type Estimator, mergedNames, mergedTotal, type Summary, Tally } from './tally.ts';

/** One member's accesses per second. */
export interface TopPart {
  readonly node: string;
  readonly keys: Summary;
  readonly prefixes: Summary;
  /** The number of selected accesses in the sample, and how many each stands for. */
  readonly sampled: number;
  readonly weight: number;
}

/** Samples this node's accesses. @throws Problem `overloaded` */
export async function sampleAccesses(
  node: Pick<NodeApi, 'id' | 'monotonic'>,
  statistics: Statistics,
  { now, sleep }: ReportEnvironment,
  selection: Selection,
  seconds: number,
  signal: AbortSignal,
): Promise<TopPart> {
  const activity = statistics.watch(node.monotonic());
  checkSamplings(activity.openSamples);
  const sample = activity.openSample(node.monotonic());
  const startedAt = now();
  await sleep(seconds * 1000, signal);
  activity.closeSample(sample);
  return topPartOf(node.id, sample, selection, (now() - startedAt) / 1000);
}

export function topPartOf(
  node: string,
  { accesses, weight }: AccessSample,
  selection: Selection,
  seconds: number,
): TopPart {
  const [keys, prefixes] = [new Tally(), new Tally()];
  let sampled = 0;
  for (const { key, isWrite } of accesses) {
    const group = selection.groupOf(key);
    if (group === undefined) continue;
    sampled++;
    keys.add(sampled, key, Number(!isWrite), Number(isWrite));
    prefixes.add(sampled, group, Number(!isWrite), Number(isWrite));
  }
  // The Horvitz–Thompson estimator for units that are chosen independently.
  const estimator: Estimator = {
    scale: weight / seconds,
    varianceOf: (_sum, squares) => (squares * weight * (weight - 1)) / seconds ** 2,
  };
  return { node, keys: keys.summary(estimator), prefixes: prefixes.summary(estimator), sampled, weight };
}

export async function clusterTop(
  node: Pick<NodeApi, 'members'>,
  query: ReportQuery,
  selection: Selection,
  ask: AskMember<TopPart>,
): Promise<Omit<TopResponse, 'isRestricted'>> {
  const { seconds = REPORT_DEFAULTS.topSeconds, limit = REPORT_DEFAULTS.limit } = query;
  const answers = await Promise.all(node.members().map((member) => ask(member, { ...query, seconds })));
  const parts = answers.filter((answer): answer is TopPart => !isMissing(answer));
  const sampled = parts.reduce((sum, part) => sum + part.sampled, 0);
  const accesses = parts.reduce((sum, part) => sum + part.sampled * part.weight, 0);
  const hottest = (of: 'keys' | 'prefixes'): ReturnType<typeof mergedNames> =>
    mergedNames(parts.map((part) => part[of]))
      .filter(standsOut)
      .slice(0, limit);
  return {
    nodes: parts.map((part) => part.node),
    missing: answers.filter(isMissing),
    seconds,
    sampledShare: sampled > 0 ? sampled / accesses : 1 / Math.max(1, ...parts.map(({ weight }) => weight)),
    total: ratesOf(mergedTotal(parts.map((part) => part.keys))),
    keys: hottest('keys').map((each) => ({
      db: databaseOf(each.name),
      ...keyJson(each.name),
      ...ratesOf(each),
    })),
    prefixes: hottest('prefixes').map((each) => ({ ...selection.prefixJson(each.name), ...ratesOf(each) })),
  };
}

/** Of very many rarely accessed keys, some are in the sample by chance, and would appear `weight` times hotter than they are. */
function standsOut({ values, margins }: Estimate): boolean {
  return values[0] > margins[0] || values[1] > margins[1];
}

function ratesOf({ values, margins }: Estimate): AccessRates {
  const rounded = (rate: number): number => Math.round(rate * 100) / 100;
  return {
    reads: rounded(values[0]),
    readsMargin: rounded(margins[0]),
    writes: rounded(values[1]),
    writesMargin: rounded(margins[1]),
  };
}
