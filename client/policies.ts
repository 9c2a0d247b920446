/**
 * The client's copy of the cluster's policies, reduced to the preset of each prefix and whether it is strict. For strict keys,
 * a write with an unknown outcome is retried only with a request id, and reads bypass the near cache.
 *
 * Policies are refreshed with the slot map. A key whose policy is unknown, for example because the user may not list the
 * policies, is treated as strict: that is the default, and it is safe under any policy.
 */

import { MapReply, type RespValue } from '../src/resp/value.ts';
import { textOf } from './topology.ts';

interface Rule {
  readonly prefix: string;
  readonly isStrict: boolean;
  readonly preset?: string | undefined;
}

/** Sanity limit: a Dure node never sends more rules. */
const rulesMax = 65_536;

export class Policies {
  /** Sorted by prefix length, longest first. */
  readonly #rules: readonly Rule[];

  constructor(rules: readonly Rule[]) {
    this.#rules = rules.toSorted((a, b) => b.prefix.length - a.prefix.length);
  }

  /** Returns true unless the key's policy is known to use a sloppy quorum. */
  isStrict(key: string): boolean {
    return this.#rules.find(({ prefix }) => key.startsWith(prefix))?.isStrict ?? true;
  }

  /** Returns the first word of the key's policy, which is its preset if it has one. */
  presetOf(key: string): string | undefined {
    return this.#rules.find(({ prefix }) => key.startsWith(prefix))?.preset;
  }
}

/** Parses the reply to `DURE.POLICY VISIBLE`. Anything unrecognized counts as strict. */
export function readPolicies(reply: RespValue): Policies {
  if (!Array.isArray(reply) || reply.length > rulesMax) return new Policies([]);
  const rules: Rule[] = [];
  for (const entry of reply as readonly RespValue[]) {
    if (!(entry instanceof MapReply)) continue;
    const fields = new Map(entry.pairs.map(([name, value]) => [textOf(name), textOf(value)]));
    const prefix = fields.get('prefix');
    const policy = fields.get('policy') ?? '';
    // Matches `PA/EC` or `R=1 W=3 SLOPPY`, for example.
    const isStrict = !/^PA\/|\bSLOPPY\b/.test(policy);
    if (prefix !== undefined) rules.push({ prefix, isStrict, preset: policy.split(' ')[0] });
  }
  return new Policies(rules);
}
