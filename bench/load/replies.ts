/**
 * Counts and checks the replies on a connection, without keeping them.
 *
 * A reply must be complete, be no error, and have the expected types and lengths; that of WAIT must name enough replicas. A
 * reader is a state machine over the bytes of a chunk, which skips a value by its length.
 */

import type { ReplyShape } from './commands.ts';
import { frame, frameType } from './requests.ts';

export interface ReplyReader {
  /** The number of operations in the pipeline that was sent last. */
  pipeline: number;
  /** @param length how many bytes of `chunk` are filled */
  read(chunk: Buffer, length: number): void;
}

/** Is called for each complete operation, with the text of its error if it failed. */
export type ReplyHandler = (error: string | undefined) => void;

const cr = 13;
const lf = 10;

/** Reads RESP2. If a pipeline ends with WAIT, its operations are complete only at the reply to that. */
export class RespReplies implements ReplyReader {
  pipeline = 1;
  readonly #onReply: ReplyHandler;
  readonly #waitReplicas: number;
  #type = 0;
  #number = 0;
  #negative = false;
  #text = '';
  #skip = 0;
  /** Replies of an operation. */
  readonly #each: number;
  /** The replies and array elements that the current operation still lacks. */
  #left: number;
  #error: string | undefined;
  readonly #shape: ReplyShape | undefined;
  /** Replies and elements of the operation that are complete. */
  #position = 0;
  /** The errors of the operations that await the reply to WAIT. */
  readonly #waiting: (string | undefined)[] = [];

  /** @param commands the number of commands of an operation */
  constructor(waitReplicas: number, onReply: ReplyHandler, commands = 1, shape?: ReplyShape) {
    this.#shape = shape;
    this.#waitReplicas = waitReplicas;
    this.#onReply = onReply;
    this.#each = commands;
    this.#left = this.#each;
  }

