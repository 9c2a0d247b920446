/**
 * Bounds the requests of the data API that are in flight, their bodies, and their responses. A request counts from its
 * headers until the end of its response, which also bounds the memory held by slow readers. HTTP has no backpressure, so a
 * request beyond a limit gets 503.
 */

import { type Readable, Transform } from 'node:stream';
import type { FastifyReply, FastifyRequest } from 'fastify';
import { BODY_BYTES_DEFAULT } from '../limits.ts';
import { notDone, Problem } from './problem.ts';

export interface DataApiLimits {
  /** Limit on in-flight requests. A request is in flight until its response has been read. */
  readonly requestsMax: number;
  /** Limit on in-flight batches and large transactions, which also count as requests. */
  readonly batchesMax: number;
  /** Limit on the bodies of all in-flight requests, and separately on their responses. */
  readonly bodyBytesMax: number;
  /** Time allowed from a request's headers to the end of its response, in milliseconds. */
  readonly responseMsMax: number;
}

export const DATA_API_LIMITS_DEFAULT: DataApiLimits = {
  requestsMax: 512,
  batchesMax: 16,
  bodyBytesMax: BODY_BYTES_DEFAULT,
  responseMsMax: 60_000,
};

/** `requestsMax` bounds smaller responses. */
const countedResponseBytesMin = 64 * 1024;

/** What one request holds. */
export interface Charge {
  bodyBytes: number;
  responseBytes: number;
}

function overloaded(): Problem {
  const detail = 'this node has reached its limit of in-flight HTTP requests';
  return notDone('overloaded', detail);
}

export function responsesFullProblem(): Problem {
  const detail = 'this node has reached its limit of large HTTP responses in flight; try again later';
  return new Problem('overloaded', detail, 'none');
}

export class RequestBudget {
  readonly #limits: DataApiLimits;
  #requestCount = 0;
  #batchCount = 0;
  #bodyBytes = 0;
  #responseBytes = 0;

  constructor(limits: DataApiLimits) {
    this.#limits = limits;
  }

  /** @throws Problem `overloaded` if there is no room for the request */
  check(request: FastifyRequest, isBatch: boolean): void {
    const { requestsMax, batchesMax, bodyBytesMax } = this.#limits;
    const isFull =
      this.#requestCount >= requestsMax || this.#bodyBytes + declaredBytesOf(request) > bodyBytesMax;
    if (isFull || (isBatch && this.#batchCount >= batchesMax)) throw overloaded();
  }

  /** Counts a request until its response ends. */
  add(request: FastifyRequest, reply: FastifyReply, isBatch: boolean): void {
    const charge = { bodyBytes: declaredBytesOf(request), responseBytes: 0 };
    request.charge = charge;
    this.#requestCount++;
    this.#batchCount += Number(isBatch);
    this.#bodyBytes += charge.bodyBytes;
    const timer = setTimeout(() => request.raw.socket.destroy(), this.#limits.responseMsMax).unref();
    reply.raw.once('close', () => {
      clearTimeout(timer);
      request.charge = undefined;
      this.#requestCount--;
      this.#batchCount -= Number(isBatch);
      this.#bodyBytes -= charge.bodyBytes;
      this.#responseBytes -= charge.responseBytes;
    });
  }

  /** Returns the stream of a body. One without a declared length is counted as it arrives, and fails with `overloaded`. */
  countedBody(request: FastifyRequest, body: Readable): Readable {
    if (request.headers['transfer-encoding'] === undefined) return body;
    const counted = new Transform({
      transform: (chunk: Uint8Array, _encoding, done) => {
        const { charge } = request;
        // The rest of a refused body is read and dropped, so that its client gets the response.
        if (charge === undefined || counted.listenerCount('data') === 0) done();
        else if (this.#bodyBytes + chunk.length > this.#limits.bodyBytesMax) {
          counted.emit('error', overloaded());
          done();
        } else {
          charge.bodyBytes += chunk.length;
          this.#bodyBytes += chunk.length;
          done(undefined, chunk);
        }
      },
    });
    body.once('error', (error) => counted.destroy(error));
    // Fastify destroys the stream of a body that is too large, and the end of a pipe pauses its source.
    counted.once('unpipe', () => process.nextTick(() => body.resume()));
    return body.pipe(counted.on('error', () => {}));
  }

  /**
   * Charges a response for its present size, `bytes`. Returns false if that exceeds the limit while other responses are held.
   * @param factor raises the limit
   */
  tryHold(request: FastifyRequest, bytes: number, factor = 1): boolean {
    const { charge } = request;
    if (charge === undefined || bytes < countedResponseBytesMin || bytes <= charge.responseBytes) return true;
    const others = this.#responseBytes - charge.responseBytes;
    if (others > 0 && others + bytes > factor * this.#limits.bodyBytesMax) return false;
    charge.responseBytes = bytes;
    this.#responseBytes = others + bytes;
    return true;
  }

  /**
   * Counts a complete response, and returns it in the form in which it is held: a large one outside the heap. That of a request
   * which may have written cannot be refused, so well beyond the limit its connection is closed instead.
   * @throws Problem `overloaded`
   */
  heldResponse(request: FastifyRequest, payload: unknown): unknown {
    const isLargeText = typeof payload === 'string' && payload.length >= countedResponseBytesMin;
    const held = isLargeText ? Buffer.from(payload) : payload;
    if (!(held instanceof Uint8Array) || request.method === 'HEAD') return held;
    if (request.method === 'GET' || request.isIdempotent === true) {
      if (!this.tryHold(request, held.length)) throw responsesFullProblem();
    } else if (!this.tryHold(request, held.length, 2)) request.raw.socket.destroy();
    return held;
  }
}

/** A body beyond the limit of its route is rejected unread. */
function declaredBytesOf({ headers, route }: FastifyRequest): number {
  const declared = Number(headers['content-length'] ?? 0);
  return declared <= route.bodyLimit ? declared : 0;
}
