/**
 * Consumer groups: XGROUP, XREADGROUP, XACK, XPENDING, XCLAIM, XAUTOCLAIM and XINFO.
 *
 * Delivery is at least once: both sides of a network partition may deliver an entry, just as it is
 * redelivered after a consumer fails.
 */

import { type ByteString, byteString, bytesOf } from '../../base/bytes.ts';
import { forEachInSteps, STEP_ITEMS, type Steps, type Stepwise } from '../../base/steps.ts';
import { ErrorReply, mapReply, NULL_ARRAY, OK, type RespValue } from '../../resp/value.ts';
import type { Collection } from '../../rows/collection.ts';
import { KIND_STREAM } from '../../rows/names.ts';
import {
  type Entry,
  entryOfName,
  ID_MAX,
  ID_MIN,
  type PendingEntry,
  parseId,
  READ_UNKNOWN,
  Stream,
  type StreamId,
} from '../../rows/stream.ts';
import { pendingIndexOf } from '../../rows/stream-index.ts';
import { entriesUpTo, hasGaps, lagOf } from '../../rows/stream-lag.ts';
import { clampedIntegerOf, integerOf, isWord, refuse, syntaxError } from '../arguments.ts';
import { reading, readingAny, WITH_OWN_ORDER, writing, writingAny } from '../collections/collections.ts';
import { listReply } from '../collections/long-commands.ts';
import { ERROR_NO_KEY, errorReply, subcommandError } from '../error-replies.ts';
import type { Call, Handler, HandlerTable } from '../table/command.ts';
import {
  boundOf,
  entriesReply,
  entryReply,
  type ReadOptions,
  readOptionsOf,
  streamsReply,
  streamToRead,
  streamToWrite,
} from './commands.ts';
import { idReply, rangeIdOf, strictIdOf } from './ids.ts';

const errorNoStream = errorReply(
  'ERR The XGROUP subcommand requires the key to exist. Note that for CREATE you may want to use the MKSTREAM option to create an empty stream automatically.',
);
const errorBusy = errorReply('BUSYGROUP Consumer Group name already exists');
const errorRead = errorReply('ERR value for ENTRIESREAD must be positive or -1');
const errorIdle = errorReply('ERR Invalid min-idle-time argument for XCLAIM');
const errorAutoIdle = errorReply('ERR Invalid min-idle-time argument for XAUTOCLAIM');
const errorCount = errorReply('ERR COUNT must be > 0');
const claimedDefault = 100;
/** The largest COUNT that Redis accepts. */
const claimedMax = 2n ** 59n - 1n;
/** XAUTOCLAIM scans at most this many pending entries for each one that it may claim. */
const attemptsPerClaim = 10;
const fullDefault = 10;
const deliveredPerStep = 256;
/**
 * The minimum interval between updates of a consumer's seen time after empty reads, in milliseconds. Each
 * write wakes the clients blocked on the stream, including this consumer.
 */
const seenIntervalMs = 1000;

function noGroup(group: Uint8Array, key: Uint8Array, where = ''): never {
  const groupText = byteString(group);
  const keyText = byteString(key);
  if (where === 'XGROUP')
    return refuse(
      ErrorReply.ofLine(`NOGROUP No such consumer group '${groupText}' for key name '${keyText}'`),
    );
  return refuse(
    ErrorReply.ofLine(`NOGROUP No such key '${keyText}' or consumer group '${groupText}'${where}`),
  );
}

function refuseMeaningless(id: string): never {
  return refuse(
    errorReply(
      `ERR The ${id} ID is meaningless in the context of XREADGROUP: you want to read the history of this consumer by specifying a proper ID, or use the > ID to get new messages. The ${id} ID would just return an empty result set.`,
    ),
  );
}

function refuseSubcommand(call: Call): never {
  return refuse(subcommandError(call.text(0).toUpperCase(), call.text(1)));
}

// XGROUP.

/** Parses the options of CREATE and SETID after the ID. */
function groupOptionsOf(
  call: Call,
  allowsMkstream: boolean,
): { createsStream: boolean; entriesRead: number } {
  const { args } = call;
  let createsStream = false;
  let entriesRead = READ_UNKNOWN;
  for (let at = 5; at < args.length; at++) {
    if (allowsMkstream && isWord(args[at]!, 'MKSTREAM')) createsStream = true;
    else if (isWord(args[at]!, 'ENTRIESREAD') && at + 1 < args.length) {
      entriesRead = clampedIntegerOf(args[++at]!);
      if (entriesRead < READ_UNKNOWN) refuse(errorRead);
    } else refuseSubcommand(call);
  }
  return { createsStream, entriesRead };
}

