/**
 * Applies the parts of an append-only file to a node, and tracks the keys whose value the node does not have.
 *
 * Redis logs only commands that succeeded, so an error means that Dure lacks a command or a type, or has a lower limit.
 * The keys that such a command writes are *lost*, and so are keys that are later derived from them, until they are deleted or set.
 */

import { type ByteString, byteString, bytesOf } from '../../../base/bytes.ts';
import { isWord } from '../../../commands/arguments.ts';
import { type AuxiliaryField, DROPPED, type RdbItem, type UnsupportedKey } from '../../../rdb/items.ts';
import { ErrorReply } from '../../../resp/value.ts';
import { DATABASE_COUNT } from '../../../ring/databases.ts';
import { type Cluster, isRetryable } from '../../cluster.ts';
import { TransferError } from '../../errors.ts';
import { Loader } from '../../loader.ts';
import type { Argument, RespConnection } from '../../resp-connection.ts';
import { type DatabaseKey, idOf } from '../database-key.ts';
import { droppedBy, droppedOfPiece, losesDigits } from '../dropped-state.ts';
import type { DroppedState } from '../findings.ts';
import { SourceTimeline } from '../live/source-timeline.ts';
import { dependsOnBlocks, type Write, writesOf } from '../live/stream-writes.ts';
import { simplified } from '../simple-commands.ts';
import type { LoggedCommand } from './command-parser.ts';
import { shifted, withExpiries, withShiftedExpiry } from './expiry-shift.ts';
import { dialectOf, inDialect, type ReplayedCommand } from './json-dialects.ts';

const pipelineCommandsMax = 1000;
const replyTimeoutMs = 600_000;
const lostBytesMax = 128 * 2 ** 20;
const lostEntryBytes = 300;
const fieldsMax = 100;

/** A pipeline orders only commands that name the same key, so these run alone. */
const barriers: ReadonlySet<string> = new Set(
  'flushall flushdb swapdb move copy sort eval evalsha script function'.split(' '),
);
const tooManyDatabases = new ErrorReply('ERR', `Dure has only the databases 0 to ${DATABASE_COUNT - 1}`);

const trimmedFurther =
  'perhaps acknowledged entries that Redis kept in a trim with MAXLEN and ACKED; its server or RDB file has them';

/** A log that Redis or Valkey has written, whose commands may mean more than they do in Dure. */
export interface ForeignLog {
  onDropped(state: DroppedState): void;
}

export class Replayer {
  /** By key id. Like the node, it uses the database numbers from before any SWAPDB. */
  readonly lost: Map<string, UnsupportedKey> = new Map();
  /** The first auxiliary fields of the RDB. */
  readonly fields: AuxiliaryField[] = [];
  keyCount = 0;
  commandCount = 0;
  readonly #connection: RespConnection;
  readonly #foreign: ForeignLog | undefined;
  readonly #loader: Loader;
  readonly #timeline = new SourceTimeline(0, 0);
  /** For each database of the log, the node's database that holds it. SWAPDB, which Dure lacks, changes only this. */
  readonly #places: number[] = Array.from({ length: DATABASE_COUNT }, (_, database) => database);
  #lostBytes = 0;

