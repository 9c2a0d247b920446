/**
 * Distributed locks with leases and fencing tokens.
 *
 * A lock is a key that holds a random token and has a TTL, which the holder renews. A second key counts
 * acquisitions and provides the fencing token. Every operation is a transaction (`transaction.ts`) that
 * requests linearizability, so a lock is safe under any policy of its key's prefix.
 *
 * ```
 *   lock:{name}         ABSENT → SET token, PEXPIRE        VALUE token → PEXPIRE | DEL
 *   lock:{name}:fence            INCRBY 1
 * ```
 *
 * A paused holder may resume without knowing that its lease has expired. The protected resource must
 * therefore reject a fencing token lower than one it has seen (Kleppmann, "How to do distributed locking",
 * 2016).
 */

import { utf8Text } from '../src/base/bytes.ts';
import { fullJitterMs } from './backoff.ts';
import { deadlineMsMax } from './deadlines.ts';
import { DureError, invalid } from './errors.ts';
import type { ConsistencyArgs, RawStep } from './operations.ts';
import { checkOptionNames, LOCK_NAMES } from './option-names.ts';
import type { Store } from './store.ts';
import { slotOfText } from './topology.ts';

/** Options of `lock`. */
export interface LockOptions {
  /**
   * Lease duration in milliseconds, at least 100. The holder renews the lease automatically every third of
   * this time; if it stops, the lock expires. Default 10,000.
   */
  readonly ttlMs?: number | undefined;
  /**
   * Maximum time to wait for a lock that is held, in milliseconds. 0 tries once. Default: the `deadlineMs` of
   * the client or node.
   */
  readonly waitMs?: number | undefined;
  /** Cancels the wait. */
  readonly signal?: AbortSignal | undefined;
}

/** The consistency of every lock operation. It overrides the policy of the key. */
const linearizable: ConsistencyArgs = ['PC/EC', 'LWW', 'TTL=0'];
/**
 * The key outlives the holder's lease by this margin, because node clocks may differ by that much
 * (`limits.clockOffsetMaxMs`).
 */
const clockOffsetMs = 500;
const ttlMsMin = 100;
const pollBaseMs = 10;
const pollLimitMs = 250;
/** An attempt gets this long even if the wait ends sooner. Otherwise the last one would time out, and hide that the lock is held. */
const attemptMsMin = 500;

/** The part of `Store` that locks use. */
type LockStore = Pick<Store, 'deadlineMs' | 'transact'>;

const now = (): number => performance.now();

/**
 * A held lock, renewed in the background. `await using lock = await client.lock('name')` releases it at the
 * end of the block.
 */
export class Lock {
  readonly name: string;
  /**
   * The fencing token: greater than that of every previous holder. Pass it to the protected resource, which
   * should reject lower tokens than the highest it has seen.
   */
  readonly fence: number;
  readonly #store: LockStore;
  readonly #claim: Claim;
  readonly #lost: AbortController = new AbortController();
  /** End of the lease on the monotonic clock. No other holder can acquire the lock before then. */
  #heldUntil: number;
  #isReleased = false;
  #renewalTimer: NodeJS.Timeout | undefined;
  #expiryTimer: NodeJS.Timeout | undefined;

  /** @internal */
  constructor(store: LockStore, name: string, claim: Claim, fencingToken: number, heldUntil: number) {
    this.#store = store;
    this.name = name;
    this.#claim = claim;
    this.fence = fencingToken;
    this.#heldUntil = heldUntil;
    this.#renewLater(claim.ttlMs / 3);
    this.#scheduleExpiry();
  }

  /**
   * Aborted with `lock-lost` when the lease cannot be renewed in time or the key was removed. Stop using the
   * protected resource when it fires.
   */
  get signal(): AbortSignal {
    return this.#lost.signal;
  }

