/**
 * Parses `DURE.WITH policy… DO COMMAND args…`, which overrides the policy for one command.
 *
 * The prefix is stripped, and the command is handled like any other. Clients repeat the same few prefixes, so
 * parsed policies are cached. Requests then share one policy object, which hits the cache of `Policies.of`
 * (`src/node/cluster/policies/policies.ts`).
 */

import { type ByteString, byteString } from '../../base/bytes.ts';
import type { RequestOptions } from '../../node/api/api.ts';
import { POLICY_TEXT_MAX, requestPolicyFromText } from '../../policy/policy-text.ts';
import { ErrorReply } from '../../resp/value.ts';
import { isWord } from '../arguments.ts';
import { errorReply, replyOfThrown } from '../error-replies.ts';

/** The shortest form is `DURE.WITH token DO COMMAND`. */
export const prefixArgumentsMin = 4;

/** A policy has at most eight tokens, so a later key or value is never mistaken for DO. */
const tokensMax = 8;
/** The most cached prefixes. The cache is cleared when it is full. */
const cacheSizeMax = 64;

const errorNoDo = errorReply(
  'ERR DURE.WITH: expected DO and a command after the policy, as in DURE.WITH PC/EC DO GET key',
);

/** A parsed prefix. */
export interface ParsedPrefix {
  /** The index of the command name. */
  readonly commandAt: number;
  readonly options: RequestOptions;
}

/**
 * Returns the index of the command name in `DURE.WITH … DO …`, or undefined if DO or the command is missing.
 */
export function commandAtOf(args: readonly Uint8Array[]): number | undefined {
  const end = Math.min(args.length - 1, tokensMax + 2);
  for (let at = 1; at < end; at++) if (isWord(args[at]!, 'DO')) return at + 1;
  return undefined;
}

/** Parses and caches prefixes. */
export class PolicyPrefix {
  readonly #options: Map<ByteString, RequestOptions> = new Map();
  #n = 0;

  /** Parses a prefix. Returns an error if the policy is invalid, or impossible with `n` replicas. */
  parse(args: readonly Uint8Array[], n: number): ParsedPrefix | ErrorReply {
    const commandAt = commandAtOf(args);
    if (commandAt === undefined) return errorNoDo;
    let text = '';
    for (let at = 1; at < commandAt - 1; at++) {
      const token = args[at]!;
      // Truncate a token that is longer than any policy; it may be megabytes long.
      text += byteString(token.length > POLICY_TEXT_MAX ? token.subarray(0, POLICY_TEXT_MAX + 1) : token);
      text += ' ';
    }
    if (n !== this.#n) {
      this.#options.clear();
      this.#n = n;
    }
    const cached = this.#options.get(text);
    if (cached !== undefined) return { commandAt, options: cached };
    const options = optionsOf(text, n);
    if (options instanceof ErrorReply) return options;
    if (this.#options.size >= cacheSizeMax) this.#options.clear();
    this.#options.set(text, options);
    return { commandAt, options };
  }
}

function optionsOf(text: string, n: number): RequestOptions | ErrorReply {
  try {
    return { policy: requestPolicyFromText(text, n) };
  } catch (error) {
    return replyOfThrown(error);
  }
}
