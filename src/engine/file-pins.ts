/**
 * Keeps the files of snapshots open. The tree deletes an obsolete file as usual; while it is open, it stays readable
 * and keeps its disk space. A crash therefore leaves nothing to clean up.
 */

import type { DiskFile } from '../ports/disk.ts';

export class FilePins {
  /** The disk space of obsolete files that are still pinned. */
  bytesObsolete = 0;
  readonly #counts: Map<DiskFile, number> = new Map();
  /** The pinned files that the tree has closed, with their sizes. */
  readonly #obsolete: Map<DiskFile, number> = new Map();

  pin(file: DiskFile): void {
    this.#counts.set(file, (this.#counts.get(file) ?? 0) + 1);
  }

  unpin(file: DiskFile): void {
    const count = this.#counts.get(file)! - 1;
    if (count > 0) {
      this.#counts.set(file, count);
      return;
    }
    this.#counts.delete(file);
    this.bytesObsolete -= this.#obsolete.get(file) ?? 0;
    if (this.#obsolete.delete(file)) file.close();
  }

  /** Closes a file that the tree no longer uses, once it is not pinned. */
  close(file: DiskFile): void {
    if (this.#counts.has(file)) {
      this.#obsolete.set(file, file.size);
      this.bytesObsolete += file.size;
    } else file.close();
  }

  isObsolete(file: DiskFile): boolean {
    return this.#obsolete.has(file);
  }
}
