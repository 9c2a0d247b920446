/**
 * Tells an application that its master has changed, through its subscriptions at this node.
 *
 * Jedis, go-redis and ioredis subscribe to `+switch-master`. The patterns of node-redis match `+sdown` but not that
 * channel, so both are published. No other application receives them: most clients reconnect on any such message.
 */

import { bytesOf } from '../../base/bytes.ts';
import { matchesGlob } from '../../base/glob.ts';
import type { MemberView } from '../../node/api/api.ts';
import { Message, TOPIC_CHANNEL, TOPIC_PATTERN } from '../../node/api/pubsub.ts';
import { applicationOf } from '../connection/client-application.ts';
import type { Session } from '../session/session.ts';
import type { Subscriptions } from '../session/subscriptions.ts';

/** The second channel of go-redis, from version 9 on and before. */
const goRedisChannels = ['+replica-reconf-done', '+slave-reconf-done'];
/** An application's name is sent to every node, so a long library name is truncated. */
const nameLengthMax = 128;

/** Like `applicationOf`, without the tag of `ioredis(bullmq)`, which connections to Sentinels do not carry. */
export function sentinelApplicationOf(session: Session): string {
  return applicationOf(session).split('(', 1)[0]!.slice(0, nameLengthMax);
}

/** Returns true if the connection has the subscriptions of a library with `Traits.abandonsCommands`. */
export function abandonsCommands({ subscriptions }: Session): boolean {
  if (subscriptions === undefined) return false;
  const { names } = subscriptions;
  if (goRedisChannels.some((channel) => names[TOPIC_CHANNEL]!.has(channel))) return true;
  return [...names[TOPIC_PATTERN]!].some((pattern) => matchesGlob(pattern, '+sdown'));
}

export function announceSwitch(
  sessions: Iterable<Session>,
  application: string,
  masterName: string,
  from: MemberView,
  to: MemberView,
): void {
  const old = `${masterName} ${from.host} ${from.respPort}`;
  for (const session of sessions) {
    const { subscriptions } = session;
    if (subscriptions === undefined || sentinelApplicationOf(session) !== application) continue;
    deliver(subscriptions, '+sdown', `master ${old}`);
    deliver(subscriptions, '+switch-master', `${old} ${to.host} ${to.respPort}`);
  }
}

function deliver(subscriptions: Subscriptions, channel: string, text: string): void {
  const payload = bytesOf(text);
  if (subscriptions.names[TOPIC_CHANNEL]!.has(channel))
    subscriptions.take(new Message(TOPIC_CHANNEL, channel, channel, payload));
  for (const pattern of subscriptions.names[TOPIC_PATTERN]!)
    if (matchesGlob(pattern, channel))
      subscriptions.take(new Message(TOPIC_PATTERN, pattern, channel, payload));
}
