/**
 * P5 for collections, checked from the replies that clients received:
 *
 * - *Add*: an acknowledged element is present at the end, unless a request that observed it removed it.
 * - *Re-add*: the same holds for each add of an existing element. An earlier remove does not cancel it.
 * - *Remove*: an element that was observed and removed never returns, unless the remove may have missed a
 *   re-add.
 * - *Reads*: every returned element was added and appears once, and the size matches.
 * - *Values and scores*: each is an element of its own, so overwriting removes it. It appears under the name
 *   it was written to. Members are in score order, and a pop returns the lowest.
 * - *Order*: an element pushed onto a list or added to a stream stays on that side of the elements that were
 *   already there.
 * - *Pops*: under a linearizable policy or without faults, no element is popped twice.
 * - *Consumer groups*: every stream entry is delivered, at the latest after healing.
 *
 * `linearizable.ts` also checks linearizable collections.
 */

import { compareTimestamps } from '../../src/rows/row.ts';
import { mustConverge } from '../faults/faults.ts';
import { type Element, formatElements, type OpRecord } from '../monitors/history.ts';
import { dependsOnWrongClocks } from '../plans/clock-plan.ts';
import { familyOf, TRIM_LENGTH } from '../plans/collection-plan.ts';
import { isLinearizablePlan, isWrittenBySeveralSites } from '../plans/plan.ts';
import { EPOCH_MS } from '../world/clock.ts';
import { isFaultFree } from './fault-free.ts';
import { describeOp, type Finding, type RunRecord } from './oracle.ts';

/** Upper bound on clock differences, in milliseconds. */
const clockUncertaintyMs = 500;

export function checkCollections(run: RunRecord): Finding[] {
  const byKey = Map.groupBy(
    run.history.filter(({ kind }) => kind === 'collection'),
    ({ key }) => key,
  );
  return [...byKey].flatMap(([key, ops]) => new CollectionChecker(run, key, ops).check());
}

const mayHaveApplied = ({ outcome }: OpRecord): boolean => outcome !== 'fail' && outcome !== 'none';
const isAdd = ({ collection }: OpRecord): boolean => collection!.operation.startsWith('add');
const isReAdd = ({ collection }: OpRecord): boolean => collection!.operation === 're-add';
/** Returns the element that an add or re-add inserts. */
const elementOf = (op: OpRecord): number => (isReAdd(op) ? op.target : op.id);
const isPop = ({ collection }: OpRecord): boolean => collection!.operation.startsWith('take');
const isFinalRead = ({ phase, outcome }: OpRecord): boolean =>
  outcome === 'ok' && (phase === 'quorum' || phase === 'repair' || phase === 'restart');

class CollectionChecker {
  readonly #run: RunRecord;
  readonly #ops: readonly OpRecord[];
  /** True for hashes and sorted sets, where an element replaces another of the same name. */
  readonly #isNamed: boolean;
  readonly #isSorted: boolean;
  readonly #isStream: boolean;
  readonly #isList: boolean;
  /** True if changes are serialized, so that each observes all earlier ones. */
  readonly #isSerialized: boolean;
  /** For each element, the requests that may have re-added it. */
  readonly #reAdds: ReadonlyMap<number, readonly OpRecord[]>;
  readonly #findings: Finding[] = [];

  constructor(run: RunRecord, key: number, ops: readonly OpRecord[]) {
    this.#run = run;
    this.#ops = ops;
    const family = familyOf(key);
    this.#isNamed = family === 'hash' || family === 'sorted';
    this.#isSorted = family === 'sorted';
    this.#isStream = family === 'stream';
    this.#isList = family === 'list';
    const { plan } = run;
    const hasOneWriter = isFaultFree(plan) && plan.churn === undefined && !isWrittenBySeveralSites(plan);
    this.#isSerialized = isLinearizablePlan(plan) || hasOneWriter;
    this.#reAdds = Map.groupBy(ops.filter(isReAdd).filter(mayHaveApplied), elementOf);
  }

