/**
 * Computes each node's fair share: how many partitions it should hold, regardless of which.
 *
 * This is weighted max-min fairness. Each node gets the same amount per unit of weight, up to its cap (one
 * replica of each partition) and within its zone's bounds. The excess of a full node or zone goes to the
 * others. If no limit applies, shares are proportional to weight.
 *
 * Shares are real numbers. The assignment rounds each one up or down, whichever moves less data.
 */

/**
 * The constraints on the shares. Arrays are indexed by member, except `zoneLow` and `zoneHigh`, which are
 * indexed by zone.
 */
export interface ShareBounds {
  readonly weights: readonly number[];
  readonly caps: readonly number[];
  readonly zoneOf: readonly number[];
  readonly zoneLow: readonly number[];
  readonly zoneHigh: readonly number[];
  /** The amount to distribute; between the sums of `zoneLow` and `zoneHigh`. */
  readonly total: number;
}

/** Twice the bits of a double's mantissa; further bisection changes nothing. */
const HALVINGS = 110;

/** A share this close to an integer is rounded to it, to remove floating-point error. */
const INTEGER_TOLERANCE = 1e-6;

/**
 * Returns the minimum and maximum replicas of one partition in each zone, as even as the zone sizes allow.
 * With N or more zones that is 0 to 1, so a list spans N zones. With fewer, the counts of two zones differ by
 * at most one, unless the smaller has no more nodes.
 *
 * @param zoneSizes nodes per zone; at least `replicaCount` in total
 */
export function zoneBounds(
  zoneSizes: readonly number[],
  replicaCount: number,
): { readonly low: readonly number[]; readonly high: readonly number[] } {
  const placesAt = (level: number): number => zoneSizes.reduce((sum, size) => sum + Math.min(size, level), 0);
  let level = 0;
  while (placesAt(level) < replicaCount && placesAt(level + 1) <= replicaCount) level++;
  return {
    low: zoneSizes.map((size) => Math.min(size, level)),
    high: zoneSizes.map((size) => Math.min(size, level + 1)),
  };
}

/**
 * Computes the weighted max-min fair shares by bisecting the amount per unit of weight. It uses only basic
 * floating-point operations in a fixed order, so every machine gets the same result.
 */
export function fairShares(bounds: ShareBounds): number[] {
  const { weights, caps, zoneOf, zoneLow, zoneHigh, total } = bounds;
  const zones = zoneLow.map((_, zone) =>
    weights.flatMap((_, member) => (zoneOf[member] === zone ? [member] : [])),
  );
  const levelMax = weights.reduce((most, weight, member) => Math.max(most, caps[member]! / weight), 0);
  const amount = (zone: number, level: number): number => {
    let sum = 0;
    for (const member of zones[zone]!) sum += Math.min(caps[member]!, weights[member]! * level);
    return sum;
  };
  const bounded = (zone: number, level: number): number =>
    Math.max(zoneLow[zone]!, Math.min(zoneHigh[zone]!, amount(zone, level)));
  const common = levelFor(total, levelMax, (level) =>
    zones.reduce((sum, _, zone) => sum + bounded(zone, level), 0),
  );
  const members = new Array<number>(weights.length).fill(0);
  zones.forEach((inZone, zone) => {
    const share = bounded(zone, common);
    const level = levelFor(share, levelMax, (candidate) => amount(zone, candidate));
    for (const member of inZone)
      members[member] = snapToInteger(Math.min(caps[member]!, weights[member]! * level));
  });
  return members;
}

/** Returns the lowest level, up to `levelMax`, at which a non-decreasing function reaches `amount`. */
function levelFor(amount: number, levelMax: number, amountAt: (level: number) => number): number {
  let low = 0;
  let high = levelMax;
  for (let halving = 0; halving < HALVINGS; halving++) {
    const middle = (low + high) / 2;
    if (amountAt(middle) >= amount) high = middle;
    else low = middle;
  }
  return high;
}

function snapToInteger(value: number): number {
  const nearest = Math.round(value);
  return Math.abs(value - nearest) < INTEGER_TOLERANCE ? nearest : value;
}
