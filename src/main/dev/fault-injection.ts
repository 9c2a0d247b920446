/**
 * What people may do to the nodes of `dure dev` on their page: kill, freeze, cut off, slow down, and bring back. The node whose page it is hands it
 * on to `dure dev`, its parent, which has said that it takes it. Nodes that were started otherwise have no such parent.
 */

import type { LinkFault } from '../../adapters/net/link-faults.ts';
import { CodedError } from '../../base/errors.ts';
import type { Treat, TreatmentWord } from '../../http/page/fault-injection.ts';
import type { CallTls } from '../common/call-tls.ts';
import { addressWords, httpCall, problemWords, wholeText } from '../common/http-call.ts';

/** A node answers or refuses within this, milliseconds. */
const answerMsMax = 15_000;

export interface Treatment {
  readonly id: string;
  readonly treatment: TreatmentWord;
}

/** What `dure dev` says to a node. */
interface ParentMessage {
  readonly mayBreak?: true;
  readonly links?: LinkFault;
}

/** Hears which links `dure dev` wants cut off or slow; undefined for a node that has no such parent. */
export const linksByParent: ((set: (fault: LinkFault) => void) => void) | undefined =
  process.send === undefined
    ? undefined
    : (set) => {
        process.on('message', ({ links }: ParentMessage) => {
          if (links !== undefined) set(links);
        });
      };

/** For the process of a node that was started by the command line. */
export function treatmentByParent(tls: CallTls): Treat {
  let mayBreak = false;
  if (process.send !== undefined) {
    process.on('message', (message: ParentMessage) => {
      mayBreak ||= message.mayBreak === true;
    });
  }
  return {
    get isPossible() {
      return mayBreak && process.connected;
    },
    hand: (id, treatment) => void process.send?.({ treat: { id, treatment } }),
    async ask({ host, httpPort }, path, body, authorization) {
      const headers = authorization === undefined ? {} : { authorization };
      const call = { method: 'POST', body, headers, login: { tls }, timeoutMs: answerMsMax } as const;
      try {
        const answer = await httpCall(addressWords(host, httpPort), path, call);
        return { status: answer.status, text: await wholeText(answer) };
      } catch (error) {
        throw new CodedError(
          'unavailable',
          'unknown',
          `the node does not answer: ${problemWords(error, answerMsMax)}`,
        );
      }
    },
  };
}
