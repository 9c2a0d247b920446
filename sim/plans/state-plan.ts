/**
 * Plans that change the cluster state (`sim/workloads/state-changes.ts`). If they have unrestricted faults, they also
 * get some of the faults that threaten that state: foreign, empty and old disks, edited configurations, a disturbed
 * founding, and a rash removal.
 */

import type { Prng } from '../../src/base/prng.ts';
import { causesDataLoss, type FaultKind, FOREIGN_DISKS, type PlanFault } from '../faults/faults.ts';
import { lossyNodesMax } from './churn-plan.ts';
import { lastRequestMsOf, type Plan, raceWindowMsOf, type StateChange } from './plan-types.ts';

export type StateHazard = 'foreign-disk' | 'lost-vote' | 'edit' | 'founding' | 'removal';

const hazardShares: readonly (readonly [StateHazard, number])[] = [
  ['foreign-disk', 0.5],
  ['lost-vote', 0.5],
  ['edit', 0.3],
  ['founding', 0.2],
  ['removal', 0.3],
];

const changeKinds: readonly StateChange['kind'][] = [
  ...(['add-password', 'add-password', 'reset-password', 'delete-user'] as const),
  ...(['load-library', 'replace-library', 'delete-library', 'set-setting', 'set-policy'] as const),
];

/**
 * @param hasDefaults true if the plan has default settings
 * @param given by default, a random subset
 */
export function withStateChanges(
  prng: Prng,
  base: Plan,
  hasDefaults: boolean,
  given?: readonly StateHazard[],
): Plan {
  const draft = new Draft(prng, base);
  const isRestricted = base.faults.length === 0 || base.failover !== undefined || base.nodes === 1;
  const hazards =
    given ?? hazardShares.flatMap(([name, share]) => (!isRestricted && prng.chance(share) ? name : []));
  for (let bursts = prng.between(3, 6); bursts > 0; bursts--) draft.addBurst(draft.drawTime());
  const removes = hazards.includes('removal') && hasDefaults && draft.addRemoval();
  const lossy = removes ? undefined : drawLossyNode(prng, base);
  if (hazards.includes('foreign-disk')) draft.addForeignDisk(lossy);
  if (hazards.includes('lost-vote') && lossy !== undefined) draft.addLostVote(lossy);
  if (hazards.includes('founding')) draft.disturbFounding(lossy);
  else if (hazards.includes('edit')) draft.addEdits();
  return draft.plan;
}

/** Returns a bootstrap node that may lose its disk without exceeding what the plan tolerates, if there is one. */
function drawLossyNode(prng: Prng, { faults, durability, nodes, churn, w }: Plan): number | undefined {
  const lossy = faults.filter(({ kind }) => causesDataLoss(kind, durability) || kind === 'rot');
  if (lossy.length > 0) return lossy.find(({ node }) => node < nodes)?.node;
  return w > 1 && lossyNodesMax(nodes, churn) > 0 ? prng.below(nodes) : undefined;
}

class Draft {
  readonly #prng: Prng;
  #base: Plan;
  readonly #changes: StateChange[] = [];
  readonly #faults: PlanFault[] = [];
  #isFoundingDisturbed = false;
  /** About the time that a change of the state takes, in milliseconds. */
  readonly #changeMs: number;

  constructor(prng: Prng, base: Plan) {
    this.#prng = prng;
    this.#base = base;
    this.#changeMs = Math.ceil(4 * raceWindowMsOf(base) + 3 * (base.sites?.roundTripMs ?? 0));
  }

