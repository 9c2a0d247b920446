/**
 * The 64-bit XXH3 hash with seed 0 and the default secret, which DIGEST returns and clients compute themselves.
 * Source: Yann Collet, "xxHash fast digest algorithm", version 0.2.0.
 */

const prime32One = 0x9e3779b1n;
const prime32Two = 0x85ebca77n;
const prime32Three = 0xc2b2ae3dn;
const prime64One = 0x9e3779b185ebca87n;
const prime64Two = 0xc2b2ae3d27d4eb4fn;
const prime64Three = 0x165667b19e3779f9n;
const prime64Four = 0x85ebca77c2b2ae63n;
const prime64Five = 0x27d4eb2f165667c5n;
const primeMixOne = 0x165667919e3779f9n;
const primeMixTwo = 0x9fb21c651e98df25n;

const secretHex =
  'b8fe6c3923a44bbe7c01812cf721ad1cded46de9839097db7240a4a4b7b3671fcb79e64eccc0e578825ad07dccff7221' +
  'b8084674f743248ee03590e6813a264c3c2852bb91c300cb88d0658b1b532ea371644897a20df94e3819ef46a9deacd8' +
  'a8fa763fe39c343ff9dcbbc7c70b4f1d8a51e04bcdb45931c89f7ec9d9787364eac5ac8334d3ebc3c581a0fffa1363eb' +
  '170ddd51b7f0da49d316552629d4689e2b16be587d47a1fc8ff8b8d17ad031ce45cb3a8f95160428afd7fbcabb4b407e';
const secret = new DataView(
  Uint8Array.from(secretHex.match(/../g)!, (pair) => Number.parseInt(pair, 16)).buffer,
);

const stripeBytes = 64;
const stripesPerBlock = 16;
const lanes = 8;

/** Returns the hash as an unsigned integer. */
export function xxh3(bytes: Uint8Array): bigint {
  const { length } = bytes;
  const input = new DataView(bytes.buffer, bytes.byteOffset, length);
  if (length === 0) return avalanche64(secretAt(56) ^ secretAt(64));
  if (length <= 3) return hashUpTo3(bytes);
  if (length <= 8) return hashUpTo8(input, length);
  if (length <= 16) return hashUpTo16(input, length);
  if (length <= 128) return hashUpTo128(input, length);
  return length <= 240 ? hashUpTo240(input, length) : hashLong(input, length);
}

function hashUpTo3(bytes: Uint8Array): bigint {
  const { length } = bytes;
  const combined = bytes[length - 1]! | (length << 8) | (bytes[0]! << 16) | (bytes[length >> 1]! << 24);
  return avalanche64(BigInt((combined ^ secret.getUint32(0, true) ^ secret.getUint32(4, true)) >>> 0));
}

function hashUpTo8(input: DataView, length: number): bigint {
  const combined = (BigInt(input.getUint32(0, true)) << 32n) | BigInt(input.getUint32(length - 4, true));
  let hash = combined ^ secretAt(8) ^ secretAt(16);
  hash = wrapped((hash ^ rotatedLeft(hash, 49n) ^ rotatedLeft(hash, 24n)) * primeMixTwo);
  hash = wrapped((hash ^ ((hash >> 35n) + BigInt(length))) * primeMixTwo);
  return hash ^ (hash >> 28n);
}

function hashUpTo16(input: DataView, length: number): bigint {
  const low = input.getBigUint64(0, true) ^ secretAt(24) ^ secretAt(32);
  const high = input.getBigUint64(length - 8, true) ^ secretAt(40) ^ secretAt(48);
  const lowSwapped = input.getBigUint64(0) ^ secret.getBigUint64(24) ^ secret.getBigUint64(32);
  return avalanche(BigInt(length) + lowSwapped + high + foldedProduct(low, high));
}

function hashUpTo128(input: DataView, length: number): bigint {
  let sum = BigInt(length) * prime64One;
  for (let round = 0; round * 32 < length; round++)
    sum += mixed(input, round * 16, round * 32) + mixed(input, length - 16 - round * 16, round * 32 + 16);
  return avalanche(sum);
}

