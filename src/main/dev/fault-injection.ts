/**
 * The node's side of fault injection in `dure dev`: kill, freeze, isolate, slow down and revive, from the
 * status page.
 *
 * The node that serves the page forwards the request over IPC to its parent, `dure dev`, which must have
 * enabled fault injection first. It is unavailable on nodes started in any other way.
 */

import { randomUUID } from 'node:crypto';
import type { LinkFault } from '../../adapters/net/link-faults.ts';
import { formatAddress } from '../../base/address.ts';
import { CodedError } from '../../base/errors.ts';
import type { CallTls } from '../../http/client/call-tls.ts';
import { describeCallError, httpCall, readBodyText } from '../../http/client/http-call.ts';
import type { DevState, FaultAction, FaultInjector, RunningTour } from '../../http/page/fault-injection.ts';

/** Timeout for a call to another node, in milliseconds. */
const callTimeoutMs = 15_000;

export interface FaultRequest {
  readonly id: string;
  readonly action: FaultAction;
  readonly tourId?: string | undefined;
}

/** See `tour-keeper.ts`. */
export type TourRequest =
  | { readonly kind: 'begin'; readonly id: string; readonly authorization: string | undefined }
  | { readonly kind: 'keys'; readonly id: string; readonly keys: readonly string[] }
  | { readonly kind: 'end'; readonly id: string };

/** An IPC message from `dure dev` to a node. */
export interface ParentMessage {
  /** The first one enables fault injection. */
  readonly dev?: DevState;
  /** A tour's id. A tour that is refused ends without having begun. */
  readonly tourBegan?: string;
  readonly tourEnded?: string;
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
  let state: DevState | undefined;
  /** The tours that were requested through this node, and have not ended. */
  const tours = new Map<string, { readonly onBegan: () => void; readonly onEnded: () => void }>();
  const send = (tour: TourRequest): void => void process.send?.({ tour }, () => {});
  if (process.send !== undefined) {
    process.on('message', (message: ParentMessage) => {
      state = message.dev ?? state;
      tours.get(message.tourBegan ?? '')?.onBegan();
      tours.get(message.tourEnded ?? '')?.onEnded();
      earlyFault = message.links ?? earlyFault;
    });
  }
  return {
    get isAvailable() {
      return state !== undefined && process.connected;
    },
    get state() {
      return state ?? { faults: {} };
    },
    inject: (id, action, tourId) => void process.send?.({ fault: { id, action, tourId } }),
    beginTour(authorization) {
      const id = randomUUID();
      const began = Promise.withResolvers<RunningTour | undefined>();
      const ended = Promise.withResolvers<void>();
      tours.set(id, {
        onBegan: () => began.resolve({ id, ended: ended.promise, end: () => send({ kind: 'end', id }) }),
        onEnded: () => {
          tours.delete(id);
          began.resolve(undefined);
          ended.resolve();
        },
      });
      send({ kind: 'begin', id, authorization });
      return began.promise;
    },
    recordKeys: (id, keys) => send({ kind: 'keys', id, keys }),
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
