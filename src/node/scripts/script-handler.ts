/**
 * The cluster-wide script cache: a script loaded on one node can be run by its SHA-1 on any.
 *
 * The node that loads a script sends it to all live peers. A node that lacks a script (it started later, or
 * the client only ran the script) requests it from its peers and caches it. As in Redis, scripts are not
 * persisted: if no node has one, the client gets `NOSCRIPT` and sends it again.
 */

import type { ByteReader } from '../../base/bytes.ts';
import { CodedError } from '../../base/errors.ts';
import type { Script } from '../../ports/scripts.ts';
import { FAMILY_SCRIPTS } from '../../wire/messages.ts';
import {
  SCRIPT_ASK,
  SCRIPT_FORGET,
  SCRIPT_SOURCE,
  writeScriptAsk,
  writeScriptForget,
  writeScriptSource,
} from '../../wire/script-messages.ts';
import type { NodeLimits } from '../api/options.ts';
import type { ScriptsApi } from '../api/scripts.ts';
import type { FamilyHandler } from '../peers/handler.ts';
import type { Link, Links } from '../peers/links.ts';
import type { ScriptRegistry } from '../shared/script-registry.ts';

const noSource = new Uint8Array(0);

/** The subset of `NodeContext` that the handler uses. */
export interface ScriptHandlerContext {
  readonly links: Pick<Links, 'all' | 'writer'>;
  readonly limits: Pick<NodeLimits, 'requestTimeoutMs'>;
  readonly scripts: ScriptRegistry;
  /** Monotonic time in milliseconds. */
  now(): number;
}

/** An in-flight request to the peers for a script. */
interface ScriptLookup {
  readonly sha: string;
  /** Peers that have not replied yet. */
  readonly waiting: Set<Link>;
  readonly deadline: number;
  readonly done: (script: Script | undefined) => void;
}

export class ScriptHandler implements FamilyHandler, ScriptsApi {
  readonly family: number = FAMILY_SCRIPTS;
  readonly #context: ScriptHandlerContext;
  readonly #cache: ScriptRegistry;
  readonly #lookups: Map<number, ScriptLookup> = new Map();
  #id = 0;

  constructor(context: ScriptHandlerContext) {
    this.#context = context;
    this.#cache = context.scripts;
  }

  find(sha: string, done: (script: Script | undefined) => void): void {
    const known = this.#cache.get(sha);
    if (known !== undefined) {
      done(known);
      return;
    }
    this.#id = (this.#id % 0xffff_ffff) + 1;
    const waiting = new Set<Link>();
    this.#broadcast((link, writer) => {
      writeScriptAsk(writer, this.#id, sha);
      waiting.add(link);
    });
    const deadline = this.#context.now() + this.#context.limits.requestTimeoutMs;
    if (waiting.size === 0) done(undefined);
    else this.#lookups.set(this.#id, { sha, waiting, deadline, done });
  }

  note(script: Script): void {
    this.#cache.cache(script);
  }

  load(script: Script): boolean {
    if (!this.#cache.load(script)) return false;
    this.#broadcast((_, writer) => writeScriptSource(writer, 0, script.sha, script.source));
    return true;
  }

  forget(): void {
    this.#cache.clear();
    this.#broadcast((_, writer) => writeScriptForget(writer));
  }

  #broadcast(write: (link: Link, writer: NonNullable<ReturnType<Links['writer']>>) => void): void {
    const { links } = this.#context;
    for (const link of links.all()) {
      const writer = link.live ? links.writer(link) : undefined;
      if (writer !== undefined) write(link, writer);
    }
  }

  message(link: Link, type: number, id: number, reader: ByteReader): void {
    if (type === SCRIPT_ASK) {
      const sha = reader.text();
      const writer = this.#context.links.writer(link);
      if (writer !== undefined) writeScriptSource(writer, id, sha, this.#cache.get(sha)?.source ?? noSource);
    } else if (type === SCRIPT_SOURCE) {
      const sha = reader.text();
      const source = reader.blob();
      if (source.length > 0) this.#cache.load({ sha, source });
      this.#answered(id, link);
    } else if (type === SCRIPT_FORGET) this.#cache.clear();
    else throw new CodedError('protocol', 'none', `script message of unknown type ${type}`);
  }

  /** Records a peer's reply or failure. The first reply with the script completes the lookup. */
  #answered(id: number, link: Link): void {
    const lookup = this.#lookups.get(id);
    if (lookup === undefined) return;
    lookup.waiting.delete(link);
    const script = this.#cache.get(lookup.sha);
    if (script === undefined && lookup.waiting.size > 0) return;
    this.#lookups.delete(id);
    lookup.done(script);
  }

  livenessChanged(link: Link): void {
    if (!link.live) for (const id of [...this.#lookups.keys()]) this.#answered(id, link);
  }

  tick(now: number): void {
    for (const [id, { deadline, done }] of this.#lookups) {
      // The map is ordered by age, and all lookups have the same timeout.
      if (now < deadline) break;
      this.#lookups.delete(id);
      done(undefined);
    }
  }
}