function positionOf(stream: Stream, bytes: Uint8Array, idOf: (bytes: Uint8Array) => StreamId): StreamId {
  return byteString(bytes) === '$' ? stream.metadata.lastId : idOf(bytes);
}

function create(call: Call, values: Collection): RespValue {
  const { args } = call;
  const { createsStream, entriesRead } = groupOptionsOf(call, true);
  const stream = streamToWrite(values);
  if (!stream.exists && !createsStream) refuse(errorNoStream);
  if (args.length > 8) refuseSubcommand(call);
  const group = byteString(args[3]!);
  const lastId = positionOf(stream, args[4]!, strictIdOf);
  if (!stream.exists) stream.metadata = { lastId: ID_MIN, maxDeletedId: ID_MIN, entriesAdded: 0 };
  if (stream.group(group) !== undefined) refuse(errorBusy);
  stream.setGroup(group, { lastId, entriesRead: Math.min(entriesRead, stream.metadata.entriesAdded) });
  return OK;
}

/** Returns the consumer group that an XGROUP subcommand names. Throws if it does not exist. */
function groupOf(call: Call, stream: Stream): ByteString {
  if (!stream.exists) refuse(errorNoStream);
  const group = call.text(3);
  if (stream.group(group) === undefined) noGroup(call.args[3]!, call.args[2]!, 'XGROUP');
  return group;
}

/** Returns the handler of an XGROUP subcommand on an existing consumer group. */
function groupHandler(run: (call: Call, stream: Stream, group: ByteString) => Stepwise<RespValue>) {
  return writing(KIND_STREAM, (call, values) => {
    const stream = new Stream(values);
    return run(call, stream, groupOf(call, stream));
  });
}

function setid(call: Call, values: Collection): RespValue {
  const { args } = call;
  const { entriesRead } = groupOptionsOf(call, false);
  const stream = streamToWrite(values);
  const group = groupOf(call, stream);
  if (args.length > 7) refuseSubcommand(call);
  stream.setGroup(group, {
    lastId: positionOf(stream, args[4]!, rangeIdOf),
    entriesRead: Math.min(entriesRead, stream.metadata.entriesAdded),
  });
  return OK;
}

function createConsumer({ args, data }: Call, stream: Stream, group: ByteString): RespValue {
  const name = byteString(args[4]!);
  if (stream.consumer(group, name) !== undefined) return 0;
  stream.setConsumer(group, name, { seenAt: data.wall(), activeAt: 0 });
  return 1;
}

function* removeConsumer({ args }: Call, stream: Stream, group: ByteString): Steps<RespValue> {
  const name = byteString(args[4]!);
  let count = 0;
  for (const { id } of (yield* pendingIndexOf(stream, group)).ofConsumer(name, ID_MIN)) {
    stream.acknowledge(group, id);
    if (++count % STEP_ITEMS === 0) yield;
  }
  stream.removeConsumer(group, name);
  return count;
}

// Reading and claiming.

/** Creates the consumer if necessary, and updates its seen and active times. */
function touchConsumer(
  stream: Stream,
  group: ByteString,
  name: ByteString,
  wall: number,
  isActive: boolean,
): void {
  const known = stream.consumer(group, name);
  if (known !== undefined && !isActive && wall - known.seenAt < seenIntervalMs) return;
  stream.setConsumer(group, name, { seenAt: wall, activeAt: isActive ? wall : (known?.activeAt ?? 0) });
}

/** Emits the event of a consumer that the command is about to create implicitly. It must not fail afterwards. */
function announceConsumer(
  { data }: Call,
  key: ByteString,
  stream: Stream,
  group: ByteString,
  name: ByteString,
): void {
  if (data.eventClasses !== 0 && stream.consumer(group, name) === undefined)
    data.notifyKeyspaceEvent(key, 'xgroup-createconsumer');
}

