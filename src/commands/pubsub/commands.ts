/**
 * Pub/Sub commands: SUBSCRIBE and its variants, PUBLISH and PUBSUB.
 *
 * A RESP2 connection with subscriptions accepts only a few commands, because it could not distinguish replies
 * from messages (`subscribedModeError`).
 */

import { type ByteString, byteString, bytesOf } from '../../base/bytes.ts';
import { matchesGlob, PATTERN_CHARS_MAX } from '../../base/glob.ts';
import { TOPIC_CHANNEL, TOPIC_PATTERN, TOPIC_SHARD, type TopicKind } from '../../node/api/pubsub.ts';
import { type ErrorReply, PushReply, Replies, type RespValue } from '../../resp/value.ts';
import { slotOf } from '../../ring/slots.ts';
import { notificationNeeds } from '../../users/needs.ts';
import { refuse } from '../arguments.ts';
import { masterOf, slotMapOf } from '../cluster/slot-map.ts';
import { errorReply, replyOfError, subcommandError } from '../error-replies.ts';
import { gather } from '../execution/node-requests.ts';
import type { QueuedCommand } from '../session/queued-commands.ts';
import type { Session } from '../session/session.ts';
import { Subscriptions } from '../session/subscriptions.ts';
import type { Call, Command, HandlerTable } from '../table/command.ts';

/** The longest channel name that fits in a peer message. */
const nameBytesMax = 65_000;

const allowedInSubscribedMode: ReadonlySet<string> = new Set([
  'subscribe',
  'psubscribe',
  'ssubscribe',
  'unsubscribe',
  'punsubscribe',
  'sunsubscribe',
  'ping',
  'quit',
  'reset',
]);

/**
 * Returns true if the connection is in RESP2 subscribed mode, where the client treats all output as messages.
 */
export function isInSubscribedMode({ protocol, subscriptions }: Session): boolean {
  return protocol === 2 && subscriptions !== undefined && subscriptions.size > 0;
}

/** Returns an error if the connection is in subscribed mode and the command is not allowed there. */
export function subscribedModeError(session: Session, { fullName }: Command): ErrorReply | undefined {
  if (!isInSubscribedMode(session) || allowedInSubscribedMode.has(fullName)) return undefined;
  return errorReply(
    `ERR Can't execute '${fullName}': only (P|S)SUBSCRIBE / (P|S)UNSUBSCRIBE / PING / QUIT / RESET are allowed in this context`,
  );
}

/**
 * Called when a call starts: messages that reach its connection from now on are sent after its reply.
 * Commands that may block indefinitely hold back no messages; they are barriers, so no earlier reply is
 * outstanding.
 */
export function holdMessagesBehind(call: Call): void {
  const { session, command, context } = call;
  const isExec = command.fullName === 'exec';
  const subscribes = ({ index }: QueuedCommand): boolean =>
    context.table.all[index]!.fullName.endsWith('subscribe');
  if (isExec && session.queued?.list.some(subscribes))
    session.subscriptions ??= new Subscriptions(call.node.pubsub, session);
  const { subscriptions } = session;
  if (subscriptions === undefined || (subscriptions.size === 0 && !isExec)) return;
  if (call.barrier && (command.flags.has('blocking') || !(command.takesPolicy || isExec))) return;
  call.complete = subscriptions.order.start(call.complete);
}

/** Returns an error if the channel or pattern is too long. */
function nameError(kind: TopicKind, name: ByteString): ErrorReply | undefined {
  const limit = kind === TOPIC_PATTERN ? PATTERN_CHARS_MAX : nameBytesMax;
  if (name.length <= limit) return undefined;
  const noun = kind === TOPIC_PATTERN ? 'pattern' : 'channel';
  return errorReply(`ERR ${noun} is too long: ${name.length} bytes, the limit is ${limit}`);
}

function checkName(kind: TopicKind, name: ByteString): void {
  const problem = nameError(kind, name);
  if (problem !== undefined) refuse(problem);
}

/** Replies to SUBSCRIBE and UNSUBSCRIBE are push messages, so they are sent regardless of CLIENT REPLY. */
function sendConfirmations(call: Call, replies: readonly RespValue[]): void {
  call.muted = false;
  call.reply(replies.length === 1 ? replies[0]! : new Replies(replies));
}

function subscribing(kind: TopicKind, word: string): (call: Call) => void {
  return (first) => {
    const { session, node } = first;
    const requests = [first, ...first.takeSameCommand()].map((call) => {
      const names = call.args.slice(1).map((arg) => byteString(arg));
      const problem = names.map((name) => nameError(kind, name)).find((found) => found !== undefined);
      return { call, names: problem === undefined ? names : [], problem };
    });
    session.subscriptions ??= new Subscriptions(node.pubsub, session);
    const { subscriptions } = session;
    const all = requests.flatMap(({ names }) => names);
    node.pubsub.subscribe(kind, all, subscriptions, (error) => {
      const answers = requests.map(({ call, names, problem }): readonly RespValue[] => {
        const failure = problem ?? (error === undefined ? undefined : replyOfError(error));
        if (failure !== undefined) return [failure];
        return names.map((name, at) => {
          subscriptions.names[kind]!.add(name);
          return new PushReply([word, call.args[at + 1]!, subscriptions.countOf(kind)]);
        });
      });
      // Register all subscriptions before the first reply, because a reply lets later commands start.
      for (const [at, { call }] of requests.entries()) sendConfirmations(call, answers[at]!);
      // The connection closed while the other nodes were being notified.
      if (session.closed) subscriptions.end();
    });
  };
}

