/** Formats the autoscaler's decisions and actions, one line each, as JSON or as text. */

import type { Decision } from '../../autoscale/decision-log.ts';
import { valueWords } from '../../autoscale/load.ts';
import type { Deed } from './autoscaler.ts';

export interface LineOptions {
  readonly json: boolean;
  readonly dryRun: boolean;
  /** Wall-clock time in milliseconds. */
  readonly at: number;
}

/** Returns the JSON representation of a decision. */
export function decisionJson(decision: Decision): object {
  const { action, code, node, reason, nodes, epoch, measures } = decision;
  const figures = measures.map(({ name, value, target, told, ratio, ratioOneLess }) => [
    name,
    { value: known(value), target, told, ratio: known(ratio), ratioOneLess: known(ratioOneLess) },
  ]);
  return { action, code, node, reason, nodes, epoch: epoch ?? null, measures: Object.fromEntries(figures) };
}

/** Formats a decision and its reason, with a trailing newline. */
export function decisionLine(decision: Decision, { json, dryRun, at }: LineOptions): string {
  if (json) {
    const head = { time: moment(at), event: 'autoscale-decision', dryRun };
    return `${JSON.stringify({ ...head, ...decisionJson(decision) })}\n`;
  }
  const { action, node, reason, measures } = decision;
  const words = action === 'shrink' ? `shrink by ${node}` : action;
  const figures = measures
    .filter(({ value }) => !Number.isNaN(value))
    .map(({ name, value, ratio }) => `${valueWords(name, value)}${percent(ratio)}`);
  const load = figures.length === 0 ? '' : ` [${figures.join(', ')}]`;
  return `${moment(at)} ${words}${dryRun && action !== 'hold' ? ' (dry run)' : ''}: ${reason}${load}\n`;
}

/** Formats a scaling action and its outcome, with a trailing newline. */
export function deedLine({ action, node, error }: Deed, { json, at }: LineOptions): string {
  if (json) return `${JSON.stringify({ time: moment(at), event: 'autoscale-deed', action, node, error })}\n`;
  if (error !== '') return `${moment(at)} ${[action, node].join(' ').trim()} failed: ${error}\n`;
  const words = { add: 'was requested', leave: 'is being decommissioned', remove: 'was removed' }[action];
  return `${moment(at)} ${node} ${words}\n`;
}

function moment(at: number): string {
  return new Date(at).toISOString();
}

/** Rounds to six decimals. NaN, which JSON lacks, becomes null. */
function known(value: number): number | null {
  return Number.isNaN(value) ? null : Math.round(value * 1e6) / 1e6;
}

function percent(ratio: number): string {
  return Number.isNaN(ratio) ? '' : ` (${Math.round(ratio * 100)} %)`;
}