/** Delivers a consumer group's new entries, and returns their names. */
function* deliver(
  stream: Stream,
  group: ByteString,
  consumer: ByteString,
  { count, noAck, wall }: { readonly count: number; readonly noAck: boolean; readonly wall: number },
): Steps<ByteString[]> {
  const known = stream.group(group)!;
  let { lastId, entriesRead, progress } = known;
  const { firstId } = stream;
  const names: ByteString[] = [];
  for (let wanted = 0; names.length === wanted && wanted < count;) {
    if (wanted > 0) yield;
    wanted = Math.min(wanted + deliveredPerStep, count);
    const unread = yield* stream.unread(progress, wanted - names.length);
    ({ progress } = unread);
    for (const { name, id } of unread.entries) {
      // If the consumer group's position lies before the first entry, a trim may have removed entries that it never read.
      const isCounted = entriesRead !== READ_UNKNOWN && lastId >= firstId && !hasGaps(stream, lastId);
      entriesRead = isCounted ? entriesRead + 1 : entriesUpTo(stream, id);
      if (id > lastId) lastId = id;
      if (!noAck) stream.setPending(group, { id, consumer, deliveredAt: wall, deliveries: 1 });
      names.push(name);
    }
  }
  if (progress !== known.progress) {
    // ENTRIESREAD may have been set too high. A Redis replica would limit the counter, and then differ.
    entriesRead = Math.min(entriesRead, stream.metadata.entriesAdded);
    stream.setGroup(group, { lastId, entriesRead, progress });
  }
  touchConsumer(stream, group, consumer, wall, names.length > 0);
  return names;
}

/** Returns the first `count` matching pending entries, up to the ID `to`. */
function* firstOf(
  all: Iterable<PendingEntry>,
  to: StreamId,
  count: number,
  isWanted: (one: PendingEntry) => boolean = () => true,
): Steps<PendingEntry[]> {
  const found: PendingEntry[] = [];
  let seen = 0;
  for (const one of all) {
    if (found.length >= count || one.id > to) break;
    if (isWanted(one)) found.push(one);
    if (++seen % STEP_ITEMS === 0) yield;
  }
  return found;
}

/** Redelivers a consumer's pending entries after an ID. */
function* history(
  stream: Stream,
  group: ByteString,
  name: ByteString,
  after: StreamId,
  { count, wall }: { readonly count: number; readonly wall: number },
): Steps<RespValue> {
  const own = (yield* pendingIndexOf(stream, group)).ofConsumer(name, after);
  /** A deleted entry has only its ID. */
  const listed: (Entry | StreamId)[] = [];
  yield* forEachInSteps(yield* firstOf(own, ID_MAX, count, ({ id }) => id > after), (pending) => {
    const { id, deliveries } = pending;
    const entries = stream.range(id, id);
    if (entries.length === 0) listed.push(id);
    else stream.setPending(group, { ...pending, deliveredAt: wall, deliveries: deliveries + 1 });
    listed.push(...entries);
  });
  return yield* listReply(listed, (one) =>
    typeof one === 'string' ? [idReply(one), NULL_ARRAY] : entryReply(stream, one),
  );
}

/**
 * Executes XREADGROUP with CLAIM on one stream: claims idle pending entries, longest idle first, and then delivers
 * new ones. Each entry of the reply also has its idle time and its number of earlier deliveries.
 */
function* claimAndDeliver(
  stream: Stream,
  group: ByteString,
  consumer: ByteString,
  { count, noAck, minIdleMs = 0 }: ReadOptions,
  wall: number,
): Steps<RespValue[]> {
  const index = yield* pendingIndexOf(stream, group);
  const replies: RespValue[] = [];
  const list = (entry: Entry, idleMs: number, deliveries: number): void => {
    replies.push([idReply(entry.id), stream.fieldsOf(entry), idleMs, deliveries]);
  };
  for (let seen = 1; replies.length < count; seen++) {
    // A deleted entry stays pending for its consumer.
    const pending = yield* index.oldestClaimable(stream);
    if (pending === undefined || idleOf(pending, wall) < minIdleMs) break;
    const { id, deliveries } = pending;
    stream.setPending(group, { id, consumer, deliveredAt: wall, deliveries: deliveries + 1 });
    for (const entry of stream.range(id, id)) list(entry, idleOf(pending, wall), deliveries);
    if (seen % deliveredPerStep === 0) yield;
  }
  if (replies.length > 0) touchConsumer(stream, group, consumer, wall, true);
  const names = yield* deliver(stream, group, consumer, { count: count - replies.length, noAck, wall });
  yield* forEachInSteps(names, (name) => list(entryOfName(name), 0, 0));
  return replies;
}