function hashUpTo240(input: DataView, length: number): bigint {
  let sum = BigInt(length) * prime64One;
  for (let at = 0; at < 128; at += 16) sum += mixed(input, at, at);
  sum = avalanche(sum);
  for (let at = 128; at + 16 <= length; at += 16) sum += mixed(input, at, at - 125);
  return avalanche(sum + mixed(input, length - 16, 119));
}

function hashLong(input: DataView, length: number): bigint {
  const sums = BigUint64Array.of(
    prime32Three,
    prime64One,
    prime64Two,
    prime64Three,
    prime64Four,
    prime32Two,
    prime64Five,
    prime32One,
  );
  // The last stripe ends with the input, so it may overlap the one before it.
  const stripes = Math.floor((length - 1) / stripeBytes);
  for (let stripe = 0; stripe < stripes; stripe++) {
    const inBlock = stripe % stripesPerBlock;
    accumulate(sums, input, stripe * stripeBytes, inBlock * 8);
    if (inBlock === stripesPerBlock - 1) scramble(sums);
  }
  accumulate(sums, input, length - stripeBytes, 121);
  let sum = BigInt(length) * prime64One;
  for (let lane = 0; lane < lanes; lane += 2)
    sum += foldedProduct(sums[lane]! ^ secretAt(11 + lane * 8), sums[lane + 1]! ^ secretAt(19 + lane * 8));
  return avalanche(sum);
}

/** Adds one stripe. V8 compiles arithmetic inside `BigInt.asUintN(64, …)` to machine words, without allocation. */
function accumulate(sums: BigUint64Array, input: DataView, at: number, secretOffset: number): void {
  for (let lane = 0; lane < lanes; lane++) {
    const from = at + lane * 8;
    const keyAt = secretOffset + lane * 8;
    const low = BigInt((input.getInt32(from, true) ^ secret.getInt32(keyAt, true)) >>> 0);
    const high = BigInt((input.getInt32(from + 4, true) ^ secret.getInt32(keyAt + 4, true)) >>> 0);
    const neighbour = input.getBigUint64(at + (lane ^ 1) * 8, true);
    sums[lane] = BigInt.asUintN(64, sums[lane]! + neighbour + low * high);
  }
}

function scramble(sums: BigUint64Array): void {
  for (let lane = 0; lane < lanes; lane++) {
    const sum = sums[lane]!;
    sums[lane] = wrapped((sum ^ (sum >> 47n) ^ secretAt(128 + lane * 8)) * prime32One);
  }
}

/** Mixes 16 bytes of the input with 16 bytes of the secret. */
function mixed(input: DataView, at: number, secretOffset: number): bigint {
  const low = input.getBigUint64(at, true) ^ secretAt(secretOffset);
  const high = input.getBigUint64(at + 8, true) ^ secretAt(secretOffset + 8);
  return foldedProduct(low, high);
}

/** Returns the exclusive or of the two halves of the 128-bit product. */
function foldedProduct(a: bigint, b: bigint): bigint {
  const product = a * b;
  return wrapped(product) ^ (product >> 64n);
}

function avalanche(sum: bigint): bigint {
  const word = wrapped(sum);
  const hash = wrapped((word ^ (word >> 37n)) * primeMixOne);
  return hash ^ (hash >> 32n);
}

/** The final mix of XXH64. */
function avalanche64(word: bigint): bigint {
  let hash = wrapped((word ^ (word >> 33n)) * prime64Two);
  hash = wrapped((hash ^ (hash >> 29n)) * prime64Three);
  return hash ^ (hash >> 32n);
}

function secretAt(offset: number): bigint {
  return secret.getBigUint64(offset, true);
}

function rotatedLeft(word: bigint, bits: bigint): bigint {
  return wrapped(word << bits) | (word >> (64n - bits));
}

function wrapped(value: bigint): bigint {
  return BigInt.asUintN(64, value);
}