  check(): Finding[] {
    const { plan } = this.#run;
    for (const op of this.#ops) if (op.result !== undefined) this.#checkReturned(op);
    if (this.#isStream || this.#isList) this.#checkOrder();
    if (this.#isSorted) this.#checkScoreOrder();
    if (this.#isSerialized) this.#checkPoppedOnce();
    const isSeenByAll = !dependsOnWrongClocks(plan) && (plan.r + plan.w > plan.n || mustConverge(plan));
    this.#run.coverage.count('collections', isSeenByAll);
    if (isSeenByAll) {
      const reads = this.#ops.filter((op) => isFinalRead(op) && op.result !== undefined);
      this.#checkLost(reads);
      this.#checkRemoved(reads);
      this.#checkExpired(reads);
      this.#checkRestart(reads);
      this.#checkGroup(reads);
    }
    return this.#findings;
  }

  #report(text: string): void {
    this.#findings.push({ oracle: 'P5', text });
  }

  #op(id: number): OpRecord | undefined {
    return this.#run.history[id - 1];
  }

  /** Returns all requests that may have added an element. */
  #addersOf(id: number): readonly OpRecord[] {
    const first = this.#op(id);
    return first === undefined ? [] : [first, ...(this.#reAdds.get(id) ?? [])];
  }

  /** Checks that every returned element was written and appears once, and that the size matches. */
  #checkReturned(op: OpRecord): void {
    const { before = [], popped, count } = op.result!;
    for (const elements of [before, popped]) {
      const seen = new Set<string>();
      for (const { id, name } of elements) {
        const source = this.#op(id);
        if (source === undefined || source.key !== op.key || !isAdd(source))
          this.#report(`${describeOp(op)} returned #${id}, which was never added`);
        else if (!mayHaveApplied(source))
          this.#report(`${describeOp(op)} returned the element of ${describeOp(source)}, which had failed`);
        else if (source.invokeOrder > op.returnOrder)
          this.#report(`${describeOp(op)} returned the element of ${describeOp(source)} before it was sent`);
        else if (this.#isNamed && source.collection!.name !== name)
          this.#report(
            `${describeOp(op)} returned for ${name} the value of ${describeOp(source)}, which wrote another name`,
          );
        const what = this.#isNamed ? name : `#${id}`;
        if (seen.has(what))
          this.#report(`${describeOp(op)} returned ${what} twice: ${formatElements(elements)}`);
        seen.add(what);
      }
    }
    if (op.collection!.operation === 'read' && count !== before.length)
      this.#report(`${describeOp(op)} returned size ${count} but the elements ${formatElements(before)}`);
  }

  /** Checks that a pushed element stays on the same side of the elements that its request observed. */
  #checkOrder(): void {
    const positions = this.#ops.flatMap(({ result }) =>
      result?.before === undefined ? [] : [new Map(result.before.map(({ id }, position) => [id, position]))],
    );
    for (const op of this.#ops) {
      const before = isAdd(op) ? op.result?.before : undefined;
      const isFirst = op.collection!.operation === 'add-first';
      for (const { id } of before ?? []) {
        const isWrong = positions.some((position) => {
          const [own, other] = [position.get(op.id), position.get(id)];
          return own !== undefined && other !== undefined && own < other !== isFirst;
        });
        if (isWrong) this.#report(`${describeOp(op)} is on the wrong side of #${id}, which was there before`);
      }
    }
  }

