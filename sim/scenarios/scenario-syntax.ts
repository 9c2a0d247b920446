/** Shared parts of the scenario language: its error class, parsing helpers and link actions. */

import type { CodedError } from '../../src/base/errors.ts';
import { ErrorReply } from '../../src/resp/value.ts';
import type { SimNetwork } from '../world/network.ts';
import type { Reply } from '../world/resp.ts';

/** A failed expectation or a syntax error in a scenario. */
export class ScenarioError extends Error {
  override readonly name = 'ScenarioError';
}

/** A request that was sent. `answer` is undefined until it completes. */
export interface ScenarioRequest {
  answer: string | undefined;
}

/** Records the result of a request: `answer` on success, otherwise the error's outcome. */
export function answerOnce(request: ScenarioRequest, error: CodedError | undefined, answer: string): void {
  if (request.answer !== undefined) throw new ScenarioError('a request was answered twice');
  request.answer = error === undefined ? answer : error.outcome === 'none' ? 'error' : error.outcome;
}

/** Formats replies as words, and an error as its outcome. */
export function formatReply(reply: Reply): string {
  if (reply instanceof ErrorReply) return reply.code === 'UNKNOWN' ? 'unknown' : 'fail';
  return Array.isArray(reply) ? reply.map(formatReply).join(' ').trimEnd() : String(reply ?? 'nothing');
}

/** Removes `name` and the token after it, and returns that token. */
export function takeAfter(tokens: string[], name: string): string | undefined {
  const at = tokens.indexOf(name);
  return at < 0 ? undefined : tokens.splice(at, 2)[1];
}

/** Returns a message if the counts do not sum to `expected`. */
export function countMismatch(
  what: string,
  counts: readonly number[],
  expected: string | undefined,
): string | undefined {
  const count = counts.reduce((a, b) => a + b, 0);
  return String(count) === expected ? undefined : `there are ${count} ${what}`;
}

/**
 * Parses `200ms` or `2s` into milliseconds.
 * @throws ScenarioError
 */
export function durationMs(text: string | undefined): number {
  const match = /^(\d+(?:\.\d+)?)(ms|s)$/.exec(text ?? '');
  if (match === null) throw new ScenarioError(`expected a duration such as 200ms or 2s, not ${text}`);
  return Number(match[1]) * (match[2] === 's' ? 1000 : 1);
}

type LinkAction = (network: SimNetwork, from: number, to: number, amount: number) => void;

/** The actions on one direction of a link. */
export const LINK_ACTIONS: ReadonlyMap<string, LinkAction> = new Map<string, LinkAction>([
  ['cut', (network, from, to) => network.block(from, to)],
  ['reconnect', (network, from, to) => network.unblock(from, to)],
  ['slow', (network, from, to, amount) => network.slow(from, to, amount)],
  ['drop', (network, from, to, amount) => network.setLinkFaults(from, to, { drop: amount / 100 })],
  ['duplicate', (network, from, to, amount) => network.setLinkFaults(from, to, { double: amount / 100 })],
  ['reorder', (network, from, to, amount) => network.setLinkFaults(from, to, { reorder: amount / 100 })],
  ['delay', (network, from, to, amount) => network.setLinkFaults(from, to, { delayUs: amount * 1000 })],
  ['break', (network, from, to) => network.breakConnection(from, to)],
  ['half-open', (network, from, to) => network.halfOpen(from, to)],
  ['corrupt', (network, from, to, amount) => network.corrupt(from, to, amount)],
]);
