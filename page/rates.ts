/**
 * Derives cluster-wide rates from the nodes' cumulative counters, by subtracting two consecutive polls. A
 * restart resets a node's counters, so that node is left out of one interval.
 */

import type { ActivityResponse } from '../src/http/api/activity.ts';
import type { ClusterOverview } from '../src/http/page/cluster-overview.ts';

export interface NodeRates {
  readonly requests: number;
  /** CPU usage, in cores. */
  readonly processor: number;
}

export interface CommandRates {
  readonly name: string;
  readonly calls: number;
  readonly errors: number;
  /** The maximum over all nodes; null if there are no samples. */
  readonly p50Ms: number | null;
  readonly p99Ms: number | null;
}

export interface KeyRates {
  readonly key: string;
  readonly db: number;
  readonly reads: number;
  readonly writes: number;
  /** Set if a node serves it from a copy. */
  readonly isCopied?: true;
}

/** The cluster's rates, per second, over one polling interval. */
export interface Rates {
  /** Unix time in seconds. */
  readonly at: number;
  readonly reads: number;
  readonly writes: number;
  readonly failures: number;
  readonly evictions: number;
  /** The percentage of lookups that found their key; null without any. */
  readonly hitPercent: number | null;
  readonly nodes: ReadonlyMap<string, NodeRates>;
  /** Sorted by call rate, highest first. */
  readonly commands: readonly CommandRates[];
  /** Sorted by request rate, highest first. */
  readonly keys: readonly KeyRates[];
}

const keysShown = 10;

type Pair = readonly [before: ActivityResponse, now: ActivityResponse];

/**
 * Returns the rates between two polls, or undefined if no node reported activity in both.
 * @param at Unix time in seconds
 */
export function ratesBetween(before: ClusterOverview, now: ClusterOverview, at: number): Rates | undefined {
  const pairs = now.nodes.flatMap(({ id, activity }): readonly Pair[] => {
    const earlier = before.nodes.find((node) => node.id === id)?.activity;
    const isSameProcess =
      activity !== undefined && earlier !== undefined && activity.clockMs > earlier.clockMs;
    return isSameProcess && activity.processorMs >= earlier.processorMs ? [[earlier, activity]] : [];
  });
  if (pairs.length === 0) return undefined;
  const sum = (name: 'reads' | 'writes' | 'failures' | 'evictions' | 'hits' | 'misses'): number =>
    pairs.reduce((all, pair) => all + rate(pair, ([one, other]) => other[name] - one[name]), 0);
  const lookups = sum('hits') + sum('misses');
  return {
    at,
    reads: sum('reads'),
    writes: sum('writes'),
    failures: sum('failures'),
    evictions: sum('evictions'),
    hitPercent: lookups === 0 ? null : (100 * sum('hits')) / lookups,
    nodes: new Map(pairs.map((pair) => [pair[1].node, nodeRates(pair)])),
    commands: commandRates(pairs),
    keys: keyRates(pairs),
  };
}

/** @param count returns the counter's increase over the interval */
function rate(pair: Pair, count: (pair: Pair) => number): number {
  return Math.max(0, (count(pair) / (pair[1].clockMs - pair[0].clockMs)) * 1000);
}

function nodeRates(pair: Pair): NodeRates {
  return {
    requests: rate(pair, ([one, other]) => other.reads + other.writes - one.reads - one.writes),
    processor: rate(pair, ([one, other]) => other.processorMs - one.processorMs) / 1000,
  };
}

function commandRates(pairs: readonly Pair[]): readonly CommandRates[] {
  const byName = new Map<string, CommandRates>();
  for (const pair of pairs) {
    const earlier = new Map(pair[0].commands.map((command) => [command.name, command]));
    for (const { name, calls, failed, p50Ms, p99Ms } of pair[1].commands) {
      const called = rate(pair, () => calls - (earlier.get(name)?.calls ?? 0));
      if (called === 0) continue;
      const known = byName.get(name);
      byName.set(name, {
        name,
        calls: called + (known?.calls ?? 0),
        errors: rate(pair, () => failed - (earlier.get(name)?.failed ?? 0)) + (known?.errors ?? 0),
        p50Ms: maxLatency(p50Ms, known?.p50Ms),
        p99Ms: maxLatency(p99Ms, known?.p99Ms),
      });
    }
  }
  return [...byName.values()].sort((a, b) => b.calls - a.calls);
}

function maxLatency(one: number | null, other: number | null | undefined): number | null {
  if (one === null || other === null || other === undefined) return one ?? other ?? null;
  return Math.max(one, other);
}

function keyRates(pairs: readonly Pair[]): readonly KeyRates[] {
  const byKey = new Map<string, KeyRates>();
  for (const [, { keys }] of pairs) {
    for (const { key, db, reads, writes, isCopied } of keys) {
      const known = byKey.get(`${db} ${key}`);
      const sums = { reads: reads + (known?.reads ?? 0), writes: writes + (known?.writes ?? 0) };
      byKey.set(`${db} ${key}`, { ...known, key, db, ...sums, ...(isCopied && { isCopied }) });
    }
  }
  const all = [...byKey.values()].sort((a, b) => b.reads + b.writes - a.reads - a.writes);
  return all.slice(0, keysShown);
}
