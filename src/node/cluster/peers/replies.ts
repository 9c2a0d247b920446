/** Helpers for the parts that answer a peer's request. */

import type { ErrorCode } from '../../../base/errors.ts';
import { writeRefused } from '../../../wire/messages.ts';
import type { NodeContext } from '../../runtime/context.ts';
import type { Link, Links } from './links.ts';

/** Refuses a request, unless its ID is 0, which asks for no reply. */
export function refuse(links: Links, link: Link, id: number, code: ErrorCode): void {
  const writer = id === 0 ? undefined : links.writer(link);
  if (writer !== undefined) writeRefused(writer, id, code);
}

/** Returns a function that checks whether the peer still waits: the deadline has not passed and the connection is the same. */
export function stillWanted(context: Pick<NodeContext, 'now'>, link: Link, timeoutMs: number): () => boolean {
  const generation = link.generation;
  const deadline = context.now() + timeoutMs;
  return () => link.generation === generation && context.now() < deadline;
}
