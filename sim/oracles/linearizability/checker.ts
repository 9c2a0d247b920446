/**
 * Checks histories for linearizability one key at a time, and explains violations.
 *
 * A multi-key history is linearizable if and only if each key's history is (Herlihy and Wing, 1990), so each
 * key is searched separately. If a search reaches its limit, the verdict is `unknown`, which the caller must
 * not report as a pass.
 */

import { formatValue, type KeyValue, type Model } from './model.ts';
import { type Operation, SEARCH_LIMITS_DEFAULT, type SearchLimits, search } from './search.ts';

/** Formats a time for display. */
export type TimeText = (time: number) => string;

/** Prefix of the message for a search that reached its limit. */
export const UNDECIDED = 'undecided after';

export interface KeyVerdict<K> {
  readonly key: K;
  readonly verdict: 'linearizable' | 'violated' | 'unknown';
  readonly operations: number;
  /** Number of configurations that the search visited. */
  readonly configurations: number;
  /** A multi-line explanation; empty if the history is linearizable. */
  readonly text: string;
}

/** Maximum number of operations shown before the violation, and concurrent with it. */
const linesMax = 8;

/** Checks the history of one key. */
export function checkKey<K, S extends KeyValue, A>(
  key: K,
  model: Model<S, A>,
  operations: readonly Operation<A>[],
  limits: SearchLimits = SEARCH_LIMITS_DEFAULT,
  timeText: TimeText = String,
): KeyVerdict<K> {
  const { verdict, configurations, steps } = search(model, operations, limits);
  let text = '';
  if (verdict === 'unknown') {
    text = `${UNDECIDED} ${configurations} configurations and ${steps} steps`;
  } else if (verdict === 'violated') text = explain(model, operations, limits, timeText);
  return { key, verdict, operations: operations.length, configurations, text };
}

/** Checks the history of each key. */
export function checkKeys<K, S extends KeyValue, A>(
  model: Model<S, A>,
  ofKey: ReadonlyMap<K, readonly Operation<A>[]>,
  limits: SearchLimits = SEARCH_LIMITS_DEFAULT,
  timeText: TimeText = String,
): KeyVerdict<K>[] {
  return [...ofKey].map(([key, operations]) => checkKey(key, model, operations, limits, timeText));
}

/** The point at which a history stops being linearizable. */
interface Violation {
  /** Operation indices: a linearization of everything that returned earlier. */
  readonly order: readonly number[];
  /** The first operation whose return cannot be linearized. */
  readonly stuck: number;
}

/**
 * Finds the first violation by binary search over prefixes of the history. A prefix ends at a return:
 * operations still in flight count as lost, and later ones are omitted. If a prefix is not linearizable,
 * neither is any longer one.
 */
function firstViolation<S extends KeyValue, A>(
  model: Model<S, A>,
  operations: readonly Operation<A>[],
  limits: SearchLimits,
): Violation {
  const returns = operations
    .map((_, i) => i)
    .filter((i) => operations[i]!.return !== Number.POSITIVE_INFINITY)
    .sort((a, b) => operations[a]!.return - operations[b]!.return);
  const checkPrefix = (count: number) => {
    const end = returns[count - 1];
    const until = end === undefined ? Number.NEGATIVE_INFINITY : operations[end]!.return;
    const indices = operations.map((_, i) => i).filter((i) => operations[i]!.invoke <= until);
    const before = new Set(returns.slice(0, count));
    const prefix = indices.map((i) => {
      return before.has(i) ? operations[i]! : { ...operations[i]!, return: Number.POSITIVE_INFINITY };
    });
    const { verdict, order } = search(model, prefix, limits);
    return { isViolated: verdict === 'violated', order: order.map((i) => indices[i]!) };
  };
  let good = 0;
  let bad = returns.length;
  while (bad - good > 1) {
    const middle = (good + bad) >> 1;
    if (checkPrefix(middle).isViolated) bad = middle;
    else good = middle;
  }
  return { order: checkPrefix(good).order, stuck: returns[bad - 1]! };
}

/** Describes the longest linearizable prefix and the operation that cannot follow it. */
function explain<S extends KeyValue, A>(
  model: Model<S, A>,
  operations: readonly Operation<A>[],
  limits: SearchLimits,
  timeText: TimeText,
): string {
  const line = (index: number): string => {
    const { action, invoke, return: end } = operations[index]!;
    const until = end === Number.POSITIVE_INFINITY ? 'never answered' : timeText(end);
    return `    ${model.text(action)} (${timeText(invoke)} to ${until})`;
  };
  const { order, stuck } = firstViolation(model, operations, limits);
  let state: S = model.initial;
  for (const i of order) state = model.step(state, operations[i]!.action) ?? state;
  const linearized = new Set(order);
  const concurrent = operations
    .map((_, i) => i)
    .filter((i) => i !== stuck && !linearized.has(i) && operations[i]!.invoke <= operations[stuck]!.return)
    .sort((a, b) => operations[b]!.invoke - operations[a]!.invoke);
  const lines = [
    `${order.length} of ${operations.length} operations can be linearized, ending with`,
    ...order.slice(-linesMax).map(line),
    `  which leaves the value ${formatValue(state)}. No linearization can include`,
    line(stuck),
  ];
  if (concurrent.length > 0) {
    lines.push('  even with these concurrent operations:', ...concurrent.slice(0, linesMax).map(line));
    if (concurrent.length > linesMax) lines.push(`    and ${concurrent.length - linesMax} more`);
  }
  return lines.join('\n');
}
