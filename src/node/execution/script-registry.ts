/**
 * The scripts in this node's memory, by SHA-1: those that clients loaded, and those that they ran recently. As in Redis 7.4,
 * only the latter are evicted. `src/node/services/scripts/script-store.ts` makes loaded scripts durable.
 */

import type { Script } from '../../ports/scripts.ts';

/** The most scripts that are cached from running, without being loaded. The least recently used are evicted. */
const recentMax = 500;
/** The limit on the total size of all sources. */
const bytesMax = 64 * 1024 * 1024;

export class ScriptRegistry {
  readonly #loaded: Map<string, Script> = new Map();
  readonly #recent: Map<string, Script> = new Map();
  readonly #hashes: WeakMap<Uint8Array, string> = new WeakMap();
  #bytes = 0;

  get(sha: string): Script | undefined {
    const recent = this.#recent.get(sha);
    if (recent === undefined) return this.#loaded.get(sha);
    this.#recent.delete(sha);
    this.#recent.set(sha, recent);
    return recent;
  }

  isLoaded(sha: string): boolean {
    return this.#loaded.has(sha);
  }

  /** Returns the SHA-1 of a source array that `get` returned. Matches by object identity, not content. */
  hashOf(source: Uint8Array): string | undefined {
    return this.#hashes.get(source);
  }

  /** Stores a copy of a script until `clear`. Returns false if there is no room. */
  load(script: Script): boolean {
    if (this.#loaded.has(script.sha)) return true;
    this.#evict(script.sha);
    this.#makeRoom(script);
    if (this.#bytes + script.source.length > bytesMax) return false;
    this.#loaded.set(script.sha, this.#copyOf(script));
    this.#bytes += script.source.length;
    return true;
  }

  /** Stores a copy of a script that may be evicted. */
  cache(script: Script): void {
    if (this.get(script.sha) !== undefined) return;
    this.#makeRoom(script);
    if (this.#recent.size >= recentMax) this.#evictOldest();
    if (this.#bytes + script.source.length > bytesMax) return;
    this.#recent.set(script.sha, this.#copyOf(script));
    this.#bytes += script.source.length;
  }

  clear(): void {
    this.#loaded.clear();
    this.#recent.clear();
    this.#bytes = 0;
  }

  #makeRoom({ source }: Script): void {
    while (this.#recent.size > 0 && this.#bytes + source.length > bytesMax) this.#evictOldest();
  }

  #evictOldest(): void {
    const [sha] = this.#recent.keys();
    if (sha !== undefined) this.#evict(sha);
  }

  #evict(sha: string): void {
    const script = this.#recent.get(sha);
    if (script === undefined) return;
    this.#recent.delete(sha);
    this.#bytes -= script.source.length;
  }

  /** Copies the source, which is a view into a command or frame buffer that will be reused. */
  #copyOf({ sha, source }: Script): Script {
    const own = new Uint8Array(source);
    this.#hashes.set(own, sha);
    return { sha, source: own };
  }
}
