/**
 * The cluster-wide script cache: a script loaded on one node can be run by its SHA-1 on any.
 *
 * Every node stores the loaded scripts (`script-store.ts`, `script-replication.ts`). A script that was only run stays in the
 * memory of its node. A node that lacks a script requests it from its peers and caches it. If none has it, the client gets
 * `NOSCRIPT` and sends it again.
 */

import { type ByteReader, type ByteString, byteString, bytesOf } from '../../../base/bytes.ts';
import { CodedError } from '../../../base/errors.ts';
import type { Script } from '../../../ports/scripts.ts';
import type { Storage } from '../../../ports/storage.ts';
import { FAMILY_SCRIPTS } from '../../../wire/messages.ts';
import {
  readScriptAnswer,
  SCRIPT_ANSWER,
  SCRIPT_ASK,
  SCRIPT_INVENTORY,
  SCRIPT_STORE,
  SCRIPT_STORED,
  writeScriptAnswer,
  writeScriptAsk,
} from '../../../wire/script-messages.ts';
import type { NodeApi } from '../../api/api.ts';
import type { ScriptsApi } from '../../api/scripts.ts';
import type { FamilyHandler } from '../../cluster/peers/handler.ts';
import type { Link } from '../../cluster/peers/links.ts';
import { hasWaitedForSlow } from '../../cluster/peers/slow-waits.ts';
import type { ScriptRegistry } from '../../execution/script-registry.ts';
import type { NodeContext } from '../../runtime/context.ts';
import { ScriptReplication, type ScriptReplicationContext } from './script-replication.ts';
import { ScriptStore, type ScriptStoreContext } from './script-store.ts';

/** The cluster metadata entry that SCRIPT FLUSH writes. Its value, the flush mark, differs for each flush. */
export const SCRIPT_FLUSH_ENTRY: ByteString = 'script-flush';
/** The data of release 0.5.0 has each script in a cluster metadata entry, whose name is this prefix and the SHA-1. */
const scriptEntryPrefix: ByteString = 'script ';

const noSource = new Uint8Array(0);

/** The parts of the node that the handler uses. */
export interface ScriptHandlerContext
  extends ScriptStoreContext,
    ScriptReplicationContext,
    Pick<NodeContext, 'self' | 'wall'> {}

export type MetadataApi = Pick<NodeApi, 'setMetadata' | 'onMetadata'>;

/** An in-flight request to the peers for a script. */
interface ScriptLookup {
  readonly sha: string;
  /** Peers that have not replied yet. */
  readonly waiting: Set<Link>;
  readonly sentAt: number;
  readonly done: (script: Script | undefined) => void;
}

export class ScriptHandler implements FamilyHandler, ScriptsApi {
  readonly family: number = FAMILY_SCRIPTS;
  readonly #context: ScriptHandlerContext;
  readonly #cache: ScriptRegistry;
  readonly #store: ScriptStore;
  readonly #replication: ScriptReplication;
  readonly #metadata: MetadataApi;
  readonly #lookups: Map<number, ScriptLookup> = new Map();
  #id = 0;
  #flushes = 0;

  /** @throws CodedError if storage cannot be read */
  constructor(context: ScriptHandlerContext, storage: Pick<Storage, 'get'>, metadata: MetadataApi) {
    this.#context = context;
    this.#cache = context.scripts;
    this.#metadata = metadata;
    this.#store = new ScriptStore(context, storage);
    this.#replication = new ScriptReplication(context, this.#store);
    metadata.onMetadata((entries) => this.#metadataChanged(entries));
  }

  #metadataChanged(entries: ReadonlyMap<ByteString, Uint8Array>): void {
    const mark = byteString(entries.get(SCRIPT_FLUSH_ENTRY) ?? new Uint8Array(0));
    if (mark !== this.#store.flushMark) {
      this.#cache.clear();
      this.#store.setFlushMark(mark);
      // This node has ignored the scripts that were loaded under the new mark so far.
      this.#replication.compareWithAll();
    }
    for (const [name, source] of entries)
      if (name.startsWith(scriptEntryPrefix))
        this.#store.add({ sha: name.slice(scriptEntryPrefix.length), source });
  }