  /** A member's score is the id of its element. */
  #checkScoreOrder(): void {
    for (const op of this.#ops) {
      if (op.result?.before === undefined) continue;
      const { before, popped } = op.result;
      if (before.some(({ id }, at) => at > 0 && id < before[at - 1]!.id))
        this.#report(`${describeOp(op)} returned ${formatElements(before)}, which is not in score order`);
      else if (isPop(op) && popped[0]?.id !== before[0]?.id)
        this.#report(
          `${describeOp(op)} popped ${formatElements(popped)} as the lowest of ${formatElements(before)}`,
        );
    }
  }

  #checkPoppedOnce(): void {
    const pops = new Map<number, readonly OpRecord[]>();
    for (const op of this.#ops) {
      if (!isPop(op)) continue;
      for (const { id } of op.result?.popped ?? []) {
        const all = [...(pops.get(id) ?? []), op];
        const returns = this.#reAdds.get(id)?.filter((reAdd) => !this.#foundPresent(reAdd)).length ?? 0;
        if (all.length > 1 + returns)
          this.#report(`#${id} was popped by ${all.map(describeOp).join(' and by ')}`);
        pops.set(id, all);
      }
    }
  }

  /**
   * Returns true if a re-add found the element present. For a sorted set, the count does not reveal which
   * score the member had.
   */
  #foundPresent({ result, target }: OpRecord): boolean {
    return this.#isNamed ? result?.before?.some(({ id }) => id === target) === true : result?.count === 0;
  }

  /** Returns the elements that a change certainly removed, because it observed or named them. */
  #removedBy(op: OpRecord): readonly number[] {
    const { result, collection, target } = op;
    if (op.outcome !== 'ok' || result === undefined) return [];
    const { operation, name } = collection!;
    const ids = (elements: readonly Element[] | undefined): number[] => (elements ?? []).map(({ id }) => id);
    if (isPop(op)) return this.#isStream ? [] : ids(result.popped);
    if (operation === 'clear') return ids(result.before);
    if (this.#isNamed && operation === 're-add')
      return ids(result.before?.filter((one) => one.name === name && one.id !== target));
    if (this.#isNamed && (operation === 'add' || operation === 'remove'))
      return ids(result.before?.filter((one) => one.name === name));
    if (operation !== 'remove') return [];
    if (this.#isStream) return ids(result.before?.slice(0, -TRIM_LENGTH));
    return result.count === 0 ? [] : [target];
  }

  /** Returns true if, judging by the replies, a change may have removed the element of `added`. */
  #mayRemove(op: OpRecord, added: OpRecord): boolean {
    const { operation, name } = op.collection!;
    if (op.id === added.id || !mayHaveApplied(op) || operation === 'read' || operation === 'drain')
      return false;
    const isKnown = op.outcome === 'ok';
    if (operation === 'expire') return !isKnown || op.result?.count !== 0;
    if (isKnown && op.returnOrder < added.invokeOrder) return false;
    if (this.#removedBy(op).includes(elementOf(added))) return true;
    // A DEL removes what the head row knows of, although the part with an earlier element may still be on its way.
    const isEarlier = added.returnOrder < op.invokeOrder;
    if (
      operation === 'clear' &&
      isEarlier &&
      this.#run.plan.parts !== undefined &&
      !isLinearizablePlan(this.#run.plan)
    )
      return true;
    const before = isKnown ? op.result?.before : undefined;
    // `#checkLost` accounts for set and list pops of unknown outcome.
    if (isPop(op)) return this.#isNamed && (!isKnown || this.#mayHide(op.result!.popped, added));
    if (this.#isNamed) {
      const own = added.collection!.name;
      if (operation !== 'clear' && name !== own) return false;
      return before === undefined || this.#mayHide(before, added);
    }
    if (operation === 'clear') return before === undefined;
    if (operation !== 'remove') return false;
    if (this.#isStream) return before === undefined;
    return !isKnown && op.target === elementOf(added);
  }

  /**
   * Returns true if an element in `elements` may hide that of `added`. Of concurrent values for one name, a
   * read returns one and a remove deletes all. A value that `added` replaced cannot hide it.
   */
  #mayHide(elements: readonly Element[], added: OpRecord): boolean {
    const returned = elements.find((one) => one.name === added.collection!.name);
    if (returned === undefined) return false;
    return !this.#removedBy(added).includes(returned.id) || this.#mayOutlast(returned.id, added);
  }

  /** Returns true if the element has a re-add that `remover` may not have observed, or was ahead of the head row that it deleted. */
  #mayOutlast(id: number, remover: OpRecord): boolean {
    if (remover.collection!.operation === 'clear' && this.#run.diskMonitor.earlyElements.has(id)) return true;
    const isSeen = (reAdd: OpRecord): boolean =>
      this.#isSerialized && reAdd.outcome === 'ok' && reAdd.returnOrder < remover.invokeOrder;
    return this.#reAdds.get(id)?.every(isSeen) === false;
  }

  /**
   * Returns a request that overwrote or removed the element's name after all its adds were acknowledged. If
   * changes are serialized, that request observed the element even without reading.
   */
  #overwriterOf({ id, name }: Element): OpRecord | undefined {
    if (!this.#isNamed || !this.#isSerialized) return undefined;
    const adders = this.#addersOf(id);
    return this.#ops.find(
      (op) =>
        op.outcome === 'ok' &&
        op.collection!.name === name &&
        (isAdd(op) || isReAdd(op) || op.collection!.operation === 'remove') &&
        adders.every(({ outcome, returnOrder }) => outcome === 'ok' && returnOrder < op.invokeOrder),
    );
  }

  /** Returns true if a flush may have deleted the element. */
  #mayBeFlushed(op: OpRecord): boolean {
    const { history, diskMonitor, flushMark } = this.#run;
    if (!history.some((other) => other.kind === 'flush' && mayHaveApplied(other))) return false;
    const timestamp = diskMonitor.timestamps.get(elementOf(op));
    return timestamp === undefined || compareTimestamps(timestamp, flushMark) <= 0;
  }

  #checkLost(reads: readonly OpRecord[]): void {
    const expected = this.#ops.filter(
      (op) =>
        (isAdd(op) || isReAdd(op)) &&
        op.outcome === 'ok' &&
        !this.#mayBeFlushed(op) &&
        !this.#ops.some((other) => this.#mayRemove(other, op)),
    );
    const unknownPops = this.#ops.filter(
      (op) => isPop(op) && op.outcome === 'unknown' && !this.#isStream,
    ).length;
    for (const read of reads) {
      const returned = read.result!.before!;
      // A concurrent value for the same name may be returned instead.
      const isReturned = (op: OpRecord): boolean =>
        returned.some((one) => (this.#isNamed ? one.name === op.collection!.name : one.id === elementOf(op)));
      const lost = expected.filter((op) => !isReturned(op));
      if (new Set(lost.map(elementOf)).size <= unknownPops) continue;
      const others = lost.length === 1 ? '' : ` and ${lost.length - 1} others`;
      const text = `${describeOp(lost[0]!)}${others} acknowledged, at most ${unknownPops} may have been popped, but ${describeOp(read)} (${read.phase}) found`;
      this.#report(`${text} ${formatElements(returned)}`);
      return;
    }
  }

  /** Checks that a grow-only collection with a single PEXPIRE keeps no element from before its expiry. */
  #checkExpired(reads: readonly OpRecord[]): void {
    const changes = this.#ops.filter((op) => mayHaveApplied(op) && op.collection!.operation !== 'read');
    const [expiry, ...more] = changes.filter((op) => !isAdd(op) && !isReAdd(op));
    if (expiry?.collection?.operation !== 'expire' || more.length > 0 || expiry.result?.count !== 1) return;
    // A flush also deletes the TTL, so a collection created after it does not expire.
    const isFlushed = ({ kind, returnOrder }: OpRecord): boolean =>
      kind === 'flush' && returnOrder > expiry.invokeOrder;
    if (this.#run.history.some(isFlushed)) return;
    const { expireAt } = expiry;
    // The TTL starts when the command executes, at the latest when it is answered.
    const latest = expireAt + (expiry.returnedAt - expiry.invokedAt) / 1000;
    const isBefore = ({ outcome, returnOrder, returnedAt }: OpRecord): boolean =>
      outcome === 'ok' &&
      (returnOrder <= expiry.invokeOrder || EPOCH_MS + returnedAt / 1000 < expireAt - clockUncertaintyMs);
    for (const read of reads) {
      if (EPOCH_MS + read.invokedAt / 1000 < latest + clockUncertaintyMs) continue;
      for (const { id } of read.result!.before!) {
        const source = this.#op(id)!;
        if (!this.#addersOf(id).every(isBefore)) continue;
        this.#report(
          `${describeOp(read)} (${read.phase}) found the element of ${describeOp(source)}, although the collection had expired`,
        );
        return;
      }
    }
  }

  #checkRemoved(reads: readonly OpRecord[]): void {
    const lastFlush = this.#run.history.reduce(
      (last, op) => (op.kind === 'flush' && op.outcome === 'ok' ? Math.max(last, op.invokeOrder) : last),
      -1,
    );
    const removers = new Map<number, OpRecord>();
    for (const op of this.#ops)
      for (const id of this.#removedBy(op)) if (!this.#mayOutlast(id, op)) removers.set(id, op);
    for (const read of reads) {
      for (const element of read.result!.before!) {
        const { id } = element;
        const remover = removers.get(id) ?? this.#overwriterOf(element);
        if (remover !== undefined)
          this.#report(
            `${describeOp(read)} (${read.phase}) found #${id}, which ${describeOp(remover)} had removed`,
          );
        const adders = this.#addersOf(id);
        if (adders.length > 0 && adders.every((op) => op.outcome === 'ok' && op.returnOrder < lastFlush))
          this.#report(
            `${describeOp(read)} (${read.phase}) found #${id}, which was added before a successful flush`,
          );
      }
    }
  }

  /**
   * Checks that the final reads return the same after all processes are killed, except for expiry and late
   * writes.
   */
  #checkRestart(reads: readonly OpRecord[]): void {
    const before = reads.find(({ phase }) => phase === 'repair')?.result?.before;
    const after = reads.find(({ phase }) => phase === 'restart')?.result?.before;
    if (before === undefined || after === undefined) return;
    const isOpen = this.#ops.some(
      (op) => op.outcome === 'unknown' || (mayHaveApplied(op) && op.collection!.operation === 'expire'),
    );
    const gone = before.filter(({ id }) => !isOpen && !after.some((one) => one.id === id));
    const appeared = after.filter(
      ({ id }) =>
        this.#addersOf(id).every(({ outcome }) => outcome !== 'unknown') &&
        !before.some((one) => one.id === id),
    );
    if (gone.length + appeared.length === 0) return;
    this.#report(
      `${familyOf(this.#ops[0]!.key)} read as ${formatElements(before)}; after all processes were restarted, as ${formatElements(after)}`,
    );
  }

  /**
   * Checks that the consumer group received every remaining entry. Clients never acknowledge entries, so all
   * of them stay pending.
   */
  #checkGroup(reads: readonly OpRecord[]): void {
    const drain = this.#ops.find(
      ({ collection, outcome }) => collection!.operation === 'drain' && outcome === 'ok',
    );
    const left = reads.find(({ phase }) => phase === 'repair')?.result?.before ?? [];
    if (drain === undefined) return;
    const given = new Set(drain.result!.popped.map(({ id }) => id));
    const missed = left.filter(({ id }) => !given.has(id));
    const isExpiring = this.#ops.some((op) => mayHaveApplied(op) && op.collection!.operation === 'expire');
    if (missed.length === 0 || isExpiring) return;
    this.#report(`the consumer group never received ${formatElements(missed)} of ${formatElements(left)}`);
  }
}
