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

import { compareStamps } from '../../src/rows/row.ts';
import { EPOCH_MS } from '../clock.ts';
import { isDecidedByWrongClocks } from '../clock-plan.ts';
import { familyOf, TRIMMED_TO } from '../collection-plan.ts';
import { isMadeEqual } from '../faults.ts';
import { type Element, elementsText, type OpRecord } from '../history.ts';
import { isJudgedAsRegisters } from '../plan.ts';
import { isCalm } from './calm.ts';
import { type Finding, opText, type RunRecord } from './oracle.ts';

/** Upper bound on clock differences, in milliseconds. */
const doubtMs = 500;

export function judgeCollections(run: RunRecord): Finding[] {
  const byKey = Map.groupBy(
    run.history.filter(({ kind }) => kind === 'collection'),
    ({ key }) => key,
  );
  return [...byKey].flatMap(([key, ops]) => new Judge(run, key, ops).judge());
}

const mayHaveTaken = ({ outcome }: OpRecord): boolean => outcome !== 'fail' && outcome !== 'none';
const isAdd = ({ collection }: OpRecord): boolean => collection!.deed.startsWith('add');
const isAgain = ({ collection }: OpRecord): boolean => collection!.deed === 'again';
/** Returns the element that an add or re-add inserts. */
const elementOf = (op: OpRecord): number => (isAgain(op) ? op.target : op.id);
const isTake = ({ collection }: OpRecord): boolean => collection!.deed.startsWith('take');
const isAtRest = ({ phase, outcome }: OpRecord): boolean =>
  outcome === 'ok' && (phase === 'quorum' || phase === 'repair' || phase === 'restart');

