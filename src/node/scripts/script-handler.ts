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
import type { ScriptBook } from '../shared/script-registry.ts';

const noSource = new Uint8Array(0);

/** The subset of `NodeContext` that the handler uses. */
export interface ScriptsNeeds {
  readonly links: Pick<Links, 'all' | 'writer'>;
  readonly limits: Pick<NodeLimits, 'requestTimeoutMs'>;
  readonly scripts: ScriptBook;
  /** Monotonic time in milliseconds. */
  now(): number;
}

/** An in-flight request to the peers for a script. */
interface Question {
  readonly sha: string;
  /** Peers that have not replied yet. */
  readonly waiting: Set<Link>;
  readonly deadline: number;
  readonly done: (script: Script | undefined) => void;
}

export class ScriptHandler implements FamilyHandler, ScriptsApi {
  readonly family: number = FAMILY_SCRIPTS;
  readonly #context: ScriptsNeeds;
  readonly #book: ScriptBook;
  readonly #questions: Map<number, Question> = new Map();
  #id = 0;

  constructor(context: ScriptsNeeds) {
    this.#context = context;
    this.#book = context.scripts;
  }

  find(sha: string, done: (script: Script | undefined) => void): void {
    const known = this.#book.get(sha);
    if (known !== undefined) {
      done(known);
      return;
    }
    this.#id = (this.#id % 0xffff_ffff) + 1;
    const waiting = new Set<Link>();
    this.#tell((link, writer) => {
      writeScriptAsk(writer, this.#id, sha);
      waiting.add(link);
    });
    const deadline = this.#context.now() + this.#context.limits.requestTimeoutMs;
    if (waiting.size === 0) done(undefined);
    else this.#questions.set(this.#id, { sha, waiting, deadline, done });
  }

  note(script: Script): void {
    this.#book.note(script);
  }

  load(script: Script): boolean {
    if (!this.#book.load(script)) return false;
    this.#tell((_, writer) => writeScriptSource(writer, 0, script.sha, script.source));
    return true;
  }

  forget(): void {
    this.#book.clear();
    this.#tell((_, writer) => writeScriptForget(writer));
  }

  #tell(write: (link: Link, writer: NonNullable<ReturnType<Links['writer']>>) => void): void {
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
      if (writer !== undefined) writeScriptSource(writer, id, sha, this.#book.get(sha)?.source ?? noSource);
    } else if (type === SCRIPT_SOURCE) {
      const sha = reader.text();
      const source = reader.blob();
      if (source.length > 0) this.#book.load({ sha, source });
      this.#answered(id, link);
    } else if (type === SCRIPT_FORGET) this.#book.clear();
    else throw new CodedError('protocol', 'none', `script message of unknown type ${type}`);
  }

  /** Records a peer's reply or failure. The first reply with the script completes the lookup. */
  #answered(id: number, link: Link): void {
    const question = this.#questions.get(id);
    if (question === undefined) return;
    question.waiting.delete(link);
    const script = this.#book.get(question.sha);
    if (script === undefined && question.waiting.size > 0) return;
    this.#questions.delete(id);
    question.done(script);
  }

  livenessChanged(link: Link): void {
    if (!link.live) for (const id of [...this.#questions.keys()]) this.#answered(id, link);
  }

  tick(now: number): void {
    for (const [id, { deadline, done }] of this.#questions) {
      // The map is ordered by age, and all lookups have the same timeout.
      if (now < deadline) break;
      this.#questions.delete(id);
      done(undefined);
    }
  }
}
