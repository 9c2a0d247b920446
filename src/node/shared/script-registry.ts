/**
 * The scripts that a node knows by their SHA-1: those that clients loaded, and those that they ran lately.
 *
 * They are kept in memory alone, as in Redis: a client that gets `NOSCRIPT` sends the script again.
 */

import type { Script } from '../../ports/scripts.ts';

/** Scripts that were run and not loaded: the oldest go. */
const runMax = 500;
/** Bytes of all sources. */
const bytesMax = 64 * 1024 * 1024;

export class ScriptBook {
  readonly #loaded: Map<string, Script> = new Map();
  readonly #run: Map<string, Script> = new Map();
  readonly #hashes: WeakMap<Uint8Array, string> = new WeakMap();
  #bytes = 0;

  get(sha: string): Script | undefined {
    return this.#loaded.get(sha) ?? this.#run.get(sha);
  }

  /** The SHA-1 of a source that `get` gave: of that very array, whose bytes are not looked at. */
  hashOf(source: Uint8Array): string | undefined {
    return this.#hashes.get(source);
  }

  /** Keeps a copy of a script until the book is emptied. False if there is no room. */
  load(script: Script): boolean {
    if (this.#loaded.has(script.sha)) return true;
    this.#forget(script.sha);
    this.#makeRoom(script);
    if (this.#bytes + script.source.length > bytesMax) return false;
    this.#loaded.set(script.sha, this.#copyOf(script));
    this.#bytes += script.source.length;
    return true;
  }

  /** Keeps a copy of a script for a while. */
  note(script: Script): void {
    if (this.get(script.sha) !== undefined) return;
    this.#makeRoom(script);
    if (this.#run.size >= runMax) this.#forgetOldest();
    if (this.#bytes + script.source.length > bytesMax) return;
    this.#run.set(script.sha, this.#copyOf(script));
    this.#bytes += script.source.length;
  }

  clear(): void {
    this.#loaded.clear();
    this.#run.clear();
    this.#bytes = 0;
  }

  #makeRoom({ source }: Script): void {
    while (this.#run.size > 0 && this.#bytes + source.length > bytesMax) this.#forgetOldest();
  }

  #forgetOldest(): void {
    const [sha] = this.#run.keys();
    if (sha !== undefined) this.#forget(sha);
  }

  #forget(sha: string): void {
    const script = this.#run.get(sha);
    if (script === undefined) return;
    this.#run.delete(sha);
    this.#bytes -= script.source.length;
  }

  /** What came with a command or a frame is part of something larger, which is used again. */
  #copyOf({ sha, source }: Script): Script {
    const own = new Uint8Array(source);
    this.#hashes.set(own, sha);
    return { sha, source: own };
  }
}