class Judge {
  readonly #run: RunRecord;
  readonly #ops: readonly OpRecord[];
  /** True for hashes and sorted sets, where an element replaces another of the same name. */
  readonly #isNamed: boolean;
  readonly #isSorted: boolean;
  readonly #isStream: boolean;
  readonly #isList: boolean;
  /** True if changes are serialized, so that each observes all earlier ones. */
  readonly #isSerial: boolean;
  /** For each element, the requests that may have re-added it. */
  readonly #again: ReadonlyMap<number, readonly OpRecord[]>;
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
    this.#isSerial = isJudgedAsRegisters(plan) || (isCalm(plan) && plan.churn === undefined);
    this.#again = Map.groupBy(ops.filter(isAgain).filter(mayHaveTaken), elementOf);
  }

  judge(): Finding[] {
    const { plan } = this.#run;
    for (const op of this.#ops) if (op.told !== undefined) this.#judgeShown(op);
    if (this.#isStream || this.#isList) this.#judgeOrder();
    if (this.#isSorted) this.#judgeScoreOrder();
    if (this.#isSerial) this.#judgeTakenOnce();
    const isSeenByAll = !isDecidedByWrongClocks(plan) && (plan.r + plan.w > plan.n || isMadeEqual(plan));
    this.#run.coverage.count('collections', isSeenByAll);
    if (isSeenByAll) {
      const reads = this.#ops.filter((op) => isAtRest(op) && op.told !== undefined);
      this.#judgeLost(reads);
      this.#judgeGone(reads);
      this.#judgeExpired(reads);
      this.#judgeStays(reads);
      this.#judgeGroup(reads);
    }
    return this.#findings;
  }

  #find(text: string): void {
    this.#findings.push({ oracle: 'P5', text });
  }

  #op(id: number): OpRecord | undefined {
    return this.#run.history[id - 1];
  }

  /** Returns all requests that may have added an element. */
  #addersOf(id: number): readonly OpRecord[] {
    const first = this.#op(id);
    return first === undefined ? [] : [first, ...(this.#again.get(id) ?? [])];
  }

  /** Checks that every returned element was written and appears once, and that the size matches. */
  #judgeShown(op: OpRecord): void {
    const { before = [], given, count } = op.told!;
    for (const elements of [before, given]) {
      const seen = new Set<string>();
      for (const { id, name } of elements) {
        const source = this.#op(id);
        if (source === undefined || source.key !== op.key || !isAdd(source))
          this.#find(`${opText(op)} returned #${id}, which was never added`);
        else if (!mayHaveTaken(source))
          this.#find(`${opText(op)} returned the element of ${opText(source)}, which had failed`);
        else if (source.invokeOrder > op.returnOrder)
          this.#find(`${opText(op)} returned the element of ${opText(source)} before it was sent`);
        else if (this.#isNamed && source.collection!.name !== name)
          this.#find(
            `${opText(op)} returned for ${name} the value of ${opText(source)}, which wrote another name`,
          );
        const what = this.#isNamed ? name : `#${id}`;
        if (seen.has(what)) this.#find(`${opText(op)} returned ${what} twice: ${elementsText(elements)}`);
        seen.add(what);
      }
    }
    if (op.collection!.deed === 'read' && count !== before.length)
      this.#find(`${opText(op)} returned size ${count} but the elements ${elementsText(before)}`);
  }

  /** Checks that a pushed element stays on the same side of the elements that its request observed. */
  #judgeOrder(): void {
    const places = this.#ops.flatMap(({ told }) =>
      told?.before === undefined ? [] : [new Map(told.before.map(({ id }, place) => [id, place]))],
    );
    for (const op of this.#ops) {
      const before = isAdd(op) ? op.told?.before : undefined;
      const isFirst = op.collection!.deed === 'add-first';
      for (const { id } of before ?? []) {
        const isWrong = places.some((place) => {
          const [own, other] = [place.get(op.id), place.get(id)];
          return own !== undefined && other !== undefined && own < other !== isFirst;
        });
        if (isWrong) this.#find(`${opText(op)} is on the wrong side of #${id}, which was there before`);
      }
    }
  }

  /** A member's score is the id of its element. */
  #judgeScoreOrder(): void {
    for (const op of this.#ops) {
      if (op.told?.before === undefined) continue;
      const { before, given } = op.told;
      if (before.some(({ id }, at) => at > 0 && id < before[at - 1]!.id))
        this.#find(`${opText(op)} returned ${elementsText(before)}, which is not in score order`);
      else if (isTake(op) && given[0]?.id !== before[0]?.id)
        this.#find(`${opText(op)} popped ${elementsText(given)} as the lowest of ${elementsText(before)}`);
    }
  }

  #judgeTakenOnce(): void {
    const takers = new Map<number, readonly OpRecord[]>();
    for (const op of this.#ops) {
      if (!isTake(op)) continue;
      for (const { id } of op.told?.given ?? []) {
        const all = [...(takers.get(id) ?? []), op];
        const returns = this.#again.get(id)?.filter((again) => !this.#foundItThere(again)).length ?? 0;
        if (all.length > 1 + returns) this.#find(`#${id} was popped by ${all.map(opText).join(' and by ')}`);
        takers.set(id, all);
      }
    }
  }

  /**
   * Returns true if a re-add found the element present. For a sorted set, the count does not reveal which
   * score the member had.
   */
  #foundItThere({ told, target }: OpRecord): boolean {
    return this.#isNamed ? told?.before?.some(({ id }) => id === target) === true : told?.count === 0;
  }

  /** Returns the elements that a change certainly removed, because it observed or named them. */
  #removedBy(op: OpRecord): readonly number[] {
    const { told, collection, target } = op;
    if (op.outcome !== 'ok' || told === undefined) return [];
    const { deed, name } = collection!;
    const ids = (elements: readonly Element[] | undefined): number[] => (elements ?? []).map(({ id }) => id);
    if (isTake(op)) return this.#isStream ? [] : ids(told.given);
    if (deed === 'clear') return ids(told.before);
    if (this.#isNamed && deed === 'again')
      return ids(told.before?.filter((one) => one.name === name && one.id !== target));
    if (this.#isNamed && (deed === 'add' || deed === 'remove'))
      return ids(told.before?.filter((one) => one.name === name));
    if (deed !== 'remove') return [];
    if (this.#isStream) return ids(told.before?.slice(0, -TRIMMED_TO));
    return told.count === 0 ? [] : [target];
  }

  /** Returns true if, judging by the replies, a change may have removed the element of `added`. */
  #mayRemove(op: OpRecord, added: OpRecord): boolean {
    const { deed, name } = op.collection!;
    if (op.id === added.id || !mayHaveTaken(op) || deed === 'read' || deed === 'drain') return false;
    const isKnown = op.outcome === 'ok';
    if (deed === 'expire') return !isKnown || op.told?.count !== 0;
    if (isKnown && op.returnOrder < added.invokeOrder) return false;
    if (this.#removedBy(op).includes(elementOf(added))) return true;
    const before = isKnown ? op.told?.before : undefined;
    // `#checkLost` accounts for set and list pops of unknown outcome.
    if (isTake(op)) return this.#isNamed && (!isKnown || this.#standsFor(op.told!.given, added));
    if (this.#isNamed) {
      const own = added.collection!.name;
      if (deed !== 'clear' && name !== own) return false;
      return before === undefined || this.#standsFor(before, added);
    }
    if (deed === 'clear') return before === undefined;
    if (deed !== 'remove') return false;
    if (this.#isStream) return before === undefined;
    return !isKnown && op.target === elementOf(added);
  }

  /**
   * Returns true if an element in `elements` may hide that of `added`. Of concurrent values for one name, a
   * read returns one and a remove deletes all. A value that `added` replaced cannot hide it.
   */
  #standsFor(elements: readonly Element[], added: OpRecord): boolean {
    const shown = elements.find((one) => one.name === added.collection!.name);
    if (shown === undefined) return false;
    return !this.#removedBy(added).includes(shown.id) || this.#mayOutlast(shown.id, added);
  }

  /** Returns true if the element has a re-add that `remover` may not have observed. */
  #mayOutlast(id: number, remover: OpRecord): boolean {
    const isSeen = (again: OpRecord): boolean =>
      this.#isSerial && again.outcome === 'ok' && again.returnOrder < remover.invokeOrder;
    return this.#again.get(id)?.every(isSeen) === false;
  }

  /**
   * Returns a request that overwrote or removed the element's name after all its adds were acknowledged. If
   * changes are serialized, that request observed the element even without reading.
   */
  #overwriterOf({ id, name }: Element): OpRecord | undefined {
    if (!this.#isNamed || !this.#isSerial) return undefined;
    const adders = this.#addersOf(id);
    return this.#ops.find(
      (op) =>
        op.outcome === 'ok' &&
        op.collection!.name === name &&
        (isAdd(op) || isAgain(op) || op.collection!.deed === 'remove') &&
        adders.every(({ outcome, returnOrder }) => outcome === 'ok' && returnOrder < op.invokeOrder),
    );
  }

  /** Returns true if a flush may have deleted the element. */
  #mayBeFlushed(op: OpRecord): boolean {
    const { history, witness, floor } = this.#run;
    if (!history.some((other) => other.kind === 'flush' && mayHaveTaken(other))) return false;
    const stamp = witness.stamps.get(elementOf(op));
    return stamp === undefined || compareStamps(stamp, floor) <= 0;
  }

  #judgeLost(reads: readonly OpRecord[]): void {
    const kept = this.#ops.filter(
      (op) =>
        (isAdd(op) || isAgain(op)) &&
        op.outcome === 'ok' &&
        !this.#mayBeFlushed(op) &&
        !this.#ops.some((other) => this.#mayRemove(other, op)),
    );
    const takersUnheard = this.#ops.filter(
      (op) => isTake(op) && op.outcome === 'unknown' && !this.#isStream,
    ).length;
    for (const read of reads) {
      const shown = read.told!.before!;
      // A concurrent value for the same name may be returned instead.
      const isShown = (op: OpRecord): boolean =>
        shown.some((one) => (this.#isNamed ? one.name === op.collection!.name : one.id === elementOf(op)));
      const lost = kept.filter((op) => !isShown(op));
      if (new Set(lost.map(elementOf)).size <= takersUnheard) continue;
      const others = lost.length === 1 ? '' : ` and ${lost.length - 1} others`;
      const text = `${opText(lost[0]!)}${others} acknowledged, at most ${takersUnheard} may have been popped, but ${opText(read)} (${read.phase}) found`;
      this.#find(`${text} ${elementsText(shown)}`);
      return;
    }
  }

  /** Checks that a grow-only collection with a single PEXPIRE keeps no element from before its expiry. */
  #judgeExpired(reads: readonly OpRecord[]): void {
    const changes = this.#ops.filter((op) => mayHaveTaken(op) && op.collection!.deed !== 'read');
    const [expiry, ...more] = changes.filter((op) => !isAdd(op) && !isAgain(op));
    if (expiry?.collection?.deed !== 'expire' || more.length > 0 || expiry.told?.count !== 1) return;
    // A flush also deletes the TTL, so a collection created after it does not expire.
    const isFlushed = ({ kind, returnOrder }: OpRecord): boolean =>
      kind === 'flush' && returnOrder > expiry.invokeOrder;
    if (this.#run.history.some(isFlushed)) return;
    const { expireAt } = expiry;
    // The TTL starts when the command executes, at the latest when it is answered.
    const latest = expireAt + (expiry.returnedAt - expiry.invokedAt) / 1000;
    const isBefore = ({ outcome, returnOrder, returnedAt }: OpRecord): boolean =>
      outcome === 'ok' &&
      (returnOrder <= expiry.invokeOrder || EPOCH_MS + returnedAt / 1000 < expireAt - doubtMs);
    for (const read of reads) {
      if (EPOCH_MS + read.invokedAt / 1000 < latest + doubtMs) continue;
      for (const { id } of read.told!.before!) {
        const source = this.#op(id)!;
        if (!this.#addersOf(id).every(isBefore)) continue;
        this.#find(
          `${opText(read)} (${read.phase}) found the element of ${opText(source)}, although the collection had expired`,
        );
        return;
      }
    }
  }

  #judgeGone(reads: readonly OpRecord[]): void {
    const lastFlush = this.#run.history.reduce(
      (last, op) => (op.kind === 'flush' && op.outcome === 'ok' ? Math.max(last, op.invokeOrder) : last),
      -1,
    );
    const removers = new Map<number, OpRecord>();
    for (const op of this.#ops)
      for (const id of this.#removedBy(op)) if (!this.#mayOutlast(id, op)) removers.set(id, op);
    for (const read of reads) {
      for (const element of read.told!.before!) {
        const { id } = element;
        const remover = removers.get(id) ?? this.#overwriterOf(element);
        if (remover !== undefined)
          this.#find(`${opText(read)} (${read.phase}) found #${id}, which ${opText(remover)} had removed`);
        const adders = this.#addersOf(id);
        if (adders.length > 0 && adders.every((op) => op.outcome === 'ok' && op.returnOrder < lastFlush))
          this.#find(
            `${opText(read)} (${read.phase}) found #${id}, which was added before a successful flush`,
          );
      }
    }
  }

  /**
   * Checks that the final reads return the same after all processes are killed, except for expiry and late
   * writes.
   */
  #judgeStays(reads: readonly OpRecord[]): void {
    const before = reads.find(({ phase }) => phase === 'repair')?.told?.before;
    const after = reads.find(({ phase }) => phase === 'restart')?.told?.before;
    if (before === undefined || after === undefined) return;
    const isOpen = this.#ops.some(
      (op) => op.outcome === 'unknown' || (mayHaveTaken(op) && op.collection!.deed === 'expire'),
    );
    const gone = before.filter(({ id }) => !isOpen && !after.some((one) => one.id === id));
    const come = after.filter(
      ({ id }) =>
        this.#addersOf(id).every(({ outcome }) => outcome !== 'unknown') &&
        !before.some((one) => one.id === id),
    );
    if (gone.length + come.length === 0) return;
    this.#find(
      `${familyOf(this.#ops[0]!.key)} read as ${elementsText(before)}; after all processes were restarted, as ${elementsText(after)}`,
    );
  }

  /**
   * Checks that the consumer group received every remaining entry. Clients never acknowledge entries, so all
   * of them stay pending.
   */
  #judgeGroup(reads: readonly OpRecord[]): void {
    const drain = this.#ops.find(({ phase, outcome }) => phase === 'drain' && outcome === 'ok');
    const left = reads.find(({ phase }) => phase === 'repair')?.told?.before ?? [];
    if (drain === undefined) return;
    const given = new Set(drain.told!.given.map(({ id }) => id));
    const missed = left.filter(({ id }) => !given.has(id));
    const isExpiring = this.#ops.some((op) => mayHaveTaken(op) && op.collection!.deed === 'expire');
    if (missed.length === 0 || isExpiring) return;
    this.#find(`the consumer group never received ${elementsText(missed)} of ${elementsText(left)}`);
  }
}
