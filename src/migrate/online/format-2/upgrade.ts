/**
 * Converts the data of releases 0.1.0 to 0.3.0, whose consensus records may hold acknowledged writes that are in no
 * replica's rows. See docs/internals/upgrade.md.
 *
 * A node passes through these stages, and stores each before it reports it:
 * 1. `waiting`: its data is unchanged, until all members run this release.
 * 2. `sealed`: earlier releases refuse its directory, so its records are final, and other members may read them.
 * 3. `merged`: its rows include those of each slot's highest record among all members.
 * 4. `done`: all members have merged. It has deleted its records, and serves.
 */

import { assert } from '../../../base/assert.ts';
import type { ByteReader, ByteString } from '../../../base/bytes.ts';
import { verifiedBody, withChecksum } from '../../../base/checksummed-record.ts';
import { CodedError } from '../../../base/errors.ts';
import { upgradeReason } from '../../../node/api/verdict.ts';
import { observeRow } from '../../../node/cluster/identity/timestamps.ts';
import type { FamilyHandler } from '../../../node/cluster/peers/handler.ts';
import type { Link } from '../../../node/cluster/peers/links.ts';
import type { MigrationContext, MigrationHost } from '../../../node/services/migration/migration.ts';
import { PAGE_BYTES, type Storage, type StorageEntry } from '../../../ports/storage.ts';
import type { NodeId } from '../../../ports/transport.ts';
import { readMetadata } from '../../../replica/stored-bytes.ts';
import { META_PREFIX } from '../../../rows/key.ts';
import { rowTimestamp } from '../../../rows/row.ts';
import { FAMILY_MIGRATION, writeFamilyHeader } from '../../../wire/messages.ts';
import {
  UPGRADE_FETCH,
  UPGRADE_PAGE,
  UPGRADE_STAGE,
  UPGRADE_STAGES,
  type UpgradeStage,
} from '../messages.ts';
import { RecordExchange } from './record-exchange.ts';

const stageKey: ByteString = `${META_PREFIX}upgrade`;
const askEveryMs = 100;
const retryMs = 1000;
const logEveryMs = 10_000;

/** Durably makes earlier releases refuse the data directory. */
export type SealDirectory = (done: (error?: Error) => void) => void;

function isUnfinished(stage: UpgradeStage | undefined): boolean {
  return stage === 'waiting' || stage === 'sealed' || stage === 'merged';
}

function storedStage(storage: Storage): UpgradeStage {
  const value = readMetadata(storage, stageKey);
  if (value === undefined) return 'none';
  // Every step can be repeated, so a node whose record is damaged starts again.
  return UPGRADE_STAGES[verifiedBody(value)?.[0] ?? -1] ?? 'sealed';
}

export class Upgrade implements FamilyHandler {
  readonly family: number = FAMILY_MIGRATION;
  /** While true, the node must serve no request, and neither copy nor delete rows. */
  isPending: boolean;
  /** Set once the node has started. */
  open = false;
  readonly #context: MigrationContext;
  readonly #host: MigrationHost;
  readonly #sealDirectory: SealDirectory | undefined;
  #stage: UpgradeStage;
  readonly #peerStages: WeakMap<Link, UpgradeStage> = new WeakMap();
  #exchange: RecordExchange;
  /** The rows that remain to be merged, once all records are read. */
  #rows: StorageEntry[] | undefined = undefined;
  /** Monotonic time of the next step; Infinity while one waits for storage. */
  #stepAt = 0;
  #askAt = 0;
  #logAt = 0;

  constructor(context: MigrationContext, host: MigrationHost, sealDirectory: SealDirectory | undefined) {
    this.#context = context;
    this.#host = host;
    this.#sealDirectory = sealDirectory;
    // While the directory is not sealed, an earlier release may have run on it and written new records. A stored stage
    // then proves nothing, so the conversion starts again.
    this.#stage = sealDirectory === undefined ? storedStage(host.storage) : 'waiting';
    this.isPending = this.isConverting;
    this.#exchange = new RecordExchange(context, host.storage);
  }

  /** True until this node's own data is converted. */
  get isConverting(): boolean {
    return isUnfinished(this.#stage);
  }

  /** See `NodeApi.upgradeWaitsFor`. */
  get waitsFor(): readonly NodeId[] | undefined {
    if (!this.isPending) return undefined;
    return this.#peers.filter(({ live }) => !live).map(({ member }) => member.id);
  }

  get #peers(): readonly Link[] {
    return [...this.#context.links.all()];
  }

  #isAt(link: Link, ...stages: readonly (UpgradeStage | undefined)[]): boolean {
    return stages.includes(this.#peerStages.get(link));
  }

  /** True if all members have merged, or the cluster has gone on without this node's data. Its records are then obsolete. */
  get #isAnyPeerDone(): boolean {
    return this.#peers.some((link) => this.#isAt(link, 'done'));
  }

