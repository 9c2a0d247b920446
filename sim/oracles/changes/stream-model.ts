/** The streams of `replica-model.ts`, after `t_stream.c` of Redis. The times of consumers are left out, since no command can set them. */

/** Redis would answer the command with an error. */
export class Rejection extends Error {}

export function reject(message: string): never {
  throw new Rejection(message);
}

export function integerOf(text: string | undefined): number {
  return /^(0|-?[1-9]\d*)$/.test(text ?? '')
    ? Number(text)
    : reject('value is not an integer or out of range');
}

export interface PendingEntry {
  readonly consumer: string;
  readonly deliveredAt: number;
  readonly deliveries: number;
}

export interface ConsumerGroup {
  lastId: string;
  /** -1 if it is unknown. */
  entriesRead: number;
  readonly consumers: Set<string>;
  readonly pending: Map<string, PendingEntry>;
}

/** Ids are texts with both parts. */
export interface StreamValue {
  readonly type: 'stream';
  /** In ascending order. */
  readonly entries: Map<string, readonly string[]>;
  lastId: string;
  maxDeletedId: string;
  entriesAdded: number;
  readonly groups: Map<string, ConsumerGroup>;
}

export function emptyStream(): StreamValue {
  return {
    type: 'stream',
    entries: new Map(),
    lastId: '0-0',
    maxDeletedId: '0-0',
    entriesAdded: 0,
    groups: new Map(),
  };
}

function idOf(text: string | undefined = ''): string {
  const [, time, sequence = '0'] = /^(\d+)(?:-(\d+))?$/.exec(text) ?? reject('Invalid stream ID');
  return `${BigInt(time!)}-${BigInt(sequence)}`;
}

function isBelow(a: string, b: string): boolean {
  const rankOf = (id: string): bigint =>
    id.split('-').reduce((rank, part) => (rank << 64n) + BigInt(part), 0n);
  return rankOf(a) < rankOf(b);
}

/** Removes an option with its value from the arguments, and returns the value. */
function takeOption(args: string[], word: string): string | undefined {
  const at = args.indexOf(word);
  return at < 0 ? undefined : (args.splice(at, 2)[1] ?? reject('syntax error'));
}

function takeFlag(args: string[], word: string): boolean {
  return args.includes(word) && args.splice(args.indexOf(word), 1).length === 1;
}

function expectNoMore(args: readonly string[]): void {
  if (args.length > 0) reject('syntax error');
}

/**
 * Executes a command, and returns true if the key exists afterwards.
 * @param args without the key. They are consumed
 * @throws Rejection
 */
export function applyToStream(stream: StreamValue, exists: boolean, name: string, args: string[]): boolean {
  switch (name) {
    case 'XADD': {
      const trim = args[0] === 'MAXLEN' || args[0] === 'MINID' ? args.splice(0, 2) : undefined;
      const id = idOf(args.shift());
      if (args.length === 0 || args.length % 2 === 1) reject('wrong number of arguments');
      if (!isBelow(stream.lastId, id)) reject('The ID is equal or smaller than the top item');
      stream.entries.set(id, args);
      stream.lastId = id;
      stream.entriesAdded++;
      if (trim !== undefined) applyToStream(stream, true, 'XTRIM', trim);
      return true;
    }
    case 'XTRIM': {
      if (args.length !== 2 || (args[0] !== 'MAXLEN' && args[0] !== 'MINID')) reject('syntax error');
      if (args[0] === 'MAXLEN' && integerOf(args[1]) < 0) reject('The MAXLEN argument must be >= 0');
      for (const id of stream.entries.keys()) {
        const isTrimmed =
          args[0] === 'MINID' ? isBelow(id, idOf(args[1])) : stream.entries.size > integerOf(args[1]);
        if (isTrimmed) stream.entries.delete(id);
      }
      return exists;
    }
    case 'XDEL':
      if (args.length === 0) reject('wrong number of arguments');
      for (const id of args.map((text) => idOf(text)))
        if (stream.entries.delete(id) && isBelow(stream.maxDeletedId, id)) stream.maxDeletedId = id;
      return exists;
    case 'XSETID':
      setId(stream, args);
      return exists || reject('no such key');
    case 'XGROUP':
      if (!(args[0] === 'CREATE' && takeFlag(args, 'MKSTREAM')) && !exists) reject('the key must exist');
      changeGroup(stream, args);
      return true;
    case 'XCLAIM':
      claim(stream, args);
      return true;
    case 'XACK':
      if (args.length < 2) reject('wrong number of arguments');
      for (const id of args.slice(1)) stream.groups.get(args[0]!)?.pending.delete(idOf(id));
      return exists;
    default:
      return reject('unknown command');
  }
}

