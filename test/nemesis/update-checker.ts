/**
 * Checks the guarantees of the default policy for counters, transactions and locks. For keys under `PA/EC`, which may
 * fall back to sloppy quorums, the same anomalies are only counted.
 *
 * | Guarantee | Check |
 * |---|---|
 * | no increment is lost or applied twice | at the end, acknowledged <= count <= acknowledged + unknown |
 * | no number is returned twice | the replies to a key's increments are distinct |
 * | counters are linearizable | the linearizability search, over increments and reads |
 * | transactions are atomic | the two keys of a transfer always sum to 0 |
 * | locks are exclusive | no two holds overlap, and a client that releases in time finds its own token |
 */

import { checkKey } from '../../sim/oracles/linearizability/checker.ts';
import { UPDATES, type UpdateAction } from '../../sim/oracles/linearizability/model.ts';
import type { Operation } from '../../sim/oracles/linearizability/search.ts';
import { examplesMax, timeText, type Violation } from './checker.ts';
import type { Count, Hold, KeyPolicy, UpdateHistory } from './update-history.ts';

/** The operations and anomalies of the keys of one policy. */
export interface UpdateStatistics {
  readonly increments: number;
  /** Increments that may or may not have been applied. */
  readonly unknown: number;
  readonly holds: number;
  /** Counters that ended too low or too high. */
  readonly miscounted: number;
  readonly numbersTwice: number;
  readonly halvesSeen: number;
  readonly heldByTwo: number;
}

export interface UpdateResult {
  readonly strict: UpdateStatistics;
  readonly loose: UpdateStatistics;
  /** Only those of strict keys. */
  readonly violations: readonly Violation[];
}

/** @param final the reads of every counter through every node of the quiescent cluster */
export function checkUpdates(history: UpdateHistory, final: readonly Count[]): UpdateResult {
  const strict = findingsOf('strict', history, final);
  const violations = Object.entries(strict.findings).flatMap(([guarantee, found]) =>
    found.length === 0 ? [] : [{ guarantee, count: found.length, examples: found.slice(0, examplesMax) }],
  );
  return { strict: strict.statistics, loose: findingsOf('loose', history, final).statistics, violations };
}

function findingsOf(policy: KeyPolicy, history: UpdateHistory, final: readonly Count[]) {
  const hasPolicy = (each: Count | Hold): boolean => each.policy === policy;
  const holds = history.holds.filter(hasPolicy);
  const underLoad = history.counts.filter(hasPolicy);
  const atEnd = final.filter(hasPolicy);
  const miscounted: string[] = [];
  const twice: string[] = [];
  const violated: string[] = [];
  for (const [key, ops] of Map.groupBy([...underLoad, ...atEnd], ({ key }) => key)) {
    const reads = atEnd.filter((op) => op.key === key);
    miscounted.push(...miscount(key, ops, reads));
    twice.push(...numbersTwice(ops));
    // Loose keys need not be linearizable, and their search would be slow.
    if (policy === 'strict') violated.push(...notLinearizable(key, ops));
  }
  const halves = [...underLoad, ...atEnd].filter(isHalf).map(countText);
  const findings = {
    'a strict counter ended too low or too high': miscounted,
    'a strict counter gave a number twice': twice,
    'a strict counter is not linearizable': violated,
    'half a strict transaction was seen': halves,
    'a strict lock was held by two, or taken away': [...heldByTwo(holds), ...takenAway(holds)],
    'a strict counter could not be read at the end': atEnd
      .filter(({ outcome }) => outcome !== 'ok')
      .map(countText),
  };
  const adds = underLoad.filter(({ kind }) => kind === 'add');
  const statistics: UpdateStatistics = {
    increments: adds.filter(({ outcome }) => outcome === 'ok').length,
    unknown: adds.filter(({ outcome }) => outcome === 'unknown').length,
    holds: holds.length,
    miscounted: miscounted.length,
    numbersTwice: twice.length,
    halvesSeen: halves.length,
    heldByTwo: findings['a strict lock was held by two, or taken away'].length,
  };
  return { findings, statistics };
}

/** Returns at most one finding. */
function miscount(key: string, ops: readonly Count[], atEnd: readonly Count[]): string[] {
  const adds = ops.filter(({ kind }) => kind === 'add');
  const min = adds.filter(({ outcome }) => outcome === 'ok').length;
  const max = min + adds.filter(({ outcome }) => outcome === 'unknown').length;
  const wrong = atEnd.find(({ outcome, count }) => {
    return outcome === 'ok' && ((count ?? 0) < min || (count ?? 0) > max);
  });
  if (wrong === undefined) return [];
  return [
    `${key}: ${wrong.count ?? 0} through ${wrong.client}; ${min} increments were acknowledged, ${max - min} unknown`,
  ];
}

function numbersTwice(ops: readonly Count[]): string[] {
  const given = ops.filter(({ kind, outcome }) => kind === 'add' && outcome === 'ok');
  return [...Map.groupBy(given, ({ count }) => count).values()]
    .filter((same) => same.length > 1)
    .map((same) => same.map(countText).join(' and '));
}

function notLinearizable(key: string, ops: readonly Count[]): string[] {
  const operations = ops.flatMap((op): Operation<UpdateAction>[] => {
    const { kind, outcome, count, at, end } = op;
    if (outcome === 'fail' || (kind === 'read' && outcome !== 'ok')) return [];
    if (kind === 'read') return [{ invoke: at, return: end, action: { kind, value: count } }];
    const isKnown = outcome === 'ok' && count !== null;
    const action = { kind: 'increment', by: 1, result: isKnown ? count : undefined } as const;
    return [{ invoke: at, return: outcome === 'ok' ? end : Number.POSITIVE_INFINITY, action }];
  });
  const { verdict, text } = checkKey(key, UPDATES, operations, undefined, timeText);
  // An undecided search counts as a failure.
  return verdict === 'linearizable' ? [] : [`${key}: ${text}`];
}

const isHalf = ({ count, partner, outcome }: Count): boolean =>
  partner !== undefined && outcome === 'ok' && (count ?? 0) + (partner ?? 0) !== 0;

function heldByTwo(holds: readonly Hold[]): string[] {
  return [...Map.groupBy(holds, ({ key }) => key).values()].flatMap((holdsOfKey) => {
    const found: string[] = [];
    let longest: Hold | undefined;
    for (const hold of holdsOfKey.toSorted((a, b) => a.from - b.from)) {
      if (longest !== undefined && hold.from < longest.until) {
        found.push(`${holdText(hold)}, while ${holdText(longest)}`);
      }
      if (longest === undefined || hold.until > longest.until) longest = hold;
    }
    return found;
  });
}

function takenAway(holds: readonly Hold[]): string[] {
  return holds
    .filter(({ found }) => found !== '')
    .map((hold) => `${holdText(hold)}, and then found ${hold.found}`);
}

function holdText({ client, key, token, from, until }: Hold): string {
  return `${client} held ${key} with ${token} (${timeText(from)} to ${timeText(until)})`;
}

function countText({ kind, key, count, partner, outcome, client, at, end }: Count): string {
  const what = kind === 'add' ? 'increment' : 'read';
  const result =
    outcome === 'ok' ? `returned ${count}${partner === undefined ? '' : ` and ${partner}`}` : outcome;
  return `${what} of ${key}, ${result}, by ${client} (${timeText(at)} to ${timeText(end)})`;
}
