/**
 * The cluster-wide script cache: a script loaded on one node can be run by its SHA-1 on any.
 *
 * The node that loads a script sends it to all live peers, and stores it durably (`script-store.ts`). A script that was only
 * run stays in the memory of its node. A node that lacks a script requests it from its peers and caches it. If none has it,
 * the client gets `NOSCRIPT` and sends it again.
 */

import type { ByteReader } from '../../../base/bytes.ts';
import { CodedError } from '../../../base/errors.ts';
import type { Script } from '../../../ports/scripts.ts';
import { FAMILY_SCRIPTS } from '../../../wire/messages.ts';
import {
  readScriptAnswer,
  SCRIPT_ANSWER,
  SCRIPT_ASK,
  SCRIPT_SOURCE,
  writeScriptAnswer,
  writeScriptAsk,
  writeScriptSource,
} from '../../../wire/script-messages.ts';
import type { ScriptsApi } from '../../api/scripts.ts';
import type { FamilyHandler } from '../../cluster/peers/handler.ts';
import type { Link, Links } from '../../cluster/peers/links.ts';
import { hasWaitedForSlow } from '../../cluster/peers/slow-waits.ts';
import type { ScriptRegistry } from '../../execution/script-registry.ts';
import { type MetadataApi, ScriptStore, type ScriptStoreContext } from './script-store.ts';

const noSource = new Uint8Array(0);

/** The parts of the node that the handler uses. */
export interface ScriptHandlerContext extends ScriptStoreContext {
  readonly links: Pick<Links, 'all' | 'writer' | 'isSlow'>;
  readonly scripts: ScriptRegistry;
}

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
  readonly #lookups: Map<number, ScriptLookup> = new Map();
  #id = 0;

  constructor(context: ScriptHandlerContext, metadata: MetadataApi) {
    this.#context = context;
    this.#cache = context.scripts;
    this.#store = new ScriptStore(context, metadata, () => this.#cache.clear());
  }

  /** Looks a script up in this node's memory, then in the store. */
  #local(sha: string): Script | undefined {
    const cached = this.#cache.get(sha);
    const source = cached === undefined ? this.#store.get(sha) : undefined;
    if (source === undefined) return cached;
    this.#cache.load({ sha, source });
    return this.#cache.get(sha) ?? { sha, source };
  }

  find(sha: string, done: (script: Script | undefined) => void): void {
    const known = this.#local(sha);
    if (known !== undefined) {
      done(known);
      return;
    }
    this.#id = (this.#id % 0x4000_0000) + 1;
    const waiting = new Set<Link>();
    this.#broadcast((link, writer) => {
      writeScriptAsk(writer, this.#id, sha);
      waiting.add(link);
    });
    if (waiting.size === 0) done(undefined);
    else this.#lookups.set(this.#id, { sha, waiting, sentAt: this.#context.now(), done });
  }

  note(script: Script): void {
    this.#cache.cache(script);
  }

  load(script: Script, done: (isLoaded: boolean) => void): void {
    const { sha, source } = script;
    const isKnown = this.#local(sha) !== undefined && this.#cache.isLoaded(sha);
    if (!this.#cache.load(script)) {
      done(this.#store.get(sha) !== undefined);
      return;
    }
    // For the scripts that the store has no room for.
    if (!isKnown) this.#broadcast((_, writer) => writeScriptSource(writer, sha, source));
    this.#store.add(this.#cache.get(sha)!, () => done(true));
  }

  flush(done: (error: CodedError | undefined) => void): void {
    this.#store.flush(done);
  }

  #broadcast(write: (link: Link, writer: NonNullable<ReturnType<Links['writer']>>) => void): void {
    const { links } = this.#context;
    for (const link of links.all()) {
      const writer = link.live ? links.writer(link) : undefined;
      if (writer !== undefined) write(link, writer);
    }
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
    } else if (type === SCRIPT_SOURCE) {
      this.#cache.load({ sha: reader.text(), source: reader.blob() });
    } else throw new CodedError('protocol', 'none', `script message of unknown type ${type}`);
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
    if (!link.live) for (const id of [...this.#lookups.keys()]) this.#answered(id, link);
  }

  tick(now: number): void {
    this.#store.tick(now);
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
