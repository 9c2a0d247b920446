/**
 * The bytes that the load generator sends: built once for each connection, then patched in place.
 *
 * A connection owns one buffer that holds its `pipeline` requests, and then any WAIT. Before it is sent, each request gets the
 * digits of another key and a copy of another value. A connection sends only when it has all replies, so
 * the buffer is free by then.
 */

import {
  keyDigits,
  memberDigitsOf,
  membersDefault,
  randomDigits,
  recipeOf,
  type Template,
  templateOf,
  waitCommand,
} from './commands.ts';
import type { LoadJob } from './job.ts';

const keyBytes = 4 + keyDigits;
const valuesDistinct = 64;

/** xorshift32, which is fast, and gives every system the same sequence. */
export class Random32 {
  #state: number;

  constructor(seed: number) {
    this.#state = seed | 0 || 1;
  }

  next(): number {
    let x = this.#state;
    x ^= x << 13;
    x ^= x >>> 17;
    x ^= x << 5;
    this.#state = x;
    return x >>> 0;
  }
}

/**
 * Returns values whose first half is random bytes and whose second half is text, so that they compress to about half, as
 * real data might.
 */
export function values(valueBytes: number, seed: number): Buffer[] {
  const random = new Random32(seed);
  return Array.from({ length: valuesDistinct }, () => {
    const value = Buffer.alloc(valueBytes, 'the quick brown fox jumps over the lazy dog ');
    for (let at = 0; at < valueBytes >> 1; at += 1) value[at] = random.next() & 0xff;
    return value;
  });
}

type FrameName = 'data' | 'headers' | 'reset' | 'settings' | 'ping' | 'goAway' | 'windowUpdate';

/** Types of HTTP/2 frames (RFC 9113, section 6). */
export const frameType: Readonly<Record<FrameName, number>> = {
  data: 0,
  headers: 1,
  reset: 3,
  settings: 4,
  ping: 6,
  goAway: 7,
  windowUpdate: 8,
};

/** An HTTP/2 frame (RFC 9113, section 4.1). */
export function frame(type: number, flags: number, stream: number, payload: Uint8Array): Buffer {
  const head = Buffer.alloc(9);
  head.writeUIntBE(payload.length, 0, 3);
  head[3] = type;
  head[4] = flags;
  head.writeUInt32BE(stream, 5);
  return Buffer.concat([head, payload]);
}

function varint(value: number): Buffer {
  const bytes: number[] = [];
  let rest = value;
  for (; rest > 0x7f; rest >>>= 7) bytes.push((rest & 0x7f) | 0x80);
  return Buffer.from([...bytes, rest]);
}

/** HPACK "literal without indexing", name from the static table (RFC 7541, 6.2.2, appendix A). */
function header(nameIndex: number, value: string): Buffer {
  const name = nameIndex < 15 ? [nameIndex] : [15, nameIndex - 15];
  return Buffer.from([...name, value.length, ...Buffer.from(value)]);
}

/**
 * `etcdserverpb.KV/Put` as gRPC over HTTP/2: one HEADERS frame (the same bytes each time, nothing in
 * the dynamic table) and one DATA frame with the message `PutRequest {key = 1, value = 2}`.
 */
function etcdTemplate(job: LoadJob, authority: string): Template {
  const block = Buffer.concat([
    Buffer.from([0x83, 0x86]), // :method POST, :scheme http
    header(4, '/etcdserverpb.KV/Put'),
    header(1, authority),
    header(31, 'application/grpc'),
    Buffer.from([0, 2, ...Buffer.from('te'), 8, ...Buffer.from('trailers')]),
  ]);
  const beforeKey = Buffer.from([0x0a, keyBytes, ...Buffer.from('key:')]);
  const beforeValue = Buffer.concat([
    beforeKey,
    Buffer.alloc(keyDigits, '0'),
    Buffer.from([0x12]),
    varint(job.valueBytes),
  ]);
  const message = Buffer.concat([beforeValue, Buffer.alloc(job.valueBytes)]);
  const prefix = Buffer.alloc(5);
  prefix.writeUInt32BE(message.length, 1);
  const headers = frame(frameType.headers, 0x4, 0, block);
  const data = frame(frameType.data, 0x1, 0, Buffer.concat([prefix, message]));
  const messageAt = headers.length + 9 + prefix.length;
  return {
    bytes: Buffer.concat([headers, data]),
    keyAt: [messageAt + beforeKey.length],
    memberAt: [],
    randomAt: [],
    valueAt: [messageAt + beforeValue.length],
    streamAt: [5, headers.length + 5],
  };
}

/** The buffer of one connection. */
export class Requests {
  readonly bytes: Buffer;
  /** Bytes of one request that count against HTTP/2 flow control. */
  readonly flowBytes: number;
  readonly #template: Template;
  readonly #wait: Buffer;
  readonly #values: readonly Buffer[];
  readonly #random: Random32;
  readonly #pipeline: number;
  readonly #firstKey: number;
  readonly #spansSlots: boolean;
  readonly #members: number;
  readonly #memberDigits: number;

  constructor(job: LoadJob, values: readonly Buffer[], random: Random32, authority: string) {
    this.#template = job.protocol === 'etcd' ? etcdTemplate(job, authority) : templateOf(job, authority);
    this.#pipeline = job.pipeline;
    this.#firstKey = job.firstKey ?? 0;
    const { spansSlots = false, members = membersDefault } = recipeOf(job.operation);
    this.#spansSlots = spansSlots;
    this.#members = members;
    this.#memberDigits = memberDigitsOf(members);
    this.#wait = waitCommand(job);
    this.bytes = Buffer.concat([...new Array<Buffer>(job.pipeline).fill(this.#template.bytes), this.#wait]);
    this.#values = values;
    this.#random = random;
    this.flowBytes = this.#template.bytes.length;
  }

  /** Gives each of the first `count` requests its key and value. @returns the bytes to send */
  next(count: number, keyOf: (random: number) => number, streamFirst: number): Buffer {
    const { keyAt, memberAt, randomAt, valueAt, streamAt, bytes: one } = this.#template;
    for (let index = 0; index < count; index += 1) {
      const base = index * one.length;
      const random = this.#random.next();
      let key = keyOf(random);
      for (const at of keyAt) {
        if (this.#spansSlots && at !== keyAt[0]) key = keyOf(this.#random.next());
        this.#digits(base + at, this.#firstKey + key, keyDigits);
      }
      for (const at of memberAt) this.#digits(base + at, (random >>> 8) % this.#members, this.#memberDigits);
      for (const at of randomAt) this.#digits(base + at, this.#random.next(), randomDigits);
      for (const at of valueAt)
        this.#values[this.#random.next() % valuesDistinct]!.copy(this.bytes, base + at);
      for (const at of streamAt) this.bytes.writeUInt32BE(streamFirst + 2 * index, base + at);
    }
    if (count === this.#pipeline) return this.bytes;
    return Buffer.concat([this.bytes.subarray(0, count * one.length), this.#wait]);
  }

  #digits(at: number, number: number, digits: number): void {
    let rest = number;
    for (let digit = digits - 1; digit >= 0; digit -= 1) {
      const next = Math.floor(rest / 10);
      this.bytes[at + digit] = 48 + rest - next * 10;
      rest = next;
    }
  }
}
