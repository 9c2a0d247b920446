/** The quorums of `PA/EC` and `PC/EC` for three replicas, without the replicated log. */

import type { Policy } from '../../src/policy/policy.ts';

export const SLOPPY_QUORUMS: Policy = { r: 2, w: 2, strict: false, leaderless: true };
export const STRICT_QUORUMS: Policy = { r: 2, w: 2, strict: true, leaderless: true };