  tick(now: number): void {
    if (!this.isPending) return;
    if (this.open && now >= this.#stepAt) this.#step();
    if (now >= this.#askAt) {
      this.#askAt = now + askEveryMs;
      for (const link of this.#peers) this.#sendStage(link);
    }
    if (this.open && now >= this.#logAt && this.waitsFor?.length) {
      this.#logAt = now + logEveryMs;
      const { what, meaning, action } = upgradeReason(this.waitsFor);
      this.#context.log.write('warn', 'upgrade-waiting', { what, meaning, action });
    }
    this.#updatePending();
  }

  /**
   * Updates `isPending`. A node with an empty disk has nothing to convert, but waits too while a peer is converting.
   * The rows of that peer lack the writes that are only in records, and the node would serve such rows and rebuild from
   * them.
   */
  #updatePending(): void {
    const isPeerConverting = this.#peers.some((link) => link.up && isUnfinished(this.#peerStages.get(link)));
    const isPending = this.#stage === 'none' ? isPeerConverting && !this.#isAnyPeerDone : this.isConverting;
    if (isPending === this.isPending) return;
    this.isPending = isPending;
    this.#host.pendingChanged();
  }

  // Steps.

  #step(): void {
    if (this.#stage === 'waiting') {
      if (this.#isAnyPeerDone || this.#peers.every(({ live }) => live)) this.#seal();
    } else if (this.isConverting && this.#exchange.read(this.#context.self)) {
      if (this.#isAnyPeerDone) this.#finish();
      else if (this.#stage === 'sealed') this.#merge();
      else if (this.#peers.every((link) => this.#isAt(link, 'none', 'merged'))) this.#finish();
    }
  }

  /**
   * Stores the stage, and only then seals the directory. A sealed directory without a stage counts as new, so in the
   * other order a crash between the two steps would make the node skip the conversion, and lose the writes in its
   * records.
   */
  #seal(): void {
    const sealDirectory = this.#sealDirectory;
    assert(sealDirectory !== undefined, 'only a node with an unsealed directory waits');
    this.#store('sealed', () => sealDirectory(this.#whenStored(() => this.#enter('sealed'))));
  }

  #merge(): void {
    const unread = this.#peers.filter((link) =>
      this.#isAt(link, 'sealed', 'merged') ? !this.#exchange.read(link.member.id) : !this.#isAt(link, 'none'),
    );
    if (unread.length > 0) return;
    this.#rows ??= this.#exchange.ownRows();
    if (this.#rows.length > 0) this.#mergePage(this.#rows);
    else this.#store('merged', () => this.#enter('merged'));
  }

  /** Merges some of `rows` with one write batch, and removes them once they are stored. */
  #mergePage(rows: StorageEntry[]): void {
    const { replica, identity } = this.#context;
    let count = 0;
    for (let bytes = 0; count < rows.length && bytes < PAGE_BYTES; count++)
      bytes += rows[count]!.value.length;
    const done = this.#whenStored(() => rows.splice(0, count));
    let waiting = count;
    let failure: CodedError | undefined;
    const stored = (error: CodedError | undefined): void => {
      // A damaged local row is repaired later, from the other replicas.
      if (error?.code !== 'corrupt') failure ??= error;
      if (--waiting === 0) done(failure);
    };
    for (const { key, value } of rows.slice(0, count)) {
      // The write may have been acknowledged, so it counts however far ahead of this clock it is.
      identity.observe(rowTimestamp(value));
      observeRow(this.#context, value);
      replica.merge(key, value, { stored }, 'sync');
    }
  }

  /** The earlier releases kept a row only on a majority, so no replica is known to be complete. */
  #finish(): void {
    this.#host.markIncomplete();
    for (const key of this.#exchange.ownKeys)
      this.#context.replica.writeMetadata(key, undefined, { stored: () => {} });
    this.#store('done', () => {
      this.#exchange = new RecordExchange(this.#context, this.#host.storage);
      this.#enter('done');
    });
  }

  #store(stage: UpgradeStage, then: () => void): void {
    const value = withChecksum(Uint8Array.of(UPGRADE_STAGES.indexOf(stage)));
    this.#context.replica.writeMetadata(stageKey, value, { stored: this.#whenStored(then) }, true);
  }

  /** Pauses the steps until the returned function is called. After an error, the current step is repeated. */
  #whenStored(then: () => void): (error?: Error) => void {
    this.#stepAt = Number.POSITIVE_INFINITY;
    return (error) => {
      this.#stepAt = error === undefined ? 0 : this.#context.now() + retryMs;
      if (error === undefined) then();
      else this.#context.log.write('alarm', 'upgrade-stalled', { reason: error.message });
    };
  }

  #enter(stage: UpgradeStage): void {
    assert(UPGRADE_STAGES.indexOf(stage) > UPGRADE_STAGES.indexOf(this.#stage), 'the stage only advances');
    this.#stage = stage;
    this.#context.log.write('info', `upgrade-${stage}`);
    this.#updatePending();
    for (const link of this.#peers) this.#sendStage(link, false);
  }

  // Messages.

  livenessChanged(link: Link): void {
    if (link.live && this.isPending) this.#sendStage(link);
  }

  #sendStage(link: Link, wantsReply = true): void {
    const writer = this.#context.links.oneWayWriter(link);
    if (writer === undefined) return;
    writeFamilyHeader(writer, UPGRADE_STAGE, wantsReply ? 1 : 0);
    writer.u8(UPGRADE_STAGES.indexOf(this.#stage));
  }

  message(link: Link, type: number, id: number, reader: ByteReader): void {
    if (type === UPGRADE_STAGE) {
      const stage = UPGRADE_STAGES[reader.u8()];
      if (stage === undefined) throw new CodedError('protocol', 'none', 'unknown upgrade stage');
      this.#peerStages.set(link, stage);
      this.#updatePending();
      if (id === 1) this.#sendStage(link, false);
    } else if (type === UPGRADE_FETCH) {
      const range = reader.u8();
      const from = reader.text();
      // A node that has restarted must first load its flush marks and its clock.
      if (this.open && this.isConverting) this.#exchange.onFetch(link, id, range, from);
    } else if (type === UPGRADE_PAGE) this.#exchange.onPage(link, id, reader);
    else throw new CodedError('protocol', 'none', `message of unknown type ${type}`);
  }
}
