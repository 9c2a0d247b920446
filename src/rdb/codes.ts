/** The numbers in Redis's `rdb.h` and `stream.h` that several files use. `values.ts` lists all value types. */

export const OPCODE = {
  /** These two are written only by Redis Enterprise. */
  ramLru: 107,
  slotNumber: 121,
  /** Exempts the next key from eviction (`BLESS` in Redis 8.12), in a file or a dump. It has no fields. */
  noEviction: 241,
  /** In Valkey's files, a write command instead. */
  hashTemplate: 242,
  /** Data that a module has attached to the next key. In Valkey's files, a slot import instead. */
  keyMetadata: 243,
  slotInfo: 244,
  function: 245,
  moduleAux: 247,
  idle: 248,
  frequency: 249,
  aux: 250,
  resizeDatabase: 251,
  expireAtMs: 252,
  expireAtSeconds: 253,
  selectDatabase: 254,
  end: 255,
} as const;

export const TYPE = {
  string: 0,
  list: 1,
  set: 2,
  hash: 4,
  sortedSet: 5,
  /** Of these, Dure has only JSON documents (`documents.ts`). */
  module: 7,
  /** Streams in Redis 5, 7.0, 7.2, 8.6 and 8.8. */
  stream50: 15,
  stream70: 19,
  stream72: 21,
  stream86: 26,
  stream88: 27,
  /** Each field follows its absolute expiry. */
  absoluteExpiryHash: 22,
  /** Each field follows its expiry, relative to the earliest. */
  expiringHash: 24,
  /** Valkey 9 has the same number for another layout than Redis. */
  expiringHashOfValkey: 22,
} as const;

/** Returns true for the types of hashes whose fields expire. */
export function isExpiringHash(type: number): boolean {
  return type >= 22 && type <= 25;
}

/** The flags of an entry in a stream's listpack. */
export const STREAM_FLAG = { deleted: 1n, sameFields: 2n } as const;
