/** The keys of a run. Registers, counters, collections, tokens and sessions never share a key. */

import type { ByteString } from '../../src/base/bytes.ts';
import { familyOf } from './collection-plan.ts';
import { isLinearizablePlan, type OpKind, type Plan } from './plan.ts';

/** Returns the key of a request. */
export function keyOf(kind: OpKind, key: number): ByteString {
  switch (kind) {
    case 'collection':
      return familyOf(key);
    case 'incr':
    case 'sum':
      return `counter${key}`;
    case 'place':
    case 'rename':
    case 'locate':
      return `token${key}`;
    case 'open':
    case 'renew':
    case 'check':
      return `session${key}`;
    default:
      return `key${key}`;
  }
}

/** Returns a second key in the same slot. */
export function twinOf(key: ByteString): ByteString {
  return `{${key}}twin`;
}

/** Returns true if every increment of the run is a transaction on a counter and its twin. */
export function hasTwins(plan: Plan): boolean {
  return plan.seed % 2 === 1 && (isLinearizablePlan(plan) || (plan.failover ?? plan.liveness) !== undefined);
}

const registerKinds: ReadonlySet<OpKind> = new Set([
  ...(['read', 'versions', 'exists'] as const),
  ...(['write', 'expire', 'setnx', 'touch', 'delete', 'del'] as const),
]);

/** Returns true for a request on a register: a string key whose values name the requests that wrote them. */
export function isOnRegister({ kind }: { readonly kind: OpKind }): boolean {
  return registerKinds.has(kind);
}
