/**
 * Detects keys that expired in Dure too early.
 *
 * A Redis replica keeps a key until the master sends DEL, but Dure expires it by the clock. With lag, INCR or PERSIST
 * can therefore find nothing where the master found the key. So a command that depends on a key that may have an
 * expiry is preceded by a probe, PTTL, and counts only if the key existed and outlived it. A Bloom filter of key
 * names spares the other keys the probe.
 */

import { type ByteString, byteString, bytesOf } from '../../../base/bytes.ts';
import { murmur3 } from '../../../base/murmur3.ts';
import { isWord } from '../../../commands/arguments.ts';
import { emptyFilter, fillFilter, mayContain } from '../../../engine/bloom-filter.ts';
import type { KeyPiece } from '../../../rdb/items.ts';
import type { RespValue } from '../../../resp/value.ts';
import type { Argument } from '../../resp-connection.ts';
import { idOf } from '../database-key.ts';
import type { Write } from './stream-writes.ts';

/** The filter takes 12 MiB. With more keys, more commands are probed without need. */
const keysExpected = 10_000_000;
/** Covers the clock offset between Dure's nodes. */
const marginMs = 1000;
/** RDB types from this one on may be hashes whose fields expire. */
const fieldExpiryTypeMin = 22;

const expirySetters: ReadonlySet<string> = new Set(
  'setex psetex expire pexpire expireat pexpireat hpexpireat'.split(' '),
);
/** These give the expiry of their first key to their second. */
const expiryMovers: ReadonlySet<string> = new Set(['rename', 'renamenx', 'copy']);
/** The result of these does not depend on the key, given that they succeeded at the master. */
const overwriters: ReadonlySet<string> = new Set(
  'del unlink set setnx setex psetex getset mset msetnx'.split(' '),
);
/** These replace their first key, whatever it holds. */
const storers: ReadonlySet<string> = new Set(
  'bitop sunionstore sinterstore sdiffstore zrangestore zdiffstore'.split(' '),
);

export class ExpiryProbes {
  readonly #filter = emptyFilter(keysExpected);
  #isEmpty = true;
  #hasFieldExpiry = false;
  /** The ids of keys that this segment has probed or overwritten since it last gave them an expiry. */
  readonly #checked = new Set<string>();

  /** If true, a hash can vanish between a probe and its command, unless they are one transaction. */
  get hasFieldExpiry(): boolean {
    return this.#hasFieldExpiry;
  }

  mayExpire(key: ByteString): boolean {
    return !this.#isEmpty && mayContain(this.#filter, murmur3(key));
  }

  /** Must see every key of the RDB. */
  observePiece({ key, expireAt, payload }: KeyPiece): void {
    const hasFieldExpiry = payload[0]! >= fieldExpiryTypeMin;
    this.#hasFieldExpiry ||= hasFieldExpiry;
    if (expireAt !== 0 || hasFieldExpiry) this.#add(key);
  }

  /** Must see every key of the RDB that has no pieces there, and whose expiry is therefore unknown. */
  observeKey(key: ByteString): void {
    this.#add(key);
  }

  /** Must see every write of the stream, skipped ones included, after `probesOf`. */
  observeWrite({ command: { name, args }, keys, written, isOpaque }: Write): void {
    this.#hasFieldExpiry ||=
      name === 'hpexpireat' ||
      (isOpaque && name.startsWith('h')) ||
      (name === 'restore' && args[3]![0]! >= fieldExpiryTypeMin);
    const setsExpiry =
      isOpaque ||
      expirySetters.has(name) ||
      (name === 'set' && args.length > 4) ||
      (expiryMovers.has(name) && this.mayExpire(keys[0]!.key));
    if (!setsExpiry) return;
    for (const key of written) {
      this.#add(key.key);
      this.#checked.delete(idOf(key));
    }
  }

  /** Starts a segment: commands that are sent together, and whose probes are judged when all have been answered. */
  beginSegment(): void {
    this.#checked.clear();
  }

  /** Returns the probes to send before a write. */
  probesOf({ command: { name, args }, keys }: Write): (readonly Argument[])[] {
    const probes: (readonly Argument[])[] = [];
    const isOverwrite = overwriters.has(name) && (name !== 'set' || !args.slice(3).some(needsOldKey));
    const read = storers.has(name) ? keys.slice(1) : expiryMovers.has(name) ? keys.slice(0, 1) : keys;
    for (const key of read) {
      if (!this.mayExpire(key.key)) continue;
      const id = idOf(key);
      const isChecked = this.#checked.has(id) && !this.#hasFieldExpiry;
      this.#checked.add(id);
      if (!isOverwrite && !isChecked) probes.push(['PTTL', bytesOf(key.key)]);
    }
    const fields = this.#hasFieldExpiry && probes.length > 0 ? fieldsReadBy(name, args) : [];
    if (fields.length > 0) probes.push(['HPTTL', args[1]!, 'FIELDS', fields.length, ...fields]);
    return probes;
  }

  #add(key: ByteString): void {
    this.#isEmpty = false;
    fillFilter(this.#filter, [murmur3(key)], 0, 1);
  }
}

/** Returns true if a probe's reply shows that its key or fields existed throughout a segment that took `elapsedMs`. */
export function outlivedSegment(reply: RespValue | undefined, elapsedMs: number): boolean {
  if (Array.isArray(reply)) return reply.every((ttl) => outlivedSegment(ttl, elapsedMs));
  return (
    reply === -1 || ((typeof reply === 'number' || typeof reply === 'bigint') && reply > elapsedMs + marginMs)
  );
}

function needsOldKey(option: Uint8Array): boolean {
  return (
    isWord(option, 'XX') || isWord(option, 'KEEPTTL') || byteString(option).toUpperCase().startsWith('IF')
  );
}

function fieldsReadBy(name: string, args: readonly Uint8Array[]): readonly Uint8Array[] {
  if (name === 'hincrby') return [args[2]!];
  // `simplified` leaves HSETEX only as `HSETEX key KEEPTTL FIELDS count field value…`.
  if (name === 'hsetex') return args.slice(5).filter((_, at) => at % 2 === 0);
  if (name !== 'hpexpireat' && name !== 'hpersist') return [];
  return args.slice(args.findIndex((arg, at) => at >= 2 && isWord(arg, 'FIELDS')) + 2);
}
