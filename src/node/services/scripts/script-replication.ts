/**
 * Copies loaded scripts to the peers. Scripts are immutable, so this needs no agreement: each node keeps the union of all that it
 * has received under the current flush mark, and ignores messages with another mark.
 *
 * A load is sent to all live peers. Whenever a peer may have missed one, or this node has, this node sends it an inventory. The
 * peer answers with the scripts that the inventory lacks, and with its own inventory if it lacks some itself. If their marks
 * differ, one of the two is behind, and sends an inventory once it has caught up.
 */

import type { ByteReader } from '../../../base/bytes.ts';
import type { Script } from '../../../ports/scripts.ts';
import {
  readScriptBatch,
  readScriptInventory,
  writeScriptInventory,
  writeScriptStore,
  writeScriptStored,
} from '../../../wire/script-messages.ts';
import type { Link, Links } from '../../cluster/peers/links.ts';
import { hasWaitedForSlow } from '../../cluster/peers/slow-waits.ts';
import type { ScriptRegistry } from '../../execution/script-registry.ts';
import type { NodeContext } from '../../runtime/context.ts';
import type { ScriptStore } from './script-store.ts';

export interface ScriptReplicationContext extends Pick<NodeContext, 'now'> {
  readonly limits: Pick<NodeContext['limits'], 'requestTimeoutMs'>;
  readonly links: Pick<Links, 'all' | 'writer' | 'oneWayWriter' | 'isSlow'>;
  readonly scripts: ScriptRegistry;
}

/** A load that waits until the script is durable here and on the live peers. */
interface PendingLoad {
  readonly waiting: Set<Link>;
  isWritten: boolean;
  readonly sentAt: number;
  readonly done: () => void;
}

export class ScriptReplication {
  readonly #context: ScriptReplicationContext;
  readonly #store: ScriptStore;
  readonly #loads: Map<number, PendingLoad> = new Map();
  /** The peers that get an inventory at the next tick. */
  readonly #due: Set<Link> = new Set();
  #id = 0;

  constructor(context: ScriptReplicationContext, store: ScriptStore) {
    this.#context = context;
    this.#store = store;
  }

  /**
   * Stores a script here and on the live peers, and calls `done` when that has succeeded, failed or timed out.
   * @param isNew false if this node's memory held it as loaded already
   */
  load(script: Script, isNew: boolean, done: () => void): void {
    const isAdded = this.#store.add(script);
    this.#id = (this.#id % 0x4000_0000) + 1;
    const id = this.#id;
    const waiting = new Set(isNew || isAdded ? this.#broadcast(id, script) : []);
    const load: PendingLoad = { waiting, isWritten: false, sentAt: this.#context.now(), done };
    this.#loads.set(id, load);
    this.#store.write(() => {
      load.isWritten = true;
      this.#settle(id);
    });
  }

  /** Returns the peers that will acknowledge the script. */
  #broadcast(id: number, script: Script): Link[] {
    const { links } = this.#context;
    const asked: Link[] = [];
    for (const link of links.all()) {
      const writer = link.live ? links.writer(link) : undefined;
      if (writer === undefined) continue;
      writeScriptStore(writer, id, { flushMark: this.#store.flushMark, scripts: [script] });
      asked.push(link);
    }
    return asked;
  }

  onStore(link: Link, id: number, reader: ByteReader): void {
    const { links, scripts: cache } = this.#context;
    const { flushMark, scripts } = readScriptBatch(reader);
    let isAnyAdded = false;
    if (flushMark === this.#store.flushMark) {
      for (const script of scripts) {
        // Memory also holds the scripts that the store has no room for.
        cache.load(script);
        if (this.#store.add(script)) isAnyAdded = true;
      }
    }
    if (id === 0) {
      // Other peers may have missed these scripts too, and may never meet the sender.
      if (isAnyAdded) this.compareWithAll();
      return;
    }
    this.#store.write(() => {
      const writer = links.oneWayWriter(link);
      if (writer !== undefined) writeScriptStored(writer, id);
    });
  }

  /** Records a peer's acknowledgement, or that none will come. */
  onStored(link: Link, id: number): void {
    this.#loads.get(id)?.waiting.delete(link);
    this.#settle(id);
  }

  #settle(id: number): void {
    const load = this.#loads.get(id);
    if (load === undefined || !load.isWritten || load.waiting.size > 0) return;
    this.#loads.delete(id);
    load.done();
  }

  peerLost(link: Link): void {
    this.#due.delete(link);
    for (const id of [...this.#loads.keys()]) this.onStored(link, id);
  }

  compareWith(link: Link): void {
    if (link.live) this.#due.add(link);
  }

  compareWithAll(): void {
    for (const link of this.#context.links.all()) this.compareWith(link);
  }

  #sendInventory(link: Link, isReply: boolean): void {
    const writer = this.#context.links.oneWayWriter(link);
    if (writer === undefined) return;
    const shas = this.#store.all().map(({ sha }) => sha);
    writeScriptInventory(writer, { flushMark: this.#store.flushMark, shas, isReply });
  }

  onInventory(link: Link, reader: ByteReader): void {
    const { flushMark, shas, isReply } = readScriptInventory(reader);
    if (flushMark !== this.#store.flushMark) return;
    const known = new Set(shas);
    const scripts = this.#store.all().filter(({ sha }) => !known.has(sha));
    const writer = scripts.length > 0 ? this.#context.links.oneWayWriter(link) : undefined;
    if (writer !== undefined) writeScriptStore(writer, 0, { flushMark, scripts });
    if (!isReply && shas.some((sha) => this.#store.get(sha) === undefined)) this.#sendInventory(link, true);
  }

  tick(now: number): void {
    const { links, limits } = this.#context;
    for (const link of this.#due) this.#sendInventory(link, false);
    this.#due.clear();
    for (const [id, { waiting, isWritten, sentAt, done }] of this.#loads) {
      const left = [...waiting].map(({ member }) => member.id);
      const waitedMs = now - sentAt;
      // A slow peer fetches the script if it needs it sooner.
      const hasWaited = isWritten && hasWaitedForSlow(links, left, waitedMs, 'brief');
      if (waitedMs < limits.requestTimeoutMs && !hasWaited) continue;
      this.#loads.delete(id);
      done();
    }
  }
}
