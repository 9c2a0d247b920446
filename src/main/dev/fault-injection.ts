/**
 * The node's side of fault injection in `dure dev`: kill, freeze, isolate, slow down and revive, from the
 * status page.
 *
 * The node that serves the page forwards the request over IPC to its parent, `dure dev`, which must have
 * enabled fault injection first. It is unavailable on nodes started in any other way.
 */

import type { LinkFault } from '../../adapters/net/link-faults.ts';
import { formatAddress } from '../../base/address.ts';
import { CodedError } from '../../base/errors.ts';
import type { CallTls } from '../../http/client/call-tls.ts';
import { describeCallError, httpCall, readBodyText } from '../../http/client/http-call.ts';
import type { FaultAction, FaultInjector } from '../../http/page/fault-injection.ts';

/** Timeout for a call to another node, in milliseconds. */
const callTimeoutMs = 15_000;

export interface FaultRequest {
  readonly id: string;
  readonly action: FaultAction;
}

/** An IPC message from `dure dev` to a node. */
interface ParentMessage {
  readonly mayBreak?: true;
  readonly links?: LinkFault;
}

/** The fault that arrived before the node had a transport. */
let earlyFault: LinkFault | undefined;

/** Subscribes to the link faults that `dure dev` injects. Undefined if the process has no IPC channel. */
export const onLinkFault: ((set: (fault: LinkFault) => void) => void) | undefined =
  process.send === undefined
    ? undefined
    : (set) => {
        if (earlyFault !== undefined) set(earlyFault);
        process.on('message', ({ links }: ParentMessage) => {
          if (links !== undefined) set(links);
        });
      };

/** Creates the fault injector of a node started from the command line. */
export function parentFaultInjector(tls: CallTls): FaultInjector {
  let mayBreak = false;
  if (process.send !== undefined) {
    process.on('message', (message: ParentMessage) => {
      mayBreak ||= message.mayBreak === true;
      earlyFault = message.links ?? earlyFault;
    });
  }
  return {
    get isAvailable() {
      return mayBreak && process.connected;
    },
    inject: (id, action) => void process.send?.({ fault: { id, action } }),
    async proxy({ host, httpPort }, path, body, authorization) {
      const headers = authorization === undefined ? {} : { authorization };
      const method = body === undefined ? 'GET' : 'POST';
      const call = { method, body, headers, login: { tls }, timeoutMs: callTimeoutMs } as const;
      try {
        const answer = await httpCall(formatAddress(host, httpPort), path, call);
        return { status: answer.status, text: await readBodyText(answer) };
      } catch (error) {
        throw new CodedError(
          'unavailable',
          'unknown',
          `the node does not answer: ${describeCallError(error, callTimeoutMs)}`,
        );
      }
    },
  };
}