/**
 * Returns when the longest idle entry that CLAIM could take was delivered, in wall-clock milliseconds. Returns undefined if
 * there is none, or no such consumer group. Only its first call for a large stream takes more than a few steps.
 */
export function* oldestDeliveryOf(values: Collection, group: ByteString): Steps<number | undefined> {
  const stream = new Stream(values);
  if (values.kind !== KIND_STREAM || stream.group(group) === undefined) return undefined;
  const index = yield* pendingIndexOf(stream, group);
  return (yield* index.oldestClaimable(stream))?.deliveredAt;
}

function* xreadgroup(call: Call, all: readonly Collection[]): Steps<RespValue> {
  const { args, data } = call;
  const options = readOptionsOf(call);
  const { groupAt, streamsAt, ids, count } = options;
  const group = call.text(groupAt);
  const consumer = call.text(groupAt + 1);
  const streams = ids.map((id, at) => {
    const stream = streamToWrite(all[at]!);
    if (stream.group(group) === undefined)
      noGroup(args[groupAt]!, args[streamsAt + at]!, ' in XREADGROUP with GROUP option');
    const text = byteString(id);
    if (text === '$' || text === '+') refuseMeaningless(text);
    if (text !== '>') strictIdOf(id);
    return stream;
  });
  const wall = data.wall();
  const found: (readonly [RespValue, RespValue])[] = [];
  for (const [at, stream] of streams.entries()) {
    const key = args[streamsAt + at]!;
    const isForNew = byteString(ids[at]!) === '>';
    announceConsumer(call, call.keys[at]!, stream, group, consumer);
    if (isForNew && options.minIdleMs !== undefined) {
      const replies = yield* claimAndDeliver(stream, group, consumer, options, wall);
      if (replies.length > 0) found.push([key, yield* listReply(replies, (reply) => reply)]);
    } else if (isForNew) {
      const names = yield* deliver(stream, group, consumer, { ...options, wall });
      if (names.length > 0) found.push([key, yield* entriesReply(stream, names)]);
    } else {
      touchConsumer(stream, group, consumer, wall, false);
      found.push([key, yield* history(stream, group, consumer, strictIdOf(ids[at]!), { count, wall })]);
    }
  }
  return streamsReply(call, found);
}

function xack({ args }: Call, stream: Stream): RespValue {
  const group = byteString(args[2]!);
  if (stream.group(group) === undefined) return 0;
  const ids = args.slice(3).map((id) => strictIdOf(id));
  return ids.filter((id) => stream.acknowledge(group, id)).length;
}

/** Returns the time since delivery. It is clamped to 0, because the delivering node's clock may be ahead. */
function idleOf({ deliveredAt }: Pick<PendingEntry, 'deliveredAt'>, wall: number): number {
  return Math.max(0, wall - deliveredAt);
}

function* xpending({ args, data }: Call, values: Collection): Steps<RespValue> {
  const isSummary = args.length === 3;
  if (!isSummary && (args.length < 6 || args.length > 9)) syntaxError();
  const isIdle = !isSummary && isWord(args[3]!, 'IDLE');
  const rest = isIdle ? args.slice(5) : args.slice(3);
  const minIdle = isIdle ? clampedIntegerOf(args[4]!) : 0;
  if (isIdle && rest.length < 3) syntaxError();
  const count = isSummary ? 0 : Math.max(0, clampedIntegerOf(rest[2]!));
  const [from, to] = isSummary ? [ID_MIN, ID_MAX] : [boundOf(rest[0]!, true), boundOf(rest[1]!, false)];
  const stream = streamToRead(values);
  const group = byteString(args[2]!);
  if (stream.group(group) === undefined) noGroup(args[2]!, args[1]!);
  if (isSummary) return yield* pendingSummary(stream, group);
  const wall = data.wall();
  const consumer = rest[3] === undefined ? undefined : byteString(rest[3]);
  let all: Iterable<PendingEntry> = stream.pendingFrom(group, from);
  let countMax = count;
  if (consumer !== undefined || minIdle > 0) {
    const index = yield* pendingIndexOf(stream, group);
    if (consumer !== undefined) all = index.ofConsumer(consumer, from);
    // The search ends with the last idle entry.
    if (minIdle > 0) countMax = Math.min(count, index.countDeliveredBy(wall - minIdle));
  }
  return yield* listReply(
    yield* firstOf(all, to, countMax, (one) => idleOf(one, wall) >= minIdle),
    ({ id, consumer: own, deliveredAt, deliveries }) => [
      idReply(id),
      bytesOf(own),
      idleOf({ deliveredAt }, wall),
      deliveries,
    ],
  );
}

