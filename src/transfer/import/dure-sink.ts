/** Writes the keys and function libraries of an import to Dure, and records those that it refuses. */

import { type ByteString, byteString } from '../../base/bytes.ts';
import type { KeyPiece } from '../../rdb/items.ts';
import { Loader } from '../loader.ts';
import type { FileSample } from './file-sample.ts';
import { type Findings, LIBRARIES } from './findings.ts';
import type { Sink } from './intake.ts';
import type { Target } from './target.ts';

export class DureSink implements Sink {
  readonly loader: Loader;
  readonly #target: Target;
  readonly #findings: Findings;
  readonly #replace: boolean;
  readonly #sample: FileSample | undefined;

  constructor(target: Target, findings: Findings, replace: boolean, sample?: FileSample) {
    this.loader = new Loader(target.cluster, { replace, onSkipped: (key) => findings.add(key) });
    this.#target = target;
    this.#findings = findings;
    this.#replace = replace;
    this.#sample = sample;
  }

  add(pieces: readonly KeyPiece[]): Promise<void> {
    if (this.#sample !== undefined) for (const piece of pieces) this.#sample.add(piece);
    return this.loader.add(pieces);
  }

  abort(database: number, key: ByteString): void {
    this.loader.abort(database, key);
  }

  addLibrary(source: Uint8Array): Promise<void> {
    return importLibrary(this.#target, this.#findings, source, this.#replace);
  }
}

/** A library that was left out once stays so, also if a later synchronization may replace others. */
export async function importLibrary(
  target: Target,
  findings: Findings,
  source: Uint8Array,
  replace: boolean,
): Promise<void> {
  const key = byteString(source).split('\n', 1)[0]!;
  if (findings.isLeftOut(LIBRARIES, key)) return;
  const detail = await target.loadFunctions(source, replace);
  if (detail !== undefined) findings.add({ reason: 'function', database: LIBRARIES, key, detail });
}
