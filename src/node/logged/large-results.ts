/**
 * Sends a result with large byte strings in several messages (`reply-fragments.ts`), beside the answers to other requests.
 *
 *   u48 origin | u48 number | u32 transfer | u32 sequence | u8 0, a fragment; or u8 1, the ANSWER
 *
 * If the origin retries a request during a transfer, the leader starts a second transfer. The origin then drops the fragments of the
 * first, so that a reply is never joined from two transfers.
 */

import type { ByteReader, ByteWriter } from '../../base/bytes.ts';
import { LARGE_BYTES } from '../api/large-values.ts';
import type { Link } from '../cluster/peers/link.ts';
import { bytesOfReply } from '../execution/remote/call-codec.ts';
import {
  FRAGMENT_BYTES_MIN,
  FragmentSender,
  ReceivedFragments,
  stringsAheadOf,
} from '../execution/remote/reply-fragments.ts';
import type { GroupsContext } from './context.ts';
import { type Answer, REPLY_FRAGMENT, readAnswer, sendMessage, writeAnswer } from './messages.ts';

export interface ResultTransfer {
  readonly id: number;
  sequence: number;
  readonly fragments: ReceivedFragments;
}

/** Starts sending the large results of an answer. Returns the answer without them. */
export function sendLargeResults(context: GroupsContext, link: Link, group: number, answer: Answer): Answer {
  if (answer.results.every(({ value }) => bytesOfReply(value) <= LARGE_BYTES)) return answer;
  const { generation } = link;
  const results = answer.results.filter((result) => {
    const strings = stringsAheadOf(result.value);
    if (strings === undefined) return true;
    let sequence = 0;
    const send = (isLast: boolean, write: (writer: ByteWriter) => void): boolean =>
      sendMessage(
        link.generation === generation ? context.links.oneWayWriter(link) : undefined,
        REPLY_FRAGMENT,
        group,
        (writer) => {
          writer.u48(answer.origin);
          writer.u48(result.number);
          writer.u32(sender.id);
          writer.u32(sequence++);
          writer.u8(Number(isLast));
          write(writer);
        },
      );
    const sender: FragmentSender = new FragmentSender(context, link, strings, {
      sendFragment: (write) => send(false, write),
      sendRest: () =>
        send(true, (writer) => writeAnswer(writer, { ...answer, results: [result] }, FRAGMENT_BYTES_MIN)),
    });
    sender.start();
    return false;
  });
  return { ...answer, results };
}

/** Reads one message, whose origin and number the caller has already read. Returns the answer once it is complete. */
export function receiveFragment(
  request: { transfer: ResultTransfer | undefined },
  reader: ByteReader,
): Answer | undefined {
  const id = reader.u32();
  const sequence = reader.u32();
  const isLast = reader.u8() === 1;
  if (sequence === 0) request.transfer = { id, sequence, fragments: new ReceivedFragments() };
  const { transfer } = request;
  if (transfer?.id !== id || transfer.sequence !== sequence) return undefined;
  if (isLast) return readAnswer(reader, transfer.fragments.strings);
  transfer.sequence++;
  transfer.fragments.add(reader);
  return undefined;
}
