/**
 * Serves one Redis or Valkey replica: a snapshot or the place where it stopped, and then the change feed. See docs/internals/replicas.md.
 *
 * ```
 * > PSYNC id offset    < +CONTINUE new-id, the stream
 *                      < +FULLRESYNC new-id 0, the file    > REPLCONF ACK 0    < the stream
 * ```
 *
 * Invariant: the stored checkpoints of an id describe every byte that has been sent under it. So a unit that is not a record is sent only
 * after the checkpoint behind it has been stored. Each connection has an id of its own, so a key has one writer.
 */

import { bytesOf } from '../../base/bytes.ts';
import { CodedError } from '../../base/errors.ts';
import { forEachInSteps, type Steps } from '../../base/steps.ts';
import {
  CursorExpired,
  type FeedCommand,
  FeedOff,
  type FeedPage,
  type FeedRead,
  type FeedStatus,
} from '../../node/api/changes.ts';
import { endOfSnapshot, type SnapshotChanges, SnapshotFilter } from '../../node/api/snapshot-changes.ts';
import { ErrorReply } from '../../resp/value.ts';
import { compareFeedPositions, type FeedPosition } from '../../rows/feed-position.ts';
import { refuse } from '../arguments.ts';
import { errorReply } from '../error-replies.ts';
import type { Library } from '../scripting/libraries.ts';
import type { Call } from '../table/command.ts';
import { Admission } from './admission.ts';
import { CHECKPOINTS_DATABASE, type Checkpoint, findCheckpoint, storeCheckpoints } from './checkpoints.ts';
import { Compatibility } from './compatibility.ts';
import { coverageDigestOf, coverageOf, describeLeftOut } from './coverage.ts';
import { endpointOfReplica, handshakeOf } from './handshake.ts';
import { checkPermission } from './permission.ts';
import { Progress } from './progress.ts';
import { ReplicaRefused } from './refusals.ts';
import { ERROR_GONE, endWait, Sender } from './sender.ts';
import { KEEPALIVE_MS, librariesOf, openSnapshot, randomId, SnapshotFile } from './snapshot-file.ts';
import { GETACK_UNIT, librariesUnit, PING_UNIT, StreamEncoder } from './stream-encoder.ts';

// All times are in milliseconds.

/** A replica acknowledges once a second, and sends a newline as often while it loads a file. This is Redis's `repl-timeout`. */
const silenceMaxMs = 60_000;
const readWaitMs = 500;
const retryMs = 100;
const checkpointMs = 1000;
/** A replica that has yet to acknowledge this many checkpoints gets no more, and no unit that needs one. */
const checkpointsMax = 16;
const pageRecordsMax = 10_000;
/** With another chunk, it stays below the output at which a connection no longer executes commands, such as acknowledgements. */
const backlogBytes = 256 * 1024;
const newline = bytesOf('\n');

const errorSilent = errorReply(`ERR the replica sent nothing for ${silenceMaxMs / 1000} s`);
const errorDraining = errorReply('ERR this node is stopping; point the replica at another node');
const errorCoverage = errorReply(
  'ERR the change feed was turned off, or now covers other keys; the replica needs a new snapshot',
);
const errorNotContinued = errorReply(
  'ERR the change feed cannot continue the snapshot, because a restore or import was loading a collection, or the feed had dropped its latest records; the replica needs a new one',
);

const digestsOfLibraries: WeakMap<Library, string> = new WeakMap();

/** `handshake` lasts until the reply to PSYNC, and `loading` from the end of the file until the first acknowledgement. */
export type ReplicaState = 'handshake' | 'file' | 'loading' | 'online';

export class ReplicaLink {
  state: ReplicaState = 'handshake';
  /** Undefined until the replica has a snapshot, or has resumed. */
  progress: Progress | undefined;
  readonly host: string;
  readonly port: number;
  /** When the replica last sent anything, in monotonic milliseconds. */
  heardAt: number;

  readonly #call: Call;
  readonly #sender: Sender;
  readonly #id: string;
  readonly #compatibility: Compatibility;
  readonly #admission: Admission;
  readonly #feed: FeedStatus;
  readonly #coverage: string;
  /** The last one that the replica has acknowledged, and all later ones. */
  #checkpoints: Checkpoint[] = [];
  #checkpointDueAt = 0;
  #checkedAt: number;
  #inputBytes = 0;
  /** True from the start of a snapshot until the feed has continued it. */
  #isSynchronizing = false;
  /** The digest of the function libraries that the replica has after the bytes sent so far. */
  #libraries = '';
  /** The offset from which it has them. */
  #librariesOffset = 0;
  /** The replica is asked for an acknowledgement as soon as the stream has reached this position. */
  #awaited: FeedPosition | undefined;

