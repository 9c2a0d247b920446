/**
 * The keys that a change of policies moves to another *path*. The path of a key is what orders its updates: the log of the
 * cluster, the log of a site, or a coordinator without a log. Two paths know nothing of each other's requests.
 *
 * Keys that become stricter count as moving too, because a node that kept their old policy would break the new one's promise.
 */

import type { ByteString } from '../base/bytes.ts';
import { isLinearizablePolicy, isLoggedPolicy, type Policy, type PolicyTable } from './policy.ts';

/** The properties of a cluster on which paths depend. */
export interface ClusterShape {
  /** The size of a replica set, at most N. */
  readonly n: number;
  readonly hasSites: boolean;
}

function excludesLog({ leaderless, conflicts }: Policy): boolean {
  return leaderless === true || conflicts === 'siblings';
}

function isSamePath(a: Policy, b: Policy, { n, hasSites }: ClusterShape): boolean {
  if (isLoggedPolicy(a, n) !== isLoggedPolicy(b, n)) return false;
  // A request that overrides the quorums inherits these, and they decide its path.
  if (excludesLog(a) !== excludesLog(b)) return false;
  return !hasSites || (a.home === b.home && isLinearizablePolicy(a, n) === isLinearizablePolicy(b, n));
}

/** Returns true if `after` promises something that a request under `before` could break. */
function isStricter(before: Policy, after: Policy): boolean {
  if (after.r > before.r || after.w > before.w || (after.strict && !before.strict)) return true;
  return (
    (after.evict === false && before.evict !== false) ||
    (after.siblingsRead === 'error' && before.siblingsRead !== 'error')
  );
}

/** Immutable. */
export class MovingKeys {
  static readonly NONE: MovingKeys = new MovingKeys(new Map([['', false]]));
  /** The longest matching prefix decides. The empty prefix is always present. */
  readonly #isMoving: ReadonlyMap<ByteString, boolean>;
  /** The lengths of those prefixes, longest first. */
  readonly #lengths: readonly number[];

  private constructor(isMoving: ReadonlyMap<ByteString, boolean>) {
    this.#isMoving = isMoving;
    this.#lengths = [...new Set([...isMoving.keys()].map(({ length }) => length))].sort((a, b) => b - a);
  }

  has(key: ByteString): boolean {
    for (const length of this.#lengths) {
      const isMoving = length > key.length ? undefined : this.#isMoving.get(key.slice(0, length));
      if (isMoving !== undefined) return isMoving;
    }
    return false;
  }

  /**
   * Returns these keys and those that another change moves, or the same object if it moves none. A key that returns to its
   * first path stays among them, because other nodes may have used the second.
   */
  with(before: PolicyTable, after: PolicyTable, shape: ClusterShape): MovingKeys {
    const prefixes = this.#prefixesWith(before, after);
    const moved = new Set(
      prefixes.filter((prefix) => {
        const [old, next] = [before.policyOf(prefix), after.policyOf(prefix)];
        return !isSamePath(old, next, shape) || isStricter(old, next);
      }),
    );
    if (moved.size === 0) return this;
    return new MovingKeys(new Map(prefixes.map((prefix) => [prefix, moved.has(prefix) || this.has(prefix)])));
  }

  /** Returns true if a table gives some of the keys a logged policy. */
  includesLogged(table: PolicyTable, n: number): boolean {
    return this.#prefixesWith(table).some(
      (prefix) => this.has(prefix) && isLoggedPolicy(table.policyOf(prefix), n),
    );
  }

  #prefixesWith(...tables: readonly PolicyTable[]): readonly ByteString[] {
    const others = tables.flatMap(({ rules }) => rules.map(({ prefix }) => prefix));
    return [...new Set([...this.#isMoving.keys(), ...others])];
  }
}
