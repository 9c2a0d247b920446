/** Converts consistency arguments to the node's `RequestOptions`, and caches the results. */

import type { ConsistencyArgs } from '../client/operations.ts';
import { CodedError } from '../src/base/errors.ts';
import { type NodeApi, REQUEST_DEFAULTS, type RequestOptions } from '../src/node/api/api.ts';
import type { Policy } from '../src/policy/policy.ts';
import { requestPolicyFromText } from '../src/policy/policy-text.ts';
import { errorOf } from './local-call.ts';

/** Cache size. The oldest entry is evicted first. */
const policiesMax = 64;

export class RequestOptionsCache {
  readonly #node: Pick<NodeApi, 'replicas'>;
  readonly #requests: Map<string, RequestOptions> = new Map();
  #consistencyLast: ConsistencyArgs = [];
  #requestLast: RequestOptions = REQUEST_DEFAULTS;

  constructor(node: Pick<NodeApi, 'replicas'>) {
    this.#node = node;
  }

  /** Returns the same object for the same arguments, so that equal reads can be coalesced. */
  requestOf(consistency: ConsistencyArgs): RequestOptions {
    if (consistency.length === 0) return REQUEST_DEFAULTS;
    // Fast path: a space, and `peek`, pass the same array every time.
    if (consistency === this.#consistencyLast) return this.#requestLast;
    const text = consistency.join(' ');
    let request = this.#requests.get(text);
    if (request === undefined) {
      request = { policy: this.#policyOf(text) };
      if (this.#requests.size >= policiesMax) this.#requests.delete(this.#requests.keys().next().value!);
      this.#requests.set(text, request);
    }
    this.#consistencyLast = consistency;
    this.#requestLast = request;
    return request;
  }

  #policyOf(text: string): Policy {
    try {
      return requestPolicyFromText(text, this.#node.replicas);
    } catch (error) {
      if (!(error instanceof CodedError)) throw error;
      throw errorOf(error, 'none', false);
    }
  }
}
