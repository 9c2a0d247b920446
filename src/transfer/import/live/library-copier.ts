/**
 * Makes Dure's function libraries those of a followed source. The stream's FUNCTION commands are not replayed: the masters
 * of a cluster send them in no defined order, and a full synchronization or a pass does not show a deleted library.
 */

import { type ByteString, bytesOf } from '../../../base/bytes.ts';
import { ErrorReply } from '../../../resp/value.ts';
import { fieldOf, listOf, textOf } from '../../replies.ts';
import { importLibrary } from '../dure-sink.ts';
import { type Findings, LIBRARIES } from '../findings.ts';
import type { Source } from '../source.ts';
import type { Target } from '../target.ts';

export class LibraryCopier {
  readonly #source: Source;
  readonly #target: Target;
  readonly #findings: Findings;
  /** Copies run one at a time, so that an older list cannot overwrite a newer one. */
  #copying: Promise<unknown> = Promise.resolve();

  constructor(source: Source, target: Target, findings: Findings) {
    this.#source = source;
    this.#target = target;
    this.#findings = findings;
  }

  /** Call it when the source has changed a library. */
  async copyChanged(): Promise<void> {
    const copy = this.#copying.then(() => this.#copy(false));
    this.#copying = copy.catch(() => {});
    const refusal = await copy;
    if (refusal !== undefined)
      this.#report('*', `the source changed its libraries, and refused FUNCTION LIST: ${refusal.text}`);
  }

  /** For the cut-over. It also repairs the effect of an attempt that a stalled node executed late. */
  async copyAll(): Promise<void> {
    await this.#copy(true);
  }

  /** Returns the error if a master does not list its libraries. */
  async #copy(isAll: boolean): Promise<ErrorReply | undefined> {
    const target = this.#target;
    const codes = new Map<string, ByteString>();
    for (const { session } of this.#source.masters) {
      const [reply] = await session.attempt(0, [['FUNCTION', 'LIST', 'WITHCODE']]);
      if (reply instanceof ErrorReply) return reply;
      for (const library of listOf(reply))
        codes.set(textOf(fieldOf(library, 'library_name')), textOf(fieldOf(library, 'library_code')));
    }
    // Changed libraries are deleted too, because one of their functions may have moved to another library.
    for (const [name, code] of target.libraries) {
      if (code === codes.get(name) || (code === '' && (!isAll || codes.has(name)))) continue;
      const refusal = await target.deleteFunctions(name);
      if (refusal !== undefined) this.#report(name, `Dure refused to delete it: ${refusal}`);
    }
    for (const [name, code] of codes) {
      if (isAll || code !== target.libraries.get(name))
        await importLibrary(target, this.#findings, bytesOf(code), true);
    }
    return undefined;
  }

  #report(key: string, detail: string): void {
    this.#findings.add({ reason: 'function', database: LIBRARIES, key, detail });
  }
}
