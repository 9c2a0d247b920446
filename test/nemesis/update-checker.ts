/**
 * Judges counters, transactions and locks: what policy `PC/EC` promises of them, and how often the default policy, which
 * promises none of it, let it happen.
 *
 * | Promise | How it is judged |
 * |---|---|
 * | no increment is lost or done twice | at the end, acknowledged <= count <= acknowledged + unknown |
 * | no number is given twice | by itself |
 * | counts are linearizable | the search, over increments and reads |
 * | a transaction is done as a whole | two keys whose sum it keeps are never seen with another one |
 * | a lock is held by one | no two clients hold it at once; who gives it back in time finds its own token |
 */

import { checkKey } from '../../sim/linearizability/checker.ts';
import { UPDATES, type UpdateAction } from '../../sim/linearizability/model.ts';
import type { Operation } from '../../sim/linearizability/search.ts';
import { examplesMax, timeText, type Violation } from './checker.ts';
import type { Count, Hold, KeyPolicy, UpdateHistory } from './update-history.ts';

/** What was done under one promise, and what went wrong. */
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
  /** Of strict keys only. */
  readonly violations: readonly Violation[];
}

/** @param final reads of every count through every node, at rest */
export function checkUpdates(history: UpdateHistory, final: readonly Count[]): UpdateResult {
  const strict = findingsOf('strict', history, final);
  const violations = Object.entries(strict.findings).flatMap(([guarantee, found]) =>
    found.length === 0 ? [] : [{ guarantee, count: found.length, examples: found.slice(0, examplesMax) }],
  );
  return { strict: strict.statistics, loose: findingsOf('loose', history, final).statistics, violations };
}

function findingsOf(policy: KeyPolicy, history: UpdateHistory, final: readonly Count[]) {
  const isOurs = (each: Count | Hold): boolean => each.policy === policy;
  const holds = history.holds.filter(isOurs);
  const under = history.counts.filter(isOurs);
  const atEnd = final.filter(isOurs);
  const miscounted: string[] = [];
  const twice: string[] = [];
  const violated: string[] = [];
  for (const [key, ops] of Map.groupBy([...under, ...atEnd], ({ key }) => key)) {
    const reads = atEnd.filter((op) => op.key === key);
    miscounted.push(...miscount(key, ops, reads));
    twice.push(...numbersTwice(ops));
    // The default policy would only make the search long.
    if (policy === 'strict') violated.push(...notLinearizable(key, ops));
  }
  const halves = [...under, ...atEnd].filter(isHalf).map(countText);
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
  const adds = under.filter(({ kind }) => kind === 'add');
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

/** One finding a key at most. */
function miscount(key: string, ops: readonly Count[], atEnd: readonly Count[]): string[] {
  const adds = ops.filter(({ kind }) => kind === 'add');
  const least = adds.filter(({ outcome }) => outcome === 'ok').length;
  const most = least + adds.filter(({ outcome }) => outcome === 'unknown').length;
  const wrong = atEnd.find(({ outcome, count }) => {
    return outcome === 'ok' && ((count ?? 0) < least || (count ?? 0) > most);
  });
  if (wrong === undefined) return [];
  return [
    `${key}: ${wrong.count ?? 0} through ${wrong.client}; ${least} increments were acknowledged, ${most - least} unknown`,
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
  // What the search cannot decide has not passed.
  return verdict === 'linearizable' ? [] : [`${key}: ${text}`];
}

const isHalf = ({ count, partner, outcome }: Count): boolean =>
  partner !== undefined && outcome === 'ok' && (count ?? 0) + (partner ?? 0) !== 0;

function heldByTwo(holds: readonly Hold[]): string[] {
  return [...Map.groupBy(holds, ({ key }) => key).values()].flatMap((ofKey) => {
    const found: string[] = [];
    let longest: Hold | undefined;
    for (const hold of ofKey.toSorted((a, b) => a.from - b.from)) {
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
  const told = outcome === 'ok' ? `told ${count}${partner === undefined ? '' : ` and ${partner}`}` : outcome;
  return `${what} of ${key}, ${told}, by ${client} (${timeText(at)} to ${timeText(end)})`;
}
