/** Runs the key requests that peers forward to this node. `leaderless/forwarding/` is the sender's side. */

import type { ByteReader } from '../../base/bytes.ts';
import { CodedError } from '../../base/errors.ts';
import type { Policy } from '../../policy/policy.ts';
import { FORWARD_READ, FORWARD_UPDATE, FORWARD_WRITE, type ForwardHeader } from '../../wire/messages.ts';
import type { Link } from '../cluster/peers/links.ts';
import {
  readReadCall,
  readUpdateCall,
  readWriteCall,
  STATUS_ROW,
  STATUS_SCRIPT_UNKNOWN,
  STATUS_WRITTEN,
} from '../execution/remote/call-codec.ts';
import type { ScriptRegistry } from '../execution/script-registry.ts';
import { PATHS } from '../execution/transactions/transaction.ts';
import type { ForwardingLane } from '../leaderless/forwarding/dependencies.ts';
import type { ForwardedOptions } from '../leaderless/forwarding/forwarded-options.ts';
import { PendingForwardReply } from '../leaderless/forwarding/pending-forward-reply.ts';
import type { Requests } from './requests.ts';

export interface ForwardedRequestsLane extends ForwardingLane {
  readonly node: ForwardingLane['node'] & {
    readonly scripts: ScriptRegistry;
  };
}

/** Returns the policy that the sender determined for a forwarded request. */
function policyOfHeader({
  r,
  w,
  strict,
  leaderless = false,
  siblings,
  siblingsError,
  ttlMs,
}: ForwardHeader): Policy {
  if (!siblings) return { r, w, strict, leaderless, ttlMs };
  return {
    r,
    w,
    strict,
    leaderless,
    ttlMs,
    conflicts: 'siblings',
    siblingsRead: siblingsError ? 'error' : 'newest',
  };
}

export class ForwardedRequests {
  readonly #lane: ForwardedRequestsLane;
  readonly #requests: Requests;

  constructor(lane: ForwardedRequestsLane, requests: Requests) {
    this.#lane = lane;
    this.#requests = requests;
  }

  /** Handles a FORWARD. */
  receive(link: Link, header: ForwardHeader, body: ByteReader): void {
    const { timeoutMs, key } = header;
    const { updates } = this.#requests;
    const reply = new PendingForwardReply(this.#lane, link, header);
    const requester = header.isExtensible ? reply : undefined;
    const options = {
      policy: policyOfHeader(header),
      timeoutMs,
      requester,
      path: PATHS[header.path ?? 0],
    };
    if (header.kind !== FORWARD_UPDATE) {
      this.#receivePlain(header, body, options, reply);
      return;
    }
    const call = readUpdateCall(body, this.#lane.node.scripts);
    if (call === undefined) reply.send(undefined, STATUS_SCRIPT_UNKNOWN);
    else {
      updates.update(key, call.operation, call.args, options, true, (error, value, progress) =>
        reply.sendUpdated(error, value, progress),
      );
    }
  }

  /** Handles a forwarded read or blind write. */
  #receivePlain(
    { kind, key }: ForwardHeader,
    body: ByteReader,
    options: ForwardedOptions,
    reply: PendingForwardReply,
  ): void {
    if (kind === FORWARD_READ) {
      const readOptions = { ...options, isSmallOnly: readReadCall(body) };
      this.#requests.reads.read(key, readOptions, true, (error, row) => reply.send(error, STATUS_ROW, row));
    } else if (kind === FORWARD_WRITE) {
      const { context, ...written } = readWriteCall(body);
      const withContext = context.length === 0 ? options : { ...options, context };
      this.#requests.writes.write(key, written, withContext, true, (error, progress) =>
        reply.send(error, STATUS_WRITTEN, undefined, undefined, progress),
      );
    } else throw new CodedError('protocol', 'none', `FORWARD of unknown kind ${kind}`);
  }
}