function setId(stream: StreamValue, args: string[]): void {
  const id = idOf(args.shift());
  const added = takeOption(args, 'ENTRIESADDED');
  const maxDeletedId = idOf(takeOption(args, 'MAXDELETEDID') ?? '0');
  expectNoMore(args);
  if (isBelow(id, maxDeletedId) || isBelow(id, stream.maxDeletedId))
    reject('The ID is smaller than max_deleted_entry_id');
  if (isBelow(id, [...stream.entries.keys()].at(-1) ?? id)) reject('The ID is smaller than the top item');
  if (added !== undefined && integerOf(added) < stream.entries.size)
    reject('entries_added is smaller than the length');
  stream.lastId = id;
  if (added !== undefined) stream.entriesAdded = integerOf(added);
  if (maxDeletedId !== '0-0') stream.maxDeletedId = maxDeletedId;
}

function changeGroup({ groups, entriesAdded }: StreamValue, [action, name, ...args]: string[]): void {
  if (name === undefined) reject('wrong number of arguments');
  if (action === 'DESTROY') {
    groups.delete(name);
    expectNoMore(args);
    return;
  }
  const first = args.shift() ?? reject('wrong number of arguments');
  const entriesRead = Math.min(entriesAdded, integerOf(takeOption(args, 'ENTRIESREAD') ?? '-1'));
  if (entriesRead < -1) reject('value for ENTRIESREAD must be positive or -1');
  if (action === 'CREATE') {
    if (groups.has(name)) reject('BUSYGROUP');
    groups.set(name, { lastId: idOf(first), entriesRead, consumers: new Set(), pending: new Map() });
  }
  const group = groups.get(name) ?? reject('NOGROUP');
  if (action === 'CREATE' || action === 'SETID') Object.assign(group, { lastId: idOf(first), entriesRead });
  else if (action === 'CREATECONSUMER') group.consumers.add(first);
  else if (action === 'DELCONSUMER') {
    group.consumers.delete(first);
    for (const [id, { consumer }] of group.pending) if (consumer === first) group.pending.delete(id);
  } else reject('unknown subcommand');
  expectNoMore(args);
}

function claim({ groups, entries }: StreamValue, [name, consumer, idleMs, ...args]: string[]): void {
  const group = groups.get(name!) ?? reject('NOGROUP');
  const [time, retries, lastId] = ['TIME', 'RETRYCOUNT', 'LASTID'].map((word) => takeOption(args, word));
  const [isForced, isJustId] = ['FORCE', 'JUSTID'].map((word) => takeFlag(args, word));
  if (args.length === 0) reject('wrong number of arguments');
  if (idleMs !== '0' || time === undefined) reject('the effect would depend on the clock of the replica');
  if (lastId !== undefined && isBelow(group.lastId, idOf(lastId))) group.lastId = idOf(lastId);
  group.consumers.add(consumer!);
  for (const id of args.map((text) => idOf(text))) {
    const old = group.pending.get(id);
    // Redis drops the pending entry of a deleted entry, and creates none for it.
    if (!entries.has(id)) group.pending.delete(id);
    else if (old !== undefined || isForced) {
      const deliveries =
        retries === undefined ? (old?.deliveries ?? 1) + (isJustId ? 0 : 1) : integerOf(retries);
      group.pending.set(id, { consumer: consumer!, deliveredAt: integerOf(time), deliveries });
    }
  }
}