function* pendingSummary(stream: Stream, group: ByteString): Steps<RespValue> {
  const bounds = stream.pendingBounds(group);
  if (bounds === undefined) return [0, null, null, NULL_ARRAY];
  const counts = [...(yield* pendingIndexOf(stream, group)).countsByConsumer()].map(
    ([name, count]): RespValue => [bytesOf(name), bytesOf(String(count))],
  );
  return [stream.pendingCount(group), idReply(bounds[0]), idReply(bounds[1]), counts];
}

interface ClaimOptions {
  deliveredAt: number;
  deliveries: number | undefined;
  isForced: boolean;
  isJustId: boolean;
  lastId: StreamId | undefined;
}

/** Parses the options of XCLAIM after the IDs. */
function claimOptionsOf(args: readonly Uint8Array[], from: number, wall: number): ClaimOptions {
  const options: ClaimOptions = {
    deliveredAt: wall,
    deliveries: undefined,
    lastId: undefined,
    isForced: false,
    isJustId: false,
  };
  const integerOfOption = (name: string, value: Uint8Array): number =>
    clampedIntegerOf(value, errorReply(`ERR Invalid ${name} option argument for XCLAIM`));
  for (let at = from; at < args.length; at++) {
    const arg = args[at]!;
    const hasValue = at + 1 < args.length;
    if (isWord(arg, 'FORCE')) options.isForced = true;
    else if (isWord(arg, 'JUSTID')) options.isJustId = true;
    else if (isWord(arg, 'IDLE') && hasValue)
      options.deliveredAt = wall - integerOfOption('IDLE', args[++at]!);
    else if (isWord(arg, 'TIME') && hasValue) options.deliveredAt = integerOfOption('TIME', args[++at]!);
    else if (isWord(arg, 'RETRYCOUNT') && hasValue) {
      const deliveries = integerOfOption('RETRYCOUNT', args[++at]!);
      options.deliveries = deliveries < 0 ? undefined : deliveries;
    } else if (isWord(arg, 'LASTID') && hasValue) options.lastId = strictIdOf(args[++at]!);
    else refuse(ErrorReply.ofLine(`ERR Unrecognized XCLAIM option '${byteString(arg)}'`));
  }
  // A negative or future delivery time becomes the current time.
  if (options.deliveredAt < 0 || options.deliveredAt > wall) options.deliveredAt = wall;
  return options;
}

/**
 * Assigns a pending entry to a consumer, including all entries with its ID if both sides of a network
 * partition generated it.
 * @returns an empty list if the entry was deleted, in which case it is no longer pending
 */
function claim(
  stream: Stream,
  group: ByteString,
  { id, ...pending }: PendingEntry,
  isJustId: boolean,
): RespValue[] {
  const entries = stream.range(id, id);
  if (entries.length === 0) {
    stream.acknowledge(group, id);
    return [];
  }
  stream.setPending(group, { id, ...pending });
  return isJustId ? [idReply(id)] : entries.map((entry) => entryReply(stream, entry));
}

function xclaim(call: Call, stream: Stream): RespValue {
  const { args, data } = call;
  const group = byteString(args[2]!);
  const consumer = byteString(args[3]!);
  if (stream.group(group) === undefined) noGroup(args[2]!, args[1]!);
  const minIdle = Math.max(0, clampedIntegerOf(args[4]!, errorIdle));
  let end = 5;
  while (end < args.length && parseId(byteString(args[end]!)) !== undefined) end++;
  const ids = args.slice(5, end).map((id) => strictIdOf(id));
  const wall = data.wall();
  const options = claimOptionsOf(args, end, wall);
  const known = stream.group(group)!;
  if (options.lastId !== undefined && options.lastId > known.lastId)
    stream.setGroup(group, { lastId: options.lastId, entriesRead: known.entriesRead });
  const claimed: RespValue[] = [];
  for (const id of ids) {
    const before = stream.pendingOf(group, id);
    const exists = stream.range(id, id, 1).length > 0;
    if (before === undefined && !(options.isForced && exists)) continue;
    if (before !== undefined && exists && idleOf(before, wall) < minIdle) continue;
    const deliveries = options.deliveries ?? (before?.deliveries ?? 1) + (options.isJustId ? 0 : 1);
    const next = { id, consumer, deliveredAt: options.deliveredAt, deliveries };
    claimed.push(...claim(stream, group, next, options.isJustId));
  }
  announceConsumer(call, call.key, stream, group, consumer);
  touchConsumer(stream, group, consumer, wall, claimed.length > 0);
  return claimed;
}

