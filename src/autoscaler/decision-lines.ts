/** Formats the autoscaler's decisions and actions, one line each, as JSON or as text. */

import type { Decision } from '../autoscale/decision-log.ts';
import { formatMeasure } from '../autoscale/load.ts';
import type { ScalingAction } from './autoscaler.ts';

export interface LineOptions {
  readonly json: boolean;
  readonly dryRun: boolean;
  /** Wall-clock time in milliseconds. */
  readonly at: number;
}

/** Returns the JSON representation of a decision. */
export function decisionJson(decision: Decision): object {
  const { action, code, node, reason, nodes, epoch, measures } = decision;
  const signals = measures.map(({ name, value, target, nodesReporting, ratio, ratioOneLess }) => [
    name,
    {
      value: jsonNumber(value),
      target,
      told: nodesReporting,
      ratio: jsonNumber(ratio),
      ratioOneLess: jsonNumber(ratioOneLess),
    },
  ]);
  return { action, code, node, reason, nodes, epoch: epoch ?? null, measures: Object.fromEntries(signals) };
}

/** Formats a decision and its reason, with a trailing newline. */
export function decisionLine(decision: Decision, { json, dryRun, at }: LineOptions): string {
  if (json) {
    const header = { time: isoTime(at), event: 'autoscale-decision', dryRun };
    return `${JSON.stringify({ ...header, ...decisionJson(decision) })}\n`;
  }
  const { action, node, reason, measures } = decision;
  const text = action === 'shrink' ? `shrink by ${node}` : action;
  const signals = measures
    .filter(({ value }) => !Number.isNaN(value))
    .map(({ name, value, ratio }) => `${formatMeasure(name, value)}${percent(ratio)}`);
  const load = signals.length === 0 ? '' : ` [${signals.join(', ')}]`;
  return `${isoTime(at)} ${text}${dryRun && action !== 'hold' ? ' (dry run)' : ''}: ${reason}${load}\n`;
}

/** Formats a scaling action and its outcome, with a trailing newline. */
export function actionLine({ action, node, error }: ScalingAction, { json, at }: LineOptions): string {
  if (json) return `${JSON.stringify({ time: isoTime(at), event: 'autoscale-deed', action, node, error })}\n`;
  if (error !== '') return `${isoTime(at)} ${[action, node].join(' ').trim()} failed: ${error}\n`;
  const text = { add: 'was requested', leave: 'is being decommissioned', remove: 'was removed' }[action];
  return `${isoTime(at)} ${node} ${text}\n`;
}

function isoTime(at: number): string {
  return new Date(at).toISOString();
}

/** Rounds to six decimals. NaN, which JSON lacks, becomes null. */
function jsonNumber(value: number): number | null {
  return Number.isNaN(value) ? null : Math.round(value * 1e6) / 1e6;
}

function percent(ratio: number): string {
  return Number.isNaN(ratio) ? '' : ` (${Math.round(ratio * 100)} %)`;
}