  /**
   * Releases the lock if it is still held.
   * @throws DureError if the cluster cannot be reached in time; the lock then expires on its own
   */
  async release(): Promise<void> {
    if (this.#isReleased) return;
    this.#isReleased = true;
    this.#clearTimers();
    const leftMs = this.#heldUntil - now();
    if (leftMs <= 0 || this.signal.aborted) return;
    await releaseClaim(this.#store, this.#claim, Math.min(leftMs, this.#store.deadlineMs));
  }

  async [Symbol.asyncDispose](): Promise<void> {
    try {
      await this.release();
    } catch (error) {
      if (!(error instanceof DureError)) throw error;
    }
  }

  #clearTimers(): void {
    clearTimeout(this.#renewalTimer);
    clearTimeout(this.#expiryTimer);
  }

  #renewLater(afterMs: number): void {
    this.#renewalTimer = setTimeout(() => void this.#renew(), afterMs);
    this.#renewalTimer.unref();
  }

  #scheduleExpiry(): void {
    clearTimeout(this.#expiryTimer);
    this.#expiryTimer = setTimeout(
      () => this.#lose('it could not be renewed in time'),
      this.#heldUntil - now(),
    );
    this.#expiryTimer.unref();
  }

  async #renew(): Promise<void> {
    const { key, token, ttlMs } = this.#claim;
    const sentAt = now();
    const steps: readonly RawStep[] = [{ key, word: 'VALUE', argument: token }, expiryStep(key, ttlMs)];
    try {
      const options = { deadlineMs: this.#heldUntil - sentAt };
      const { failed } = await this.#store.transact(linearizable, steps, true, options);
      if (this.#isReleased || this.signal.aborted) return;
      if (failed.length > 0) this.#lose('its key was removed or overwritten');
      else if (now() >= this.#heldUntil) this.#lose('it was renewed too late');
      else {
        this.#heldUntil = sentAt + ttlMs;
        this.#scheduleExpiry();
        this.#renewLater(ttlMs / 3);
      }
    } catch (error) {
      if (!(error instanceof DureError)) throw error;
      if (!this.#isReleased && !this.signal.aborted) this.#renewLater(ttlMs / 10);
    }
  }

  #lose(reason: string): void {
    if (this.#isReleased || this.signal.aborted) return;
    this.#clearTimers();
    this.#lost.abort(
      new DureError('lock-lost', 'none', false, `the lock \`${this.name}\` is lost: ${reason}`),
    );
  }
}

/** The key, token and lease duration of one acquisition. */
interface Claim {
  readonly key: string;
  readonly token: string;
  readonly ttlMs: number;
}

function expiryStep(key: string, ttlMs: number): RawStep {
  return { key, word: 'PEXPIRE', argument: String(ttlMs + clockOffsetMs) };
}

function counterKeyOf(key: string): string {
  return `${key}:fence`;
}

function checkMilliseconds(name: string, value: number, min: number): number {
  if (Number.isSafeInteger(value) && value >= min && value <= deadlineMsMax) return value;
  throw invalid(`${name} must be an integer of milliseconds from ${min} to ${deadlineMsMax}`);
}

/**
 * Acquires a lock, polling with backoff while it is held.
 * @param prefix the key prefix of the space
 * @throws DureError `locked` if it was held for the whole wait
 */
export async function acquireLock(
  store: LockStore,
  prefix: string,
  name: string,
  options: LockOptions = {},
): Promise<Lock> {
  checkOptionNames(options, LOCK_NAMES);
  const ttlMs = checkMilliseconds('ttlMs', options.ttlMs ?? 10_000, ttlMsMin);
  const waitMs = checkMilliseconds('waitMs', options.waitMs ?? Math.ceil(store.deadlineMs), 0);
  const key = `${prefix}lock:{${name}}`;
  if (typeof name !== 'string' || slotOfText(key) !== slotOfText(counterKeyOf(key))) {
    throw invalid('a lock name must be a non-empty string that does not begin with }');
  }
  const claim: Claim = { key, token: crypto.randomUUID(), ttlMs };
  const until = now() + waitMs;
  /** An attempt with an unknown outcome may have acquired the lock. */
  let mayBeOurs = false;
  for (let round = 0; ; round++) {
    const sentAt = now();
    const leftMs = waitMs === 0 ? store.deadlineMs : Math.max(until - sentAt, attemptMsMin);
    const limits = { deadlineMs: Math.min(leftMs, ttlMs), signal: options.signal };
    let lastError: DureError | undefined;
    try {
      let fencingToken = mayBeOurs ? await recoverAcquired(store, claim, limits) : undefined;
      fencingToken ??= await tryAcquire(store, claim, limits);
      // Ignore a late reply: the lease may already have expired.
      if (fencingToken !== undefined && now() < sentAt + ttlMs) {
        return new Lock(store, name, claim, fencingToken, sentAt + ttlMs);
      }
    } catch (error) {
      if (!(error instanceof DureError)) throw error;
      if (error.outcome === 'unknown') mayBeOurs = true;
      lastError = error;
    }
    const isFinal = lastError !== undefined && !lastError.retryable && lastError.outcome !== 'unknown';
    const pauseMs = fullJitterMs(round, pollBaseMs, pollLimitMs, Math.random);
    if (isFinal || lastError?.code === 'aborted' || now() + pauseMs >= until) {
      // Release it in case it was acquired, or others would have to wait for it to expire.
      if (mayBeOurs) void releaseClaim(store, claim).catch(() => {});
      throw lastError ?? lockedError(name, waitMs);
    }
    await sleep(pauseMs, options.signal);
  }
}

/** Tries to acquire the lock. Returns the fencing token, or undefined if the lock is held. */
async function tryAcquire(
  store: LockStore,
  { key, token, ttlMs }: Claim,
  limits: { readonly deadlineMs: number; readonly signal: AbortSignal | undefined },
): Promise<number | undefined> {
  const steps: readonly RawStep[] = [
    { key, word: 'ABSENT' },
    { key, word: 'SET', argument: token },
    expiryStep(key, ttlMs),
    { key: counterKeyOf(key), word: 'INCRBY', argument: '1' },
  ];
  const { failed, results } = await store.transact(linearizable, steps, false, limits);
  return failed.length > 0 ? undefined : Number(results[3]);
}

/**
 * Renews the lock if an earlier attempt acquired it, and returns the fencing token. The counter cannot change
 * while the key holds our token.
 */
async function recoverAcquired(
  store: LockStore,
  { key, token, ttlMs }: Claim,
  limits: { readonly deadlineMs: number; readonly signal: AbortSignal | undefined },
): Promise<number | undefined> {
  const steps: readonly RawStep[] = [
    { key, word: 'VALUE', argument: token },
    expiryStep(key, ttlMs),
    { key: counterKeyOf(key), word: 'GET' },
  ];
  const { failed, results } = await store.transact(linearizable, steps, true, limits);
  return failed.length > 0 ? undefined : Number(utf8Text(results[2] as Uint8Array));
}

/** Deletes the key if it holds our token. Idempotent: a retry finds another token or none. */
async function releaseClaim(store: LockStore, { key, token }: Claim, deadlineMs?: number): Promise<void> {
  const steps: readonly RawStep[] = [
    { key, word: 'VALUE', argument: token },
    { key, word: 'DEL' },
  ];
  await store.transact(linearizable, steps, true, { deadlineMs });
}

function lockedError(name: string, waitMs: number): DureError {
  const suffix = waitMs === 0 ? '' : ` (waited ${waitMs} ms)`;
  return new DureError('locked', 'fail', true, `the lock \`${name}\` is already held${suffix}`);
}

/** Sleeps for `ms` or until `signal` is aborted. The next call reports the abort. */
function sleep(ms: number, signal: AbortSignal | undefined): Promise<void> {
  return new Promise((resolve) => {
    const end = (): void => {
      clearTimeout(timer);
      signal?.removeEventListener('abort', end);
      resolve();
    };
    const timer = setTimeout(end, ms);
    signal?.addEventListener('abort', end, { once: true });
  });
}