function* xautoclaim(call: Call, values: Collection): Steps<RespValue> {
  const { args, data } = call;
  const minIdle = Math.max(0, clampedIntegerOf(args[4]!, errorAutoIdle));
  const from = boundOf(args[5]!, true);
  let count = claimedDefault;
  let isJustId = false;
  for (let at = 6; at < args.length; at++) {
    if (isWord(args[at]!, 'COUNT') && args[at + 1] !== undefined) {
      const given = integerOf(args[++at]!, errorCount);
      count = given > 0 && given <= claimedMax ? Number(given) : refuse(errorCount);
    } else if (isWord(args[at]!, 'JUSTID')) isJustId = true;
    else syntaxError();
  }
  const stream = streamToWrite(values);
  const group = byteString(args[2]!);
  const consumer = byteString(args[3]!);
  if (stream.group(group) === undefined) noGroup(args[2]!, args[1]!);
  const wall = data.wall();
  const claimed: RespValue[] = [];
  const deleted: RespValue[] = [];
  const attemptsMax = count * attemptsPerClaim;
  let attempts = 0;
  let cursor = ID_MIN;
  for (const before of stream.pendingFrom(group, from)) {
    if (attempts++ === attemptsMax || count === 0) {
      cursor = before.id;
      break;
    }
    if (attempts % STEP_ITEMS === 0) yield;
    const deliveries = before.deliveries + (isJustId ? 0 : 1);
    const exists = stream.range(before.id, before.id, 1).length > 0;
    if (exists && idleOf(before, wall) < minIdle) continue;
    const next = { id: before.id, consumer, deliveredAt: wall, deliveries };
    const replies = claim(stream, group, next, isJustId);
    if (replies.length === 0) deleted.push(idReply(before.id));
    claimed.push(...replies);
    count--;
  }
  announceConsumer(call, call.key, stream, group, consumer);
  touchConsumer(stream, group, consumer, wall, claimed.length > 0);
  return [idReply(cursor), yield* listReply(claimed, (reply) => reply), deleted];
}

// XINFO.

function* infoStream(call: Call, stream: Stream): Steps<RespValue> {
  const { args } = call;
  if (!stream.exists) refuse(ERROR_NO_KEY);
  const isFull = args.length > 3;
  if (isFull && (!isWord(args[3]!, 'FULL') || args.length === 5 || args.length > 6)) refuseSubcommand(call);
  if (args.length === 6 && !isWord(args[4]!, 'COUNT')) refuseSubcommand(call);
  const given = args.length === 6 ? clampedIntegerOf(args[5]!) : fullDefault;
  const count = given > 0 ? given : given === 0 ? Number.POSITIVE_INFINITY : fullDefault;
  const { lastId, maxDeletedId, entriesAdded } = stream.metadata;
  const { length, firstId } = stream;
  const common = {
    length,
    // Placeholders: Redis stores entries in a radix tree of blocks, and Dure does not.
    'radix-tree-keys': length === 0 ? 0 : 1,
    'radix-tree-nodes': 2,
    'last-generated-id': idReply(lastId),
    'max-deleted-entry-id': idReply(maxDeletedId),
    'entries-added': entriesAdded,
    'recorded-first-entry-id': idReply(firstId),
  };
  const end = (isReverse: boolean): RespValue => {
    const [entry] = stream.range(ID_MIN, ID_MAX, 1, isReverse);
    return entry === undefined ? null : entryReply(stream, entry);
  };
  if (!isFull) {
    return mapReply({
      ...common,
      groups: stream.groups().length,
      'first-entry': end(false),
      'last-entry': end(true),
    });
  }
  const entries = yield* entriesReply(stream, yield* stream.namesOf(ID_MIN, ID_MAX, count));
  const groups: RespValue[] = [];
  for (const name of stream.groups()) groups.push(yield* fullGroup(stream, name, count));
  return mapReply({ ...common, entries, groups });
}

