/**
 * The messages between a node and its script thread (`thread-scripts.ts`). Commands and replies travel as RESP, because
 * cloning a view would copy the whole buffer behind it.
 *
 * A script's commands and their replies alternate, and most are short. Those pass through shared memory, which takes a
 * tenth of the time of a port. Each side also counts its messages there, so that the other can wait for one.
 */

import { type MessagePort, receiveMessageOnPort } from 'node:worker_threads';
import { ByteWriter } from '../../base/bytes.ts';
import { Slab } from '../../base/slab.ts';
import type { LogFields, LogLevel } from '../../ports/log.ts';
import type { ScriptLimits } from '../../ports/scripts.ts';
import { encodeLossless } from '../../resp/encoder.ts';
import { OWN_REPLY_LIMITS } from '../../resp/long-reply.ts';
import { ReplyParser } from '../../resp/reply-parser.ts';
import type { RespValue } from '../../resp/value.ts';

export interface ThreadSetup {
  readonly port: MessagePort;
  readonly memory: SharedArrayBuffer;
  readonly limits: ScriptLimits;
  readonly version: string;
}

export type ToThread =
  /** `bytes` is the source, the keys and the arguments. */
  | {
      readonly kind: 'run';
      readonly sha: string;
      readonly name: string | undefined;
      readonly seed: number;
      readonly bytes: Uint8Array;
    }
  | { readonly kind: 'reply'; readonly bytes: Uint8Array }
  | { readonly kind: 'abort' };

export type ToNode =
  | { readonly kind: 'ready' }
  | { readonly kind: 'call' | 'permits' | 'result'; readonly bytes: Uint8Array }
  | { readonly kind: 'log'; readonly level: LogLevel; readonly event: string; readonly fields: LogFields }
  | { readonly kind: 'failure'; readonly message: string };

/** The most bytes of a message in shared memory. */
const sharedBytesMax = 64 * 1024;
/** Each side has two words: the number of messages sent, and the length of its message in shared memory, if any. */
const headerBytes = 16;
/** How long a side polls before it sleeps, in milliseconds. Waking a thread takes longer than most commands. */
const spinMs = 0.03;

export function createSharedMemory(): SharedArrayBuffer {
  return new SharedArrayBuffer(headerBytes + sharedBytesMax);
}

const scratch = new ByteWriter();

/** The result is valid until the next call. */
export function encodeValue(value: RespValue): Uint8Array {
  scratch.clear();
  encodeLossless(scratch, value);
  return scratch.length > sharedBytesMax ? scratch.take() : scratch.view();
}

let parser = new ReplyParser(OWN_REPLY_LIMITS);

export function decodeValue(bytes: Uint8Array): RespValue {
  parser.push(bytes);
  const value = parser.next()!;
  // The parser retains its last input.
  if (bytes.length > sharedBytesMax) parser = new ReplyParser(OWN_REPLY_LIMITS);
  return value;
}

const slab = new Slab();

/** One end of the channel. */
export class ThreadChannel<Sent extends ToThread | ToNode, Received extends ToThread | ToNode> {
  readonly #port: MessagePort;
  readonly #words: Int32Array;
  readonly #shared: Uint8Array;
  /** The indices of each side's first word. */
  readonly #own: number;
  readonly #other: number;
  #receivedCount = 0;

  constructor(port: MessagePort, memory: SharedArrayBuffer, side: 'node' | 'thread') {
    this.#port = port;
    this.#words = new Int32Array(memory, 0, headerBytes / 4);
    this.#shared = new Uint8Array(memory, headerBytes);
    [this.#own, this.#other] = side === 'node' ? [0, 2] : [2, 0];
  }

  send(message: Sent): void {
    const isShared =
      (message.kind === 'call' || message.kind === 'reply') && message.bytes.length <= sharedBytesMax;
    if (isShared) {
      this.#shared.set(message.bytes);
      this.#words[this.#own + 1] = message.bytes.length;
    } else if (!('bytes' in message)) this.#port.postMessage(message);
    else {
      const bytes = message.bytes.length > sharedBytesMax ? message.bytes : message.bytes.slice();
      this.#port.postMessage({ ...message, bytes }, [bytes.buffer as ArrayBuffer]);
    }
    Atomics.add(this.#words, this.#own, 1);
    Atomics.notify(this.#words, this.#own);
  }

  get #hasMessage(): boolean {
    return Atomics.load(this.#words, this.#other) !== this.#receivedCount;
  }

  /** Blocks until a message arrives, for at most `timeoutMs`. */
  receive(timeoutMs: number): Received | undefined {
    const spinEnd = performance.now() + spinMs;
    while (!this.#hasMessage && performance.now() < spinEnd);
    if (!this.#hasMessage) Atomics.wait(this.#words, this.#other, this.#receivedCount, timeoutMs);
    if (!this.#hasMessage) return undefined;
    this.#receivedCount = (this.#receivedCount + 1) | 0;
    const length = this.#words[this.#other + 1]!;
    if (length === 0) return receiveMessageOnPort(this.#port)!.message as Received;
    this.#words[this.#other + 1] = 0;
    const bytes = slab.copy(this.#shared.subarray(0, length));
    return { kind: this.#own === 0 ? 'call' : 'reply', bytes } as Received;
  }

  /** Resolves once a message has arrived, or after `timeoutMs`. */
  async arrival(timeoutMs: number): Promise<void> {
    await Atomics.waitAsync(this.#words, this.#other, this.#receivedCount, timeoutMs).value;
  }
}