  constructor(cluster: Cluster, connection: RespConnection, foreign?: ForeignLog) {
    this.#foreign = foreign;
    this.#connection = connection;
    this.#loader = new Loader(cluster, {
      replace: true,
      onSkipped: (key) =>
        this.#lose(key, key.detail, key.reason === 'too-large' ? key.reason : 'unsupported'),
    });
  }

  /** Converts a database of the node to that of the log. */
  databaseOf(place: number): number {
    return place < DATABASE_COUNT ? this.#places.indexOf(place) : place;
  }

  async addItems(items: readonly RdbItem[]): Promise<void> {
    for (const item of items) {
      if (item.type === 'key') {
        await this.#loader.add([withExpiries(item, shifted)]);
        if (item.isLast) this.keyCount++;
        if (this.#foreign !== undefined)
          for (const state of droppedOfPiece(item)) this.#foreign.onDropped(state);
      } else if (item.type === 'unsupported') {
        this.#loader.abort(item.database, item.key);
        this.#lose(item, item.detail, item.reason);
      } else if (item.type === 'function') {
        await this.#send([
          { name: 'function', args: [...['FUNCTION', 'LOAD'].map(bytesOf), item.source], database: 0 },
        ]);
      } else if (this.fields.length < fieldsMax) this.fields.push(item);
      this.#checkLostBytes();
    }
  }

  async addCommands(commands: readonly LoggedCommand[]): Promise<void> {
    await this.flush();
    const pipeline: ReplayedCommand[] = [];
    for (const command of this.#translated(commands)) {
      const isBarrier = barriers.has(command.name);
      if (isBarrier || pipeline.length === pipelineCommandsMax) await this.#send(pipeline.splice(0));
      if (command.name === 'swapdb') this.#swap(command);
      else if (isBarrier) await this.#send([this.#placed(command)]);
      else pipeline.push(this.#placed(command));
    }
    await this.#send(pipeline);
    this.commandCount += commands.length;
  }

  flush(): Promise<void> {
    return this.#loader.flush();
  }

  /** Returns the commands to replay, and reports what they lose. */
  #translated(commands: readonly LoggedCommand[]): ReplayedCommand[] {
    const foreign = this.#foreign;
    const simple = commands.flatMap(simplified);
    if (foreign === undefined) return simple;
    for (const state of commands.flatMap(droppedBy)) foreign.onDropped(state);
    const dialect = dialectOf(this.fields);
    const replayed = simple.flatMap((command) => inDialect(command, dialect));
    for (const command of replayed) {
      const { name, args, database } = command;
      const drop = (detail: string): void =>
        foreign.onDropped({ database, key: byteString(args[1]!), detail });
      if (dependsOnBlocks(command)) drop(trimmedFurther);
      if (dialect !== 'redis' && name.startsWith('json.') && args.slice(3).some(losesDigits))
        drop(DROPPED.digits);
    }
    return replayed;
  }

  #swap({ args }: LoggedCommand): void {
    const [a = -1, b = -1] = args.slice(1).map((arg) => Number(byteString(arg)));
    const first = this.#places[a];
    const second = this.#places[b];
    if (first === undefined || second === undefined) throw replayFailure('swapdb', tooManyDatabases);
    this.#places[a] = second;
    this.#places[b] = first;
  }

  /** Returns a command with the node's databases. */
  #placed(command: ReplayedCommand): ReplayedCommand {
    const { name, args, database } = command;
    const place = (number: number): number => this.#places[number] ?? number;
    const isDatabase = (at: number): boolean =>
      name === 'move' ? at === 2 : at > 3 && isWord(args[at - 1]!, 'DB');
    const placed =
      name === 'move' || name === 'copy'
        ? args.map((arg, at) => (isDatabase(at) ? bytesOf(String(place(Number(byteString(arg))))) : arg))
        : args;
    return { ...command, args: placed, database: place(database) };
  }

  async #send(commands: readonly ReplayedCommand[]): Promise<void> {
    const requests: (readonly Argument[])[] = [];
    let selected = -1;
    // For each command, the index of its reply, or the error that stands for it.
    const outcomes = commands.map((command) => {
      const isGlobal = ['flushall', 'function', 'script'].includes(command.name);
      const database = isGlobal ? 0 : command.database;
      if (database >= DATABASE_COUNT) return tooManyDatabases;
      if (command.instead instanceof ErrorReply) return command.instead;
      if (database !== selected) requests.push(['SELECT', database]);
      selected = database;
      return requests.push(command.instead ?? withShiftedExpiry(command)) - 1;
    });
    const replies = await this.#connection.pipeline(requests, replyTimeoutMs);
    for (const [at, command] of commands.entries()) {
      const outcome = outcomes[at]!;
      const reply = typeof outcome === 'number' ? replies[outcome] : outcome;
      if (reply instanceof ErrorReply) this.#track(command, reply);
      else if (this.lost.size > 0) this.#track(command, undefined);
    }
    this.#checkLostBytes();
  }

  #track(command: LoggedCommand, error: ErrorReply | undefined): void {
    const { name, args, database } = command;
    const isRefused = error !== undefined && error !== tooManyDatabases;
    // These say nothing about the key: the node has failed, or a script may have written any key.
    if (
      isRefused &&
      (isRetryable(error) ||
        /^(OOM|MISCONF|IOERR)$/.test(error.code) ||
        /^(eval|flush|function|script)/.test(name))
    )
      throw replayFailure(name, error);
    if (name === 'flushall' || name === 'flushdb') {
      for (const key of this.lost.values())
        if (name === 'flushall' || key.database === database) this.#forget(key);
      return;
    }
    const isDelete = name === 'del' || name === 'unlink';
    const isOverwrite =
      name === 'set' && !args.slice(3).some((arg) => isWord(arg, 'XX') || isWord(arg, 'KEEPTTL'));
    for (const { keys, written } of this.#writesOf(command)) {
      const cause = keys.map((key) => this.lost.get(idOf(key))).find((key) => key !== undefined);
      for (const key of written) {
        if (isDelete ? !isRefused : isOverwrite && error === undefined) this.#forget(key);
        else if (cause !== undefined) this.#lose(key, cause.detail, cause.reason);
        else if (error !== undefined)
          this.#lose(key, `${commandName(name)} failed: ${problemOf(error)}`, 'unsupported');
      }
    }
  }

  /** A command that Dure lacks is taken to write its first argument, as most commands of modules do. */
  #writesOf(command: LoggedCommand): readonly Pick<Write, 'keys' | 'written'>[] {
    const writes = writesOf({ ...command, offset: 0, transaction: 0 }, this.#timeline);
    if (writes !== undefined || barriers.has(command.name)) return writes ?? [];
    const key: ByteString = byteString(command.args[1] ?? command.args[0]!);
    const keys = [{ database: command.database, key }];
    return [{ keys, written: keys }];
  }

  #lose({ database, key }: DatabaseKey, detail: string, reason: UnsupportedKey['reason']): void {
    const id = idOf({ database, key });
    if (this.lost.has(id)) return;
    this.lost.set(id, { type: 'unsupported', database, key, reason, detail });
    this.#lostBytes += lostEntryBytes + 2 * key.length;
  }

  #forget(key: DatabaseKey): void {
    if (this.lost.delete(idOf(key))) this.#lostBytes -= lostEntryBytes + 2 * key.key.length;
  }

  #checkLostBytes(): void {
    if (this.#lostBytes <= lostBytesMax) return;
    const [first] = this.lost.values();
    throw new TransferError(
      `the append-only file has too many keys that Dure cannot hold (${first!.detail}); ${importTheServer}`,
    );
  }
}

const importTheServer = 'load it into Redis, and import that server or the file that SAVE writes';

function commandName(name: string): string {
  return JSON.stringify(name.slice(0, 64).toUpperCase());
}

/** The reply to an unknown command quotes its arguments, which are user data. That of a script ends with its place. */
function problemOf({ message }: ErrorReply): string {
  return message.startsWith('unknown command')
    ? 'Dure lacks this command'
    : message.replace(/ script: \w{40}.*/, '');
}

function replayFailure(name: string, error: ErrorReply): TransferError {
  return new TransferError(
    `${commandName(name)} of the append-only file failed in a temporary node (${problemOf(error)}); check the space in TMPDIR, or ${importTheServer}`,
  );
}
