/** JSON Merge Patch (RFC 7396). Members keep their places, and new ones follow them. */

import { ByteWriter, isTextAt } from '../base/bytes.ts';
import type { Steps } from '../base/steps.ts';
import type { WorkBudget } from './budget.ts';
import type { Draft } from './draft.ts';
import { Outline } from './outline.ts';
import {
  CLOSE_OBJECT,
  COMMA,
  childrenOf,
  type JsonText,
  nameSpanOf,
  OPEN_OBJECT,
  rootOf,
  textAt,
} from './spans.ts';

/** An object that is this many times larger than its patch is changed member by member. That is faster, but takes more memory. */
const rewrittenRatioMax = 64;
const memberUnits = 64;

export function* mergeInto(target: Draft, patch: JsonText, budget: WorkBudget): Steps<void> {
  const areObjects = patch[0] === OPEN_OBJECT && target.type === 'object';
  if (!areObjects || target.bytes <= rewrittenRatioMax * patch.length) {
    target.replace(yield* mergePatched(areObjects ? target.text(budget) : undefined, patch, budget), budget);
    return;
  }
  // As any merge, it counts as a write even if it changes nothing.
  target.touch();
  budget.spend(patch.length);
  for (const member of childrenOf(patch, rootOf(patch))) {
    const [name, value] = [textAt(patch, nameSpanOf(member)), textAt(patch, member)];
    const child = target.child(name, budget);
    if (isTextAt(value, 0, 'null')) child?.remove(budget);
    else if (child !== undefined) yield* mergeInto(child, value, budget);
    else target.add(name, yield* mergePatched(undefined, value, budget), budget);
    budget.spend(4 * memberUnits);
    if (budget.isPauseDue()) yield;
  }
}

/** Returns the patched value. @param target undefined if there is none */
export function* mergePatched(
  target: JsonText | undefined,
  patch: JsonText,
  budget: WorkBudget,
): Steps<JsonText> {
  if (patch[0] !== OPEN_OBJECT) return patch;
  const out = new ByteWriter((target?.length ?? 0) + patch.length);
  yield* writeMerged(
    out,
    new Outline(target ?? patch),
    target === undefined ? -1 : 0,
    new Outline(patch),
    0,
    budget,
  );
  return out.view();
}

/** @param inTarget where the value to change begins; -1 if there is none @param inPatch where an object begins */
function* writeMerged(
  out: ByteWriter,
  target: Outline,
  inTarget: number,
  patch: Outline,
  inPatch: number,
  budget: WorkBudget,
): Steps<void> {
  out.u8(OPEN_OBJECT);
  const first = out.length;
  const write = (text: JsonText, from: number, to: number): void => {
    if (out.length > first) out.u8(COMMA);
    out.raw(text.subarray(from, to));
  };
  /** Returns the steps that remain if the change is an object. @param at where its name begins */
  const writeChange = (at: number, old: number): Steps<void> | undefined => {
    const start = patch.valueAt(inPatch, at, budget);
    if (isTextAt(patch.text, start, 'null')) return undefined;
    const isObject = patch.text[start] === OPEN_OBJECT;
    write(patch.text, at, isObject ? start : patch.endOf(start, budget));
    return isObject ? writeMerged(out, target, old, patch, start, budget) : undefined;
  };
  const hasTarget = inTarget >= 0 && target.text[inTarget] === OPEN_OBJECT;
  for (const isOld of hasTarget ? [true, false] : [false]) {
    const [own, parent] = isOld ? [target, inTarget] : [patch, inPatch];
    for (let at = own.nextChild(parent); at >= 0;) {
      const start = own.valueAt(parent, at, budget);
      const end = own.endOf(start, budget);
      const name = own.text.subarray(at, start - 1);
      let inner: Steps<void> | undefined;
      if (isOld) {
        const change = patch.find(inPatch, name, budget);
        if (change < 0) write(own.text, at, end);
        else inner = writeChange(change, start);
      } else if (!hasTarget || target.find(inTarget, name, budget) < 0) inner = writeChange(at, -1);
      if (inner !== undefined) yield* inner;
      at = own.nextChild(parent, end);
      budget.spend(memberUnits);
      if (budget.isPauseDue()) yield;
    }
  }
  out.u8(CLOSE_OBJECT);
}
