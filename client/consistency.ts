/**
 * Consistency overrides: a PACELC preset, explicit quorum sizes, or a preset with adjustments. An override
 * replaces the policy of the key's prefix. A node rejects one that its cluster cannot satisfy, such as W > N,
 * and says why.
 */

import { invalid } from './errors.ts';
import { CONSISTENCY_NAMES, checkOptionNames } from './option-names.ts';

/**
 * A PACELC preset. `PA` or `PC` chooses availability or consistency during a network partition, and `EL` or
 * `EC` chooses latency or consistency otherwise. `PC/EC`, the default, is linearizable. See docs/concepts/policies.md.
 */
export type ConsistencyPreset = 'PA/EL' | 'PA/EC' | 'PC/EL' | 'PC/EC';

/** A consistency given as options. Requires either `preset`, or both `r` and `w`; other fields adjust it. */
export interface ConsistencyNumbers {
  readonly preset?: ConsistencyPreset | undefined;
  /** Read quorum: the number of replicas that must answer a read, from 1 to N. */
  readonly r?: number | undefined;
  /** Write quorum: the number of replicas that must acknowledge a write, from 1 to N. */
  readonly w?: number | undefined;
  /**
   * `strict` counts only the key's replicas toward a quorum. `sloppy` also counts fallback nodes. Default: that of
   * `preset`, and `sloppy` without one.
   */
  readonly quorum?: 'strict' | 'sloppy' | undefined;
  /** True for plain quorums instead of the replicated log. Otherwise the policy of the key's prefix decides. */
  readonly leaderless?: true | undefined;
  /** Whether concurrent writes are kept as siblings or resolved by timestamp. */
  readonly conflicts?: 'siblings' | 'last-write-wins' | undefined;
}

/** The consistency of an operation. It overrides the policy of the key's prefix. */
export type Consistency = ConsistencyPreset | ConsistencyNumbers;

const presets: readonly string[] = ['PA/EL', 'PA/EC', 'PC/EL', 'PC/EC'];
/** Upper bound of the replication factor N. */
const replicasMax = 15;

/**
 * Returns the arguments for `DURE.CONSISTENCY` or `DURE.WITH`.
 * @throws DureError `invalid`
 */
export function consistencyArgs(consistency: Consistency): readonly string[] {
  const { preset, r, w, quorum, leaderless, conflicts } =
    typeof consistency === 'string' ? { preset: consistency } : (consistency as ConsistencyNumbers);
  if (typeof consistency !== 'string') checkOptionNames(consistency, CONSISTENCY_NAMES);
  const tokens: string[] = [];
  if (preset !== undefined) {
    if (!presets.includes(preset)) throw invalid(`consistency: a preset is one of ${presets.join(', ')}`);
    tokens.push(preset);
  } else if (r === undefined || w === undefined) {
    throw invalid(`consistency: give one of ${presets.join(', ')}, or both r and w`);
  }
  if (r !== undefined) tokens.push(`R=${checkQuorumSize('r', r)}`);
  if (w !== undefined) tokens.push(`W=${checkQuorumSize('w', w)}`);
  if (quorum !== undefined) tokens.push(keywordOf('quorum', quorum, { strict: 'STRICT', sloppy: 'SLOPPY' }));
  if (leaderless !== undefined) {
    if (leaderless !== true) throw invalid('consistency: leaderless must be true or omitted');
    tokens.push('LEADERLESS');
  }
  if (conflicts !== undefined) {
    tokens.push(keywordOf('conflicts', conflicts, { siblings: 'SIBLINGS', 'last-write-wins': 'LWW' }));
  }
  return tokens;
}

/**
 * Returns true if the consistency uses a strict quorum (no fallback nodes). With R + W > N, operations on a
 * key are then totally ordered.
 */
export function isStrict(consistency: Consistency | undefined): boolean {
  const { preset, quorum } =
    typeof consistency === 'string' ? { preset: consistency, quorum: undefined } : (consistency ?? {});
  return quorum === undefined ? preset?.startsWith('PC') === true : quorum === 'strict';
}

function keywordOf(name: string, value: string, tokens: Readonly<Record<string, string>>): string {
  if (Object.hasOwn(tokens, value)) return tokens[value]!;
  throw invalid(`consistency: ${name} must be one of ${Object.keys(tokens).join(', ')}`);
}

function checkQuorumSize(name: string, value: number): number {
  if (Number.isInteger(value) && value >= 1 && value <= replicasMax) return value;
  throw invalid(`consistency: ${name} must be an integer from 1 to N`);
}