  read(chunk: Buffer, length: number): void {
    let at = 0;
    while (at < length) {
      if (this.#skip > 0) {
        const taken = Math.min(this.#skip, length - at);
        this.#skip -= taken;
        at += taken;
        if (this.#skip === 0) this.#complete();
        continue;
      }
      const byte = chunk[at]!;
      at += 1;
      if (this.#type === 0) this.#begin(byte);
      else if (byte === lf) this.#lineEnd();
      else this.#lineByte(byte);
    }
  }

  #begin(type: number): void {
    this.#type = type;
    this.#number = 0;
    this.#negative = false;
    this.#text = '';
  }

  #lineByte(byte: number): void {
    if (this.#type === 0x2d) this.#text += String.fromCharCode(byte);
    else if (byte === 0x2d) this.#negative = true;
    else if (byte !== cr && this.#type !== 0x2b) this.#number = this.#number * 10 + byte - 48;
  }

  #lineEnd(): void {
    switch (this.#type) {
      case 0x2d: // -
        this.#error ??= this.#text.trim();
        break;
      case 0x24: // $
        if (!this.#negative) {
          this.#skip = this.#number + 2;
          return;
        }
        if (this.#shape?.types[this.#position] === '_') this.#type = 0x5f;
        else this.#error ??= 'no value';
        break;
      case 0x2a: // *
        if (this.#number === 0 || this.#negative) this.#error ??= 'nothing';
        else this.#left += this.#number;
        break;
      case 0x3a: // :
      case 0x2b: // +
        break;
      default:
        throw new Error(`unexpected type of reply: ${String.fromCharCode(this.#type)}`);
    }
    this.#complete();
  }

  #check({ types, bulkBytes }: ReplyShape): void {
    const isLast = this.#left === 0;
    const isExpected =
      this.#type === types.charCodeAt(this.#position) &&
      isLast === (this.#position === types.length - 1) &&
      (this.#type !== 0x24 || this.#number === (bulkBytes ?? this.#number));
    if (!isExpected)
      this.#error ??= `wrong reply: element ${this.#position + 1} is ${String.fromCharCode(this.#type)}${this.#number}, expected ${types}`;
  }

  #complete(): void {
    if (this.#waiting.length === this.pipeline) {
      this.#completeWait();
      return;
    }
    this.#left -= 1;
    if (this.#shape !== undefined) this.#check(this.#shape);
    this.#type = 0;
    this.#position += 1;
    if (this.#left > 0) return;
    this.#position = 0;
    this.#left = this.#each;
    const error = this.#error;
    this.#error = undefined;
    if (this.#waitReplicas > 0) this.#waiting.push(error);
    else this.#onReply(error);
  }

  /** WAITAOF replies with an array: the number of local fsyncs, which is 0 or 1, and then that of replicas. */
  #completeWait(): void {
    const elementsLeft = this.#left - this.#each;
    const needed = elementsLeft === 1 ? 1 : this.#waitReplicas;
    const isConfirmed = this.#type === 0x2a || (this.#type === 0x3a && this.#number >= needed);
    if (!isConfirmed) this.#error ??= `WAIT answered ${this.#number}`;
    this.#type = 0;
    if (elementsLeft > 0) {
      this.#left -= 1;
      return;
    }
    const waitError = this.#error;
    this.#error = undefined;
    for (const error of this.#waiting.splice(0)) this.#onReply(error ?? waitError);
  }
}

/** Reads HTTP/1.1 responses that declare their length. A status of 2xx is a success. */
export class HttpReplies implements ReplyReader {
  pipeline = 1;
  readonly #onReply: ReplyHandler;
  /** The part of a head that has arrived. */
  #head = '';
  /** Bytes of the body that have yet to arrive. */
  #skip = 0;
  #error: string | undefined;

  constructor(onReply: ReplyHandler) {
    this.#onReply = onReply;
  }

  read(chunk: Buffer, length: number): void {
    let at = 0;
    while (at < length) {
      if (this.#skip === 0) {
        const known = this.#head.length;
        const end = Math.min(length, at + 512);
        this.#head += chunk.toString('latin1', at, end);
        const blankLineAt = this.#head.indexOf('\r\n\r\n');
        at = blankLineAt < 0 ? end : at + blankLineAt + 4 - known;
        if (blankLineAt < 0) continue;
        this.#readHead(this.#head.slice(0, blankLineAt));
      }
      const taken = Math.min(this.#skip, length - at);
      this.#skip -= taken;
      at += taken;
      if (this.#skip === 0) this.#onReply(this.#error);
    }
  }

  #readHead(head: string): void {
    if (/^transfer-encoding:/im.test(head)) throw new Error('a response does not declare its length');
    this.#error = head.startsWith('HTTP/1.1 2') ? undefined : head.split('\r')[0];
    this.#skip = Number(/^content-length: (\d+)/im.exec(head)?.[1] ?? 0);
    this.#head = '';
  }
}

/** Reads etcd's gRPC. A stream that carried a message before it ended is a success. */
export class EtcdReplies implements ReplyReader {
  pipeline = 1;
  /** What may still be sent before the server has to grant more (RFC 9113, section 5.2). */
  windowBytes = 65_535;
  readonly #onReply: ReplyHandler;
  readonly #send: (bytes: Buffer) => void;
  readonly #onWindow: () => void;
  readonly #withMessage = new Set<number>();
  #carry: Buffer = Buffer.alloc(0);

  constructor(onReply: ReplyHandler, send: (bytes: Buffer) => void, onWindow: () => void) {
    this.#onReply = onReply;
    this.#send = send;
    this.#onWindow = onWindow;
  }

  read(chunk: Buffer, length: number): void {
    const fresh = chunk.subarray(0, length);
    const bytes = this.#carry.length === 0 ? fresh : Buffer.concat([this.#carry, fresh]);
    let at = 0;
    while (bytes.length - at >= 9) {
      const end = at + 9 + bytes.readUIntBE(at, 3);
      if (end > bytes.length) break;
      const stream = bytes.readUInt32BE(at + 5) & 0x7fff_ffff;
      this.#frame(bytes[at + 3]!, bytes[at + 4]!, stream, bytes.subarray(at + 9, end));
      at = end;
    }
    // The chunk's buffer is used again for the next read.
    this.#carry = at === bytes.length ? Buffer.alloc(0) : Buffer.from(bytes.subarray(at));
  }

  #frame(type: number, flags: number, stream: number, payload: Buffer): void {
    const ended = (flags & 0x1) !== 0;
    switch (type) {
      case frameType.data:
        this.#withMessage.add(stream);
        break;
      case frameType.headers:
        if (ended) this.#onReply(this.#withMessage.delete(stream) ? undefined : refusal(payload));
        break;
      case frameType.reset:
        this.#withMessage.delete(stream);
        this.#onReply(`stream reset, code ${payload.readUInt32BE(0)}`);
        break;
      case frameType.settings:
        if (!ended) this.#send(frame(frameType.settings, 0x1, 0, Buffer.alloc(0)));
        break;
      case frameType.ping:
        if (!ended) this.#send(frame(frameType.ping, 0x1, 0, Buffer.from(payload)));
        break;
      case frameType.windowUpdate:
        if (stream !== 0) break;
        this.windowBytes += payload.readUInt32BE(0);
        this.#onWindow();
        break;
      case frameType.goAway:
        throw new Error(`etcd ends the connection: ${payload.subarray(8).toString('latin1')}`);
    }
  }
}

/** Trailers are HPACK, and partly Huffman-coded. Their printable bytes are enough for a message. */
function refusal(payload: Buffer): string {
  return `refused: ${payload.toString('latin1').replaceAll(/[^ -~]+/g, ' ')}`;
}
