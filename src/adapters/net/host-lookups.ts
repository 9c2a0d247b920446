/**
 * Resolves the host names of members so that a slow name delays neither other names nor the disk.
 *
 * `getaddrinfo` blocks a thread of the pool that also runs fsyncs, and cannot be cancelled. libuv runs two such calls at once, and queues
 * the others. The name of a dead member often takes seconds to fail, so a lookup for each attempt to dial it would fill that queue.
 * Therefore:
 *
 * - A name has at most one lookup at a time, which all callers share.
 * - Names that were slow take turns on one thread, and each pauses between its lookups.
 * - While the name server gives no prompt answer, callers get the name's last good addresses.
 *
 * `dns.resolve` needs no thread, but ignores `/etc/hosts` and the search domains, which Kubernetes and Docker rely on.
 */

import dns, { type LookupAddress, type LookupOptions } from 'node:dns';
import { isIP, type LookupFunction } from 'node:net';

/** A lookup that takes longer is slow. A caller that has other addresses waits no longer. */
const slowMs = 250;
const lookupsMax = 2;
/** A slow name pauses for this multiple of its lookup's duration, up to `pauseMsMax`. */
const pauseFactor = 4;
const pauseMsMax = 30_000;
const namesMax = 4096;

interface Name {
  readonly host: string;
  /** The last good addresses. Empty if there were none, or the name server has since denied the name. */
  addresses: readonly LookupAddress[];
  /** The outcome of the last lookup. */
  error: NodeJS.ErrnoException | undefined;
  isSlow: boolean;
  pausedUntil: number;
  /** Set while a lookup is queued or running. */
  pending: PromiseWithResolvers<void> | undefined;
}

type Resolve = (host: string) => Promise<readonly LookupAddress[]>;

/** Uses the hint of `net.connect`, which leaves out the address families that the machine lacks. */
const resolveBySystem: Resolve = (host) => dns.promises.lookup(host, { all: true, hints: dns.ADDRCONFIG });

export class HostLookups {
  readonly #resolve: Resolve;
  readonly #now: () => number;
  readonly #names: Map<string, Name> = new Map();
  readonly #queued: Set<Name> = new Set();
  readonly #running: Set<Name> = new Set();

  /** @param now a monotonic clock, in milliseconds */
  constructor(resolve: Resolve = resolveBySystem, now: () => number = () => performance.now()) {
    this.#resolve = resolve;
    this.#now = now;
  }

  /**
   * Returns at least one address. Only a caller for which none is known waits for a slow lookup.
   *
   * @param guess an IP address to try first if the name server gives no prompt answer
   * @throws the error of the last lookup
   */
  async addressesOf(host: string, guess?: string): Promise<readonly LookupAddress[]> {
    const name = this.#nameOf(host);
    if (name.pending === undefined && this.#now() >= name.pausedUntil) {
      name.pending = Promise.withResolvers();
      this.#queued.add(name);
      this.#startQueued();
    }
    if (name.pending !== undefined) {
      if (name.addresses.length === 0 && guess === undefined) await name.pending.promise;
      else if (!name.isSlow) await atMost(slowMs, name.pending.promise);
    }
    const isAnswered = name.pending === undefined && !name.isSlow && !isTemporary(name.error);
    if (guess !== undefined && !isAnswered)
      return [
        { address: guess, family: isIP(guess) },
        ...name.addresses.filter(({ address }) => address !== guess),
      ];
    if (name.addresses.length === 0) throw name.error;
    return name.addresses;
  }

  /** `addressesOf` in the form of the option `lookup` of `net.connect`. */
  lookup(host: string, options: LookupOptions, done: Parameters<LookupFunction>[2], guess?: string): void {
    this.addressesOf(host, guess).then(
      (all) => (options.all ? done(null, [...all]) : done(null, all[0]!.address, all[0]!.family)),
      (error: NodeJS.ErrnoException) => done(error, []),
    );
  }

  /** Ends the pause of a name whose host is known to be up again, perhaps at a new address. */
  resume(host: string): void {
    const name = this.#names.get(host);
    if (name !== undefined) name.pausedUntil = 0;
  }

  #nameOf(host: string): Name {
    if (this.#names.size >= namesMax && !this.#names.has(host))
      this.#names.delete(this.#names.keys().next().value!);
    return this.#names.getOrInsertComputed(host, () => ({
      host,
      addresses: [],
      error: undefined,
      isSlow: false,
      pausedUntil: 0,
      pending: undefined,
    }));
  }

  #startQueued(): void {
    for (const name of this.#queued) {
      if (this.#running.size === lookupsMax) return;
      if (name.isSlow && this.#running.values().some(({ isSlow }) => isSlow)) continue;
      this.#queued.delete(name);
      this.#running.add(name);
      void this.#run(name);
    }
  }

  async #run(name: Name): Promise<void> {
    const startedAt = this.#now();
    try {
      name.addresses = await this.#resolve(name.host);
      name.error = undefined;
    } catch (error) {
      name.error = error as NodeJS.ErrnoException;
      if (!isTemporary(name.error)) name.addresses = [];
    }
    const tookMs = this.#now() - startedAt;
    name.isSlow = tookMs > slowMs;
    name.pausedUntil = name.isSlow ? this.#now() + Math.min(pauseMsMax, pauseFactor * tookMs) : 0;
    name.pending?.resolve();
    name.pending = undefined;
    this.#running.delete(name);
    this.#startQueued();
  }
}

/** `ENOTFOUND` is an answer: the name does not exist, and its former address may belong to another host by now. */
function isTemporary(error: NodeJS.ErrnoException | undefined): boolean {
  return error !== undefined && error.code !== 'ENOTFOUND';
}

function atMost(ms: number, pending: Promise<void>): Promise<void> {
  return new Promise((resolve) => {
    const timer = setTimeout(resolve, ms);
    void pending.then(resolve).finally(() => clearTimeout(timer));
  });
}

/** The threads belong to the process, so all its nodes share one instance. */
export const HOST_LOOKUPS: HostLookups = new HostLookups();

/**
 * Sends the lookups of all outgoing connections of this process through `lookups`, because a node also calls dead members over HTTP.
 * Sockets call `dns.lookup` with hints, and servers without. An embedded node does not call this, since the process is the application's.
 */
export function useForAllConnections(lookups: HostLookups = HOST_LOOKUPS): void {
  dns.lookup = new Proxy(dns.lookup, {
    apply(original, self, args: Parameters<LookupFunction>) {
      const [, options] = args;
      if (options?.hints === undefined || options.family) return Reflect.apply(original, self, args);
      lookups.lookup(...args);
    },
  });
}
