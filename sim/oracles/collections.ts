/**
 * P5 of collections, by what clients were told of each element:
 *
 * - *added*: what was acknowledged is there at the end, unless somebody removed it who had seen it.
 * - *added again*: the same holds of each add of an element, though it was there: a remove that was answered before does not take it.
 * - *removed*: what somebody saw and removed is gone for good, unless it was added again and they may not have seen that.
 * - What is shown was added by somebody, is shown once, and sizes agree with it.
 * - *values and scores*: that of a field or member is an element of its own, so one that was overwritten counts as removed. It is shown
 *   under the name that it was written to; members come in the order of their scores, and the lowest is popped.
 * - *order*: what was pushed to an end of a list, or added to a stream, when others were there lies beyond them for ever.
 * - *taken by two*: never under a linearizable policy, nor where nothing goes wrong.
 * - *groups*: each entry of a stream was given to a consumer, or is given when all is healed.
 *
 * Linearizable collections are also judged by `linearizable.ts`.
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

/** Clocks differ by less than this, milliseconds. */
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
/** The element of an add, first or not. */
const elementOf = (op: OpRecord): number => (isAgain(op) ? op.target : op.id);
const isTake = ({ collection }: OpRecord): boolean => collection!.deed.startsWith('take');
const isAtRest = ({ phase, outcome }: OpRecord): boolean =>
  outcome === 'ok' && (phase === 'quorum' || phase === 'repair' || phase === 'restart');

class Judge {
  readonly #run: RunRecord;
  readonly #ops: readonly OpRecord[];
  /** Elements have names under which one replaces another. */
  readonly #isNamed: boolean;
  readonly #isSorted: boolean;
  readonly #isStream: boolean;
  readonly #isList: boolean;
  /** Changes happen one after the other, and each sees those before. */
  readonly #isSerial: boolean;
  /** By element: who may have added it again. */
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

  /** All who may have added an element. */
  #addersOf(id: number): readonly OpRecord[] {
    const first = this.#op(id);
    return first === undefined ? [] : [first, ...(this.#again.get(id) ?? [])];
  }

  /** What was shown was written, once, and is as much as is said. */
  #judgeShown(op: OpRecord): void {
    const { before = [], given, count } = op.told!;
    for (const elements of [before, given]) {
      const seen = new Set<string>();
      for (const { id, name } of elements) {
        const source = this.#op(id);
        if (source === undefined || source.key !== op.key || !isAdd(source))
          this.#find(`${opText(op)} was shown #${id}, which nobody added`);
        else if (!mayHaveTaken(source))
          this.#find(`${opText(op)} was shown the element of ${opText(source)}, which had failed`);
        else if (source.invokeOrder > op.returnOrder)
          this.#find(`${opText(op)} was shown the element of ${opText(source)} before it was sent`);
        else if (this.#isNamed && source.collection!.name !== name)
          this.#find(`${opText(op)} was shown for ${name} what ${opText(source)} wrote`);
        const what = this.#isNamed ? name : `#${id}`;
        if (seen.has(what)) this.#find(`${opText(op)} was shown ${what} twice: ${elementsText(elements)}`);
        seen.add(what);
      }
    }
    if (op.collection!.deed === 'read' && count !== before.length)
      this.#find(`${opText(op)} was told of ${count} elements and shown ${elementsText(before)}`);
  }

  /** Whoever added something beyond others that they saw finds it beyond them in every later reading. */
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

  /** The score of a member is the id of its element. */
  #judgeScoreOrder(): void {
    for (const op of this.#ops) {
      if (op.told?.before === undefined) continue;
      const { before, given } = op.told;
      if (before.some(({ id }, at) => at > 0 && id < before[at - 1]!.id))
        this.#find(`${opText(op)} was shown ${elementsText(before)}, which is not the order of scores`);
      else if (isTake(op) && given[0]?.id !== before[0]?.id)
        this.#find(`${opText(op)} was given ${elementsText(given)} as the lowest of ${elementsText(before)}`);
    }
  }

