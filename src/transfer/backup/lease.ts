/**
 * Leases keep `prune` from deleting the files of a running backup, to which no manifest refers yet.
 *
 * A backup writes its lease before it reads any manifest, renews it every minute, and deletes it after writing its
 * own manifest. The lease of a killed backup expires after 30 minutes. A backup that could not renew its lease for
 * half that time fails; the other half allows for clock skew between the store and `prune`.
 */

import { hostname } from 'node:os';
import { formatDuration } from '../../base/format.ts';
import { TransferError } from '../errors.ts';
import { LEASES, leaseName, writerOf } from './layout.ts';
import type { ObjectStore } from './store.ts';

export const LEASE_MS: number = 30 * 60_000;
const renewEveryMs = 60_000;

export class Lease {
  readonly #store: ObjectStore;
  readonly #name: string;
  /** By the wall clock, which also advances while the machine is suspended. */
  #renewedAt = Date.now();
  #longestGapMs = 0;
  #renewal: Promise<void> | undefined;
  #timer: NodeJS.Timeout | undefined;

  private constructor(store: ObjectStore, backup: string) {
    this.#store = store;
    this.#name = leaseName(backup);
  }

  static async take(store: ObjectStore, backup: string): Promise<Lease> {
    const lease = new Lease(store, backup);
    await lease.#write();
    lease.#timer = setInterval(() => lease.#renew(), renewEveryMs).unref();
    return lease;
  }

  /** @throws TransferError if the lease may have expired at any time */
  check(): void {
    const gapMs = Math.max(this.#longestGapMs, Date.now() - this.#renewedAt);
    if (gapMs < LEASE_MS / 2) return;
    throw new TransferError(
      `the backup could not renew its lease for ${formatDuration(gapMs)}, so a prune may have deleted its files`,
    );
  }

  /** Never fails: a lease that cannot be deleted expires. */
  async release(): Promise<void> {
    clearInterval(this.#timer);
    await this.#renewal;
    await this.#store.remove([this.#name]).catch(() => {});
  }

  #renew(): void {
    this.#renewal ??= this.#write()
      // `check` reports renewals that keep failing.
      .catch(() => {})
      .finally(() => {
        this.#renewal = undefined;
      });
  }

  async #write(): Promise<void> {
    const startedAt = Date.now();
    await this.#store.write(this.#name, [Buffer.from(`process ${process.pid} on ${hostname()}\n`)]);
    this.#longestGapMs = Math.max(this.#longestGapMs, Date.now() - this.#renewedAt);
    this.#renewedAt = startedAt;
  }
}

/** Returns the IDs of the backups that have a lease. */
export async function listLeases(store: ObjectStore): Promise<{ live: string[]; expired: string[] }> {
  const leases = { live: [] as string[], expired: [] as string[] };
  for (const { name, modifiedAt } of await store.list(LEASES)) {
    const backup = writerOf(name);
    if (backup !== undefined)
      (Date.now() - modifiedAt < LEASE_MS ? leases.live : leases.expired).push(backup);
  }
  return leases;
}