/** Consecutive commands of a pipeline share one wait for the other nodes, as in `subscribing`. */
function unsubscribing(kind: TopicKind, word: string): (call: Call) => void {
  return (first) => {
    const { subscriptions } = first.session;
    const known = subscriptions?.names[kind] ?? new Set<ByteString>();
    const calls = [first, ...first.takeSameCommand()];
    const namesOf = ({ args }: Call): ByteString[] =>
      args.length > 1 ? args.slice(1).map((arg) => byteString(arg)) : [...known];
    let isConfirmed = false;
    const confirm = (): void => {
      isConfirmed = true;
      const answers = calls.map((call) => {
        const replies = namesOf(call).map((name) => {
          known.delete(name);
          return new PushReply([word, bytesOf(name), subscriptions?.countOf(kind) ?? 0]);
        });
        return replies.length > 0
          ? replies
          : [new PushReply([word, null, subscriptions?.countOf(kind) ?? 0])];
      });
      // A RESP2 client that leaves subscribed mode in a transaction would take a message after EXEC for its next reply.
      if (first.session.protocol === 2 && subscriptions?.size === 0) subscriptions.order.discard();
      for (const [at, call] of calls.entries()) sendConfirmations(call, answers[at]!);
    };
    const all = calls.some(({ args }) => args.length === 1) ? known : calls.flatMap(namesOf);
    if (subscriptions === undefined) {
      confirm();
      return;
    }
    const { pubsub } = first.node;
    pubsub.unsubscribe(kind, all, subscriptions, confirm);
    // In a transaction, the messages that arrive during the wait would follow the confirmation, so delivery ends at once.
    if (!isConfirmed && subscriptions.order.isHolding) pubsub.unsubscribe(kind, all, subscriptions);
  };
}

function publishing(kind: TopicKind): (call: Call) => void {
  return (call) => {
    const { args, node } = call;
    const channel = byteString(args[1]!);
    checkName(kind, channel);
    node.pubsub.publish(kind, channel, args[2]!, (error, receivers) => {
      if (error !== undefined) call.fail(error);
      else call.reply(receivers);
    });
  };
}

function listing(kind: TopicKind): (call: Call) => void {
  return (call) => {
    const { args, node } = call;
    if (args.length > 3) refuse(subcommandError('PUBSUB', call.text(1).toUpperCase()));
    const pattern = args.length > 2 ? call.text(2) : '*';
    checkName(TOPIC_PATTERN, pattern);
    const { account } = call.session;
    const isVisible = (name: ByteString): boolean =>
      matchesGlob(pattern, name) &&
      account.meets([{ kind: 'channel', channel: name }, ...notificationNeeds(name)]);
    call.reply([...node.pubsub.names(kind)].filter(isVisible).map(bytesOf));
  };
}

/**
 * Counts the subscribers of each channel across the cluster. For a shard channel only the slot's master in
 * CLUSTER SLOTS reports the count, because cluster clients ask all nodes and sum the replies.
 */
function counting(kind: TopicKind): (call: Call) => void {
  return (call) => {
    const { node } = call;
    const names = call.args.slice(2).map((arg) => byteString(arg));
    gather<number>(
      call,
      names,
      (name, _, done) => {
        if (kind === TOPIC_SHARD && masterOf(slotMapOf(call.context), slotOf(name)) !== node.id)
          done(undefined, 0);
        else node.pubsub.count(kind, name, (subscribers) => done(undefined, subscribers));
      },
      (counts) => call.reply(names.flatMap((name, at): RespValue[] => [bytesOf(name), counts[at]!])),
    );
  };
}

export const PUBSUB_HANDLERS: HandlerTable = {
  subscribe: subscribing(TOPIC_CHANNEL, 'subscribe'),
  psubscribe: subscribing(TOPIC_PATTERN, 'psubscribe'),
  ssubscribe: subscribing(TOPIC_SHARD, 'ssubscribe'),
  unsubscribe: unsubscribing(TOPIC_CHANNEL, 'unsubscribe'),
  punsubscribe: unsubscribing(TOPIC_PATTERN, 'punsubscribe'),
  sunsubscribe: unsubscribing(TOPIC_SHARD, 'sunsubscribe'),
  publish: publishing(TOPIC_CHANNEL),
  spublish: publishing(TOPIC_SHARD),
  'pubsub|channels': listing(TOPIC_CHANNEL),
  'pubsub|shardchannels': listing(TOPIC_SHARD),
  'pubsub|numpat': (call) => call.reply(call.node.pubsub.names(TOPIC_PATTERN).size),
  'pubsub|numsub': counting(TOPIC_CHANNEL),
  'pubsub|shardnumsub': counting(TOPIC_SHARD),
};