  /** Looks a script up in this node's memory, then in the store. */
  #local(sha: string): Script | undefined {
    const cached = this.#cache.get(sha);
    const stored = cached === undefined ? this.#store.get(sha) : undefined;
    if (stored === undefined) return cached;
    this.#cache.load(stored);
    return this.#cache.get(sha) ?? stored;
  }

  find(sha: string, done: (script: Script | undefined) => void): void {
    const known = this.#local(sha);
    if (known !== undefined) {
      done(known);
      return;
    }
    this.#id = (this.#id % 0x4000_0000) + 1;
    const waiting = new Set<Link>();
    const { links } = this.#context;
    for (const link of links.all()) {
      const writer = link.live ? links.writer(link) : undefined;
      if (writer === undefined) continue;
      writeScriptAsk(writer, this.#id, sha);
      waiting.add(link);
    }
    if (waiting.size === 0) done(undefined);
    else this.#lookups.set(this.#id, { sha, waiting, sentAt: this.#context.now(), done });
  }

  note(script: Script): void {
    this.#cache.cache(script);
  }

  load(script: Script, done: (isLoaded: boolean) => void): void {
    const { sha } = script;
    const isKnown = this.#local(sha) !== undefined && this.#cache.isLoaded(sha);
    if (this.#cache.load(script)) this.#replication.load(script, !isKnown, () => done(true));
    else done(this.#store.get(sha) !== undefined);
  }

  flush(done: (error: CodedError | undefined) => void): void {
    const { self, wall } = this.#context;
    const mark = bytesOf(`${self} ${wall()} ${++this.#flushes}`);
    this.#metadata.setMetadata(new Map([[SCRIPT_FLUSH_ENTRY, mark]]), (error) => done(error));
  }

  message(link: Link, type: number, id: number, reader: ByteReader): void {
    if (type === SCRIPT_ASK) this.#answer(link, id, reader.text());
    else if (type === SCRIPT_ANSWER) {
      const answer = readScriptAnswer(reader);
      // A peer that has just returned may not know the last flush yet.
      if (answer.source.length > 0 && answer.flushMark === this.#store.flushMark) {
        if (answer.isLoaded) this.#cache.load(answer);
        else this.#cache.cache(answer);
      }
      this.#answered(id, link);
    } else if (type === SCRIPT_STORE) this.#replication.onStore(link, id, reader);
    else if (type === SCRIPT_STORED) this.#replication.onStored(link, id);
    else if (type === SCRIPT_INVENTORY) this.#replication.onInventory(link, reader);
    else throw new CodedError('protocol', 'none', `script message of unknown type ${type}`);
  }

  #answer(link: Link, id: number, sha: string): void {
    const writer = this.#context.links.writer(link);
    if (writer === undefined) return;
    const source = this.#local(sha)?.source ?? noSource;
    const { flushMark } = this.#store;
    writeScriptAnswer(writer, id, { sha, source, isLoaded: this.#cache.isLoaded(sha), flushMark });
  }

  /** Records a peer's reply or failure. The first reply with the script completes the lookup. */
  #answered(id: number, link: Link): void {
    const lookup = this.#lookups.get(id);
    if (lookup === undefined) return;
    lookup.waiting.delete(link);
    const script = this.#local(lookup.sha);
    if (script === undefined && lookup.waiting.size > 0) return;
    this.#lookups.delete(id);
    lookup.done(script);
  }

  livenessChanged(link: Link): void {
    if (link.live) {
      this.#replication.compareWith(link);
      return;
    }
    this.#replication.peerLost(link);
    for (const id of [...this.#lookups.keys()]) this.#answered(id, link);
  }

  framesLost(link: Link): void {
    this.#replication.compareWith(link);
  }

  tick(now: number): void {
    this.#store.tick(now);
    this.#replication.tick(now);
    const { links, limits } = this.#context;
    for (const [id, { waiting, sentAt, done }] of this.#lookups) {
      const left = [...waiting].map(({ member }) => member.id);
      const waitedMs = now - sentAt;
      if (waitedMs < limits.requestTimeoutMs && !hasWaitedForSlow(links, left, waitedMs, 'patient')) continue;
      this.#lookups.delete(id);
      done(undefined);
    }
  }
}
