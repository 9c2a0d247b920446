/** The keys that the jobs of one batch have written, and whose parked jobs the batch has yet to run. */

import type { ByteString } from '../../../base/bytes.ts';
import type { RunningBatch } from '../../execution/batches/job.ts';
import type { Wakeups } from '../../execution/batches/ports.ts';
import type { Job } from './job.ts';
import type { ParkedJobs } from './parked-jobs.ts';

export class KeyWakeups implements Wakeups<Job> {
  readonly #parked: ParkedJobs;
  readonly #batch: RunningBatch;
  readonly #keys: Set<ByteString> = new Set();
  /** The parked jobs that have run since the batch's last write. Running them again would find nothing new. */
  readonly #tried: Set<Job> = new Set();
  /** The key whose jobs are being run. It has left `#keys`, so a job that writes it again gives it another turn. */
  #current: { readonly key: ByteString; readonly waiters: Iterator<Job, void> } | undefined = undefined;

  constructor(parked: ParkedJobs, batch: RunningBatch) {
    this.#parked = parked;
    this.#batch = batch;
  }

  add(key: ByteString): void {
    this.#keys.add(key);
    if (this.#tried.size > 0) this.#tried.clear();
  }

  next(): Job | undefined {
    for (;;) {
      const step = this.#current?.waiters.next();
      if (step?.done === false) {
        this.#tried.add(step.value);
        return step.value;
      }
      this.#current = undefined;
      const key: ByteString | undefined = this.#keys.values().next().value;
      if (key === undefined) return undefined;
      this.#keys.delete(key);
      this.#current = { key, waiters: this.#parked.waitersOf(key, this.#batch, this.#tried) };
    }
  }

  defer(): void {
    if (this.#current !== undefined) this.#keys.add(this.#current.key);
    for (const key of this.#keys) this.#parked.wakeFirst(key);
    this.#keys.clear();
    this.#current = undefined;
  }
}