  /** @param call the replica's PSYNC */
  constructor(call: Call, feed: FeedStatus) {
    const { session, context, node } = call;
    ({ host: this.host, port: this.port } = endpointOfReplica(session));
    this.#call = call;
    this.#sender = new Sender(call);
    this.#id = randomId(context.server.random);
    this.#compatibility = new Compatibility(handshakeOf(session));
    this.#admission = new Admission(call, this.#compatibility.declaration);
    this.#feed = feed;
    this.#coverage = coverageDigestOf(node, feed, context.server);
    this.heardAt = node.monotonic();
    this.#checkedAt = this.heardAt;
  }

  /** @param offset the number of bytes that the replica has applied under `formerId` */
  start(formerId: string | undefined, offset: number): void {
    this.#call.session.blocked = true;
    this.#sender.run(this.#serve(formerId, offset), {
      onTick: () => this.#tick(),
      onEnd: (error) => this.#end(error!),
    });
  }

  get isOver(): boolean {
    return this.#sender.isOver;
  }

  onAcknowledged(offset: number): void {
    if (this.state === 'loading') this.state = 'online';
    if (this.state === 'online') this.progress!.onAcknowledged(offset);
  }

  /** Asks for an acknowledgement of a position, which would otherwise take up to a second. */
  expedite(position: FeedPosition): void {
    this.#awaited = position;
  }

  /** Returns true if the replica has applied all records up to a position, and has the current functions. */
  hasApplied(position: FeedPosition): boolean {
    const { progress } = this;
    return (
      progress?.applied !== undefined &&
      compareFeedPositions(progress.applied.cursor, position) >= 0 &&
      progress.acknowledgedOffset >= this.#librariesOffset &&
      this.#libraries === this.#currentLibraries().digest &&
      this.#isCoverageUnchanged()
    );
  }

  *#serve(formerId: string | undefined, offset: number): Steps<void> {
    try {
      const mayResume = yield* this.#admission.admit(this.#sender, () =>
        this.#compatibility.checkLibraries(librariesOf(this.#call)),
      );
      yield* this.#synchronize(mayResume ? formerId : undefined, offset);
    } catch (thrown) {
      if (thrown instanceof ReplicaRefused) {
        this.#isSynchronizing = false;
        this.#admission.onRefused(thrown);
      }
      throw thrown;
    }
  }

  *#synchronize(formerId: string | undefined, offset: number): Steps<void> {
    const { statistics } = this.#call.context;
    const resumed = formerId === undefined ? undefined : yield* this.#locate(formerId, offset);
    if (resumed === undefined) {
      const changes = yield* this.#sendSnapshot(formerId !== undefined);
      yield* this.#follow(new StreamEncoder(0, 0), changes);
      return;
    }
    this.#libraries = resumed.libraries;
    this.#checkpoints = [resumed];
    yield* this.#store(this.#checkpoints);
    this.progress = new Progress(offset, resumed.cursor);
    this.progress.onAcknowledged(offset);
    statistics.syncs.partial++;
    this.#accept(`+CONTINUE ${this.#id}`, 'online');
    yield* this.#follow(new StreamEncoder(offset, resumed.database), { after: resumed.cursor, included: [] });
  }

  /** Repeats the stream from the last checkpoint. Returns undefined unless a unit ends exactly at the offset, and the feed goes on from there. */
  *#locate(id: string, offset: number): Steps<Checkpoint | undefined> {
    const from = yield* findCheckpoint(this.#call.node, this.#sender, id, this.#coverage, offset);
    if (from === undefined) return undefined;
    const end = (yield* this.#read({ after: 'latest' })).cursor;
    const encoder = new StreamEncoder(from.offset, from.database);
    let { cursor } = from;
    try {
      do {
        const page = yield* this.#read({ after: cursor });
        for (const { position, commands } of page.records) {
          if (encoder.offset >= offset) break;
          for (const _ of encoder.encode(commands)) yield;
          cursor = position;
        }
        if (encoder.offset < offset) cursor = page.cursor;
        if (page.records.length === 0) yield* this.#sender.nextTick();
      } while (encoder.offset < offset && compareFeedPositions(cursor, end) < 0);
    } catch (thrown) {
      if (thrown instanceof CursorExpired) return undefined;
      throw thrown;
    }
    return encoder.offset === offset ? { ...from, offset, cursor, database: encoder.database } : undefined;
  }

  *#sendSnapshot(couldNotResume: boolean): Steps<SnapshotChanges> {
    const call = this.#call;
    const sender = this.#sender;
    const reader = yield* openSnapshot(call, sender, (yield* this.#read({ after: 'latest' })).cursor);
    let file: SnapshotFile;
    try {
      const { all, digest } = this.#currentLibraries();
      this.#compatibility.checkLibraries(all);
      const { syncs } = call.context.statistics;
      syncs.full++;
      if (couldNotResume) syncs.partialRefused++;
      this.#accept(`+FULLRESYNC ${this.#id} 0`, 'file');
      this.#isSynchronizing = true;
      this.#libraries = digest;
      file = new SnapshotFile(call, sender, this.#compatibility.exportOptions, reader.time, all);
      yield* file.sendKeys(reader, coverageOf(call.node, this.#feed));
    } finally {
      reader.close();
    }
    const changes = reader.changes ?? refuse(errorNotContinued);
    // The replica loads no file that lacks its end, so it never holds a write that failed.
    this.#checkpoints = [yield* this.#confirm(changes)];
    yield* this.#store(this.#checkpoints);
    file.end();
    this.progress = new Progress(0, changes.after);
    this.state = 'loading';
    this.heardAt = call.node.monotonic();
    // The replica finds the end of the file only if nothing follows it.
    while (this.state === 'loading') yield* sender.nextTick();
    return changes;
  }

  /**
   * Finds the records of a snapshot in the feed, and returns the checkpoint after the last. An earlier one could not say which to skip.
   * @throws SnapshotOutdated
   */
  *#confirm(changes: SnapshotChanges): Steps<Checkpoint> {
    const filter = new SnapshotFilter(changes);
    const encoder = new StreamEncoder(0, 0);
    for (let cursor = changes.after; !filter.isConfirmed;) {
      const page = yield* this.#read({ after: cursor, waitMs: readWaitMs });
      for (const { position, commands } of page.records)
        if (!filter.isConfirmed && filter.lacks(position)) for (const _ of encoder.encode(commands)) yield;
      cursor = page.cursor;
      filter.passed(cursor);
    }
    const { offset, database } = encoder;
    return { offset, cursor: endOfSnapshot(changes), database, libraries: this.#libraries };
  }

  /** Answers PSYNC. The connection then executes the replica's acknowledgements, and no reply may interrupt the stream. */
  #accept(line: string, state: ReplicaState): void {
    const call = this.#call;
    const { session } = call;
    this.state = state;
    this.heardAt = call.node.monotonic();
    this.#sender.push(bytesOf(`${line}\r\n`));
    session.replyMode = 'off';
    endWait(call, undefined);
    const replica = `${this.host}:${this.port}`;
    session.link.log?.('info', 'replica-connected', { replica, sync: state === 'file' ? 'full' : 'partial' });
    const leftOut = describeLeftOut(this.#feed);
    if (leftOut === undefined) return;
    session.link.log?.('warn', 'replica-lacks-keys', {
      replica,
      meaning: `the replica does not get ${leftOut}, because the change feed does not cover them`,
    });
  }

  *#follow(encoder: StreamEncoder, changes: SnapshotChanges): Steps<void> {
    const sender = this.#sender;
    const filter = new SnapshotFilter(changes);
    let cursor = changes.after;
    for (;;) {
      if (filter.isConfirmed) yield* this.#checkpointIfDue(encoder, cursor);
      const page = yield* this.#readNext(cursor);
      if (page === undefined) continue;
      for (const { position, commands } of page.records) {
        if (!filter.lacks(position)) continue;
        yield* forEachInSteps(commands, (command) => this.#inspect(command));
        for (const chunk of encoder.encode(commands)) yield* sender.send(chunk, backlogBytes);
      }
      cursor = page.cursor;
      filter.passed(cursor);
      this.#isSynchronizing = false;
      this.#admission.onOnline();
      // The cursor of an idle feed does not advance.
      const time = page.records.at(-1)?.time ?? this.#call.node.wall();
      this.progress!.onSent({ offset: encoder.offset, cursor, time });
      yield* sender.send(encoder.take(), backlogBytes);
    }
  }

  /** Returns undefined, after a pause, if the feed cannot be read at the moment. */
  *#readNext(after: FeedPosition): Steps<FeedPage | undefined> {
    const { node } = this.#call;
    try {
      if (this.#awaited !== undefined) yield* this.#sender.nextTick();
      const isWanted = (): boolean => !this.isOver && this.#awaited === undefined;
      return yield* this.#read(isWanted() ? { after, waitMs: readWaitMs, isWanted } : { after });
    } catch (thrown) {
      if (!(thrown instanceof CodedError) || thrown instanceof CursorExpired || thrown instanceof FeedOff)
        throw thrown;
    }
    for (const until = node.monotonic() + retryMs; node.monotonic() < until;) yield* this.#sender.nextTick();
    return undefined;
  }

  *#read(read: Omit<FeedRead, 'countMax'>): Steps<FeedPage> {
    const { changes } = this.#call.node;
    const page = yield* this.#sender.request<FeedPage | undefined>((done) =>
      changes.read({ ...read, countMax: pageRecordsMax }, done),
    );
    return page!;
  }

  /** @throws ReplicaRefused */
  #inspect(command: FeedCommand): void {
    const { name, database } = command;
    if (name === 'FLUSHALL' || (name === 'FLUSHDB' && database === CHECKPOINTS_DATABASE))
      this.#checkpointDueAt = 0;
    this.#compatibility.checkCommand(command);
  }

  /** Stores a checkpoint, and then sends the unit that is due, if any: changed functions, a request to acknowledge, or a PING. */
  *#checkpointIfDue(encoder: StreamEncoder, cursor: FeedPosition): Steps<void> {
    const now = this.#call.node.monotonic();
    const progress = this.progress!;
    const wantsAcknowledgement =
      this.#awaited !== undefined && compareFeedPositions(cursor, this.#awaited) >= 0;
    if (wantsAcknowledgement) this.#awaited = undefined;
    else if (now < this.#checkpointDueAt) return;
    this.#checkpointDueAt = now + checkpointMs;
    const first = this.#checkpoints.findLastIndex(({ offset }) => offset <= progress.acknowledgedOffset);
    const checkpoints = this.#checkpoints.slice(Math.max(0, first));
    const { all, digest } = this.#currentLibraries();
    if (digest !== this.#libraries) this.#compatibility.checkLibraries(all);
    let unit: Uint8Array | undefined;
    if (checkpoints.length < checkpointsMax) {
      if (digest !== this.#libraries) unit = librariesUnit(all);
      else if (wantsAcknowledgement) unit = GETACK_UNIT;
      else if (now - this.#sender.sentAt >= KEEPALIVE_MS) unit = PING_UNIT;
      const offset = encoder.offset + (unit?.length ?? 0);
      if (checkpoints.at(-1)?.offset === offset) checkpoints.pop();
      checkpoints.push({ offset, cursor, database: encoder.database, libraries: digest });
    }
    // A failure ends the connection. The write may yet be applied, and would then replace any later checkpoints of this id.
    yield* this.#store(checkpoints);
    this.#checkpoints = checkpoints;
    if (unit === undefined) return;
    encoder.append(unit);
    if (digest !== this.#libraries) this.#librariesOffset = encoder.offset;
    this.#libraries = digest;
    progress.onSent({ ...progress.sent, offset: encoder.offset });
    yield* this.#sender.send(encoder.take(), backlogBytes);
  }

  #store(checkpoints: readonly Checkpoint[]): Steps<void> {
    return storeCheckpoints(this.#call.node, this.#sender, this.#id, this.#coverage, checkpoints);
  }

  #currentLibraries(): { readonly all: readonly Library[]; readonly digest: string } {
    const { server } = this.#call.context;
    const all = librariesOf(this.#call);
    const digests = all.map((library) =>
      digestsOfLibraries.getOrInsertComputed(library, () => server.sha256(library.source)),
    );
    return { all, digest: server.sha256(bytesOf(digests.sort().join())).slice(0, 32) };
  }

  #isCoverageUnchanged(): boolean {
    const { node, server } = this.#call.context;
    const { status } = node.changes;
    return status !== undefined && coverageDigestOf(node, status, server) === this.#coverage;
  }

  #tick(): void {
    const call = this.#call;
    const { link } = call.session;
    const now = call.node.monotonic();
    if (call.context.server.isDraining) refuse(errorDraining);
    if (link.inputBytes !== this.#inputBytes) this.heardAt = now;
    this.#inputBytes = link.inputBytes;
    if (now - this.#checkedAt < KEEPALIVE_MS) return;
    this.#checkedAt = now;
    if (this.#isSynchronizing) this.#admission.onTick();
    checkPermission(call);
    if (!this.#isCoverageUnchanged()) refuse(errorCoverage);
    if (this.state === 'handshake') this.#sender.push(newline);
    else if (this.state !== 'file' && now - this.heardAt > silenceMaxMs) refuse(errorSilent);
  }

  #end(error: ErrorReply): void {
    const { session } = this.#call;
    const replica = `${this.host}:${this.port}`;
    if (this.#isSynchronizing) this.#admission.onSnapshotFailed(error);
    if (this.state === 'handshake') {
      session.isReplica = false;
      // After this code, a replica repeats PSYNC. After any other, it tries SYNC first.
      endWait(this.#call, new ErrorReply('NOMASTERLINK', error.message));
    } else if (error === ERROR_GONE) session.link.log?.('info', 'replica-disconnected', { replica });
    else {
      session.link.disconnect!('replica-dropped', {
        replica,
        error: error.text,
        meaning:
          'the replica lacks later writes until it has connected again, which it tries by itself; the data in the cluster is unaffected',
      });
    }
  }
}