  #judgeTakenOnce(): void {
    const takers = new Map<number, readonly OpRecord[]>();
    for (const op of this.#ops) {
      if (!isTake(op)) continue;
      for (const { id } of op.told?.given ?? []) {
        const all = [...(takers.get(id) ?? []), op];
        const returns = this.#again.get(id)?.filter((again) => !this.#foundItThere(again)).length ?? 0;
        if (all.length > 1 + returns) this.#find(`#${id} was given to ${all.map(opText).join(' and to ')}`);
        takers.set(id, all);
      }
    }
  }

  /** Whether who added an element again was told that it was there. Of a member with a score the count does not say which score. */
  #foundItThere({ told, target }: OpRecord): boolean {
    return this.#isNamed ? told?.before?.some(({ id }) => id === target) === true : told?.count === 0;
  }

  /** What a change surely removed: its client saw it, or named it. */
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

  /** Whether a change may have removed the element of `added`, as far as clients can know. */
  #mayRemove(op: OpRecord, added: OpRecord): boolean {
    const { deed, name } = op.collection!;
    if (op.id === added.id || !mayHaveTaken(op) || deed === 'read' || deed === 'drain') return false;
    const isKnown = op.outcome === 'ok';
    if (deed === 'expire') return !isKnown || op.told?.count !== 0;
    if (isKnown && op.returnOrder < added.invokeOrder) return false;
    if (this.#removedBy(op).includes(elementOf(added))) return true;
    const before = isKnown ? op.told?.before : undefined;
    // Whoever took something of a set or list, and was not told what, is counted in `#judgeLost`.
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

  /** Of several values of a name that were written at once one is shown, and all go. Not if `added` had replaced what is shown. */
  #standsFor(elements: readonly Element[], added: OpRecord): boolean {
    const shown = elements.find((one) => one.name === added.collection!.name);
    if (shown === undefined) return false;
    return !this.#removedBy(added).includes(shown.id) || this.#mayOutlast(shown.id, added);
  }

  /** Whether an element was added again by somebody whom its remover may not have seen. */
  #mayOutlast(id: number, remover: OpRecord): boolean {
    const isSeen = (again: OpRecord): boolean =>
      this.#isSerial && again.outcome === 'ok' && again.returnOrder < remover.invokeOrder;
    return this.#again.get(id)?.every(isSeen) === false;
  }

  /** Where changes are serial, who wrote or removed a name after all adds of its element were answered saw it without looking. */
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

  /** Whether a flush may have ended it. */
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
      // One that was written at the same time may be shown in its place.
      const isShown = (op: OpRecord): boolean =>
        shown.some((one) => (this.#isNamed ? one.name === op.collection!.name : one.id === elementOf(op)));
      const lost = kept.filter((op) => !isShown(op));
      if (new Set(lost.map(elementOf)).size <= takersUnheard) continue;
      const others = lost.length === 1 ? '' : ` and ${lost.length - 1} others`;
      const text = `${opText(lost[0]!)}${others} acknowledged, removed by ${takersUnheard} at most, and ${opText(read)} (${read.phase}) found`;
      this.#find(`${text} ${elementsText(shown)}`);
      return;
    }
  }

  /** Of a collection that only grew, and that one request let expire, nothing from before is there. */
  #judgeExpired(reads: readonly OpRecord[]): void {
    const changes = this.#ops.filter((op) => mayHaveTaken(op) && op.collection!.deed !== 'read');
    const [expiry, ...more] = changes.filter((op) => !isAdd(op) && !isAgain(op));
    if (expiry?.collection?.deed !== 'expire' || more.length > 0 || expiry.told?.count !== 1) return;
    // What a flush ended takes its time with it: the next collection lasts.
    const isFlushed = ({ kind, returnOrder }: OpRecord): boolean =>
      kind === 'flush' && returnOrder > expiry.invokeOrder;
    if (this.#run.history.some(isFlushed)) return;
    const { expireAt } = expiry;
    // The time that is left begins when the command is carried out, at the latest when it is answered.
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
          `${opText(read)} (${read.phase}) found the element of ${opText(source)}, which expired with all others`,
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
            `${opText(read)} (${read.phase}) found #${id}, which was added before a flush that answered ok`,
          );
      }
    }
  }

  /** What is read at rest is read again after every process was killed, but for what expires or arrives late. */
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
      `${familyOf(this.#ops[0]!.key)} read as ${elementsText(before)}; after every process was killed and started again, as ${elementsText(after)}`,
    );
  }

  /** Nobody acknowledges what they are given, so at the end a group has been given, and waits for, all that is there. */
  #judgeGroup(reads: readonly OpRecord[]): void {
    const drain = this.#ops.find(({ phase, outcome }) => phase === 'drain' && outcome === 'ok');
    const left = reads.find(({ phase }) => phase === 'repair')?.told?.before ?? [];
    if (drain === undefined) return;
    const given = new Set(drain.told!.given.map(({ id }) => id));
    const missed = left.filter(({ id }) => !given.has(id));
    const isExpiring = this.#ops.some((op) => mayHaveTaken(op) && op.collection!.deed === 'expire');
    if (missed.length === 0 || isExpiring) return;
    this.#find(`the group was never given ${elementsText(missed)} of ${elementsText(left)}`);
  }
}
