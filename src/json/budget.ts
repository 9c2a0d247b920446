/**
 * Bounds the work of one request on JSON, and says when it should pause. A unit is the work of scanning one byte, about 2.5 ns. The
 * allowance grows with the documents and arguments, so only work that multiplies them is refused.
 */

import { JsonError } from './error.ts';

const unitsMin = 40_000_000;
const unitsPerByte = 256;
const overheadBytes = 16;
/** A request that pauses must start again as a long command, so a brief one runs to its end. */
const firstStepUnits = 4_000_000;
const stepUnits = 250_000;
/** The limit on work that cannot pause, such as a regular expression on one string. */
const unpausedUnitsMax = 80_000_000;

export class WorkBudget {
  spent = 0;
  #allowed: number = unitsMin;
  #pauseAt: number = firstStepUnits;
  #beforePause: (() => void) | undefined;

  /** @param beforePause called once, before the first pause. Work that pauses keeps its memory meanwhile, so it may need a turn */
  constructor(beforePause?: () => void) {
    this.#beforePause = beforePause;
  }

  /** Call it once for each document and argument. */
  allowFor({ length }: Uint8Array): void {
    this.#allowed += unitsPerByte * (length + overheadBytes);
  }

  /** @throws JsonError */
  spend(units: number): void {
    this.spent += units;
    if (this.spent <= this.#allowed && this.spent <= this.#pauseAt + unpausedUnitsMax) return;
    throw new JsonError(
      'the request needs too much work, because it visits the same JSON values again and again; nothing was changed; use more specific paths or simpler patterns, or send several requests',
    );
  }

  /** If it returns true, the caller must yield. */
  isPauseDue(): boolean {
    if (this.spent < this.#pauseAt) return false;
    this.#beforePause?.();
    this.#beforePause = undefined;
    this.#pauseAt = this.spent + stepUnits;
    return true;
  }
}
