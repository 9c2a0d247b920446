/**
 * Follows a source that refuses PSYNC. Each pass reads all its keys with SCAN and DUMP, writes those that changed since
 * the previous pass, and deletes from Dure those that are gone. A pass that starts after the last write makes both sides equal.
 */

import { type ByteString, byteString, readU32 } from '../../../base/bytes.ts';
import { murmur3 } from '../../../base/murmur3.ts';
import { absentFrom } from '../comparison.ts';
import type { DumpedKey } from '../dump-reader.ts';
import { importLibrary } from '../dure-sink.ts';
import { droppedOfSource, type Findings } from '../findings.ts';
import { keyCountsOf, type Master, type Source } from '../source.ts';
import { librariesOf, scanMaster } from '../source-reader.ts';
import type { Target } from '../target.ts';
import type { DumpCopier } from './key-copier.ts';

/** 64 MiB. Keys that share a place are written in every pass. */
const places = 2 ** 23;

/** A direct-mapped cache of 64-bit fingerprints of what was last written for each key. */
class Fingerprints {
  readonly #words = new Uint32Array(2 * places);

  /** Records the key, and returns false if it was recorded with the same value and expiry. */
  update({ database, key, dump, expireAt }: DumpedKey): boolean {
    // A dump ends with its CRC-64. An expiry derived from PTTL varies by milliseconds.
    if (dump === undefined || dump.length < 8) return this.forget(database, key);
    const text = `${database} ${Math.round(expireAt / 1000)} ${key}`;
    const low = (murmur3(text, 1) ^ readU32(dump, dump.length - 8)) >>> 0;
    const high = (murmur3(text, 2) ^ readU32(dump, dump.length - 4)) >>> 0;
    const at = placeOf(database, key);
    if (this.#words[at] === low && this.#words[at + 1] === high) return false;
    this.#words.set([low, high], at);
    return true;
  }

  forget(database: number, key: ByteString): true {
    const at = placeOf(database, key);
    this.#words.fill(0, at, at + 2);
    return true;
  }
}

function placeOf(database: number, key: ByteString): number {
  return 2 * (murmur3(key, database) & (places - 1));
}

export interface ScanPassOptions {
  readonly source: Source;
  readonly target: Target;
  readonly copiers: ReadonlyMap<Master, DumpCopier>;
  readonly findings: Findings;
  /** Whether libraries that Dure had before may be replaced. */
  readonly replace: boolean;
  readonly mirrored: readonly number[];
}

export class ScanPasses {
  /** Of the current pass. */
  read = 0;
  changed = 0;
  readonly #options: ScanPassOptions;
  readonly #fingerprints = new Fingerprints();
  #libraries: ReadonlySet<string> | undefined;

  constructor(options: ScanPassOptions) {
    this.#options = options;
  }

  /** Runs one pass. It ends early once `isCancelled` returns true. */
  async run(isCancelled: () => boolean): Promise<void> {
    const { source, target, copiers, mirrored } = this.#options;
    this.read = 0;
    this.changed = 0;
    await this.#copyLibraries();
    for (const [master, copier] of copiers) {
      for await (const keys of scanMaster(source, master)) {
        const changed = keys.filter((key) => this.#fingerprints.update(key));
        await copier.write(changed).catch((error: unknown) => {
          // The pass is repeated after a failover, and must not take these keys for written.
          for (const { database, key } of changed) this.#fingerprints.forget(database, key);
          throw error;
        });
        this.read += keys.length;
        this.changed += changed.length;
        if (isCancelled()) return;
      }
    }
    const counts = await Promise.all(source.masters.map(keyCountsOf));
    for (const database of mirrored) {
      for await (const page of target.scan(database)) {
        const gone = counts.some((own) => own.has(database))
          ? await absentFrom(source, database, page)
          : page;
        for (const key of gone) this.#fingerprints.forget(database, key);
        await target.delete(database, gone);
        this.changed += gone.length;
        if (isCancelled()) return;
      }
    }
    await source.checkSlots();
  }

  async #copyLibraries(): Promise<void> {
    const { source, target, findings, replace } = this.#options;
    const libraries = await librariesOf(source.masters[0]!, (detail) =>
      findings.drop(droppedOfSource(detail)),
    );
    for (const { source } of libraries)
      if (!this.#libraries?.has(byteString(source)))
        await importLibrary(target, findings, source, replace || this.#libraries !== undefined);
    this.#libraries = new Set(libraries.map(({ source }) => byteString(source)));
  }
}
