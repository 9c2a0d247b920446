/**
 * The policies, users and other metadata of a cluster that is being upgraded from release 0.5.0 or earlier, and has no id yet.
 *
 * The node changes none of them. It merges the rules of its peers, because a member may have missed changes before the nodes stopped, and
 * stores them in the same format. The cluster is founded with the rules of all members, and this module is idle from then on.
 *
 *   RULES  u8 flags (1 last page, 2 the sender wants the receiver's rules, 4 it has none of its own), 8 unused bytes, rules (`format.ts`)
 */

import { ByteReader, type ByteString, ByteWriter } from '../../../base/bytes.ts';
import { verifiedBody, withChecksum } from '../../../base/checksummed-record.ts';
import { CodedError } from '../../../base/errors.ts';
import type { Log } from '../../../ports/log.ts';
import type { Storage } from '../../../ports/storage.ts';
import type { Replica } from '../../../replica/replica.ts';
import { readMetadata } from '../../../replica/stored-bytes.ts';
import { META_PREFIX } from '../../../rows/key.ts';
import { FAMILY_POLICY, writeFamilyHeader } from '../../../wire/messages.ts';
import type { Link, Links } from '../peers/links.ts';
import { entriesOf, type FormerRule, isPolicyRule, mergeRules, readRules, writeRules } from './format.ts';

export const formerRulesKey: ByteString = `${META_PREFIX}policies`;
const formerSwitchKey: ByteString = `${META_PREFIX}policy-switch`;
const documentFormat = 1;

export const FORMER_RULES: number = FAMILY_POLICY * 10 + 4;

const lastPage = 1;
const wantsRules = 2;
const awaitsRules = 4;
const unusedBytes = 8;

export interface FormerRulesContext {
  readonly links: Links;
  readonly replica: Replica;
  readonly log: Log;
}

/** Returns the stored rules: none if there is no record, and undefined if it is damaged. */
export function storedFormerRules(storage: Pick<Storage, 'get'>): FormerRule[] | undefined {
  const record = readMetadata(storage, formerRulesKey);
  if (record === undefined) return [];
  const body = verifiedBody(record);
  return body?.[0] === documentFormat ? readRules(new ByteReader(body, 1)) : undefined;
}

export class FormerRules {
  readonly #context: FormerRulesContext;
  readonly #changed: () => void;
  readonly #document: Map<ByteString, FormerRule> = new Map();
  /** The peers whose current process has sent all its rules. */
  readonly #heard: WeakSet<Link> = new WeakSet();
  /** `awaited`: the node has no rules of its own, and no peer has sent any. */
  phase: 'idle' | 'awaited' | 'known' = 'idle';

  /** @param changed called when `entries` or `phase` has changed by a message */
  constructor(context: FormerRulesContext, changed: () => void) {
    this.#context = context;
    this.#changed = changed;
  }

  /** @param isFormerDirectory true if an earlier release has run on the directory, so that no record means no rules */
  load(storage: Storage, isFormerDirectory: boolean): void {
    const isKnown = isFormerDirectory || readMetadata(storage, formerRulesKey) !== undefined;
    const rules = isKnown ? storedFormerRules(storage) : undefined;
    this.phase = rules === undefined ? 'awaited' : 'known';
    for (const rule of rules ?? []) this.#document.set(rule.name, rule);
  }

  /** Deletes the rules, with the write batch that stores the first cluster state. */
  discard(): void {
    if (this.phase === 'idle') return;
    this.phase = 'idle';
    this.#document.clear();
    for (const key of [formerRulesKey, formerSwitchKey])
      this.#context.replica.writeMetadata(key, undefined, { stored: () => {} });
  }

  entries(): Map<ByteString, Uint8Array> {
    return entriesOf(this.#document);
  }

  /** Returns true if this node has all rules of a peer that are of interest. */
  hasHeard(link: Link): boolean {
    return this.phase === 'idle' || this.#heard.has(link);
  }

  /** Call it when a peer has restarted, or frames were lost. */
  forget(link: Link): void {
    this.#heard.delete(link);
  }

  /** Sends a peer this node's rules, and asks for its own. */
  greet(link: Link): void {
    if (this.phase !== 'idle') this.#sendAll(link, wantsRules);
  }

  #sendAll(link: Link, flags: number): void {
    this.#send(link, flags | lastPage | (this.phase === 'known' ? 0 : awaitsRules), [
      ...this.#document.values(),
    ]);
  }

  #send(link: Link, flags: number, rules: readonly FormerRule[]): void {
    const writer = this.#context.links.writer(link);
    if (writer === undefined) return;
    writeFamilyHeader(writer, FORMER_RULES, 0);
    writer.u8(flags);
    writer.raw(new Uint8Array(unusedBytes));
    writeRules(writer, rules);
  }

  /** @throws CodedError `protocol` */
  message(link: Link, type: number, reader: ByteReader): void {
    if (type !== FORMER_RULES)
      throw new CodedError('protocol', 'none', `policy message of unknown type ${type}`);
    const flags = reader.u8();
    reader.skip(unusedBytes);
    const rules = readRules(reader);
    if (this.phase === 'idle') return;
    if ((flags & wantsRules) !== 0) this.#sendAll(link, 0);
    this.#merge(rules);
    if ((flags & lastPage) === 0) return;
    this.#heard.add(link);
    if (this.phase === 'known' || (flags & awaitsRules) !== 0) return;
    this.phase = 'known';
    this.#store();
    for (const other of this.#context.links.all()) if (other !== link) this.#sendAll(other, 0);
    this.#changed();
  }

  /** Appends the policies to a message of a switch, so that both nodes have the same ones afterwards. */
  writePolicies(writer: ByteWriter): void {
    writeRules(writer, [...this.#document.values()].filter(isPolicyRule));
  }

  /** Reverses `writePolicies`. @throws CodedError `protocol` */
  readPolicies(reader: ByteReader): void {
    this.#merge(readRules(reader));
  }

  /** Puts rules in force at once, and stores them. */
  #merge(rules: readonly FormerRule[]): void {
    if (this.phase === 'idle') return;
    const news: FormerRule[] = [];
    for (const rule of rules) {
      const known = this.#document.get(rule.name);
      const merged = mergeRules(known, rule);
      if (merged === known) continue;
      this.#document.set(rule.name, merged);
      news.push(merged);
    }
    if (news.length === 0) return;
    if (this.phase === 'known') this.#store();
    // The node that founds the cluster may have missed these rules, and their author may not return with them.
    for (const link of this.#context.links.all()) if (link.live) this.#send(link, 0, news);
    this.#changed();
  }

  #store(): void {
    const writer = new ByteWriter(1024);
    writer.u8(documentFormat);
    writeRules(writer, [...this.#document.values()]);
    this.#context.replica.writeMetadata(formerRulesKey, withChecksum(writer.view()), { stored: () => {} });
  }
}