function* fullGroup(stream: Stream, name: ByteString, count: number): Steps<RespValue> {
  const group = stream.group(name)!;
  const index = yield* pendingIndexOf(stream, name);
  const counts = index.countsByConsumer();
  const consumers: RespValue[] = [];
  for (const consumer of stream.consumers(name)) {
    const own = yield* firstOf(index.ofConsumer(consumer, ID_MIN), ID_MAX, count);
    const { seenAt, activeAt } = stream.consumer(name, consumer)!;
    const pending = yield* listReply(own, ({ id, deliveredAt, deliveries }) => [
      idReply(id),
      deliveredAt,
      deliveries,
    ]);
    consumers.push(
      mapReply({
        name: bytesOf(consumer),
        'seen-time': seenAt,
        'active-time': activeAt === 0 ? -1 : activeAt,
        'pel-count': counts.get(consumer) ?? 0,
        pending,
      }),
    );
  }
  const shown = yield* firstOf(stream.pendingFrom(name, ID_MIN), ID_MAX, count);
  const pending = yield* listReply(shown, ({ id, consumer, deliveredAt, deliveries }) => [
    idReply(id),
    bytesOf(consumer),
    deliveredAt,
    deliveries,
  ]);
  return mapReply({
    name: bytesOf(name),
    'last-delivered-id': idReply(group.lastId),
    'entries-read': group.entriesRead === READ_UNKNOWN ? null : group.entriesRead,
    lag: lagOf(stream, group),
    'pel-count': stream.pendingCount(name),
    pending,
    consumers,
  });
}

function infoGroups(_: Call, stream: Stream): RespValue {
  if (!stream.exists) refuse(ERROR_NO_KEY);
  return stream.groups().map((name) => {
    const group = stream.group(name)!;
    return mapReply({
      name: bytesOf(name),
      consumers: stream.consumerCount(name),
      pending: stream.pendingCount(name),
      'last-delivered-id': idReply(group.lastId),
      'entries-read': group.entriesRead === READ_UNKNOWN ? null : group.entriesRead,
      lag: lagOf(stream, group),
    });
  });
}

function* infoConsumers({ args, data }: Call, stream: Stream): Steps<RespValue> {
  if (!stream.exists) refuse(ERROR_NO_KEY);
  const group = byteString(args[3]!);
  if (stream.group(group) === undefined) noGroup(args[3]!, args[2]!, 'XGROUP');
  const counts = (yield* pendingIndexOf(stream, group)).countsByConsumer();
  return stream.consumers(group).map((name) => {
    const { seenAt, activeAt } = stream.consumer(group, name)!;
    return mapReply({
      name: bytesOf(name),
      pending: counts.get(name) ?? 0,
      idle: Math.max(0, data.wall() - seenAt),
      inactive: activeAt === 0 ? -1 : Math.max(0, data.wall() - activeAt),
    });
  });
}

const writeHandler = (run: (call: Call, stream: Stream) => Stepwise<RespValue>) =>
  writing(KIND_STREAM, (call, values) => run(call, new Stream(values)));
const readHandler = (run: (call: Call, stream: Stream) => Stepwise<RespValue>) =>
  reading(KIND_STREAM, (call, values) => run(call, new Stream(values)), WITH_OWN_ORDER);

/** Consumers record their deliveries, and must be able to drain a stream that has filled the node. */
function consuming(handler: Handler): Handler {
  return (call) => {
    for (const key of call.keys) call.data.exemptFromSizeLimit?.(key);
    handler(call);
  };
}

/** Non-blocking XREADGROUP. */
export const READ_GROUP: Handler = consuming(writingAny((call, ...all) => xreadgroup(call, all)));

export const STREAM_GROUPS_HANDLERS: HandlerTable = {
  'xgroup|create': writingAny(create),
  'xgroup|setid': writingAny(setid),
  'xgroup|createconsumer': groupHandler(createConsumer),
  'xgroup|delconsumer': groupHandler(removeConsumer),
  'xgroup|destroy': writing(KIND_STREAM, function* (call, values) {
    const stream = new Stream(values);
    if (!stream.exists) refuse(errorNoStream);
    if (stream.group(call.text(3)) === undefined) return 0;
    yield* stream.removeGroup(call.text(3));
    return 1;
  }),
  xack: writeHandler(xack),
  xclaim: consuming(writeHandler(xclaim)),
  xautoclaim: consuming(writingAny(xautoclaim)),
  xpending: readingAny(xpending, WITH_OWN_ORDER),
  'xinfo|stream': readHandler(infoStream),
  'xinfo|groups': readHandler(infoGroups),
  'xinfo|consumers': readHandler(infoConsumers),
};