  get plan(): Plan {
    const byTime = (a: { atMs: number }, b: { atMs: number }): number => a.atMs - b.atMs;
    return {
      ...this.#base,
      stateChanges: this.#changes.toSorted(byTime),
      faults: [...this.#base.faults, ...this.#faults].sort(byTime),
      ...(this.#isFoundingDisturbed ? { isFoundingDisturbed: true } : {}),
    };
  }

  /** Most times are close to the start of a fault or of a topology change. */
  drawTime(): number {
    const prng = this.#prng;
    const events = [...this.#base.faults, ...(this.#base.churn?.changes ?? [])];
    if (events.length === 0 || prng.chance(0.3))
      return prng.below(Math.ceil(lastRequestMsOf(this.#base)) + 1);
    return Math.max(0, prng.pick(events).atMs + prng.between(-this.#changeMs, prng.pick([0, 300])));
  }

  /** Adds changes that overlap, by default at different nodes. */
  addBurst(atMs: number, node?: number): void {
    const prng = this.#prng;
    for (let left = prng.between(1, 4); left > 0; left--) {
      this.#changes.push({
        atMs: atMs + prng.below(this.#changeMs),
        node: node ?? prng.below(this.#base.clocks.length),
        kind: prng.pick(changeKinds),
      });
    }
  }

  #addFault(kind: FaultKind, node: number, atMs: number, forMs: number, amount = 0): void {
    this.#faults.push({ atMs, forMs, kind, node, peer: (node + 1) % this.#base.nodes, amount });
  }

  #drawOther(...taken: readonly number[]): number | undefined {
    const others = [...new Array(this.#base.nodes).keys()].filter((node) => !taken.includes(node));
    return others.length === 0 ? undefined : this.#prng.pick(others);
  }

  /** Meanwhile the same or another node may get an empty disk. The latter may then meet the foreign node first. */
  addForeignDisk(lossy: number | undefined): void {
    const prng = this.#prng;
    const [atMs, forMs] = [this.drawTime(), prng.between(300, 2000)];
    const node = prng.below(this.#base.nodes);
    this.#addFault('foreign', node, atMs, forMs, prng.below(FOREIGN_DISKS.length));
    this.addBurst(atMs + prng.below(forMs));
    // The only other member of a pair could not tell the foreign cluster from its own.
    if (lossy === undefined || this.#base.nodes < 3 || prng.chance(0.3)) return;
    const wipedAtMs = atMs + prng.below(forMs >> 1);
    this.#addFault('wipe', lossy, wipedAtMs, prng.between(1, 60));
    const third = this.#drawOther(node, lossy);
    if (prng.chance(0.5)) this.#addFault('isolate', third!, wipedAtMs, prng.between(200, forMs));
  }

  /**
   * A voter takes part in changes that a third node misses. It then returns with an empty disk, or an image from just before, and the
   * third node proposes other changes while the first proposer is cut off.
   */
  addLostVote(voter: number): void {
    const prng = this.#prng;
    const first = this.#drawOther(voter);
    const third = first === undefined ? undefined : this.#drawOther(voter, first);
    if (first === undefined || third === undefined) return;
    const atMs = this.drawTime();
    const ageMs = prng.pick([prng.between(1, 3 * this.#changeMs), 3 * this.#changeMs + 400]);
    const lostAtMs = atMs + ageMs;
    const apartMs = prng.between(1000, 2500) + 3 * this.#changeMs;
    this.#addFault('isolate', third, atMs, ageMs);
    this.addBurst(atMs + 1, first);
    const loss = { atMs: lostAtMs, forMs: prng.between(1, 60), node: voter, peer: first };
    if (prng.chance(0.7)) this.#faults.push({ ...loss, kind: 'restore', amount: ageMs, isUnwitnessed: true });
    else this.#faults.push({ ...loss, kind: 'wipe', amount: 0 });
    this.#addFault('isolate', first, lostAtMs, apartMs);
    this.addBurst(lostAtMs + prng.between(300, apartMs - 500), third);
  }

  /** Restarts some or all machines in turn with an edited configuration. */
  addEdits(): void {
    const prng = this.#prng;
    const machines = this.#base.clocks.length;
    const first = prng.below(machines);
    const count = prng.chance(0.6) ? machines : prng.between(1, machines);
    for (let at = 0, atMs = this.drawTime(); at < count; at++, atMs += prng.below(400))
      this.#addFault('edit', (first + at) % machines, atMs, prng.between(1, 200));
  }

  /** Starts the plan together with the nodes, and adds faults while they agree on an id. */
  disturbFounding(lossy: number | undefined): void {
    const prng = this.#prng;
    this.#isFoundingDisturbed = true;
    const drawTime = (): number => prng.below(100 + 3 * this.#changeMs);
    for (let left = prng.between(1, 3); left > 0; left--)
      this.#addFault(
        prng.pick(['crash', 'isolate', 'cut', 'freeze'] as const),
        prng.below(this.#base.nodes),
        drawTime(),
        prng.between(1, 500),
      );
    if (lossy !== undefined && prng.chance(0.6))
      this.#addFault('wipe', lossy, drawTime(), prng.between(1, 200));
  }

  /** The operator tries to remove the smaller side of a network partition. Returns false if the plan does not allow for that. */
  addRemoval(): boolean {
    const { nodes, churn, sites, pairs, faults, durability } = this.#base;
    const isLossy = faults.some(({ kind }) => causesDataLoss(kind, durability) || kind === 'rot');
    if (nodes < 3 || isLossy || (churn ?? sites ?? pairs) !== undefined) return false;
    const through = this.#prng.below(nodes);
    const cutOff = Array.from({ length: nodes >> 1 }, (_, at) => (through + nodes - 1 - at) % nodes);
    const fromMs = this.#prng.below(500);
    // The members must look dead before their removal is accepted.
    const atMs = fromMs + this.#prng.between(1500, 2500);
    this.#addFault('split', through, fromMs, atMs - fromMs + 2000);
    this.addBurst(atMs);
    const removal = {
      atMs,
      kind: 'remove-cut-off',
      node: cutOff[0]!,
      lost: cutOff[0]!,
      through,
      weight: 1,
      cutOff,
    } as const;
    this.#base = { ...this.#base, churn: { spares: 0, zones: 1, changes: [removal] } };
    return true;
  }
}
